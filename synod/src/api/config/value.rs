//! Turns values into settings. The environment has only text, so every type can be written as text. No error quotes the value.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use synod_tcp::{parse_address, split_addresses};

/// Longer durations are refused as likely mistakes, such as `1M`, which means a month.
const MAX_DURATION: Duration = Duration::from_secs(24 * 3600);

pub(super) enum Value {
    Text(String),
    /// Not negative.
    Number(u64),
    Bool(bool),
    List(Vec<String>),
    /// Of a type that no setting has.
    Other,
}

/// Why a key can't take a value.
#[derive(Debug, thiserror::Error)]
pub(super) enum Invalid {
    #[error("expected {0}")]
    Expected(String),
    #[error("`~` is not expanded; write the whole path")]
    Tilde,
    #[error("{0}")]
    Address(String),
    #[error("the value is not UTF-8")]
    Encoding,
    /// With a suggestion.
    #[error("{0}")]
    UnknownKey(String),
    #[error("item {0}: {1}")]
    Item(usize, Box<Self>),
    #[error("this program has no TLS; build it with the Cargo feature `tls` of `synod`")]
    NoTls,
}

impl Value {
    pub(super) fn path(self) -> Result<PathBuf, Invalid> {
        match self {
            Self::Text(text) if text.starts_with("~/") => Err(Invalid::Tilde),
            Self::Text(text) if !text.is_empty() => Ok(text.into()),
            _ => Err(expected("a path")),
        }
    }

    pub(super) fn text(self) -> Result<String, Invalid> {
        if let Self::Text(text) = self { Ok(text) } else { Err(expected("a string")) }
    }

    pub(super) fn address(self) -> Result<String, Invalid> {
        let Self::Text(text) = self else { return Err(expected("host:port, such as \"127.0.0.1:7000\"")) };
        parse_address(&text).map_err(|error| Invalid::Address(without_quotations(&error.to_string())))
    }

    pub(super) fn addresses(self) -> Result<Vec<String>, Invalid> {
        let items = match self {
            Self::Text(text) => vec![text],
            Self::List(items) => items,
            _ => return Err(expected("a list of host:port, such as [\"a:7000\", \"b:7000\"]")),
        };
        let check = |(at, item)| Self::Text(item).address().map_err(|why| Invalid::Item(at, Box::new(why)));
        (1usize..).zip(split_addresses(items)).map(check).collect()
    }

    /// A list, or a string with commas or spaces.
    pub(super) fn words(self) -> Result<Vec<String>, Invalid> {
        match self {
            Self::Text(text) => Ok(split_addresses([text])),
            Self::List(items) if items.iter().all(|it| !it.is_empty()) => Ok(items),
            _ => Err(expected("a list of names, such as [\"a\", \"b\"]")),
        }
    }

    pub(super) fn priority(self) -> Result<u8, Invalid> {
        let priority = self.count(0).ok().and_then(|it| u8::try_from(it).ok());
        priority.ok_or_else(|| expected("a whole number from 0 to 255"))
    }

    pub(super) fn choice<T: FromStr>(self, choices: &str) -> Result<T, Invalid> {
        match self {
            Self::Text(text) => text.to_ascii_lowercase().parse().map_err(|_| expected(choices)),
            _ => Err(expected(choices)),
        }
    }

    pub(super) fn flag(self) -> Result<bool, Invalid> {
        match self {
            Self::Bool(flag) => Ok(flag),
            Self::Text(text) if text == "1" || text == "0" => Ok(text == "1"),
            other => other.choice("true or false"),
        }
    }

    pub(super) fn duration(self) -> Result<Duration, Invalid> {
        let duration = match self {
            Self::Text(text) if text.parse::<f64>().is_err() => humantime::parse_duration(&text).ok(),
            _ => return Err(expected("a duration with a unit, such as \"500ms\" or \"2s\"")),
        };
        duration
            .filter(|duration| !duration.is_zero() && *duration <= MAX_DURATION)
            .ok_or_else(|| expected("a positive duration of at most a day, such as \"500ms\" or \"2s\""))
    }

    pub(super) fn count(self, min: usize) -> Result<usize, Invalid> {
        let count = match self {
            Self::Number(number) => Some(number),
            Self::Text(text) => text.parse().ok(),
            _ => None,
        };
        let max = i32::MAX.unsigned_abs();
        let count = count.filter(|count| *count <= max.into()).and_then(|count| usize::try_from(count).ok());
        count
            .filter(|count| *count >= min)
            .ok_or_else(|| expected(&format!("a whole number from {min} to {max}")))
    }

    /// Parses a memory limit. A size beyond the address space becomes `usize::MAX`, so that 32-bit and 64-bit nodes can share a configuration.
    pub(super) fn size(self, range: RangeInclusive<u64>) -> Result<usize, Invalid> {
        self.disk_size(range).map(|size| usize::try_from(size).unwrap_or(usize::MAX))
    }

    pub(super) fn disk_size(self, range: RangeInclusive<u64>) -> Result<u64, Invalid> {
        let size = match self {
            Self::Number(number) => Some(number),
            Self::Text(text) => bytes(&text),
            _ => None,
        };
        let size = size.ok_or_else(|| {
            expected("a whole number of bytes, or of KiB, MiB, GiB, kB, MB or GB, such as \"64MiB\"")
        })?;
        let size = Some(size).filter(|size| range.contains(size));
        size.ok_or_else(|| expected(&format!("{} KiB to {} GiB", range.start() >> 10, range.end() >> 30)))
    }
}

fn expected(what: &str) -> Invalid {
    Invalid::Expected(what.to_owned())
}

/// Removes each string that `Debug` has quoted, with the space before it.
fn without_quotations(message: &str) -> String {
    let message = message.replace("\\\\", "").replace("\\\"", "");
    message.split('"').step_by(2).map(str::trim_end).collect()
}

/// A bare `M` is refused, because programs disagree on what it means.
fn bytes(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at_checked(text.bytes().take_while(u8::is_ascii_digit).count())?;
    let unit = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "ki" | "kib" => 1 << 10,
        "mi" | "mib" => 1 << 20,
        "gi" | "gib" => 1 << 30,
        _ => return None,
    };
    Some(number.parse::<u64>().ok()?.saturating_mul(unit))
}
