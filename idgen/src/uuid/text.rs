//! The text of UUIDs: the standard form with hyphens (section 4), and three other common ones.

use core::fmt;
use core::str::FromStr;

use super::Uuid;
use crate::codec::{CodecError, Hex, Text, nibbles};

/// The positions of the hyphens, and for each group of digits its start, its end and where its digits go.
const HYPHENS: [usize; 4] = [8, 13, 18, 23];
const GROUPS: [(usize, usize, usize); 5] = [(0, 8, 0), (9, 13, 8), (14, 18, 12), (19, 23, 16), (24, 36, 20)];
const URN: &str = "urn:uuid:";

impl Uuid {
    /// `xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx`, in lower case (section 4).
    #[inline]
    #[doc(alias = "hyphenated")]
    pub fn to_hyphenated(self) -> Text<36> {
        const HYPHEN: u64 = b'-' as u64;
        let [a, b, c, d, ..] = Hex::words_u128(self.as_u128());
        // Each word has eight characters, the first in the lowest byte. This spreads the digits of four words around
        // four hyphens.
        Text::from_words([
            a,
            HYPHEN | b << 32 >> 24 | HYPHEN << 40 | b >> 32 << 48,
            b >> 48 | HYPHEN << 16 | c << 32 >> 8 | HYPHEN << 56,
            c >> 32 | d << 32,
            d >> 32,
            0,
        ])
    }

    /// 32 digits without hyphens, in lower case.
    #[doc(alias = "simple")]
    pub fn to_simple(self) -> Text<32> {
        Hex::encode_u128(self.as_u128())
    }

    /// The standard form after `urn:uuid:`.
    #[doc(alias = "urn")]
    pub fn to_urn(self) -> Text<45> {
        let mut text = [0; 45];
        let (prefix, rest) = text.split_at_mut(URN.len());
        prefix.copy_from_slice(URN.as_bytes());
        rest.copy_from_slice(self.to_hyphenated().as_bytes());
        Text::from_ascii(text)
    }

    /// The standard form in braces.
    #[doc(alias = "braced")]
    pub fn to_braced(self) -> Text<38> {
        let mut text = [b'{'; 38];
        let [_, middle @ .., last] = &mut text;
        middle.copy_from_slice(self.to_hyphenated().as_bytes());
        *last = b'}';
        Text::from_ascii(text)
    }

    /// Reads any of the four forms: with hyphens, without them, in braces, or as a URN. So do `FromStr` and serde.
    ///
    /// ```
    /// # use synod_idgen::Uuid;
    /// let id = Uuid::now_v7();
    /// assert_eq!(Uuid::parse_str(&id.to_simple()), Ok(id));
    /// ```
    ///
    /// # Errors
    /// Like [`parse_hyphenated`](Self::parse_hyphenated).
    #[inline]
    #[doc(alias = "try_parse")]
    pub fn parse_str(text: &str) -> Result<Self, CodecError> {
        match text.len() {
            32 => Self::parse_simple(text),
            38 => Self::parse_braced(text),
            45 => Self::parse_urn(text),
            _ => Self::parse_hyphenated(text),
        }
    }

    /// Reads the standard form in upper or lower case, and no other form.
    ///
    /// # Errors
    /// [`CodecError::Length`] or [`CodecError::Symbol`]. The latter also reports wrong hyphens.
    pub fn parse_hyphenated(text: &str) -> Result<Self, CodecError> {
        let bytes = text.as_bytes();
        if bytes.len() != 36 {
            return Err(CodecError::Length { expected: 36, actual: bytes.len() });
        }
        let mut digits = [0; 32];
        for (start, end, to) in GROUPS {
            if let (Some(slots), Some(group)) = (digits.get_mut(to..to + end - start), bytes.get(start..end))
            {
                slots.copy_from_slice(group);
            }
        }
        let hyphens = HYPHENS.iter().all(|at| bytes.get(*at) == Some(&b'-'));
        match nibbles::decode(&digits).filter(|_| hyphens) {
            Some(bytes) => Ok(Self(bytes)),
            None => Err(first_wrong(text)),
        }
    }

    /// Reads 32 digits without hyphens, in upper or lower case.
    ///
    /// # Errors
    /// [`CodecError::Length`] or [`CodecError::Symbol`].
    pub fn parse_simple(text: &str) -> Result<Self, CodecError> {
        let bytes = text.as_bytes().try_into().ok().and_then(nibbles::decode);
        // The slower decoder finds out what is wrong.
        bytes.map_or_else(|| Hex::decode_u128(text).map(Self::from_u128), |bytes| Ok(Self(bytes)))
    }

