//! Grants locks from a store.
//!
//! Locks are hashed to 256 keys. A key can never be deleted, because it keeps the fencing tokens of its locks growing. With a key for each lock,
//! a program that locks a new name for every customer order would therefore fill its database.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use synod_lease::cas::{CasError, Moment};
use synod_lease::table::{Acquire, Claim, Entry, Id, Operation, Refused};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::contents::{Contents, key_of};
use super::interface::{LockStore, Stored, in_time};
use super::queues::idle_interval;
use super::request::{Action, Request};
use super::routes::Routes;
use super::split::has_moved;
use crate::environment::Environment;
use crate::error::LockError;
use crate::grants::{Answer, Grants, POLL, Unanswered, unavailable};
use crate::holders::{LockHolder, holders, is_minimum_hold};
use crate::list::{LockPage, page_of};
use crate::locks::{Locks, granted_by};
use crate::releases::Releases;
use crate::retry::{DEFAULT_TIMEOUT, Retry};

/// How many keys a listing reads at once.
const PARALLEL_READS: usize = 32;

impl Locks {
    /// Keeps locks in a database, without a cluster. The module [`store`](crate::store) says what that guarantees.
    ///
    /// `synod::Client::call_fenced` rejects these locks, because it needs those of its own cluster.
    pub fn on(store: impl LockStore) -> Self {
        let store: Arc<dyn LockStore> = Arc::new(store);
        let shards = Shards { routes: Arc::new(Routes::new(Arc::clone(&store))), store, is_trusted: false };
        granted_by(Arc::new(shards), Environment::default(), Releases::default())
    }

    /// Lets the database's clock end leases. Requests then don't wait one TTL for a holder that crashed long ago. If PostgreSQL sleeps
    /// while it is idle, add `PostgresBuilder::trust_clean_shutdown`.
    ///
    /// In exchange, a lock can have two holders for up to one TTL if that clock steps forward. Fencing tokens still grow. In a cluster this
    /// changes nothing, because the leader's monotonic clock ends leases there.
    #[must_use]
    pub fn trust_server_clock(mut self) -> Self {
        self.grants = self.grants.trusting(true).unwrap_or(self.grants);
        self
    }
}

#[derive(Clone)]
struct Shards {
    store: Arc<dyn LockStore>,
    routes: Arc<Routes>,
    /// See [`Locks::trust_server_clock`].
    is_trusted: bool,
}

impl Shards {
    /// Reads the key or the subkey that has a lock.
    async fn look(&self, name: &str) -> Result<(Contents, Moment), LockError> {
        loop {
            let shard = self.routes.shard(name);
            let stored = read(&shard.store, shard.key).await?;
            if !has_moved(&stored) {
                return Ok((Contents::decode(shard.key, stored.value.as_deref())?, stored.moment()));
            }
            self.routes.moved(name, &shard)?;
        }
    }

    /// The claims in a key and its subkeys whose leases aren't over by the store's clock.
    async fn claims_in(&self, key: u8, after: Option<&str>) -> Result<Vec<Entry>, LockError> {
        let mut values = vec![read(&self.store, key).await?];
        if values.iter().any(has_moved) {
            let subkeys = self.routes.subkeys(key)?;
            values = in_task(async move { subkeys.read_all().await }).await?;
        }
        let mut running = Vec::new();
        for stored in values {
            let Contents { record, .. } = Contents::decode(key, stored.value.as_deref())?;
            let claims = record.table().names(after).flat_map(|name| record.table().claims(name));
            let now = stored.moment();
            running.extend(claims.filter(|(id, _)| !record.seems_over(*id, now)).map(|(_, it)| it.clone()));
        }
        Ok(running)
    }

    async fn check_ttl(&self, Acquire { name, ttl, .. }: &Acquire) -> Result<(), LockError> {
        let max_ttl = self.store.max_ttl();
        if *ttl <= max_ttl || read(&self.store, key_of(name)).await?.epoch.is_zero() {
            return Ok(());
        }
        Err(LockError::Unusable(format!(
            "the TTL of {ttl:?} exceeds the store's `max_ttl` of {max_ttl:?}: shorten the TTL, which doesn't limit how long \
                the work may take, or raise `max_ttl` in the store's builder in all programs that share these locks"
        )))
    }

    /// Repeats a request until the protocol has an answer.
    async fn execute(&self, name: &str, action: Action) -> Answer<Option<Claim>> {
        let request = Arc::new(Request { name: name.to_owned(), action, is_trusted: self.is_trusted });
        let mut waits_since = None;
        loop {
            let shard = self.routes.shard(name);
            match shard.execute(&request).await? {
                None => self.routes.moved(name, &shard)?,
                Some(Ok(claim)) => return Ok(Ok(claim)),
                Some(Err(CasError::Refused(refused))) => return Ok(Err(refused)),
                Some(Err(why)) => {
                    let since = waits_since.get_or_insert_with(|| {
                        tracing::info!("the lock {name:?} has to wait: {why}");
                        Instant::now()
                    });
                    // Back off as the wait grows: after a restart of the store, all locks of this process may be polling here.
                    sleep((since.elapsed() / 16).clamp(POLL, 10 * POLL)).await;
                }
            }
        }
    }

    async fn execute_on_claim(&self, name: &str, action: Action) -> Answer {
        Ok(self.execute(name, action).await?.and_then(|claim| claim.ok_or(Refused::Ended)))
    }
}

