//! ULIDs: sortable ids with short text (<https://github.com/ulid/spec>).
//!
//! ```text
//!  01ARZ3NDEK TSV4RRFFQ69G5FAV      26 characters in Crockford's base 32
//!  48 bits    80 bits
//!  time, ms   random                sorts by time, as text and as bytes
//! ```
//!
//! ```
//! use synod_idgen::Ulid;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let id: Ulid = "01ARZ3NDEKTSV4RRFFQ69G5FAV".parse()?;
//! assert_eq!((id.unix_ms(), id.random()), (1_469_922_850_259, 0xd676_4c61_efb9_9302_bd5b));
//!
//! assert!(Ulid::new() < Ulid::new());
//!
//! // Decoding is strict. Text that needs more than 128 bits is an error, not another id.
//! assert!("8ZZZZZZZZZZZZZZZZZZZZZZZZZ".parse::<Ulid>().is_err());
//! # Ok(())
//! # }
//! ```
//!
//! Ids of the same millisecond have random parts, so they would be in random order. [`Ulid::new`] keeps them in order.
//! For your own clock or options, the feature `generators` has two generators:
//!
//! * [`UlidGenerator`] works for any number of threads, without a lock. It uses the first 16 of the 80 random bits as
//!   a counter with a random start. The other 64 are random in each id, so nobody can guess the next id from the last.
//! * [`UlidStepper`] follows the specification exactly: it adds one to the random part. It is for a single thread,
//!   since 128 bits don't fit into an atomic number.

#[cfg(feature = "generators")]
mod generator;
#[cfg(feature = "generators")]
mod stepper;

#[cfg(feature = "generators")]
pub use generator::{UlidBlock, UlidGenerator, UlidOptions};
#[cfg(feature = "generators")]
pub use stepper::UlidStepper;

use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use crate::codec::{CodecError, Crockford, Text};
use crate::random::{Random, RandomError};
use crate::uuid::Uuid;

pub(crate) const RANDOM_BITS: u32 = 80;
const RANDOM_MASK: u128 = (1 << RANDOM_BITS) - 1;
const LAST_MS: u64 = (1 << 48) - 1;

/// Why there is no id. Nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum UlidError {
    /// The time does not fit into 48 bits of milliseconds, which end in the year 10889. Either the clock is wrong, or
    /// ids were that far ahead of it.
    TimeOverflow,
    /// This millisecond has no greater id, and the policy is [`OverflowPolicy::Error`]. Try again in the next
    /// millisecond.
    Overflow,
    /// Ids are further ahead of the clock than allowed. Try again when the clock has caught up.
    Ahead {
        /// How far they are ahead.
        lead: Duration,
        /// [`UlidOptions::max_lead`].
        most: Duration,
    },
    /// The random part has more than 80 bits. Caused by the caller.
    RandomOverflow,
    /// The source of random bits failed.
    Random(RandomError),
}

