//! Tells the secrets in a file from its comments.
//!
//! A comment that is taken for a secret gives every role to whoever guesses it. But a secret may be any text: base64 can begin
//! with `//` or `--`, and a passphrase consists of words. So a comment marker counts only where random text is very unlikely to
//! have produced it, and a line that could be either a comment or a passphrase is left to the caller as [`Kind::Sentence`].
//!
//! A sentence that stands alone in its file is accepted as a passphrase, with a warning. An instruction such as "do not share this secret" is refused.

/// Makes the next line a secret, whatever it looks like. Earlier releases skip it as a comment.
pub(super) const PASSPHRASE: &str = "# passphrase";

const MARKERS: [&str; 9] = ["//", ";", "--", "/*", "<!--", "%", "::", "REM ", "rem "];
const BLOCKS: [(&str, &str); 2] = [("/*", "*/"), ("<!--", "-->")];
/// Words that are common in notes about a secret.
const TOPICS: &str = "secret secrets key keys cluster synod password passphrase token production staging rotate rotated \
    rotation generated created managed share shared edit change delete remove file old new";
/// Words that sentences need, and that generators of passphrases rarely choose.
const FUNCTION_WORDS: &str = "the this for is of to by in it on from be we you with before until not please";
const PROHIBITIONS: [&str; 2] = ["do not ", "don't "];
const MIN_TOKEN_BYTES: usize = 32;

/// What a line of a secret file is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// It is empty, or begins with `#`.
    Ignored,
    /// A comment in another syntax. Earlier releases took a long one for a secret.
    Comment,
    /// Prose without a marker. It may also be a passphrase that somebody made up.
    Sentence,
    /// Prose that tells the reader what to do with the secret.
    Instruction,
    Secret,
}

/// Classifies trimmed lines. The error is the number of the line that opens a block comment without an end.
pub(super) fn classify<'a>(lines: impl Iterator<Item = &'a str>) -> Result<Vec<(Kind, &'a str)>, usize> {
    let (mut all, mut block, mut previous) = (Vec::new(), None, "");
    for (number, line) in (1..).zip(lines) {
        let kind = match line {
            _ if line.is_empty() || line.starts_with('#') => Kind::Ignored,
            _ if block.is_some() => Kind::Comment,
            _ if previous.eq_ignore_ascii_case(PASSPHRASE) => Kind::Secret,
            _ if has_marker(line) => Kind::Comment,
            _ => unmarked(line),
        };
        if kind == Kind::Comment && block.is_none() {
            block = BLOCKS.iter().find(|(start, _)| line.starts_with(start)).map(|(_, end)| (number, end));
        }
        block = block.filter(|(_, end)| !line.contains(**end));
        all.push((kind, line));
        previous = line;
    }
    let mut lines = all.iter_mut().filter(|(kind, _)| *kind != Kind::Ignored);
    if let (Some((kind @ Kind::Comment, line)), None) = (lines.next(), lines.next()) {
        *kind = alone(line);
    }
    block.map_or(Ok(all), |(number, _)| Err(number))
}

/// What a line with a marker is if its file has nothing else. Release d5204a4 takes it for the secret. People begin passphrases with `%`, and
/// with any punctuation that no space follows.
fn alone(line: &str) -> Kind {
    let text = line.trim_start_matches(|it: char| it.is_ascii_punctuation());
    let words = text.replace(['-', '_'], " ");
    match unmarked(words.trim_start()) {
        kind @ (Kind::Secret | Kind::Sentence) if line.starts_with('%') => kind,
        Kind::Secret if text != line && text.starts_with(char::is_alphabetic) && is_mostly_words(text) => {
            Kind::Secret
        }
        _ => Kind::Comment,
    }
}

fn has_marker(line: &str) -> bool {
    let mut rests = MARKERS.iter().filter_map(|marker| Some((marker, line.strip_prefix(marker)?)));
    !line.starts_with("-----BEGIN")
        && rests.any(|(marker, rest)| {
            let text = rest.trim_start_matches(|c| marker.contains(c) || c == '*');
            marker.ends_with(' ')
                || text.starts_with(char::is_whitespace)
                || !text.contains(char::is_alphanumeric) && text.len() < MIN_TOKEN_BYTES
                || is_mostly_words(text)
                || rest.split_whitespace().any(is_encoded)
        })
}

