//! K-sortable unique identifiers (<https://github.com/segmentio/ksuid>).
//!
//! ```text
//!  0ujtsYcgvSTl8PAuAdqWYSMnLOv      27 characters in base 62
//!  32 bits         128 bits
//!  time, seconds   payload          sorts by time, as bytes and as ASCII text
//! ```
//!
//! Seconds count from 2014-05-13 16:53:20 UTC and end in 2150. The format gives ids of the same second no order.
//! [`Ksuid::new`] adds one, with a counter at the start of the payload.
//!
//! In a database, store the bytes, as the features `sqlx` and `rusqlite` do. The text sorts only in a binary collation, such as PostgreSQL's
//! `COLLATE "C"`. An English collation puts `a` before `B`, so almost all ids are out of order.
//!
//! ```
//! use synod_idgen::ksuid::Ksuid;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let id: Ksuid = "0ujtsYcgvSTl8PAuAdqWYSMnLOv".parse()?;
//! assert_eq!(id.time().as_secs(), 1_507_608_047); // 2017-10-10 04:00:47 UTC
//! assert_eq!(id.payload(), 0xb5a1_cd34_b5f9_9d11_54fb_6853_345c_9735);
//! assert!(Ksuid::new() > id);
//! # Ok(())
//! # }
//! ```

use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use crate::codec::{CodecError, Text, decode_base62_160, encode_base62_160};
use crate::random::RandomError;
#[cfg(feature = "generators")]
use crate::{random::Random, wall::TimeSource};

/// Why there is no id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum KsuidError {
    /// The clock shows a time before 2014-05-13 16:53:20 UTC or after 2150-06-19 23:21:35 UTC.
    Time,
    /// The source of random bits failed.
    Random(RandomError),
}

impl fmt::Display for KsuidError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Time => f.write_str("a KSUID can only have a time between 2014 and 2150"),
            Self::Random(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for KsuidError {}

impl From<RandomError> for KsuidError {
    fn from(error: RandomError) -> Self {
        Self::Random(error)
    }
}

/// 32 bits for seconds and 128 random bits. Sorts like its bytes, and like its text in a binary collation such as PostgreSQL's `"C"`.
///
/// A forked child inherits the counter of `Ksuid::new`. Until the next second, two ids of parent and child
/// therefore collide with odds of 1 in 2⁹⁶.
///
/// - **SQL.** The features `sqlx` and `rusqlite` store a KSUID as `bytea` in PostgreSQL, and as a `BLOB` of
///   20 bytes in SQLite. A text column in MySQL needs the collation `ascii_bin`.
/// - **serde.** Readable formats have the text, and binary ones the bytes. The default output of `svix-ksuid`
///   is read from both. Flattened csv rows have the same limits as for a [`Ulid`](crate::ulid::Ulid).
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct Ksuid([u8; 20]);

impl Ksuid {
    /// The first second of a KSUID, counted from 1970.
    pub const EPOCH_SECONDS: u64 = 1_400_000_000;
    /// The smallest KSUID.
    pub const NIL: Self = Self([0; 20]);
    /// The greatest KSUID.
    pub const MAX: Self = Self([u8::MAX; 20]);

    /// Makes an id from the time of a clock and 128 random bits.
    ///
    /// # Errors
    /// Any [`KsuidError`].
    #[inline]
    #[cfg(feature = "generators")]
    pub fn generate(wall: &impl TimeSource, random: &impl Random) -> Result<Self, KsuidError> {
        Self::at(wall.wall(), random.next_u128()?)
    }

    /// Makes an id from a time since 1970, rounded down to seconds, and a payload.
    ///
    /// # Errors
    /// [`KsuidError::Time`].
    #[inline]
    pub fn at(time: Duration, payload: u128) -> Result<Self, KsuidError> {
        let seconds = time.as_secs().checked_sub(Self::EPOCH_SECONDS).ok_or(KsuidError::Time)?;
        Ok(Self::from_parts(u32::try_from(seconds).map_err(|_| KsuidError::Time)?, payload))
    }

    /// Makes an id from seconds since [`Self::EPOCH_SECONDS`] and a payload.
    #[inline]
    pub const fn from_parts(seconds: u32, payload: u128) -> Self {
        let mut bytes = [0; 20];
        let (front, back) = bytes.split_at_mut(4);
        front.copy_from_slice(&seconds.to_be_bytes());
        back.copy_from_slice(&payload.to_be_bytes());
        Self(bytes)
    }

    /// Seconds since [`Self::EPOCH_SECONDS`].
    #[inline]
    pub const fn seconds(self) -> u32 {
        self.number().0
    }

    /// The time since 1970.
    pub const fn time(self) -> Duration {
        Duration::from_secs(self.seconds() as u64 + Self::EPOCH_SECONDS)
    }

    /// The payload, which is random in most ids.
    #[inline]
    pub const fn payload(self) -> u128 {
        self.number().1
    }

    /// The text: 27 characters.
    #[inline]
    pub fn encode(self) -> Text<27> {
        encode_base62_160(self.number())
    }

    /// Reads 27 characters.
    ///
    /// # Errors
    /// Any [`CodecError`]. Text above `aWgEPTl1tmebfsQzFP4bxwgy80V` is a [`CodecError::Overflow`].
    #[inline]
    pub fn decode(text: &str) -> Result<Self, CodecError> {
        let (seconds, payload) = decode_base62_160(text)?;
        Ok(Self::from_parts(seconds, payload))
    }

    /// The seconds and the payload.
    #[inline]
    const fn number(self) -> (u32, u128) {
        let [a, b, c, d, payload @ ..] = self.0;
        (u32::from_be_bytes([a, b, c, d]), u128::from_be_bytes(payload))
    }
}

/// Like [`Ksuid::decode`].
impl FromStr for Ksuid {
    type Err = CodecError;

    #[inline]
    fn from_str(text: &str) -> Result<Self, CodecError> {
        Self::decode(text)
    }
}

crate::bits::bytes!(Ksuid, 20, Ksuid::encode);
#[cfg(feature = "serde")]
crate::binary::text_or_bytes!(Ksuid, Ksuid::encode, "a KSUID", 27);
