//! What callers ask for, and what they hear.

use core::convert::Infallible;

use bytes::Bytes;
use synod_traits::ids::NodeId;

/// The value of a register. `None` if it was never set, or deleted.
pub type Value = Option<Bytes>;

/// What a caller asks for. `C` is the type of configurations.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Command<C = Infallible> {
    /// Read or change the register with this key. The answer is [`News::Done`].
    Register(Bytes, Change),
    /// Ask for the [`News::Members`] that this node knows.
    Members,
    /// Move all registers to other members. The answer is [`News::Reconfigured`]. After [`News::Unknown`], any member can continue with the
    /// same goal. Another goal undoes the unfinished change first.
    Reconfigure {
        /// The version in [`News::Members`] that the goal is based on. If it is outdated, the answer is [`News::Unknown`].
        based_on: u64,
        /// The new configuration. Its new members must be running.
        goal: C,
    },
}

impl<C> Command<C> {
    /// Reads a register.
    pub fn get(key: impl Into<Bytes>) -> Self {
        Self::Register(key.into(), Change::Read)
    }

    /// Sets a register.
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self::Register(key.into(), Change::Write(Some(value.into())))
    }

    /// Deletes a register.
    pub fn delete(key: impl Into<Bytes>) -> Self {
        Self::Register(key.into(), Change::Write(None))
    }

    /// Sets a register if it has the expected value. `None` expects that it has none.
    pub fn compare_and_set(key: impl Into<Bytes>, expect: Value, new: impl Into<Bytes>) -> Self {
        Self::Register(key.into(), Change::CompareAndSet { expect, new: Some(new.into()) })
    }
}

/// What to do with a register.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Change {
    /// Return the value.
    Read,
    /// Replace the value. `None` deletes it.
    Write(Value),
    /// Replace the value if it is as expected.
    CompareAndSet {
        /// The expected value.
        expect: Value,
        /// The new value.
        new: Value,
    },
}

impl Change {
    /// The new value, and whether it was as expected.
    pub(super) fn apply(&self, current: &Value) -> (Value, bool) {
        match self {
            Self::Read => (current.clone(), true),
            Self::Write(new) => (new.clone(), true),
            Self::CompareAndSet { expect, new } if expect == current => (new.clone(), true),
            Self::CompareAndSet { .. } => (current.clone(), false),
        }
    }
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum News<C = Infallible> {
    /// It is complete.
    Done {
        /// The value now.
        value: Value,
        /// False if a [`Change::CompareAndSet`] found another value than expected, and changed nothing.
        changed: bool,
    },
    /// There was no quorum in time, or another node was faster. A change may have taken effect, or may still do so: read the register
    /// before you repeat it.
    Unknown,
    /// This node hasn't been added yet, or it was removed. Nothing was done.
    NotMember,
    /// The members. A node also reports them whenever they change, so that you can update its network.
    Members {
        /// Grows with every change.
        version: u64,
        /// The members that have all registers.
        current: C,
        /// The goal of an unfinished change.
        target: Option<C>,
        /// New members need a higher id than this.
        highest: NodeId,
    },
    /// The goal is reached. You can switch off the nodes that were removed.
    Reconfigured,
    /// The goal reuses an id, has an id above 65535 or invalid quorums, or needs more than 64 old and new members. Nothing was done.
    InvalidGoal,
}