fn unmarked(line: &str) -> Kind {
    // Classify the line without its trailing comment. The comment still counts as a part of the secret, but its words prove nothing.
    let comment = [" #", "\t#", " //", " ;", " --"].iter().filter_map(|marker| line.find(marker)).min();
    let line = comment.filter(|at| *at >= MIN_TOKEN_BYTES).and_then(|at| line.get(..at)).unwrap_or(line);
    let is_token = |part: &str| part.is_ascii() && part.len() >= MIN_TOKEN_BYTES && !is_mostly_words(part);
    let is_spaced = line.contains(char::is_whitespace) || line.contains(['，', '。']);
    let has_words = line.split_whitespace().filter(|part| is_mostly_words(part)).count() >= 3;
    if !is_spaced && (line.starts_with("https://") || line.starts_with("http://")) {
        return Kind::Sentence;
    }
    if !is_spaced || !(has_words || is_mostly_words(line)) || line.split_whitespace().any(is_token) {
        return Kind::Secret;
    }
    let lower = line.to_lowercase();
    let count =
        |list: &str| list.split(' ').filter(|it| lower.split(is_separator).any(|word| word == *it)).count();
    let (topics, function_words) = (count(TOPICS), count(FUNCTION_WORDS));
    let forbids = PROHIBITIONS.iter().any(|words| lower.contains(words));
    let is_command = lower.split([',', '.', ';', ':', '-', '!', '(']).any(|clause| {
        let clause = clause.trim_start().trim_start_matches("please ");
        PROHIBITIONS.iter().any(|words| clause.starts_with(words))
    });
    // Generators of passphrases use no punctuation, and the same case for all words.
    let is_punctuated = line.contains([',', ':', '，', '。'])
        || line.ends_with(['.', '!', '?'])
        || line.split_whitespace().next().is_some_and(|first| !first.contains(char::is_alphanumeric));
    let has_mixed_case = [char::is_uppercase, char::is_lowercase]
        .iter()
        .all(|is| line.split_whitespace().any(|word| word.starts_with(is)));
    if topics > 0 && (is_command || line.ends_with(':')) {
        Kind::Instruction
    } else if topics + function_words > 1 || forbids || is_punctuated || has_mixed_case {
        Kind::Sentence
    } else {
        Kind::Secret
    }
}

/// Whether this is a whole secret in hexadecimal or in padded base64. After a marker, it has been commented out.
fn is_encoded(text: &str) -> bool {
    let is_base64 = text.len() % 4 == 0
        && text.ends_with('=')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/-_=".contains(&byte));
    text.len() >= MIN_TOKEN_BYTES && (is_base64 || text.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Whether words make up more than half of the text, and words and numbers at least three quarters.
fn is_mostly_words(text: &str) -> bool {
    let is_word = |part: &str| {
        let tail = || part.chars().skip(1);
        part.chars().all(char::is_alphabetic)
            && tail().next().is_some()
            && (!tail().any(char::is_uppercase) || !part.contains(char::is_lowercase))
    };
    let count = |counts: &dyn Fn(&str) -> bool| -> usize {
        text.split(is_separator).filter(|part| counts(part)).map(|part| part.chars().count()).sum()
    };
    let (all, words) = (count(&|_| true), count(&is_word));
    let numbers = count(&|part| part.chars().all(char::is_numeric));
    2 * words > all && 4 * (words + numbers) >= 3 * all
}

fn is_separator(c: char) -> bool {
    c.is_whitespace() || "-_.,:;!?/*'\"()[]，。".contains(c)
}

#[cfg(test)]
mod tests {
    use synod_transport::rng::Rng;

    use super::*;

    #[test]
    fn random_secrets_that_begin_like_comments_stay_secrets() {
        let letters: Vec<u8> = (b'0'..=b'z').filter(u8::is_ascii_alphanumeric).collect();
        let (base64, url) = ([&letters, &b"+/"[..]].concat(), [&letters, &b"-_"[..]].concat());
        let printable: Vec<u8> = (b'!'..=b'~').collect();
        let mut rng = Rng::new(46);
        for (start, alphabet, length, end) in [
            ("//", &base64, 41, "="),
            ("//", &base64, 30, ""),
            ("--", &url, 41, "="),
            ("--", &url, 41, ""),
            (";", &printable, 31, ""),
            ("%", &printable, 31, ""),
        ] {
            for _ in 0..500 {
                let random = (0..length).map(|_| {
                    char::from(alphabet[usize::try_from(rng.next_u64() >> 40).unwrap() % alphabet.len()])
                });
                let line = format!("{start}{}{end}", random.collect::<String>());
                assert_eq!(classify([line.as_str()].into_iter()), Ok(vec![(Kind::Secret, line.as_str())]));
            }
        }
    }
}
