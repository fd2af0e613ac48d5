//! Limits the number of connections. At the limit, a new one replaces the one that has been idle for longest.
//!
//! A connection is idle unless the node is working on a complete request of it. So a handshake or a request that never ends is idle too.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{AcquireError, Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// How long a connection must be idle before it can be evicted. Otherwise, a burst of working clients would evict each other.
const MIN_IDLE: Duration = Duration::from_millis(100);
/// How often a new connection looks for one to evict.
const RETRY: Duration = Duration::from_millis(10);

pub(super) struct Connections {
    room: Arc<Semaphore>,
    idle: Arc<Mutex<Idle>>,
    admitted: u64,
}

/// The idle connections, by the time since when they are idle, and their number.
type Idle = BTreeMap<(Instant, u64), Arc<Notify>>;

/// The place of one connection.
pub(super) struct Slot {
    number: u64,
    /// Invariant: `idle` contains this slot exactly under this time, unless it was evicted.
    idle_since: Mutex<Option<Instant>>,
    idle: Arc<Mutex<Idle>>,
    evict: Arc<Notify>,
    _permit: OwnedSemaphorePermit,
}

/// Makes a connection idle when it is dropped.
pub(super) struct IdleOnDrop(pub(super) Arc<Slot>);

impl Connections {
    pub(super) fn new(limit: usize) -> Self {
        Self { room: Arc::new(Semaphore::new(limit)), idle: Arc::default(), admitted: 0 }
    }

    /// Waits for a place, which takes long only while all connections are busy.
    pub(super) async fn admit(&mut self) -> Result<Arc<Slot>, AcquireError> {
        let permit = loop {
            if self.room.available_permits() == 0 {
                let mut idle = lock(&self.idle);
                if let Some(oldest) = idle.first_entry().filter(|it| it.key().0.elapsed() >= MIN_IDLE) {
                    oldest.remove().notify_one();
                }
            }
            if let Ok(permit) = timeout(RETRY, Arc::clone(&self.room).acquire_owned()).await {
                break permit?;
            }
        };
        self.admitted += 1;
        let slot = Slot {
            number: self.admitted,
            idle_since: Mutex::new(None),
            idle: Arc::clone(&self.idle),
            evict: Arc::default(),
            _permit: permit,
        };
        slot.set(Some(Instant::now()));
        Ok(Arc::new(slot))
    }
}

impl Slot {
    pub(super) fn set_busy(&self) {
        self.set(None);
    }

    pub(super) async fn evicted(&self) {
        self.evict.notified().await;
    }

    fn set(&self, idle_since: Option<Instant>) {
        let mut idle = lock(&self.idle);
        if let Some(before) = std::mem::replace(&mut *lock(&self.idle_since), idle_since) {
            idle.remove(&(before, self.number));
        }
        idle.extend(idle_since.map(|since| ((since, self.number), Arc::clone(&self.evict))));
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.set(None);
    }
}

impl Drop for IdleOnDrop {
    fn drop(&mut self) {
        self.0.set(Some(Instant::now()));
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
