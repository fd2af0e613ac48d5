//! Splits the options for TLS from a URL or a keyword string. `tokio-postgres` parses the rest, and knows only some values of `sslmode`.

use std::collections::BTreeMap;
use std::error::Error as _;

use percent_encoding::percent_decode_str;
use tokio_postgres::{Config, Error};

use crate::error::LockError;

const TLS_OPTIONS: [&str; 4] = ["sslmode", "sslrootcert", "sslcert", "sslkey"];

/// Replaces the error of the URL parser, which can quote the URL with its password.
const BAD_URL: &str = "the URL must look like `postgres://user:password@host:5432/database`, with special characters percent-encoded, \
    and have only options that tokio-postgres knows; `Postgres::connect` also takes `sslrootcert`, `sslcert`, `sslkey` and every `sslmode`";

pub(super) type TlsOptions = BTreeMap<&'static str, String>;

pub(super) fn parse(url: &str) -> Result<Config, LockError> {
    url.parse().map_err(|error| bad_url(&error))
}

/// Returns the URL without its options for TLS, and those options.
pub(super) fn split(url: &str) -> (String, TlsOptions) {
    let mut options = TlsOptions::new();
    let mut take = |key: &str, value: String| {
        let name = TLS_OPTIONS.into_iter().find(|name| *name == key);
        name.map(|name| options.insert(name, value)).is_some()
    };
    if !url.starts_with("postgres://") && !url.starts_with("postgresql://") {
        let (mut kept, mut rest) = (String::new(), url);
        while let Some((key, value, len)) = keyword(rest) {
            let (pair, later) = rest.split_at(len);
            if !take(key, value) {
                kept.push_str(pair);
            }
            rest = later;
        }
        return (kept + rest, options);
    }
    // As in `tokio-postgres`, a question mark in the password begins no query.
    let credentials = url.find('@').unwrap_or(0);
    let Some((at, _)) = url.match_indices('?').find(|(at, _)| *at > credentials) else {
        return (url.to_owned(), options);
    };
    let (start, query) = url.split_at(at + 1);
    let is_taken = |pair: &&str| {
        pair.split_once('=')
            .is_some_and(|(key, value)| take(key, percent_decode_str(value).decode_utf8_lossy().into_owned()))
    };
    let (_, kept): (Vec<_>, Vec<_>) = query.split('&').partition(is_taken);
    (format!("{start}{}", kept.join("&")), options)
}

/// The first `key = value` or `key = 'value'`, and its length. A backslash escapes the next character.
fn keyword(text: &str) -> Option<(&str, String, usize)> {
    let (key, rest) = text.split_once('=')?;
    let rest = rest.trim_start();
    let (is_quoted, mut value) = (rest.starts_with('\''), String::new());
    let mut letters = rest.strip_prefix('\'').unwrap_or(rest).chars();
    loop {
        match letters.next() {
            None if is_quoted => return None,
            None => break,
            Some('\'') if is_quoted => break,
            Some(space) if space.is_whitespace() && !is_quoted => break,
            Some('\\') => value.extend(letters.next()),
            Some(letter) => value.push(letter),
        }
    }
    Some((key.trim(), value, text.len() - letters.as_str().len()))
}

/// Names an option only if it can't be part of a password.
fn bad_url(error: &Error) -> LockError {
    let why = error.source().map(ToString::to_string).unwrap_or_default();
    let named = |prefix| {
        let option = why.strip_prefix(prefix)?.strip_suffix('`')?;
        option.chars().all(|c| c.is_ascii_alphabetic() || "_-".contains(c)).then_some(option)
    };
    LockError::Unusable(match (named("unknown option `"), named("invalid value for option `")) {
        (Some(option), _) => format!("remove the option `{option}`: {BAD_URL}"),
        (_, Some(option)) => format!("the value of `{option}` is invalid: {BAD_URL}"),
        _ => BAD_URL.to_owned(),
    })
}
