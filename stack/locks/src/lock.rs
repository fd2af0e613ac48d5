//! What the holder of a lock can do.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use synod_lease::holder::{NotEnough, State};
use synod_lease::table::{Claim, Id, Operation, Refused};
#[cfg(feature = "service")]
use synod_service::Fence;
use tokio::sync::oneshot;

use crate::error::LockError;
use crate::grants::{Grants, retry};
use crate::lease::{End, Lease};
use crate::releases::Caller;

/// A lock that you have. Its lease is renewed until you drop it.
///
/// Once it is dropped or released, every clone of its [`Held`] reports it as lost, before anybody else can get it.
///
/// Dropping it only starts to release the lock. Before your program exits, call [`release`](Self::release) or
/// [`Locks::flush`](crate::Locks::flush), or others have to wait until its TTL is over.
#[must_use = "the lock is released when this is dropped"]
pub struct Lock {
    pub(crate) held: Held,
    pub(crate) name: String,
    pub(crate) id: Id,
    pub(crate) grants: Arc<dyn Grants>,
    pub(crate) release: Option<oneshot::Receiver<()>>,
    /// How many values this holder has saved.
    pub(crate) saves: AtomicU64,
    pub(crate) on_drop: End,
    /// Makes [`Locks::flush`](crate::Locks::flush) wait for the release, once this is dropped.
    pub(crate) caller: Option<Caller>,
}

impl Lock {
    /// Releases the lock, and waits until others can have it.
    pub async fn release(mut self) {
        let release = self.release.take();
        self.on_drop = End::Release;
        drop(self);
        if let Some(release) = release {
            // An error means that the runtime is shutting down.
            let _ = release.await;
        }
    }

    /// Renews the lease now, so that you have a full TTL for a long step.
    ///
    /// # Errors
    /// If the lock was lost or revoked, or nobody answers.
    pub async fn renew(&self) -> Result<(), LockError> {
        let sent = self.held.lease.sent();
        let claim = self.note(retry(|| self.grants.ask(&self.name, Operation::Renew(self.id))).await)?;
        self.held.lease.renewed(sent, claim.ttl);
        if self.left().is_zero() { Err(LockError::Lost) } else { Ok(()) }
    }

    /// Leaves a small value for the next holders of the lock, such as how far the work has got. It replaces the last one, and an empty value
    /// deletes it.
    ///
    /// ```no_run
    /// # async fn example(locks: synod_locks::Locks) -> Result<(), synod_locks::LockError> {
    /// let lock = locks.lock("import").await?;
    /// let done = lock.saved().await?; // for example b"page 7"
    /// // import the next page, then:
    /// lock.save(b"page 8").await?;
    /// lock.release().await;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// If the lock was lost, a limit is reached, or nobody answers. Only the current holder can do this.
    /// [`LockError::Unusable`] if a crash of the database could lose the value: Redis needs `appendonly yes` and `appendfsync always`.
    pub async fn save(&self, value: &[u8]) -> Result<(), LockError> {
        retry(|| self.grants.check_durability()).await?;
        self.save_unchecked(value).await
    }

    /// Saves a value that a crash of the database may lose, for a caller that notices a new epoch.
    pub(crate) async fn save_unchecked(&self, value: &[u8]) -> Result<(), LockError> {
        let number = self.saves.fetch_add(1, Ordering::Relaxed);
        self.note(retry(|| self.grants.save(&self.name, self.id, number, value.to_vec())).await).map(drop)
    }

    /// What was saved last, by this holder or an earlier one.
    ///
    /// # Errors
    /// If nobody answers.
    pub async fn saved(&self) -> Result<Option<Vec<u8>>, LockError> {
        self.grants.saved(&self.name).await
    }

    /// Attaches a small value, or removes it. Others see it in [`LockHolder::items`](crate::LockHolder::items) until the lock is released.
    ///
    /// # Errors
    /// If the lock was lost, a limit is reached, or nobody answers.
    pub async fn attach(&self, key: &str, value: Option<&[u8]>) -> Result<(), LockError> {
        let (id, key, value) = (self.id, key.to_owned(), value.map(<[u8]>::to_vec));
        let attach = Operation::Attach { id, key, value };
        self.note(retry(|| self.grants.ask(&self.name, attach.clone())).await).map(drop)
    }

    /// Tells all clones of [`Held`] what an answer says about the lease.
    fn note(&self, answer: Result<Claim, LockError>) -> Result<Claim, LockError> {
        match answer {
            Err(LockError::Refused(Refused::Ended)) => self.held.lease.lost(),
            Err(LockError::Refused(Refused::Revoked)) => self.held.lease.revoked(),
            _ => {}
        }
        answer
    }
}

/// The same functions as [`Held`].
impl Deref for Lock {
    type Target = Held;

    fn deref(&self) -> &Held {
        &self.held
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if let (End::Expire, Some(caller)) = (self.on_drop, &mut self.caller) {
            caller.dismiss();
        }
        self.held.lease.finish(self.on_drop);
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Lock").field(&self.held).finish()
    }
}

/// Tells you about a lock that you have. If several tasks share the work, give each a clone. Clones don't keep the lock: once it
/// is released, they report it as lost.
#[derive(Clone)]
pub struct Held {
    pub(crate) lease: Arc<Lease>,
    pub(crate) token: u64,
    #[cfg_attr(not(feature = "service"), allow(dead_code, reason = "only a `Fence` needs it"))]
    pub(crate) fence: Arc<[u8]>,
}

impl Held {
    /// A number that is larger than those of all earlier holders. Send it with every request to what the lock protects, and let a
    /// [`Gate`](synod_lease::fence::Gate) reject older ones: this process can always be paused between a check and its next request. For
    /// commands to the same cluster, `synod::Client::call_fenced` does that.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Checks that the lease lasts long enough for another step. Call this before each step that needs the lock.
    ///
    /// # Errors
    /// If the lease could end before the step does, or the lock was released.
    pub fn check(&self, needed: Duration) -> Result<(), NotEnough> {
        self.lease.check(needed)
    }

    /// How much time is left until the lease ends, if it isn't renewed.
    pub fn left(&self) -> Duration {
        self.lease.left()
    }

    /// Waits until you could soon lose the lock, because its lease wasn't renewed for two thirds of the TTL, or because somebody asks for it.
    /// Finish or save your work then.
    pub async fn at_risk(&self) {
        self.lease.until(State::AtRisk).await;
    }

    /// Waits until the lock is lost or released.
    pub async fn lost(&self) {
        self.lease.until(State::Lost).await;
    }

    /// Why the last renewal has failed, and so why the lock is at risk or lost. `None` after a successful one.
    pub fn renewal_error(&self) -> Option<LockError> {
        self.lease.renewal_error()
    }

    /// The error for work whose lease has ended. A cause that no retry cures takes the place of [`LockError::Lost`].
    pub(crate) fn loss(&self) -> LockError {
        match self.renewal_error() {
            Some(LockError::Unusable(why)) => {
                LockError::Unusable(format!("the lock was lost, because its renewals were refused: {why}"))
            }
            _ => LockError::Lost,
        }
    }
}

/// For [`Client::call_fenced`](synod_service::Client::call_fenced).
#[cfg(feature = "service")]
impl From<&Held> for Fence {
    fn from(held: &Held) -> Self {
        Self::from_bytes(held.fence.to_vec())
    }
}

#[cfg(feature = "service")]
impl From<&Lock> for Fence {
    fn from(lock: &Lock) -> Self {
        Self::from(&lock.held)
    }
}

impl fmt::Debug for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Held").field("token", &self.token).field("left", &self.left()).finish()
    }
}
