//! What locks need from a database.

use std::time::Duration;

use async_trait::async_trait;

use crate::locks::error::LockError;

/// 256 values of up to about 256 KiB each, with linearizable reads and compare-and-swap. Pass it to [`Locks::on`](crate::Locks::on),
/// and test it with [`conformance`](super::conformance). Implementations need the attribute `#[async_trait::async_trait]`.
///
/// A store may lose acknowledged writes, but must then begin a new [epoch](Stored::new). Return [`LockError::Unavailable`] for failures
/// that may be temporary: those calls are repeated. A call can be cancelled at any point, and times out after five seconds.
#[async_trait]
pub trait LockStore: Send + Sync + 'static {
    /// Reads the value of a key. Values are never empty, and never deleted.
    ///
    /// # Errors
    /// If the store doesn't answer, or is unsafe.
    async fn read(&self, key: u8) -> Result<Stored, LockError>;

    /// Atomically sets the value if the key's value and the store's epoch are still those of `read`. Returns whether it did.
    ///
    /// # Errors
    /// If the store doesn't answer, or is unsafe. The value may have been set, or may still be.
    async fn compare_and_swap(&self, key: u8, read: &Stored, value: &[u8]) -> Result<bool, LockError>;
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stored {
    /// `None` if the key has never been set.
    pub value: Option<Vec<u8>>,
    /// When the current epoch began, as the time since 1970.
    pub epoch: Duration,
    /// The store's wall clock, as the time since 1970.
    pub now: Duration,
}

impl Stored {
    /// `epoch` is the time since which the store has lost no acknowledged write, by the same clock as `now`. All clients must see the same
    /// epoch. A store that never loses writes passes zero. A store without a clock passes the client's time as `now`.
    pub fn new(value: Option<Vec<u8>>, epoch: Duration, now: Duration) -> Self {
        Self { value, epoch, now }
    }
}
