//! Linearizable reads of single keys. Those that arrive together share one read of the node.
//!
//! A read of the node has a timer, and runs on another thread, which wakes its caller. That costs more than a lookup, and callers that are woken
//! one by one also send their responses one by one. A batch is closed before its read begins, so that read follows all of its requests.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::TryFutureExt as _;
use synod::Consistency;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tonic::Status;

use crate::error::{Refusal, STOPPED, TOO_MANY_REQUESTS};
use crate::replica::Backend;
use crate::store::state::State;
use crate::wire::kv::{Request, Response};
use crate::wire::log::Caller;

/// How many lookups may be in progress. The node has the same limit for its reads.
const MAX_PENDING: usize = 1 << 14;

/// A response, and the revision that it reflects.
pub(super) type Answer = (Option<Response>, i64);

pub(super) type Lookup = (Request, Arc<Caller>);

pub(super) struct Lookups {
    /// The lookups that wait for the next read. Invariant: unless the batch is empty, a task is about to take it.
    batch: Mutex<Vec<(Lookup, Waiter)>>,
    pending: Arc<Semaphore>,
}

struct Waiter {
    reply: oneshot::Sender<Result<Answer, Status>>,
    _room: OwnedSemaphorePermit,
}

impl Lookups {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { batch: Mutex::default(), pending: Arc::new(Semaphore::new(MAX_PENDING)) })
    }

    /// Adds a request to the next batch.
    pub(super) fn read(
        self: &Arc<Self>,
        replica: &Arc<Backend>,
        request: Lookup,
    ) -> Result<impl Future<Output = Result<Answer, Status>> + use<>, Refusal> {
        let room = Arc::clone(&self.pending).try_acquire_owned().map_err(|_| TOO_MANY_REQUESTS)?;
        let (reply, answer) = oneshot::channel();
        let mut batch = self.batch();
        if batch.is_empty() {
            // Answer the batch in a task of its own, because this caller may be cancelled.
            tokio::spawn(Arc::clone(self).answer_batch(Arc::clone(replica)));
        }
        batch.push((request, Waiter { reply, _room: room }));
        Ok(answer.unwrap_or_else(|_| Err(STOPPED.into())))
    }

    async fn answer_batch(self: Arc<Self>, replica: Arc<Backend>) {
        tokio::task::yield_now().await;
        let (requests, callers): (Vec<_>, Vec<_>) = std::mem::take(&mut *self.batch()).into_iter().unzip();
        let read = replica.read(Consistency::Linearizable, move |store| {
            Vec::from_iter(requests.iter().map(|request| answer(&store.state, request)))
        });
        // A caller that has gone needs no answer.
        match read.await {
            Ok(answers) => {
                callers
                    .into_iter()
                    .zip(answers)
                    .for_each(|(to, it)| drop(to.reply.send(it.map_err(Status::from))));
            }
            Err(error) => callers.into_iter().for_each(|to| drop(to.reply.send(Err(error.clone())))),
        }
    }

    fn batch(&self) -> MutexGuard<'_, Vec<(Lookup, Waiter)>> {
        self.batch.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs any operation that changes nothing.
pub(super) fn answer(state: &State, (request, caller): &Lookup) -> Result<Answer, Refusal> {
    state.query(request, caller).map(|it| (it.kind, state.keys.history.revision))
}
