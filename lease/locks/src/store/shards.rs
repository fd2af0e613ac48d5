//! Grants locks from a store.
//!
//! Locks are hashed to 256 keys. A key can never be deleted, because it keeps the fencing tokens of its locks growing. With a key for each lock,
//! a program that locks a new name for every customer order would therefore fill its database.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use synod_lease::cas::{CasError, Moment, Observer};
use synod_lease::table::{Claim, Entry, Id, Operation};
use tokio::time::{Instant, sleep};

use super::contents::{Contents, key_of};
use super::interface::{LockStore, in_time};
use super::limits::Effect;
use super::shard::{Change, Shard, Target};
use crate::environment::Environment;
use crate::error::LockError;
use crate::grants::{Answer, Grants, POLL, Unanswered};
use crate::holders::{LockHolder, holders, is_exempt};
use crate::list::{LockPage, page_of};
use crate::locks::{Locks, granted_by};
use crate::retry::{DEFAULT_TIMEOUT, Retry};

/// How many keys a listing reads at once.
const PARALLEL_READS: usize = 32;

impl Locks {
    /// Keeps locks in a database, without a cluster. The module [`store`](crate::store) says what that guarantees.
    pub fn on(store: impl LockStore) -> Self {
        let shards = Shards { store: Arc::new(store), shards: Arc::default(), is_trusted: false };
        granted_by(Arc::new(shards), Environment::default())
    }

    /// Lets the database's clock end leases, and takes a database without any trace of locks for a new one. Requests then don't wait one TTL
    /// for a holder that crashed long ago, or on a first run. Most locks in a database work like this.
    ///
    /// In exchange, a lock can have two holders for up to one TTL if that clock steps forward, or if the database loses all its data, as Redis
    /// without persistence does in a restart. Fencing tokens still grow. In a cluster this changes nothing, because the leader's monotonic
    /// clock ends leases there.
    #[must_use]
    pub fn trust_server_clock(mut self) -> Self {
        self.grants = self.grants.trusting(true).unwrap_or(self.grants);
        self
    }
}

#[derive(Clone)]
struct Shards {
    store: Arc<dyn LockStore>,
    shards: Arc<Mutex<BTreeMap<u8, Arc<Shard>>>>,
    /// See [`Locks::trust_server_clock`].
    is_trusted: bool,
}

impl Shards {
    fn shard(&self, name: &str) -> Arc<Shard> {
        let mut shards = self.shards.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(shards.entry(key_of(name)).or_default())
    }

    fn target<'a>(&'a self, name: &'a str) -> Target<'a> {
        Target { store: &*self.store, name, trusts_clock: self.is_trusted, trusts_new: self.is_trusted }
    }

    /// Reads and decodes a key for a read-only request. Retries while the store is unavailable.
    async fn look(&self, key: u8) -> Result<(Contents, Moment), LockError> {
        let mut retry = Retry::within(DEFAULT_TIMEOUT);
        loop {
            match in_time(self.store.read(key)).await {
                Ok(stored) => return Ok((Contents::decode(key, stored.value.as_deref())?, stored.moment())),
                Err(LockError::Unavailable(_)) if retry.pause().await => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Repeats an update until the protocol has an answer.
    async fn execute(&self, target: Target<'_>, effect: Effect, change: &Change<'_>) -> Answer {
        let (shard, mut waits_since) = (self.shard(target.name), None);
        loop {
            match shard.update(target, effect, change).await? {
                Ok(claim) => return Ok(Ok(claim)),
                Err(CasError::Refused(refused)) => return Ok(Err(refused)),
                Err(why) => {
                    let since = waits_since.get_or_insert_with(|| {
                        tracing::info!("the lock {:?} has to wait for up to one TTL: {why}", target.name);
                        Instant::now()
                    });
                    // Back off as the wait grows: after a restart of the store, all locks of this process may be polling here.
                    sleep((since.elapsed() / 16).clamp(POLL, 10 * POLL)).await;
                }
            }
        }
    }
}

#[async_trait]
impl Grants for Shards {
    async fn ask(&self, name: &str, operation: Operation) -> Answer {
        let effect = match operation {
            Operation::Acquire(_) => Effect::Claims,
            Operation::Renew(_) => Effect::Renews,
            Operation::Attach { .. } | Operation::Transfer { .. } => Effect::Adds,
            Operation::Release(_) | Operation::Revoke(_) => Effect::Removes,
        };
        let mut target = self.target(name);
        target.trusts_clock |= matches!(&operation, Operation::Acquire(wanted) if is_exempt(&wanted.owner));
        let change = |observer: &mut Observer, contents: &mut Contents, now| {
            observer.apply(&mut contents.record, &operation, now)
        };
        self.execute(target, effect, &change).await
    }

    async fn wait(&self, name: &str, id: Id) -> Answer {
        let shard = self.shard(name);
        let written = shard.written.notified();
        let Some(pause) = shard.pause(self.target(name), id).await? else {
            return self.ask(name, Operation::Renew(id)).await;
        };
        tokio::select! {
            () = written => {}
            () = sleep(pause) => {}
        }
        Ok(Ok(Claim { id, token: None, term: Duration::ZERO }))
    }

    async fn revoke(&self, holder: &LockHolder) -> Answer {
        let Some(name) = &holder.lock else {
            let why = "only a holder that `Locks::holders` has returned for this database can be revoked";
            return Err(Unanswered { error: LockError::Unavailable(why.to_owned()), is_final: true });
        };
        self.ask(name, Operation::Revoke(holder.id)).await
    }

    fn trusting(&self, is_trusted: bool) -> Option<Arc<dyn Grants>> {
        Some(Arc::new(Self { is_trusted, ..self.clone() }))
    }

    #[cfg(feature = "idgen")]
    async fn complete_since(&self, name: &str, _token: u64) -> Result<Duration, LockError> {
        Ok(self.look(key_of(name)).await?.1.epoch)
    }

    async fn find(&self, name: &str) -> Result<Vec<LockHolder>, LockError> {
        let (Contents { record, .. }, now) = self.look(key_of(name)).await?;
        let running = holders(record.table(), name).into_iter().filter(|it| !record.seems_over(it.id, now));
        Ok(running.map(|holder| LockHolder { lock: Some(name.to_owned()), ..holder }).collect())
    }

    async fn list(&self, after: Option<String>, limit: usize) -> Result<LockPage, LockError> {
        let reads = stream::iter(0..=u8::MAX).map(|key| self.look(key)).buffer_unordered(PARALLEL_READS);
        let shards: Vec<_> = reads.try_collect().await?;
        let mut running = Vec::<&Entry>::new();
        for (Contents { record, .. }, now) in &shards {
            let claims = record.table().names(after.as_deref()).flat_map(|name| record.table().claims(name));
            running.extend(claims.filter(|(id, _)| !record.seems_over(*id, *now)).map(|(_, entry)| entry));
        }
        running.sort_by_key(|entry| entry.name());
        Ok(page_of(running, limit))
    }

    async fn save(&self, name: &str, id: Id, number: u64, value: Vec<u8>) -> Answer {
        let change = |observer: &mut Observer, contents: &mut Contents, now| {
            observer.check(&contents.record, id, now)?;
            Ok(contents.saved.save(contents.record.table(), id, number, value.clone())?)
        };
        self.execute(self.target(name), Effect::Adds, &change).await
    }

    async fn saved(&self, name: &str) -> Result<Option<Vec<u8>>, LockError> {
        Ok(self.look(key_of(name)).await?.0.saved.get(name))
    }
}