#[async_trait]
impl Grants for Shards {
    async fn ask(&self, name: &str, operation: Operation) -> Answer {
        if let Operation::Acquire(wanted) = &operation {
            self.check_ttl(wanted).await?;
        }
        self.execute_on_claim(name, Action::Apply(operation)).await
    }

    async fn wait(&self, name: &str, id: Id) -> Answer {
        let shard = self.routes.shard(name);
        let moved = shard.moved.notified();
        match shard.pause(id) {
            None => return self.ask(name, Operation::Renew(id)).await,
            Some(Duration::ZERO) => {
                self.execute(name, Action::Poll).await?.map(drop).map_err(LockError::from)?;
            }
            Some(pause) => tokio::select! {
                () = moved => {}
                () = sleep(pause) => {}
            },
        }
        Ok(Ok(Claim { id, token: None, ttl: Duration::ZERO }))
    }

    async fn withdraw(&self, wanted: &Acquire) -> Answer {
        self.execute_on_claim(&wanted.name, Action::Withdraw(wanted.clone())).await
    }

    /// A withdrawal is a single swap, so it never blocks anybody.
    async fn withdraw_failed(&self, wanted: &Acquire) -> Answer {
        self.withdraw(wanted).await
    }

    async fn hold(&self, wanted: &Acquire) -> Answer<()> {
        Ok(self.execute(&wanted.name, Action::Hold(wanted.clone())).await?.map(drop))
    }

    fn reconnect(&self, name: &str) {
        self.routes.shard(name).stalled.notify_waiters();
    }

    async fn revoke(&self, holder: &LockHolder) -> Answer<()> {
        let Some(name) = &holder.lock else {
            let why = "only a holder that `Locks::holders` has returned for this database can be revoked";
            return Err(Unanswered { error: LockError::Unavailable(why.to_owned()), is_final: true });
        };
        let end = if is_minimum_hold(name, &holder.owner) { Operation::Release } else { Operation::Revoke };
        Ok(self.ask(name, end(holder.id)).await?.map(drop))
    }

    fn trusting(&self, is_trusted: bool) -> Option<Arc<dyn Grants>> {
        Some(Arc::new(Self { is_trusted, ..self.clone() }))
    }

    #[cfg(feature = "idgen")]
    async fn complete_since(&self, name: &str, _token: u64) -> Result<Duration, LockError> {
        // No token protects an id, so even a client that trusts the server doesn't rely on a clean shutdown.
        Ok(retrying(|| read(&self.store, key_of(name))).await?.epoch)
    }

    async fn find(&self, name: &str) -> Result<Vec<LockHolder>, LockError> {
        let (contents, now) = retrying(|| self.look(name)).await?;
        Ok(running(&contents, name, now))
    }

    async fn list(&self, after: Option<String>, limit: usize) -> Result<LockPage, LockError> {
        let after = after.as_deref();
        let reads = stream::iter(0..=u8::MAX).map(|key| retrying(move || self.claims_in(key, after)));
        let mut running: Vec<_> = reads.buffer_unordered(PARALLEL_READS).try_concat().await?;
        running.sort_by(|one, other| one.name().cmp(other.name()));
        Ok(page_of(&running, limit))
    }

    async fn await_holders(&self, name: &str, known: &[LockHolder]) {
        let since = Instant::now();
        loop {
            sleep(idle_interval(since.elapsed()).max(POLL)).await;
            // The caller's own read reports an error.
            if !self.look(name).await.is_ok_and(|(contents, now)| running(&contents, name, now) == known) {
                return;
            }
        }
    }

    async fn check_durability(&self) -> Answer<()> {
        let store = Arc::clone(&self.store);
        Ok(Ok(in_task(async move { store.check_durability().await }).await?))
    }

    async fn save(&self, name: &str, id: Id, number: u64, value: Vec<u8>) -> Answer {
        self.execute_on_claim(name, Action::Save { id, number, value }).await
    }

    async fn saved(&self, name: &str) -> Result<Option<Vec<u8>>, LockError> {
        Ok(retrying(|| self.look(name)).await?.0.saved.get(name))
    }
}

/// Repeats a read while the store is unavailable.
async fn retrying<T, F: Future<Output = Result<T, LockError>>>(read: impl Fn() -> F) -> Result<T, LockError> {
    let mut retry = Retry::within(DEFAULT_TIMEOUT);
    loop {
        match read().await {
            Err(LockError::Unavailable(_)) if retry.pause().await => {}
            read => return read,
        }
    }
}

async fn read(store: &Arc<dyn LockStore>, key: u8) -> Result<Stored, LockError> {
    let store = Arc::clone(store);
    in_task(async move { store.read(key).await }).await
}

/// Calls the store in a task, because a caller that stops polling must not keep the store from renewing leases.
async fn in_task<T: Send + 'static>(
    call: impl Future<Output = Result<T, LockError>> + Send + 'static,
) -> Result<T, LockError> {
    AbortOnDropHandle::new(tokio::spawn(in_time(call))).await.map_err(|error| unavailable(&error))?
}

/// The holders of a lock whose leases aren't over by the store's clock.
fn running(Contents { record, .. }: &Contents, name: &str, now: Moment) -> Vec<LockHolder> {
    let running = holders(record.table(), name).into_iter().filter(|it| !record.seems_over(it.id, now));
    running.map(|holder| LockHolder { lock: Some(name.to_owned()), ..holder }).collect()
}
