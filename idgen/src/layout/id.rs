//! 64-bit ids.

use core::fmt;
use core::marker::PhantomData;
use core::str::FromStr;
use core::time::Duration;

use super::{Discord, Fields, Layout, Position};
use crate::node::NodeId;

/// A 64-bit id. Its layout says what the bits mean. Ids sort by time first.
///
/// - **SQL.** The features `sqlx` and `rusqlite` store an id as a `BIGINT`. With other drivers, use [`as_i64`](Self::as_i64) and `TryFrom<i64>`,
///   for example in diesel's `serialize_as` and `deserialize_as`. For a range query, the least id since some
///   moment is `Position::<L>::at(since_1970).id(NodeId::new(0)?)`.
/// - **serde.** JSON contains a string, because JavaScript rounds beyond 53 bits; numbers are accepted only below 2⁵³. Binary
///   formats contain a tuple of one number.
///
/// ```
/// use synod_idgen::layout::{Discord, Id};
///
/// let id: Id<Discord> = "175928847299117063".parse()?; // the example of Discord's documentation
/// assert_eq!(id.time().as_millis(), 1_462_015_105_796); // 2016-04-30 11:18:25.796
/// assert_eq!((id.worker(), id.process(), id.sequence()), (1, 0, 7));
/// assert_eq!(id.to_string(), "175928847299117063");
/// # Ok::<(), synod_idgen::layout::IdError>(())
/// ```
///
/// The features `sqlx` and `rusqlite` refuse an id of 2⁶³ or more, because it would be stored as a negative
/// number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id<L>(u64, PhantomData<L>);

/// Why a number or a text is not an id of this layout. Caused by invalid input.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum IdError {
    /// The number is negative, or too large for the layout.
    TooWide {
        /// [`Layout::NAME`].
        layout: &'static str,
        /// [`Layout::BITS`].
        bits: u32,
    },
    /// The text is not a decimal number, or has a sign, spaces or leading zeros.
    Text,
    /// A part is too large for its field.
    Part {
        /// `tick` or `sequence`.
        part: &'static str,
        /// [`Layout::NAME`].
        layout: &'static str,
        /// The field's width.
        bits: u32,
    },
}

impl fmt::Display for IdError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooWide { layout, bits } => {
                write!(f, "an id of {layout} has {bits} bits; this number is larger or negative")
            }
            Self::Text => f.write_str("an id is a decimal number without a sign, spaces or leading zeros"),
            Self::Part { part, layout, bits } => {
                write!(f, "the {part} of {layout} has {bits} bits; this number is larger")
            }
        }
    }
}

impl core::error::Error for IdError {}

impl<L: Layout> Id<L> {
    /// The id with this number.
    ///
    /// # Errors
    /// [`IdError::TooWide`].
    #[inline]
    pub const fn from_u64(id: u64) -> Result<Self, IdError> {
        if id > L::ID_MASK {
            return Err(IdError::TooWide { layout: L::NAME, bits: L::BITS });
        }
        Ok(Self(id, PhantomData))
    }

    /// The id with these parts. The tick counts from the layout's epoch.
    ///
    /// # Errors
    /// [`IdError::Part`].
    pub fn from_parts(tick: u64, node: NodeId<L>, sequence: u64) -> Result<Self, IdError> {
        let fail = |part, bits| IdError::Part { part, layout: L::NAME, bits };
        if tick >= L::END_TICK {
            return Err(fail("tick", L::TIME_BITS));
        }
        if sequence > L::SEQUENCE_MASK {
            return Err(fail("sequence", L::SEQUENCE_BITS));
        }
        Ok(Self::join(tick << L::SEQUENCE_BITS | sequence, node))
    }

    /// The id as a number.
    #[inline]
    pub const fn as_u64(self) -> u64 {
        self.0
    }

