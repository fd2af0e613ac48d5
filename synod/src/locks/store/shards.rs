//! Drives [`synod_lease::cas`] on a store.
//!
//! Locks are hashed to 256 keys. A key can never be deleted, because it keeps the fencing tokens of its locks growing. With a key for each lock,
//! a program that locks a new name for every customer order would therefore fill its database.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use synod_lease::cas::{CasError, Moment, Observer};
use synod_lease::table::{Claim, Entry, Id, Operation, check_len};
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep, timeout};

use super::contents::{Contents, key_of};
use super::interface::{LockStore, Stored};
use super::queues::Queues;
use crate::base::clock;
use crate::base::environment::Environment;
use crate::base::retry::{DEFAULT_TIMEOUT, Retry};
use crate::locks::Locks;
use crate::locks::error::LockError;
use crate::locks::grants::{Answer, Grants, POLL, Unanswered};
use crate::locks::holders::{LockHolder, holders, is_exempt};
use crate::locks::list::{LockPage, page_of};

/// How long a call to the store may take. Clients retry for ten seconds, which leaves time for an attempt on a new connection.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The size in bytes beyond which new claims, items and saved values may not grow a key's value.
const MAX_SIZE: usize = 256 << 10;
/// How often an operation starts again because others were faster, before the caller has to pause.
const MAX_CONFLICTS: u32 = 16;
/// How many keys a listing reads at once.
const PARALLEL_READS: usize = 32;

impl Locks {
    /// Keeps locks in a database, without a cluster. [`lock_store`](crate::lock_store) says what that guarantees.
    pub fn on(store: impl LockStore) -> Self {
        Self::new(Arc::new(Shards::new(Box::new(store))), Environment::default())
    }
}

struct Shards {
    store: Box<dyn LockStore>,
    shards: std::sync::Mutex<BTreeMap<u8, Arc<Shard>>>,
}

#[derive(Default)]
struct Shard {
    /// Held during each update, so that the tasks of one process don't conflict.
    known: Mutex<Known>,
    written: Notify,
}

#[derive(Default)]
struct Known {
    observer: Observer,
    queues: Option<Queues>,
}

/// Changes the contents of a key, or leaves them as they are and says why.
type Change<'a> = dyn Fn(&mut Observer, &mut Contents, Moment) -> Result<Claim, CasError> + Sync + 'a;

/// What an update does. Only claims and additions are subject to [`MAX_SIZE`], so that a full key can be emptied.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Claims,
    Renews,
    Adds,
    Removes,
}

impl Shards {
    fn new(store: Box<dyn LockStore>) -> Self {
        Self { store, shards: std::sync::Mutex::default() }
    }

    fn shard(&self, key: u8) -> Arc<Shard> {
        let mut shards = self.shards.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(shards.entry(key).or_default())
    }

    async fn read(&self, key: u8) -> Result<Stored, LockError> {
        in_time(self.store.read(key)).await
    }

    /// Reads and decodes a key for a read-only request. Retries while the store is unavailable.
    async fn look(&self, key: u8) -> Result<(Contents, Moment), LockError> {
        let mut retry = Retry::within(DEFAULT_TIMEOUT);
        loop {
            match self.read(key).await {
                Err(LockError::Unavailable(_)) if retry.pause().await => {}
                read => return decode(key, &read?),
            }
        }
    }

    /// Repeats an update until the protocol has an answer.
    async fn execute(&self, name: &str, effect: Effect, change: &Change<'_>) -> Answer {
        let mut waits_since = None;
        loop {
            match self.update(key_of(name), effect, change).await? {
                Ok(claim) => return Ok(Ok(claim)),
                Err(CasError::Refused(refused)) => return Ok(Err(refused)),
                Err(why) => {
                    let since = waits_since.get_or_insert_with(|| {
                        tracing::info!("the lock {name:?} has to wait for one TTL: {why}");
                        Instant::now()
                    });
                    // Back off as the wait grows: after a restart of the store, all locks of this process may be polling here.
                    sleep((since.elapsed() / 16).clamp(POLL, 10 * POLL)).await;
                }
            }
        }
    }

