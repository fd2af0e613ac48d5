//! UUIDs (RFC 9562).
//!
//! | version | content | how to make one |
//! |---|---|---|
//! | 1 | ticks of 100 ns, clock sequence, node | [`TimeGenerator::try_next_v1`] |
//! | 3, 5 | a hash of a name and its namespace | [`Uuid::v3`](Uuid#method.v3), [`Uuid::v5`](Uuid#method.v5) (feature `name-based`) |
//! | 4 | random bits | [`Uuid::new_v4`] |
//! | 6 | like 1, but sorts by time | [`TimeGenerator::try_next_v6`], [`Uuid::to_v6`] |
//! | 7 | milliseconds, a counter, random bits | [`Uuid::now_v7`]; [`V7Generator`] for options, or [`V7Random`] for one thread |
//! | 8 | your own format | [`Uuid::v8`] |
//!
//! Use version 7 unless you need another. It sorts by time, which keeps database indexes compact, and it reveals
//! nothing about the host. Version 4 does not even reveal the time. Generators need the feature `generators`.
//!
//! ```
//! use synod_idgen::Uuid;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! assert!(Uuid::now_v7() < Uuid::now_v7());
//!
//! // Many introductions use this example and call it version 1.
//! let id: Uuid = "550e8400-e29b-41d4-a716-446655440000".parse()?;
//! assert_eq!(id.version(), Some(4));
//! assert_eq!(id.to_string(), "550e8400-e29b-41d4-a716-446655440000");
//! assert_ne!(Uuid::new_v4(), id);
//! # Ok(())
//! # }
//! ```

mod error;
mod fields;
#[cfg(feature = "uuid")]
mod interop;
#[cfg(feature = "name-based")]
mod name_based;
mod text;
#[cfg(feature = "generators")]
mod time_based;
#[cfg(feature = "generators")]
mod v7;
#[cfg(feature = "generators")]
mod v7_random;

pub use error::UuidError;
pub use fields::{Node, Variant};
#[cfg(feature = "durable")]
pub use time_based::StateError;
#[cfg(feature = "generators")]
pub use time_based::{TimeGenerator, TimeOptions};
#[cfg(feature = "generators")]
pub use v7::{V7Block, V7Generator, V7Method, V7Options};
#[cfg(feature = "generators")]
pub use v7_random::V7Random;

use crate::random::{Random, RandomError};

/// A 128-bit id. It can have any version, or none: ids from elsewhere are accepted as they are, as section 6.12 of the
/// RFC recommends.
///
/// Ids sort like their bytes and their text.
///
/// - **SQL.** The features `sqlx` and `rusqlite` store a UUID as `uuid` in PostgreSQL, and as a `BLOB` of 16
///   bytes in SQLite. Both sort like the ids in every collation. `sqlx-postgres` adds arrays, as in
///   `WHERE id = ANY($1)`. For a text column, bind `id.to_string()` and parse what you read.
/// - **serde.** Readable formats have the text, and binary ones the bytes. The default output of the crate
///   `uuid` is read from both, and so are all forms of [`parse_str`](Self::parse_str).
/// - **Other libraries.** With the feature `uuid`, `into()` converts to and from `uuid::Uuid`, which has the same bytes.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct Uuid([u8; 16]);

impl Uuid {
    /// All bits are zero (section 5.9).
    #[doc(alias = "nil")]
    pub const NIL: Self = Self([0; 16]);
    /// All bits are one (section 5.10).
    pub const MAX: Self = Self([u8::MAX; 16]);

    /// Makes a random id (section 5.4) with 122 random bits.
    ///
    /// # Errors
    /// [`RandomError`].
    #[inline]
    pub fn v4(random: &impl Random) -> Result<Self, RandomError> {
        Ok(Self::with_version(random.next_u128()?, 4))
    }

    /// Makes an id with your own content (section 5.8). Overwrites the six bits of version and variant.
    #[inline]
    pub const fn v8(bits: u128) -> Self {
        Self::with_version(bits, 8)
    }
}

crate::bits::bytes!(Uuid, 16, Uuid::to_hyphenated);
crate::bits::bits!(Uuid);
#[cfg(feature = "serde")]
crate::binary::text_or_bytes!(Uuid, Uuid::to_hyphenated, "a UUID", 32);
