//! Times in the text of PostgreSQL (`DateStyle` ISO) and of SQLite's date and time functions.

use crate::UnixTime;
use crate::hybrid::civil::Date;
use crate::hybrid::text::{date, day_seconds, fraction};

const SECONDS_PER_DAY: i64 = 86_400;
const NANOS_PER_SECOND: i64 = 1_000_000_000;
/// A [`Date`] begins in 1970, and a [`UnixTime`] in 1677. The calendar repeats after these years, which have these days.
const SHIFT_YEARS: u64 = 400;
const SHIFT_DAYS: i64 = 146_097;

/// Reads a date with an optional time and offset. Without an offset, the time is UTC.
pub(super) fn parse(text: &str) -> Result<UnixTime, Box<dyn core::error::Error + Send + Sync>> {
    let nanos = match text {
        "infinity" => Some(i64::MAX),
        "-infinity" => Some(i64::MIN),
        _ => date_and_time(text),
    };
    let expected = r#"expected a time from 1677 to 2262, such as "2024-01-31 12:00:00+00""#;
    nanos.map(UnixTime::from_nanos).ok_or_else(|| format!("{expected}, but the column has {text:?}").into())
}

/// The time in UTC, like SQLite's `CURRENT_TIMESTAMP`, with as many groups of three digits after the second as it needs.
#[cfg(feature = "rusqlite")]
pub(super) fn format(time: UnixTime) -> String {
    let (seconds, nanos) =
        (time.as_nanos().div_euclid(NANOS_PER_SECOND), time.as_nanos().rem_euclid(NANOS_PER_SECOND));
    let (days, second) = (seconds.div_euclid(SECONDS_PER_DAY), seconds.rem_euclid(SECONDS_PER_DAY));
    let Date { year, month, day } = Date::from_days((days + SHIFT_DAYS).unsigned_abs());
    let (year, hour, minute, second) = (year - SHIFT_YEARS, second / 3600, second / 60 % 60, second % 60);
    let text = format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{nanos:09}");
    text.trim_end_matches("000").trim_end_matches('.').to_owned()
}

fn date_and_time(text: &str) -> Option<i64> {
    let (date, rest) = text.split_once([' ', 'T']).unwrap_or((text, "00:00"));
    let (time, zone) = rest.split_at_checked(rest.find(['Z', '+', '-']).unwrap_or(rest.len()))?;
    let time = time.trim_end_matches(' ');
    let (second, nanos) = match time.split_once('.') {
        Some((time, digits)) => {
            let (nanos, []) = fraction(digits.as_bytes()).ok()? else { return None };
            (day_seconds(time.as_bytes()).ok()?, nanos)
        }
        None => (padded(time, &["", ":00"])?, 0),
    };
    let seconds = i128::from(days(date)? * SECONDS_PER_DAY) + i128::from(second) - offset_seconds(zone)?;
    (seconds * i128::from(NANOS_PER_SECOND) + i128::from(nanos)).try_into().ok()
}

/// Days since 1970.
fn days(text: &str) -> Option<i64> {
    let (date @ Date { year: ..10_000, .. }, []) = date(text.as_bytes())? else { return None };
    let days = Date { year: date.year + SHIFT_YEARS, ..date }.days()?;
    Some(i64::try_from(days).ok()? - SHIFT_DAYS)
}

fn offset_seconds(zone: &str) -> Option<i128> {
    let seconds = |text| padded(text, &["", ":00", ":00:00"]).map(i128::from);
    match zone.split_at_checked(1) {
        None | Some(("Z", "")) => Some(0),
        Some(("+", east)) => seconds(east),
        Some(("-", west)) => Some(-seconds(west)?),
        Some(_) => None,
    }
}

/// The seconds of `HH:MM:SS`, of which the text may lack one of these endings.
fn padded(text: &str, endings: &[&str]) -> Option<u64> {
    endings.iter().find_map(|ending| day_seconds(format!("{text}{ending}").as_bytes()).ok())
}