    async fn update(
        &self,
        key: u8,
        effect: Effect,
        change: &Change<'_>,
    ) -> Result<Result<Claim, CasError>, LockError> {
        let shard = self.shard(key);
        let mut known = shard.known.lock().await;
        for conflicts in 0..MAX_CONFLICTS {
            let sent = clock::read();
            let stored = self.read(key).await?;
            let (mut contents, now) = decode(key, &stored)?;
            let before = contents.record.clone();
            known.observer.observe(&mut contents.record, now);
            let answer = change(&mut known.observer, &mut contents, now);
            // Write even after a refusal if other leases have expired, because their lock delay begins only when the expiry is stored.
            if answer.is_err() && contents.record == before {
                return Ok(answer);
            }
            contents.saved.forget_deleted(contents.record.table());
            let value = contents.encode()?;
            let has_grown = value.len() > stored.value.as_ref().map_or(0, Vec::len);
            if answer.is_ok() && has_grown && matches!(effect, Effect::Claims | Effect::Adds) {
                if let Err(refused) = check_len("the size of the locks with this hash", value.len(), MAX_SIZE)
                {
                    return Ok(Err(refused.into()));
                }
            }
            if in_time(self.store.compare_and_swap(key, &stored, &value)).await? {
                if let (Ok(claim), Effect::Claims | Effect::Renews) = (&answer, effect) {
                    known.observer.stored(sent, *claim);
                }
                Queues::update(&mut known.queues, &contents.record);
                shard.written.notify_waiters();
                return Ok(answer);
            }
            back_off(conflicts).await?;
        }
        Err(LockError::Unavailable(format!(
            "other clients have changed key {key} {MAX_CONFLICTS} times in a row"
        )))
    }

    /// How long a queued claim can sleep. `None` if something has to be written: its grant, its renewal, or the end of another lease.
    async fn pause(&self, key: u8, shard: &Shard, id: Id) -> Result<Option<Duration>, LockError> {
        let mut known = shard.known.lock().await;
        if known.observer.is_due(id, clock::read()) {
            return Ok(None);
        }
        let pause = known.queues.as_ref().and_then(|queues| queues.pause(id));
        if pause != Some(Duration::ZERO) {
            return Ok(pause);
        }
        let (Contents { mut record, .. }, now) = decode(key, &self.read(key).await?)?;
        let before = record.clone();
        known.observer.observe(&mut record, now);
        Ok(Queues::update(&mut known.queues, &before).pause(id).filter(|_| record == before))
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
        let change = |observer: &mut Observer, contents: &mut Contents, now| {
            if matches!(&operation, Operation::Acquire(wanted) if is_exempt(&wanted.owner)) {
                contents.record.trust_clock(name, now);
            }
            observer.apply(&mut contents.record, &operation, now)
        };
        self.execute(name, effect, &change).await
    }

    async fn wait(&self, name: &str, id: Id) -> Answer {
        let shard = self.shard(key_of(name));
        let written = shard.written.notified();
        let Some(pause) = self.pause(key_of(name), &shard, id).await? else {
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
        self.execute(name, Effect::Adds, &change).await
    }

    async fn saved(&self, name: &str) -> Result<Option<Vec<u8>>, LockError> {
        Ok(self.look(key_of(name)).await?.0.saved.get(name))
    }
}

fn decode(key: u8, stored: &Stored) -> Result<(Contents, Moment), LockError> {
    let contents = Contents::decode(key, stored.value.as_deref())?;
    Ok((contents, Moment::new(stored.epoch, stored.now, clock::read())))
}

pub(super) async fn in_time<T>(call: impl Future<Output = Result<T, LockError>>) -> Result<T, LockError> {
    let late = |_| LockError::Unavailable(format!("the database has not answered for {TIMEOUT:?}"));
    timeout(TIMEOUT, call).await.map_err(late)?
}

/// The first conflict costs no pause. Later ones cost a random pause of up to 32 ms.
async fn back_off(conflicts: u32) -> Result<(), LockError> {
    if conflicts > 0 {
        let random =
            Environment::default().random().map_err(|error| LockError::Unavailable(error.to_string()))?;
        sleep(Duration::from_millis(random % (1 << conflicts.min(5)))).await;
    }
    Ok(())
}
