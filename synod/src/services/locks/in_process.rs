//! Locks for the tasks of one process, without a cluster.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use synod_lease::grantor::Clock;
use synod_lease::local::{Local, LocalError};
use synod_lease::table::{Acquire, Claim, Id, MIN_TTL, Operation, Refused, Table};
use synod_locks::internal::{
    Answer, Grants, POLL, SavedValues, holders, page, read_clocks, revoke_lease, unavailable,
};
use synod_locks::{LockError, LockHolder, LockPage};
use synod_transport::store::{StateStore as _, StoreError};
use synod_transport::time::{Instant, TimeSource};
use synod_wal::{FileStateStore, WalError};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::base::environment::Environment;

/// This process grants locks to itself.
pub(super) struct InProcess {
    state: Arc<Mutex<State>>,
    /// Notified when a lock may have passed to a waiter.
    passed_on: Notify,
}

struct State {
    local: Local<FileStateStore, Slower>,
    /// What holders have left for the next ones. The file is written as a whole.
    values: SavedValues,
    store: FileStateStore,
}

/// Follows the slower of the system's two monotonic clocks.
struct Slower(RefCell<Clock>);

impl TimeSource for Slower {
    fn wall(&self) -> Duration {
        Environment::default().wall_clock()
    }

    fn monotonic(&self) -> Instant {
        self.0.borrow_mut().advance(read_clocks())
    }
}

const SAVED: &str = "saved";
/// The format of that record: [`SavedValues`] in postcard.
const SAVED_VERSION: u32 = 2;
/// The record with the [`Hold`] of each name, in postcard. Earlier releases ignore it.
const HOLDS: &str = "holds";

/// A minimum hold. It isn't a lease, because the next process would have to wait for its whole length before it granted any lock.
#[derive(Serialize, Deserialize)]
struct Hold {
    owner: String,
    /// In the wall clock's time since 1970.
    during: Range<Duration>,
}

impl Hold {
    /// The hold as the holder of a lock, whose token is its start.
    fn holders(&self, name: &str) -> Vec<LockHolder> {
        let (mut table, token) =
            (Table::default(), u64::try_from(self.during.start.as_micros()).unwrap_or(u64::MAX));
        let claim = Operation::Acquire(Acquire::new(name, &*self.owner, MIN_TTL));
        // No lock can have a name or an owner that is refused here.
        table.apply(token, &claim, &mut Vec::new()).map_or_default(|_| holders(&table, name))
    }
}

impl State {
    fn hold(&mut self, wanted: Acquire) -> Answer<()> {
        let mut holds = self.holds()?;
        if let Some(Hold { owner, during }) =
            holds.get(&wanted.name).filter(|hold| hold.owner != wanted.owner)
        {
            return Ok(Err(Refused::Held { by: owner.clone(), within: during.end - during.start }));
        }
        let now = Environment::default().wall_clock();
        holds.insert(wanted.name, Hold { owner: wanted.owner, during: now..now.saturating_add(wanted.ttl) });
        Ok(Ok(self.store_holds(&holds)?))
    }

    /// Returns whether the holder was a minimum hold.
    fn end_hold(&mut self, holder: &LockHolder) -> Result<bool, LockError> {
        let mut holds = self.holds()?;
        let before = holds.len();
        holds.retain(|name, hold| !hold.holders(name).contains(holder));
        if holds.len() == before {
            return Ok(false);
        }
        self.store_holds(&holds).map(|()| true)
    }

    /// The holds that are in force.
    fn holds(&self) -> Result<BTreeMap<String, Hold>, LockError> {
        let stored = self.store.get(HOLDS).map_err(|error| unavailable(&error))?;
        let holds = stored.map(|bytes| postcard::from_bytes::<BTreeMap<String, Hold>>(&bytes)).transpose();
        let mut holds = holds
            .map_err(|_| LockError::Unreadable("the record of minimum holds".to_owned()))?
            .unwrap_or_default();
        let now = Environment::default().wall_clock();
        holds.retain(|_, hold| hold.during.contains(&now));
        Ok(holds)
    }

    fn store_holds(&mut self, holds: &BTreeMap<String, Hold>) -> Result<(), LockError> {
        let bytes = postcard::to_stdvec(holds).map_err(|error| unavailable(&error))?;
        self.store.set(HOLDS, &bytes).map_err(|error| unavailable(&error))
    }
}