    /// The id as a signed number, which is never negative. This does not compile for layouts with 64 bits; use
    /// `i64::try_from(id.as_u64())` there.
    ///
    /// ```compile_fail
    /// use synod_idgen::layout::{Discord, Id};
    /// let id = Id::<Discord>::from_u64(7).unwrap();
    /// assert_eq!(id.as_i64(), 7);
    /// ```
    #[inline]
    pub const fn as_i64(self) -> i64 {
        const { assert!(L::BITS <= 63, "a 64-bit id may be negative as an i64") };
        self.0 as i64
    }

    /// The tick, counted from the layout's epoch.
    #[inline]
    pub const fn tick(self) -> u64 {
        self.0 >> L::TICK_SHIFT
    }

    /// When its tick began, as time since 1970-01-01 UTC.
    pub fn time(self) -> Duration {
        L::time_of(self.tick())
    }

    /// The node that made it.
    #[inline]
    pub fn node(self) -> NodeId<L> {
        NodeId::of_field(L::split(self.0).1)
    }

    /// Its sequence number within the tick and node.
    #[inline]
    pub const fn sequence(self) -> u64 {
        self.0 >> L::SEQUENCE_SHIFT & L::SEQUENCE_MASK
    }

    /// Its position: tick and sequence. If a layout has no node, its largest number gives [`Position::END`]; no
    /// generator makes that id.
    #[inline]
    pub fn position(self) -> Position<L> {
        Position::known(L::split(self.0).0)
    }

    /// Wraps a number without a check. It must fit the layout.
    #[inline]
    pub(crate) const fn known(id: u64) -> Self {
        Self(id, PhantomData)
    }

    /// Combines a position and a node into an id. The position must be below the end of the layout.
    #[inline]
    pub(crate) fn join(position: u64, node: NodeId<L>) -> Self {
        Self(L::join(position, u64::from(node.get())), PhantomData)
    }
}

impl<const EPOCH_MS: u64> Id<Discord<EPOCH_MS>> {
    /// The upper five bits of the node, which Discord calls the worker.
    pub fn worker(self) -> u32 {
        self.node().get() >> 5
    }

    /// The lower five bits of the node, which Discord calls the process.
    pub fn process(self) -> u32 {
        self.node().get() & 31
    }
}

impl<L: Layout> From<Id<L>> for u64 {
    fn from(id: Id<L>) -> Self {
        id.as_u64()
    }
}

/// Like [`Id::as_i64`], and like it, this does not compile for layouts with 64 bits.
impl<L: Layout> From<Id<L>> for i64 {
    fn from(id: Id<L>) -> Self {
        id.as_i64()
    }
}

impl<L: Layout> TryFrom<u64> for Id<L> {
    type Error = IdError;

    fn try_from(id: u64) -> Result<Self, IdError> {
        Self::from_u64(id)
    }
}

/// For databases without unsigned integers.
impl<L: Layout> TryFrom<i64> for Id<L> {
    type Error = IdError;

    fn try_from(id: i64) -> Result<Self, IdError> {
        let id = u64::try_from(id).map_err(|_| IdError::TooWide { layout: L::NAME, bits: L::BITS })?;
        Self::from_u64(id)
    }
}

/// A decimal number.
impl<L: Layout> fmt::Display for Id<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<L: Layout> fmt::Debug for Id<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (tick, node, sequence) = (self.tick(), self.node(), self.sequence());
        write!(f, "{} {} ({tick}:{node}:{sequence})", L::NAME, self.0)
    }
}

/// Reads exactly what [`Display`](fmt::Display) writes, so that each id has only one text.
impl<L: Layout> FromStr for Id<L> {
    type Err = IdError;

    #[inline]
    fn from_str(text: &str) -> Result<Self, IdError> {
        if text.starts_with(['0', '+']) && text != "0" {
            return Err(IdError::Text);
        }
        match text.parse() {
            Ok(id) => Self::from_u64(id),
            Err(_) if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) => {
                Err(IdError::Text)
            }
            Err(_) => Err(IdError::TooWide { layout: L::NAME, bits: L::BITS }),
        }
    }
}
