use core::fmt;

/// Why a text could not be decoded. Caused by invalid input.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum CodecError {
    /// The text has the wrong length.
    Length {
        /// How many characters the text should have, each of one byte.
        expected: usize,
        /// How many bytes it has.
        actual: usize,
    },
    /// A character is not in the alphabet.
    Symbol {
        /// Where the first such character is, in bytes from 0.
        position: usize,
        /// The character.
        found: char,
    },
    /// All characters are valid, but the number is too large.
    Overflow,
}

impl fmt::Display for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Length { expected, actual } => {
                write!(f, "expected {expected} characters, but got {actual} bytes")
            }
            Self::Symbol { found, position } => write!(f, "invalid character {found:?} at byte {position}"),
            Self::Overflow => f.write_str("the number is too large"),
        }
    }
}

impl core::error::Error for CodecError {}

impl CodecError {
    /// Adjusts the position, if the text is part of a longer one whose length was already checked.
    pub(crate) fn moved_by(self, offset: usize) -> Self {
        match self {
            Self::Symbol { position, found } => Self::Symbol { position: position + offset, found },
            Self::Length { .. } | Self::Overflow => self,
        }
    }
}
