//! Shared secrets, and the keys that are derived from them.

use std::collections::BTreeSet;

use rcgen::KeyPair;
use ring::hkdf::{HKDF_SHA256, Salt};

use super::comments::{Kind, PASSPHRASE, classify};
use super::error::TlsError;
use super::files::File;

const MIN_CHARS: usize = 32;
/// Fewer than one in ten million random strings of 32 hexadecimal digits have fewer distinct characters.
const MIN_DISTINCT_CHARS: usize = 8;
/// The salt and the info string of HKDF. Changing either would change the CA of every cluster that uses a secret.
const SALT: &[u8] = b"synod-tcp secret v1";
const INFO: &[u8] = b"certificate authority ed25519";
/// What precedes the seed in the PKCS#8 form of an Ed25519 key (RFC 8410, section 10.3).
const PKCS8_PREFIX: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
const ADVICE: &str = "create one with `openssl rand -hex 32`";

/// The secret that signs, and the others that are trusted.
pub(super) fn secrets(file: &File) -> Result<(&str, Vec<&str>), TlsError> {
    let lines = classify(file.lines())
        .map_err(|number| file.invalid(format!("the comment that begins in line {number} has no end")))?;
    let candidates = lines.iter().filter(|(kind, _)| !matches!(kind, Kind::Ignored | Kind::Comment)).count();
    let mut all = Vec::new();
    for (number, &(kind, line)) in (1..).zip(&lines) {
        let invalid = |flaw| file.invalid(format!("the secret in line {number} {flaw}; {ADVICE}"));
        match kind {
            Kind::Ignored | Kind::Comment => {}
            // A sentence that stands alone was meant as the secret.
            Kind::Secret | Kind::Sentence if kind == Kind::Secret || candidates == 1 => {
                check(line).map_err(invalid)?;
                all.push(line);
            }
            _ => {
                return Err(file.invalid(format!(
                    "line {number} reads like a comment; begin it with `#`, or if it is a secret, put the line \
                     `{PASSPHRASE}` above it"
                )));
            }
        }
    }
    let mut all = all.into_iter();
    let first = all.next().ok_or_else(|| {
        let comment = lines.iter().position(|(kind, _)| *kind == Kind::Comment);
        let such_as = comment.map(|at| {
            format!(" such as line {} (if that is the secret, put the line `{PASSPHRASE}` above it)", at + 1)
        });
        let such_as = such_as.unwrap_or_default();
        file.invalid(format!("has no secret outside of comments{such_as}; {ADVICE}"))
    })?;
    Ok((first, all.collect()))
}

/// Warns of the lines that may not be what their author meant.
pub(super) fn warn_of_doubts(file: &File) {
    let (path, lines) = (file.path.display(), classify(file.lines()).unwrap_or_default());
    let find = |wanted| lines.iter().position(|&(kind, line)| kind == wanted && check(line).is_ok());
    if let Some(number) = find(Kind::Comment).map(|at| at + 1) {
        tracing::warn!(
            "{path}: line {number} is a comment, but earlier releases take it for a secret, and sign with it if it is the \
             first; on all nodes, begin it with `#`, or if it is a secret, put the line `{PASSPHRASE}` above it"
        );
    }
    if let Some(number) = find(Kind::Sentence).map(|at| at + 1) {
        tracing::warn!("{path}: the secret in line {number} is a sentence, which can be guessed; {ADVICE}");
    }
}

/// Refuses a file that was read while it was being rewritten. The first half of a secret would look like a new one.
pub(super) fn check_not_truncated(file: &File, previous: &File) -> Result<(), TlsError> {
    let (first, others) = secrets(file)?;
    let last = others.last().copied().unwrap_or(first);
    if previous.lines().any(|old| old.starts_with(last)) && previous.lines().all(|old| old != last) {
        return Err(file.invalid("the last secret is cut off"));
    }
    Ok(())
}

/// Derives the key of the CA with HKDF-SHA256 (RFC 5869).
pub(super) fn derive_key(secret: &str) -> Result<KeyPair, TlsError> {
    let mut seed = [0; 32];
    let extracted = Salt::new(HKDF_SHA256, SALT).extract(secret.as_bytes());
    extracted.expand(&[INFO], HKDF_SHA256).and_then(|key| key.fill(&mut seed)).map_err(TlsError::issue)?;
    KeyPair::try_from([PKCS8_PREFIX.as_slice(), &seed].concat()).map_err(TlsError::issue)
}

/// Refuses secrets that are obviously weak. No check can tell whether a secret is random, and a handshake lets anyone test guesses offline.
fn check(secret: &str) -> Result<(), &'static str> {
    let chars: Vec<_> = secret.chars().collect();
    let has_period = |period| chars.iter().zip(chars.iter().skip(period)).all(|(a, b)| a == b);
    if secret.starts_with("-----BEGIN") {
        Err("is the start of a PEM file")
    } else if chars.iter().any(|&c| c.is_control() || c == char::REPLACEMENT_CHARACTER) {
        Err("is not printable text in UTF-8 or UTF-16")
    } else if chars.len() < MIN_CHARS {
        Err("has fewer than 32 characters")
    } else if chars.iter().collect::<BTreeSet<_>>().len() < MIN_DISTINCT_CHARS {
        Err("has too few distinct characters to be random")
    } else if (1..=MIN_CHARS / 2).any(has_period) {
        Err("repeats a short pattern, so it is not random")
    } else {
        Ok(())
    }
}
