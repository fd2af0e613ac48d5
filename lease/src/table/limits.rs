//! Limits, which are the same on all nodes, and why an operation is refused.

use core::time::Duration;

/// The longest name of a lock, owner or item, in bytes.
pub const MAX_NAME: usize = 256;
/// The largest item, in bytes.
pub const MAX_ITEM: usize = 4096;
/// How many items a lease can have.
pub const MAX_ITEMS: usize = 64;
/// How many claims can exist on one name.
pub const MAX_QUEUE: usize = 1024;
/// How many claims can exist.
pub const MAX_CLAIMS: usize = 1 << 26;
/// The shortest TTL.
pub const MIN_TTL: Duration = Duration::from_millis(10);
/// The longest TTL and the longest lock delay.
pub const MAX_TTL: Duration = Duration::from_secs(30 * 24 * 3600);

/// Why an operation was refused. Nothing has changed then.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Refused {
    /// Somebody else has the lock, or waits for it.
    #[error("{by:?} holds the lock, and must renew it every {within:?}")]
    Held {
        /// The first holder. Empty if it has disappeared and the lock delay runs.
        by: String,
        /// How long the longest lease on this lock lasts after a renewal. The lock becomes free within this time if all holders have crashed
        /// and nobody else waits.
        within: Duration,
    },
    /// The claim has ended: it was released, passed on, or not renewed in time.
    #[error("the lease has ended")]
    Ended,
    /// An operator has revoked the claim. It ends when its TTL is over.
    #[error("the lease was revoked")]
    Revoked,
    /// The owner already shares the lock, and now asks for it alone. Release it first. Caused by the caller.
    #[error("the owner already shares the lock, and must release it first")]
    Upgrade,
    /// The owner is empty or too long, or the new owner already has a claim on this name. Caused by the caller.
    #[error("a new owner needs a name of at most {MAX_NAME} bytes, and no other claim on this lock")]
    Owner,
    /// The TTL or the lock delay is too short or too long. Caused by the caller.
    #[error("a TTL must be between {MIN_TTL:?} and {MAX_TTL:?}")]
    #[cfg_attr(feature = "serde", serde(rename = "Term"))]
    Ttl,
    /// The TTL is so short that no lease would survive the election of a new leader. Caused by the caller.
    #[error("the TTL must be at least {least:?}, or leases would end when a new leader is elected")]
    TooShort {
        /// The shortest TTL.
        least: Duration,
    },
    /// A limit is reached.
    #[error("{what} would be {value}, but the limit is {limit}")]
    Limit {
        /// What is limited.
        what: String,
        /// The value that was asked for.
        value: usize,
        /// The largest value allowed.
        limit: usize,
    },
}

pub(super) fn check_owner(owner: &str) -> Result<(), Refused> {
    if owner.is_empty() || owner.len() > MAX_NAME { Err(Refused::Owner) } else { Ok(()) }
}

/// Refuses a value above a limit.
///
/// # Errors
/// [`Refused::Limit`].
pub fn check_len(what: &str, value: usize, limit: usize) -> Result<(), Refused> {
    if value > limit { Err(Refused::Limit { what: what.to_owned(), value, limit }) } else { Ok(()) }
}