impl InProcess {
    pub(super) fn open(directory: &Path) -> Result<Self, LocalError> {
        let fatal = |error: &dyn fmt::Display| StoreError::Fatal(error.to_string());
        let store = FileStateStore::open(directory).map_err(|error| match error {
            WalError::Locked(_) => fatal(&format_args!("another process uses {}", directory.display())),
            error => fatal(&error),
        })?;
        let local = Local::with_clock(store, Slower(Clock::new(read_clocks()).into()))?;
        let mut store = FileStateStore::open(directory.join(SAVED)).map_err(|error| fatal(&error))?;
        store.check_version(SAVED_VERSION).map_err(|error| fatal(&error))?;
        let unreadable =
            |why| fatal(&format_args!("the saved values in {} can't be read: {why}", directory.display()));
        let values = match store.get(SAVED)?.as_deref().map(postcard::take_from_bytes) {
            None => SavedValues::default(),
            Some(Ok((values, []))) => values,
            Some(Ok((_, rest))) => {
                return Err(unreadable(format!("{} bytes are left over", rest.len())).into());
            }
            Some(Err(error)) => return Err(unreadable(error.to_string()).into()),
        };
        let state = State { local, values, store };
        Ok(Self { state: Arc::new(Mutex::new(state)), passed_on: Notify::new() })
    }

    /// Runs `work` on a blocking thread, because any operation may write to the disk, or wait for one that does.
    async fn with<T: Send + 'static>(&self, work: impl FnOnce(&mut State) -> T + Send + 'static) -> T {
        let state = Arc::clone(&self.state);
        let work = move || work(&mut state.lock().unwrap_or_else(PoisonError::into_inner));
        Environment::default().blocking(work).await
    }
}

#[async_trait]
impl Grants for InProcess {
    async fn ask(&self, _name: &str, operation: Operation) -> Answer {
        let passes_on = !matches!(operation, Operation::Acquire(_) | Operation::Renew(_));
        loop {
            let operation = operation.clone();
            let execute = move |state: &mut State| match operation {
                Operation::Renew(id) => state.local.renew(id),
                operation => state.local.apply(&operation),
            };
            match self.with(execute).await {
                Ok(claim) => {
                    if passes_on {
                        self.passed_on.notify_waiters();
                    }
                    return Ok(Ok(claim));
                }
                Err(LocalError::Refused(refused)) => return Ok(Err(refused)),
                // Only the wait up to the last call counts for the next process, if this one exits.
                Err(LocalError::Restarted { left }) => sleep(left.min(10 * POLL)).await,
                Err(error) => return Err(error.to_string().into()),
            }
        }
    }

    async fn wait(&self, name: &str, id: Id) -> Answer {
        let passed_on = self.passed_on.notified();
        let answer = self.ask(name, Operation::Renew(id)).await;
        let Ok(Ok(Claim { token: None, ttl, .. })) = answer else { return answer };
        let next = self.with(|state| state.local.poll().ok()?).await.unwrap_or_default();
        tokio::select! {
            () = passed_on => {}
            () = sleep(next.min(ttl / 3).max(Duration::from_millis(1))) => {}
        }
        answer
    }

    async fn hold(&self, wanted: &Acquire) -> Answer<()> {
        let wanted = wanted.clone();
        self.with(move |state| state.hold(wanted)).await
    }

    async fn revoke(&self, holder: &LockHolder) -> Answer<()> {
        let copy = holder.clone();
        if self.with(move |state| state.end_hold(&copy)).await? {
            return Ok(Ok(()));
        }
        revoke_lease(self, holder).await
    }

    async fn find(&self, name: &str) -> Result<Vec<LockHolder>, LockError> {
        let name = name.to_owned();
        self.with(move |state| {
            state.local.poll().map_err(|error| unavailable(&error))?;
            let hold = state.holds()?.get(&name).map(|hold| hold.holders(&name));
            Ok(hold.unwrap_or_else(|| holders(state.local.table(), &name)))
        })
        .await
    }

    async fn list(&self, after: Option<String>, limit: usize) -> Result<LockPage, LockError> {
        let list = move |state: &mut State| {
            state.local.poll().map(|_| page(state.local.table(), after.as_deref(), limit))
        };
        self.with(list).await.map_err(|error| unavailable(&error))
    }

    async fn save(&self, _name: &str, id: Id, number: u64, value: Vec<u8>) -> Answer {
        self.with(move |state| {
            let mut values = state.values.clone();
            let done = values.save(state.local.table(), id, number, value);
            if done.is_ok() {
                let bytes = postcard::to_stdvec(&values).map_err(|error| error.to_string())?;
                state.store.set(SAVED, &bytes).map_err(|error| error.to_string())?;
                state.values = values;
            }
            Ok(done)
        })
        .await
    }

    async fn saved(&self, name: &str) -> Result<Option<Vec<u8>>, LockError> {
        let name = name.to_owned();
        Ok(self.with(move |state| state.values.get(&name)).await)
    }
}