impl fmt::Display for UlidError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TimeOverflow => f.write_str("the time does not fit into 48 bits of milliseconds"),
            Self::Overflow => f.write_str("this millisecond has no greater id"),
            Self::Ahead { lead, most } => {
                write!(f, "ids are {lead:?} ahead of the clock, but at most {most:?} is allowed")
            }
            Self::RandomOverflow => f.write_str("the random part has at most 80 bits"),
            Self::Random(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for UlidError {}

impl From<RandomError> for UlidError {
    fn from(error: RandomError) -> Self {
        Self::Random(error)
    }
}

/// What to do when a millisecond has no greater id.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg(feature = "generators")]
pub enum OverflowPolicy {
    /// Continue with the next millisecond, ahead of the clock.
    /// This is the default, because you would only retry after an error.
    #[default]
    NextMs,
    /// Fail with [`UlidError::Overflow`] until the millisecond is over, as the specification says.
    Error,
}

/// 48 bits for milliseconds and 80 random bits. Sorts like its bytes and its text.
///
/// A forked child inherits the counter of `Ulid::new`. Until the next millisecond, two ids of parent and
/// child therefore collide with odds of 1 in 2⁶⁴.
///
/// - **SQL.** The features `sqlx` and `rusqlite` store a ULID like a [`Uuid`].
/// - **serde.** Readable formats have the text, and binary ones the bytes. The default output of the crate
///   `ulid` is read from both. Under `#[serde(flatten)]`, csv guesses the type of each cell, so a text that
///   looks like a float, or like an integer of more than 64 bits, is an error. In an untagged enum or a
///   flattened map of csv, so is any text that has only digits, such as that of [`Ulid::NIL`].
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct Ulid([u8; 16]);

impl Ulid {
    /// The smallest ULID.
    #[doc(alias = "nil")]
    pub const NIL: Self = Self([0; 16]);
    /// The greatest ULID.
    pub const MAX: Self = Self([u8::MAX; 16]);

    /// Makes an id from milliseconds since 1970, which must fit into 48 bits, and 80 random bits.
    ///
    /// # Errors
    /// [`UlidError::TimeOverflow`], [`UlidError::RandomOverflow`].
    pub const fn from_parts(unix_ms: u64, random: u128) -> Result<Self, UlidError> {
        if unix_ms > LAST_MS {
            return Err(UlidError::TimeOverflow);
        }
        if random > RANDOM_MASK {
            return Err(UlidError::RandomOverflow);
        }
        Ok(Self::from_u128((unix_ms as u128) << RANDOM_BITS | random))
    }

    /// Makes a random id at a time since 1970. It has no particular order among ids of the same millisecond.
    ///
    /// ```
    /// # #[cfg(feature = "std")] {
    /// use std::time::{Duration, UNIX_EPOCH};
    /// use synod_idgen::{Ulid, random::SystemRandom};
    ///
    /// let created = UNIX_EPOCH + Duration::from_secs(1_700_000_000);
    /// let id = Ulid::random_at(created.duration_since(UNIX_EPOCH)?, &SystemRandom)?;
    /// assert_eq!(UNIX_EPOCH + id.time(), created);
    /// # }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`UlidError::TimeOverflow`], [`UlidError::Random`].
    #[doc(alias = "from_datetime")]
    pub fn random_at(time: Duration, random: &impl Random) -> Result<Self, UlidError> {
        let unix_ms = u64::try_from(time.as_millis()).map_err(|_| UlidError::TimeOverflow)?;
        Self::from_parts(unix_ms, random.next_u128()? & RANDOM_MASK)
    }

    /// The position becomes the milliseconds and the counter. The rest is random.
    #[cfg(any(feature = "std", feature = "generators"))]
    #[inline]
    pub(crate) fn at_position(position: u64, random: u64) -> Self {
        Self::from_u128(u128::from(position) << 64 | u128::from(random))
    }

    /// The next id of the same millisecond, according to the specification: adds one to the random part.
    ///
    /// # Errors
    /// [`UlidError::Overflow`] if there is none.
    pub const fn increment(self) -> Result<Self, UlidError> {
        if self.random() == RANDOM_MASK {
            Err(UlidError::Overflow)
        } else {
            Ok(Self::from_u128(self.as_u128() + 1))
        }
    }

    /// Milliseconds since 1970.
    #[doc(alias = "timestamp_ms")]
    pub const fn unix_ms(self) -> u64 {
        (self.as_u128() >> RANDOM_BITS) as u64
    }

    /// The time since 1970. `UNIX_EPOCH + id.time()` is the `SystemTime`.
    #[doc(alias = "datetime")]
    pub const fn time(self) -> Duration {
        Duration::from_millis(self.unix_ms())
    }

    /// The random part, 80 bits.
    pub const fn random(self) -> u128 {
        self.as_u128() & RANDOM_MASK
    }

    /// The text: 26 characters.
    #[inline]
    pub fn encode(self) -> Text<26> {
        Crockford::encode_u128(self.as_u128())
    }

    /// Reads 26 characters in upper or lower case. Rejects letters that look like digits; see
    /// [`decode_with_aliases`](Self::decode_with_aliases).
    ///
    /// # Errors
    /// Any [`CodecError`]. Text above `7ZZZZZZZZZZZZZZZZZZZZZZZZZ` is a [`CodecError::Overflow`].
    #[inline]
    #[doc(alias = "from_string")]
    pub fn decode(text: &str) -> Result<Self, CodecError> {
        Crockford::decode_u128(text).map(Self::from_u128)
    }

    /// Like [`decode`](Self::decode), but `I` and `L` can stand for 1, and `O` for 0. Use it for text that people type.
    ///
    /// # Errors
    /// Any [`CodecError`].
    pub fn decode_with_aliases(text: &str) -> Result<Self, CodecError> {
        Crockford::decode_u128_with_aliases(text).map(Self::from_u128)
    }
}

/// Like [`Ulid::decode`].
impl FromStr for Ulid {
    type Err = CodecError;

    #[inline]
    fn from_str(text: &str) -> Result<Self, CodecError> {
        Self::decode(text)
    }
}

/// The same 128 bits. The result usually has no valid version.
impl From<Ulid> for Uuid {
    fn from(id: Ulid) -> Self {
        Self::from_bytes(id.0)
    }
}

impl From<Uuid> for Ulid {
    fn from(id: Uuid) -> Self {
        Self(id.to_bytes())
    }
}

crate::bits::bytes!(Ulid, 16, Ulid::encode);
crate::bits::bits!(Ulid);
#[cfg(feature = "serde")]
crate::binary::text_or_bytes!(Ulid, Ulid::encode, "a ULID", 26);
