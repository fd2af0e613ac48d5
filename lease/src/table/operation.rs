//! What clients and grantors can ask of a table.

use core::time::Duration;

use super::limits::{MAX_ITEM, MAX_NAME, MAX_TTL, MIN_TTL, Refused, check_len, check_owner};

/// A client's request. It can be repeated safely if its answer got lost.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Operation {
    /// Asks for a lock. Repeating it returns the same claim with the same token, and renews it.
    Acquire(Acquire),
    /// Renews a claim. This is needed only if [`Renewal::Ask`](crate::grantor::Renewal::Ask) says so.
    Renew(Id),
    /// Returns a lock, or stops waiting for it. Its items are deleted.
    Release(Id),
    /// Passes a claim to another owner, who finds it by acquiring the same name. Stop using the lock before you ask for this.
    Transfer {
        /// The claim.
        id: Id,
        /// The new owner.
        to: String,
    },
    /// Keeps the owner from renewing its lease. The lease ends when its TTL is over, or when the owner releases it. A waiting claim ends at once.
    Revoke(Id),
    /// Stores an item with the claim, or deletes it. Items disappear together with the claim.
    Attach {
        /// The claim.
        id: Id,
        /// The item's key.
        key: String,
        /// Its value. `None` deletes the item.
        value: Option<Vec<u8>>,
    },
}

impl Operation {
    /// Checks everything that doesn't depend on the table, such as the length of names.
    ///
    /// # Errors
    /// Like [`Table::apply`](super::Table::apply).
    pub fn check(&self) -> Result<(), Refused> {
        match self {
            Self::Acquire(wanted) => wanted.check(),
            Self::Transfer { to, .. } => check_owner(to),
            Self::Attach { key, value, .. } => {
                check_len("an item's key", key.len(), MAX_NAME)?;
                check_len("an item", value.as_ref().map_or(0, Vec::len), MAX_ITEM)
            }
            Self::Renew(_) | Self::Release(_) | Self::Revoke(_) => Ok(()),
        }
    }
}

/// A request for a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Acquire {
    /// The name of the lock.
    pub name: String,
    /// Who wants it. Use a new owner each time you want the lock again, and keep it while you repeat a request or wait. Two threads with
    /// the same owner would both get the lock.
    pub owner: String,
    /// Whether others can have it at the same time.
    pub mode: Mode,
    /// Whether to join the queue if somebody else has the lock. The answer comes at once, without a token. Repeat the request, or renew
    /// the claim, until there is one. Claims are granted in the order in which they were made.
    pub wait: bool,
    /// The TTL: how long the lease lasts after each renewal. A repeated request can lengthen the TTL and the lock delay, but never shortens them.
    #[cfg_attr(feature = "serde", serde(rename = "term"))]
    pub ttl: Duration,
    /// The lock delay: how long the lock stays unavailable after a lease has ended without being released. This gives the holder's last requests
    /// time to arrive. You don't need it if a [`Gate`](crate::fence::Gate) checks them.
    #[cfg_attr(feature = "serde", serde(rename = "rest"))]
    pub lock_delay: Duration,
}

impl Acquire {
    /// Asks for an exclusive lock, without waiting for it.
    pub fn new(name: impl Into<String>, owner: impl Into<String>, ttl: Duration) -> Self {
        let (name, owner) = (name.into(), owner.into());
        Self { name, owner, mode: Mode::Exclusive, wait: false, ttl, lock_delay: Duration::ZERO }
    }

    pub(super) fn check(&self) -> Result<(), Refused> {
        check_len("the name of a lock", self.name.len(), MAX_NAME)?;
        check_owner(&self.owner)?;
        if self.ttl < MIN_TTL || self.ttl > MAX_TTL || self.lock_delay > MAX_TTL {
            return Err(Refused::Ttl);
        }
        Ok(())
    }
}

/// Whether others can hold the same lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Mode {
    /// Nobody else can.
    #[default]
    Exclusive,
    /// Others can, if they ask for this mode too.
    Shared,
}

/// Identifies a claim. Ids are never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Id {
    pub(crate) slot: u32,
    pub(crate) claimed: u64,
}

impl Id {
    /// The index of the entry that has created the claim, or has given it to its current owner.
    pub fn index(self) -> u64 {
        self.claimed
    }
}

/// The answer to an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Claim {
    /// The claim's id.
    pub id: Id,
    /// The fencing token: it is larger than those of all earlier holders. Those who share a lock have the same token. `None` if the
    /// lock isn't granted yet.
    pub token: Option<u64>,
    /// The TTL: how long the lease lasts, counted from the moment when you *sent* the request.
    #[cfg_attr(feature = "serde", serde(rename = "term"))]
    pub ttl: Duration,
}

/// A grantor's request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Upkeep {
    /// Announces a new grantor. Requests of earlier ones are ignored from now on.
    Lead {
        /// Its number, such as the term of the new leader.
        grantor: u64,
    },
    /// Says how much time claims have left. Those with none end. The others keep this value for the next grantor, which would
    /// otherwise restart a long TTL from the beginning.
    Elapsed {
        /// The grantor's number.
        grantor: u64,
        /// The claims.
        left: Vec<(Timer, Duration)>,
    },
}

/// Identifies a claim as it was at its last recorded renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Timer {
    pub(crate) slot: u32,
    pub(crate) renewed: u64,
}
