//! What the client of locks needs from whoever grants them.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use synod_lease::table::{Acquire, Claim, Id, Operation, Refused};
use tokio::time::sleep;

use crate::error::LockError;
use crate::holders::{LockHolder, is_minimum_hold};
use crate::list::LockPage;
use crate::retry::{DEFAULT_TIMEOUT, Retry};

/// The polling interval for changes that have no notification.
pub const POLL: Duration = Duration::from_millis(50);

/// The answer to an operation.
pub type Answer<T = Claim> = Result<Result<T, Refused>, Unanswered>;

/// Why there is no answer. It's safe to ask again.
#[derive(Clone, Debug)]
pub struct Unanswered {
    /// The cause.
    pub error: LockError,
    /// Whether asking again is pointless.
    pub is_final: bool,
}

impl From<String> for Unanswered {
    fn from(why: String) -> Self {
        LockError::Unavailable(why).into()
    }
}

impl From<LockError> for Unanswered {
    fn from(error: LockError) -> Self {
        Self { is_final: !matches!(error, LockError::Unavailable(_)), error }
    }
}

/// A temporary failure.
pub fn unavailable(why: &dyn fmt::Display) -> LockError {
    LockError::Unavailable(why.to_string())
}

/// Sends [`Operation::Revoke`] to a grantor whose ids are unique without a lock's name.
pub async fn revoke_lease(grants: &(impl Grants + ?Sized), holder: &LockHolder) -> Answer<()> {
    Ok(grants.ask("", Operation::Revoke(holder.id)).await?.map(drop))
}

/// Asks again until there is an answer, or nobody has answered for ten seconds.
pub(crate) async fn retry<T, F: Future<Output = Answer<T>>>(ask: impl Fn() -> F) -> Result<T, LockError> {
    retry_for(DEFAULT_TIMEOUT, ask).await
}

/// Like [`retry`], with another limit.
pub(crate) async fn retry_for<T, F: Future<Output = Answer<T>>>(
    limit: Duration,
    ask: impl Fn() -> F,
) -> Result<T, LockError> {
    let mut retry = Retry::within(limit);
    loop {
        let failure = match ask().await {
            Ok(answer) => return Ok(answer?),
            Err(failure) => failure,
        };
        if failure.is_final || !retry.pause().await {
            return Err(failure.error);
        }
    }
}

/// Grants locks: a cluster, a database or this process.
#[async_trait]
pub trait Grants: Send + Sync {
    /// Executes an operation on the lock with this name.
    async fn ask(&self, name: &str, operation: Operation) -> Answer;
    /// Renews a queued claim. If the claim is still waiting, the answer can take a second.
    async fn wait(&self, name: &str, id: Id) -> Answer;
    /// Removes the claim that a request may have made, although nobody has seen its answer.
    async fn withdraw(&self, wanted: &Acquire) -> Answer {
        // Repeating the request returns the same claim.
        match self.ask(&wanted.name, Operation::Acquire(Acquire { wait: true, ..wanted.clone() })).await? {
            Ok(claim) => self.ask(&wanted.name, Operation::Release(claim.id)).await,
            Err(_) => Ok(Err(Refused::Ended)),
        }
    }
    /// Like [`withdraw`](Self::withdraw), after the request has failed. Its caller may be trying again, and a repeated request could then take
    /// the free lock from it. So a request that doesn't queue is only looked up.
    async fn withdraw_failed(&self, wanted: &Acquire) -> Answer {
        if wanted.wait {
            return self.withdraw(wanted).await;
        }
        let Some(holder) = self.find(&wanted.name).await?.into_iter().find(|it| it.owner == wanted.owner)
        else {
            return Ok(Err(Refused::Ended));
        };
        let released = self.ask(&wanted.name, Operation::Release(holder.id)).await?;
        // A grantor may keep minimum holds apart from its claims.
        if released.is_err() && is_minimum_hold(&wanted.name, &wanted.owner) {
            return Ok(self.revoke(&holder).await?.and(released));
        }
        Ok(released)
    }
    /// Makes a claim that nobody renews or releases, for a minimum hold.
    async fn hold(&self, wanted: &Acquire) -> Answer<()> {
        let answer = match self.ask(&wanted.name, Operation::Acquire(wanted.clone())).await? {
            Err(Refused::TooShort { least }) => {
                self.ask(&wanted.name, Operation::Acquire(Acquire { ttl: least, ..wanted.clone() })).await?
            }
            answer => answer,
        };
        Ok(answer.map(drop))
    }
    /// Says that a renewal of this lock has timed out, which may be the only sign of a dead connection.
    fn reconnect(&self, _name: &str) {}
    /// Keeps a holder from renewing its lease, or ends a minimum hold.
    async fn revoke(&self, holder: &LockHolder) -> Answer<()> {
        revoke_lease(self, holder).await
    }
    /// The same locks, with or without trust in a database's clock. `None` if there is no database.
    fn trusting(&self, _is_trusted: bool) -> Option<Arc<dyn Grants>> {
        None
    }
    /// A time since 1970 after which the grantor of this token has lost no data. The log of a restored cluster begins at the time of the restore
    /// in microseconds, and grows more slowly than the time. In a cluster that was never restored, tokens are times in 1970.
    #[cfg(feature = "idgen")]
    async fn complete_since(&self, _name: &str, token: u64) -> Result<Duration, LockError> {
        Ok(Duration::from_micros(token))
    }
    /// Who has a lock.
    async fn find(&self, name: &str) -> Result<Vec<LockHolder>, LockError>;
    /// A page of the held locks.
    async fn list(&self, after: Option<String>, limit: usize) -> Result<LockPage, LockError>;
    /// Returns when a lock may have other holders than these.
    async fn await_holders(&self, _name: &str, _known: &[LockHolder]) {
        sleep(POLL).await;
    }
    /// Fails if a crash of the grantor could lose a value that it has saved.
    async fn check_durability(&self) -> Answer<()> {
        Ok(Ok(()))
    }
    /// Leaves a value for the next holders.
    async fn save(&self, name: &str, id: Id, number: u64, value: Vec<u8>) -> Answer;
    /// What was saved for a lock.
    async fn saved(&self, name: &str) -> Result<Option<Vec<u8>>, LockError>;
}
