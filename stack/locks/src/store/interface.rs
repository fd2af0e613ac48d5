//! What locks need from a database.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use synod_lease::cas::Moment;
use tokio::time::timeout;

use super::limits::LOCK_SIZE;
use crate::clock;
use crate::error::LockError;

/// How long a call to the store may take. Clients retry for ten seconds, which leaves time for an attempt on a new connection.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

/// The longest reservation. A client that crashes blocks its key for so long.
pub(super) const MAX_RESERVATION: Duration = Duration::from_secs(1);

/// The default of [`LockStore::max_ttl`].
pub(super) const DEFAULT_MAX_TTL: Duration = Duration::from_secs(15);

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

    /// Atomically sets the value if the key's value and the store's epoch are still those of `read`. Returns whether it did. `read` may
    /// also be an earlier read with the value that this client has set since.
    ///
    /// # Errors
    /// If the store doesn't answer, or is unsafe. The value may have been set, or may still be.
    async fn compare_and_swap(&self, key: u8, read: &Stored, value: &[u8]) -> Result<bool, LockError>;

    /// Makes the swaps of other clients fail on this key, until this client's next swap or for `duration`, which is at most a second. A client
    /// that keeps losing swaps asks for that. `since` is the store's time when it began to lose, and the earliest reservation prevails.
    /// A client replaces its own reservation, and ends it with a duration of zero.
    ///
    /// Safety doesn't depend on it. The default does nothing, so a distant client can starve while nearer ones keep a key busy.
    ///
    /// # Errors
    /// If the store doesn't answer.
    async fn reserve(&self, _key: u8, _since: Duration, _duration: Duration) -> Result<(), LockError> {
        Ok(())
    }

    /// How many bytes of items and saved values the locks of one key may store together. Their claims can make the value a tenth larger.
    /// The default is 256 KiB, which is also the limit of a single lock.
    fn capacity(&self) -> usize {
        LOCK_SIZE
    }

    /// The longest TTL that the store grants, which must be the same for all its clients. Requests wait this long in a new epoch, because a
    /// lost write may have granted such a lease. The default is 15 seconds. A store whose epoch is zero loses nothing, and grants any TTL.
    fn max_ttl(&self) -> Duration {
        DEFAULT_MAX_TTL
    }

    /// Checks that acknowledged writes survive a crash of the server. [`Lock::save`](crate::Lock::save) calls it first. The default accepts.
    ///
    /// # Errors
    /// [`LockError::Unusable`] if they may not, with the remedy.
    async fn check_durability(&self) -> Result<(), LockError> {
        Ok(())
    }

    /// Where the locks of a crowded key go. A store that wraps `Redis` must forward this call.
    fn subkeys(&self, _key: u8) -> Option<Arc<dyn Subkeys>> {
        None
    }
}

/// The subkeys of one key in `Redis`, as a store with the same epoch. See [`LockStore::subkeys`].
#[async_trait]
pub trait Subkeys: LockStore {
    /// Swaps `marker` into the key, and atomically sets the subkeys to `values`.
    ///
    /// # Errors
    /// As for [`LockStore::compare_and_swap`].
    async fn create(
        &self,
        key: u8,
        read: &Stored,
        marker: &[u8],
        values: &[(u8, Vec<u8>)],
    ) -> Result<bool, LockError>;

    /// Reads all subkeys that have a value, or the key if it isn't split.
    ///
    /// # Errors
    /// As for [`LockStore::read`].
    async fn read_all(&self) -> Result<Vec<Stored>, LockError>;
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
    /// When the earliest epoch began from which only clean shutdowns lead to the current one, if the store knows that.
    pub(super) origin: Option<Duration>,
    /// Whether the key may be split.
    pub(super) may_split: bool,
}

impl Stored {
    /// `epoch` is the time since which the store has lost no acknowledged write, by the same clock as `now`. All clients must see the same
    /// epoch. A store that never loses writes passes zero. A store without a clock passes the client's time as `now`.
    pub fn new(value: Option<Vec<u8>>, epoch: Duration, now: Duration) -> Self {
        Self { value, epoch, now, origin: None, may_split: false }
    }

    /// The moment of this read, which has just ended.
    pub(super) fn moment(&self) -> Moment {
        Moment::new(self.epoch, self.now, clock::read())
    }

    /// Adds what a client assumes if it [trusts the server](crate::Locks::trust_server_clock).
    pub(super) fn trusted(&self, now: Moment) -> Moment {
        now.continuing(self.origin.unwrap_or(self.epoch))
    }
}

pub(super) async fn in_time<T>(call: impl Future<Output = Result<T, LockError>>) -> Result<T, LockError> {
    let late = |_| LockError::Unavailable(format!("the database has not answered for {TIMEOUT:?}"));
    timeout(TIMEOUT, call).await.map_err(late)?
}
