//! Stamps as text.

use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use super::civil::Date;
use super::resolution::{Derived, Resolution};
use super::timestamp::Timestamp;

const SECONDS_PER_DAY: u64 = 86_400;
/// The number of digits in the last year of the longest resolution.
const YEAR_DIGITS: usize = 12;
/// Room for the longest year, fraction and logical part.
const TEXT_BYTES: usize = 64;
/// The digits of the numbers from 0 to 99.
const PAIRS: &[[u8; 2]] = b"\
    0001020304050607080910111213141516171819202122232425262728293031323334353637383940414243444546474849\
    5051525354555657585960616263646566676869707172737475767778798081828384858687888990919293949596979899"
    .as_chunks()
    .0;

/// Why a text is not a stamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ParseError {
    /// It does not have the form `YYYY-MM-DDTHH:MM:SS.ffffffZ#LLLL`. The fraction is optional.
    #[error("not of the form YYYY-MM-DDTHH:MM:SS.ffffffZ#LLLL")]
    Shape,
    /// There is no such date or time of day, or it is before 1970. Leap seconds have no stamps.
    #[error("there is no such date and time since 1970")]
    Date,
    /// The time is between two ticks of the resolution, so a stamp cannot represent it.
    #[error("the time is more precise than the resolution's ticks")]
    Precision,
    /// The time or the logical part is too large for the resolution.
    #[error("the time or the logical part is too large for the resolution")]
    Range,
    /// The text ends before the `#`, as a stamp does that was put into a URL without percent-encoding.
    #[error("the logical part is missing; in a URL, write its # as %23, and append #0 to a plain time")]
    Truncated,
    /// The `@` or a valid node after it is missing.
    #[error("there is no valid node after an @")]
    Node,
}

/// RFC 3339 in UTC, `#` and the logical part, all with leading zeros. Years after 9999 start with a `+`.
impl<L: Resolution> fmt::Display for Timestamp<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text().as_str())
    }
}

impl<L: Resolution> Timestamp<L> {
    #[inline]
    pub(super) fn text(self) -> Text {
        let wall = self.wall();
        let (days, second) = (wall.as_secs() / SECONDS_PER_DAY, wall.as_secs() % SECONDS_PER_DAY);
        let Date { year, month, day } = Date::from_days(days);
        let mut text = Text { bytes: [0; TEXT_BYTES], len: 0 };
        if year > 9999 {
            text.push(b"+", year, digits(year));
        } else {
            text.push(b"", year, 4);
        }
        text.push(b"-", month, 2);
        text.push(b"-", day, 2);
        text.push(b"T", second / 3600, 2);
        text.push(b":", second / 60 % 60, 2);
        text.push(b":", second % 60, 2);
        match L::DIGITS {
            0 => {}
            3 => text.push(b".", wall.subsec_millis().into(), 3),
            6 => text.push(b".", wall.subsec_micros().into(), 6),
            _ => text.push(b".", wall.subsec_nanos().into(), 9),
        }
        text.push(b"Z#", self.logical(), const { digits(Self::MAX_LOGICAL) });
        text
    }
}

/// The text of a stamp, on the stack. `write!` would take most of the time to pad its eight fields.
#[repr(align(16))]
pub(super) struct Text {
    bytes: [u8; TEXT_BYTES],
    len: usize,
}

impl Text {
    /// Appends a prefix, and then the last `width` digits of a number.
    #[inline]
    fn push(&mut self, prefix: &[u8], mut number: u64, width: usize) {
        let end = self.len + prefix.len() + width;
        let Some(slots) = self.bytes.get_mut(self.len..end) else { return };
        let (front, slots) = slots.split_at_mut(prefix.len());
        front.copy_from_slice(prefix);
        let (odd, pairs) = slots.as_rchunks_mut();
        for pair in pairs.iter_mut().rev() {
            *pair = PAIRS.get((number % 100) as usize).copied().unwrap_or_default();
            number /= 100;
        }
        odd.fill(b'0' + (number % 10) as u8);
        self.len = end;
    }

    #[inline]
    pub(super) fn as_str(&self) -> &str {
        // Checking for UTF-8 is fastest in aligned groups of 16 bytes. The defaults are never used, because the text is ASCII.
        let padded = self.bytes.get(..self.len.next_multiple_of(16)).unwrap_or_default();
        str::from_utf8(padded).ok().and_then(|text| text.get(..self.len)).unwrap_or_default()
    }
}

