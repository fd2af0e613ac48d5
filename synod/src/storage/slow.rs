//! Lets the syncs of a [`MemoryStorage`](crate::MemoryStorage) take time.

use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use synod_transport::store::{LogStore, Receipt, StoreError};
use tokio::time::{Sleep, sleep};

/// How long a sync takes. Clones share it.
#[derive(Clone, Default)]
pub(super) struct SyncTime(Arc<Mutex<Duration>>);

impl SyncTime {
    pub(super) fn set(&self, time: Duration) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = time;
    }

    /// Takes as long as a sync. It ends early if the time is lowered meanwhile.
    pub(super) async fn pass(&self) {
        let begun = tokio::time::Instant::now();
        while begun.elapsed() < self.get() {
            sleep(self.get().min(Duration::from_millis(100))).await;
        }
    }

    fn get(&self) -> Duration {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Simulates slow syncs. One runs at a time, and covers the writes from before its start.
pub(super) struct SlowSyncs {
    time: SyncTime,
    running: Option<(Receipt, Pin<Box<Sleep>>)>,
}

impl SlowSyncs {
    pub(crate) fn new(time: SyncTime) -> Self {
        Self { time, running: None }
    }

    pub(super) fn poll_durable(
        &mut self,
        store: &mut dyn LogStore,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Receipt, StoreError>> {
        let (receipt, mut end) = match self.running.take() {
            Some(running) => running,
            None => match (ready!(store.poll_durable(cx))?, self.time.get()) {
                (receipt, Duration::ZERO) => return Poll::Ready(Ok(receipt)),
                (receipt, time) => (receipt, Box::pin(sleep(time))),
            },
        };
        if end.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Ok(receipt));
        }
        self.running = Some((receipt, end));
        Poll::Pending
    }
}