    /// Reads `urn:uuid:` and the standard form, both in upper or lower case (RFC 8141 section 3.1).
    ///
    /// # Errors
    /// Like [`parse_hyphenated`](Self::parse_hyphenated).
    pub fn parse_urn(text: &str) -> Result<Self, CodecError> {
        length(text, URN.len() + 36)?;
        let same = |(mine, theirs): (char, char)| mine == theirs.to_ascii_lowercase();
        if let Some(at) = URN.chars().zip(text.chars()).position(|pair| !same(pair)) {
            return Err(wrong_at(text, at));
        }
        let rest = text.get(URN.len()..).unwrap_or_default();
        Self::parse_hyphenated(rest).map_err(|error| error.moved_by(URN.len()))
    }

    /// Reads the standard form in braces.
    ///
    /// # Errors
    /// Like [`parse_hyphenated`](Self::parse_hyphenated).
    pub fn parse_braced(text: &str) -> Result<Self, CodecError> {
        length(text, 38)?;
        let inner = text.strip_prefix('{').ok_or_else(|| wrong_at(text, 0))?;
        let Some(hyphenated) = inner.get(..36) else { return Err(first_wrong(inner).moved_by(1)) };
        let id = Self::parse_hyphenated(hyphenated).map_err(|error| error.moved_by(1));
        if id.is_ok() && !inner.ends_with('}') { Err(wrong_at(text, 37)) } else { id }
    }
}

/// Makes a [`Uuid`] from its standard form, and checks that text at compile time.
///
/// ```
/// use synod_idgen::{Uuid, uuid};
///
/// const TENANT: Uuid = uuid!("550e8400-e29b-41d4-a716-446655440000");
/// assert_eq!(format!("{TENANT:X}"), "550E8400-E29B-41D4-A716-446655440000");
/// ```
///
/// ```compile_fail
/// let id = synod_idgen::uuid!("550e8400-e29b-41d4-a716-44665544000g");
/// ```
#[macro_export]
macro_rules! uuid {
    ($text:expr) => {
        const {
            let id = $crate::Uuid::from_literal($text);
            assert!(id.is_some(), "not a UUID in its standard form");
            if let Some(id) = id { id } else { $crate::Uuid::from_u128(0) }
        }
    };
}

impl Uuid {
    /// For [`uuid!`](crate::uuid!). The fast parser can't run at compile time.
    #[doc(hidden)]
    pub const fn from_literal(text: &str) -> Option<Self> {
        let (mut rest, mut position, mut bits) = (text.as_bytes(), 0_usize, 0);
        while let [symbol, later @ ..] = rest {
            match ((*symbol as char).to_digit(16), matches!(position, 8 | 13 | 18 | 23)) {
                (Some(digit), false) => bits = bits << 4 | digit as u128,
                (None, true) if *symbol == b'-' => {}
                _ => return None,
            }
            (rest, position) = (later, position + 1);
        }
        if position == 36 { Some(Self::from_u128(bits)) } else { None }
    }
}

/// The standard form, like `Display`.
impl fmt::LowerHex for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The standard form in upper case.
impl fmt::UpperHex for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&Text::from_ascii(self.to_hyphenated().as_bytes().map(|it| it.to_ascii_uppercase())))
    }
}

/// Like [`Uuid::parse_str`].
impl FromStr for Uuid {
    type Err = CodecError;

    #[inline]
    fn from_str(text: &str) -> Result<Self, CodecError> {
        Self::parse_str(text)
    }
}

fn length(text: &str, expected: usize) -> Result<(), CodecError> {
    let actual = text.len();
    if actual == expected { Ok(()) } else { Err(CodecError::Length { expected, actual }) }
}

/// The error for the character at this position. All text before it must be ASCII.
fn wrong_at(text: &str, position: usize) -> CodecError {
    let found = text.get(position..).and_then(|rest| rest.chars().next());
    CodecError::Symbol { position, found: found.unwrap_or(char::REPLACEMENT_CHARACTER) }
}

#[cold]
fn first_wrong(text: &str) -> CodecError {
    let right = |(at, c): &(usize, char)| {
        if HYPHENS.contains(at) { *c == '-' } else { c.is_ascii_hexdigit() }
    };
    let position = text.char_indices().find(|place| !right(place)).map_or(text.len(), |(at, _)| at);
    wrong_at(text, position)
}