impl<L: Resolution> FromStr for Timestamp<L> {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let (date, rest) = date(text.as_bytes()).ok_or(ParseError::Shape)?;
        let (time, rest) =
            rest.strip_prefix(b"T").and_then(|it| it.split_at_checked(8)).ok_or(ParseError::Shape)?;
        let (nanos, rest) = rest.strip_prefix(b".").map_or(Ok((0, rest)), fraction)?;
        let logical = rest.strip_prefix(b"Z").ok_or(ParseError::Shape)?;
        let second = day_seconds(time)?;
        let days = date.days().ok_or(ParseError::Date)?;
        let seconds = days.checked_mul(SECONDS_PER_DAY).and_then(|it| it.checked_add(second));
        let wall = Duration::new(seconds.ok_or(ParseError::Range)?, nanos);
        let ticks = L::ticks(wall).ok_or(ParseError::Range)?;
        if L::span(ticks) != wall {
            return Err(ParseError::Precision);
        }
        let logical = match logical {
            [b'#', digits @ ..] => number(digits).ok_or(ParseError::Shape)?,
            [] => return Err(ParseError::Truncated),
            _ => return Err(ParseError::Shape),
        };
        Self::from_parts(ticks, logical).ok_or(ParseError::Range)
    }
}

/// Reads `YYYY-MM-DD`, or a longer year after a `+`, and returns the rest. The date may not exist.
#[inline]
pub(crate) fn date(text: &[u8]) -> Option<(Date, &[u8])> {
    let (year, rest) = if let Some(text) = text.strip_prefix(b"+") {
        let len = text.iter().position(|it| *it == b'-').filter(|len| (5..=YEAR_DIGITS).contains(len))?;
        let (year, rest) = text.split_at_checked(len)?;
        (number(year)?, rest)
    } else {
        let (year, rest) = text.split_first_chunk::<4>()?;
        (number(year)?, rest)
    };
    let (&[b'-', m0, m1, b'-', d0, d1], rest) = rest.split_first_chunk()? else { return None };
    Some((Date { year, month: number(&[m0, m1])?, day: number(&[d0, d1])? }, rest))
}

/// Parses `HH:MM:SS`.
#[inline]
pub(crate) fn day_seconds(text: &[u8]) -> Result<u64, ParseError> {
    let &[h0, h1, b':', m0, m1, b':', s0, s1] = text else { return Err(ParseError::Shape) };
    match (number(&[h0, h1]), number(&[m0, m1]), number(&[s0, s1])) {
        (Some(hour @ ..24), Some(minute @ ..60), Some(second @ ..60)) => {
            Ok(hour * 3600 + minute * 60 + second)
        }
        (Some(_), Some(_), Some(_)) => Err(ParseError::Date),
        _ => Err(ParseError::Shape),
    }
}

/// Reads a fraction of a second as nanoseconds, and returns the rest. Digits after the ninth must be zeros.
#[inline]
pub(crate) fn fraction(mut text: &[u8]) -> Result<(u32, &[u8]), ParseError> {
    let mut nanos = 0;
    if !text.first().is_some_and(u8::is_ascii_digit) {
        return Err(ParseError::Shape);
    }
    for unit in [100_000_000, 10_000_000, 1_000_000, 100_000, 10_000, 1000, 100, 10, 1] {
        let [digit @ b'0'..=b'9', rest @ ..] = text else { return Ok((nanos, text)) };
        nanos += unit * u32::from(digit - b'0');
        text = rest;
    }
    while let [b'0', rest @ ..] = text {
        text = rest;
    }
    if text.first().is_some_and(u8::is_ascii_digit) { Err(ParseError::Precision) } else { Ok((nanos, text)) }
}

/// Parses one or more digits.
#[inline]
fn number(text: &[u8]) -> Option<u64> {
    text.first()?;
    text.iter().try_fold(0_u64, |number, digit| {
        number.checked_mul(10)?.checked_add(digit.is_ascii_digit().then(|| u64::from(digit - b'0'))?)
    })
}

/// The number of decimal digits.
const fn digits(number: u64) -> usize {
    let (mut rest, mut count) = (number / 10, 1);
    while rest > 0 {
        rest /= 10;
        count += 1;
    }
    count
}

#[cfg(test)]
mod tests {
    use super::super::{Micros, Millis42, Millis48, Ntp64};
    use super::*;
    use alloc::string::ToString as _;
    use proptest::prelude::*;

    fn there_and_back<L: Resolution>(a: u64, b: u64) {
        let [a, b] = [a, b].map(Timestamp::<L>::from_u64);
        assert_eq!(a.to_string().parse(), Ok(a));
        let short = |stamp: Timestamp<L>| !stamp.to_string().starts_with('+');
        if short(a) && short(b) {
            assert_eq!(a.to_string().cmp(&b.to_string()), a.cmp(&b), "{a} and {b}");
        }
    }

    proptest! {
        #[test]
        fn text_is_parsed_back_and_has_the_order_of_stamps(a: u64, b: u64, near in 0u64..1 << 20) {
            for b in [b, a.saturating_add(near)] {
                there_and_back::<Micros>(a, b);
                there_and_back::<Millis48>(a, b);
                there_and_back::<Millis42>(a, b);
                there_and_back::<Ntp64>(a, b);
            }
        }

        #[test]
        fn any_text_is_parsed_or_rejected(text in "[-+0-9:.TZ#]{0,40}|\\PC{0,40}") {
            if let Ok(stamp) = text.parse::<Timestamp<Micros>>() {
                prop_assert_eq!(stamp.to_string().parse(), Ok(stamp));
            }
        }
    }

    /// Resolutions with any number of ticks and logical bits.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
    struct Custom<const TICKS: u64, const BITS: u32>;

    impl<const TICKS: u64, const BITS: u32> Resolution for Custom<TICKS, BITS> {
        const LOGICAL_BITS: u32 = BITS;
        const TICKS_PER_SECOND: u64 = TICKS;
    }

    fn of_custom_resolutions(a: u64, b: u64) {
        there_and_back::<Custom<1, 1>>(a, b);
        there_and_back::<Custom<1, 4>>(a, b);
        there_and_back::<Custom<1, 32>>(a, b);
        there_and_back::<Custom<3, 8>>(a, b);
        there_and_back::<Custom<10, 20>>(a, b);
        there_and_back::<Custom<60, 16>>(a, b);
        there_and_back::<Custom<512, 16>>(a, b);
        there_and_back::<Custom<1_024, 16>>(a, b);
        there_and_back::<Custom<32_768, 16>>(a, b);
        there_and_back::<Custom<90_000, 12>>(a, b);
        there_and_back::<Custom<10_000_000, 8>>(a, b);
        there_and_back::<Custom<999_999_937, 1>>(a, b); // a prime
        there_and_back::<Custom<1_000_000_000, 1>>(a, b);
    }

    proptest! {
        #[test]
        fn text_is_parsed_back_in_any_resolution(a: u64, b: u64, near in 0u64..1 << 20) {
            of_custom_resolutions(a, b);
            of_custom_resolutions(a, a.saturating_add(near));
            of_custom_resolutions(near, u64::MAX - near);
        }
    }

    #[test]
    fn ticks_without_a_short_decimal_fraction_have_nine_digits() {
        let stamp = Timestamp::<Custom<512, 16>>::from_parts(5 * 512 + 3, 1).unwrap();
        assert_eq!(stamp.to_string(), "1970-01-01T00:00:05.005859375Z#00001");
        assert_eq!(
            "1970-01-01T00:00:05.005Z#00001".parse(),
            Err::<Timestamp<Custom<512, 16>>, _>(ParseError::Precision)
        );
        assert_eq!(
            (Custom::<10, 20>::DIGITS, Custom::<1_024, 16>::DIGITS, Custom::<1, 4>::DIGITS),
            (3, 9, 0)
        );
        let last = Timestamp::<Custom<1, 1>>::MAX;
        assert_eq!(last.to_string(), "+292277026596-12-04T15:30:07Z#1");
        let beyond = "+999999999999-12-31T23:59:59Z#0".parse::<Timestamp<Custom<1, 1>>>();
        assert_eq!(beyond, Err(ParseError::Range));
    }

    #[test]
    fn examples_of_dates() {
        for (text, physical, logical) in [
            ("1970-01-01T00:00:00.000000Z#0000", 0, 0),
            ("2000-02-29T12:34:56.789012Z#4095", 951_827_696_789_012, 4095),
            ("2038-01-19T03:14:08.000000Z#0001", 2_147_483_648_000_000, 1),
        ] {
            let stamp = Timestamp::<Micros>::from_parts(physical, logical).unwrap();
            assert_eq!(stamp.to_string(), text);
            assert_eq!(text.parse(), Ok(stamp));
        }
        let far = Timestamp::<Millis48>::from_parts((1 << 48) - 1000, 7).unwrap();
        assert_eq!(far.to_string(), "+10889-08-02T05:31:49.656Z#00007");
        let short = "2024-01-01T00:00:00Z#0".parse::<Timestamp<Ntp64>>().unwrap();
        assert_eq!(short.as_u64(), 1_704_067_200 << 32);
    }

    #[test]
    fn invalid_text_is_rejected_with_the_right_error() {
        let parse = |text: &str| text.parse::<Timestamp<Micros>>();
        for (text, error) in [
            ("", ParseError::Shape),
            ("2024-01-01", ParseError::Shape),
            ("2024-01-01T00:00:00+00:00", ParseError::Shape),
            ("2024-01-01T00:00:00.Z", ParseError::Shape),
            ("2024-01-01T00:00:00Z#", ParseError::Shape),
            ("2024-01-01T00:00:00Z#-1", ParseError::Shape),
            ("2024-1-01T00:00:00Z", ParseError::Shape),
            ("+2024-01-01T00:00:00Z", ParseError::Shape),
            ("2023-02-29T00:00:00Z", ParseError::Date),
            ("1969-12-31T23:59:59Z", ParseError::Date),
            ("2016-12-31T23:59:60Z", ParseError::Date),
            ("2024-01-01T24:00:00Z", ParseError::Date),
            ("2024-01-01T00:00:00.0000001Z", ParseError::Precision),
            ("2024-01-01T00:00:00Z#4096", ParseError::Range),
            ("2113-01-01T00:00:00Z#0", ParseError::Range),
            ("2024-01-01T00:00:00.000000Z", ParseError::Truncated),
        ] {
            assert_eq!(parse(text), Err(error), "{text:?}");
        }
        assert!(parse("2024-01-01T00:00:00.000001000000Z#1").is_ok());
    }
}
