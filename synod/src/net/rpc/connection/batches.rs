//! The batches of calls that wait for responses on a connection. The calls of a batch have consecutive ids.

use std::collections::BTreeMap;
use std::mem::{replace, take};

use synod_service::internal::{Requests, Withdrawals};
use tokio::sync::mpsc::UnboundedSender;

use crate::base::message::Response;
use crate::net::rpc::calls::Answered;

/// Calls to one group, on their way to the connection's task.
pub(super) struct NewBatch {
    pub(super) group: u64,
    pub(super) requests: Requests,
    pub(super) withdrawals: Option<Withdrawals>,
    pub(super) caller: UnboundedSender<Answered>,
}

#[derive(Default)]
pub(super) struct Batches {
    by_first_id: BTreeMap<u64, Batch>,
    /// The first ids of those with responses to [`deliver`](Self::deliver).
    ready: Vec<u64>,
    /// Invariant: the sum of [`Batch::open`].
    open: usize,
}

struct Batch {
    /// It gets at most one response for each call.
    caller: UnboundedSender<Answered>,
    is_open: Vec<bool>,
    open: usize,
    undelivered: Answered,
}

impl Batches {
    /// How many calls have no response.
    pub(super) fn open(&self) -> usize {
        self.open
    }

    pub(super) fn add(&mut self, first_id: u64, len: usize, caller: UnboundedSender<Answered>) {
        let batch = Batch { caller, is_open: vec![true; len], open: len, undelivered: Vec::new() };
        self.by_first_id.insert(first_id, batch);
        self.open += len;
    }

    /// Ignores the response unless a call waits for it.
    pub(super) fn answer(&mut self, id: u64, response: Response) {
        let Some((first_id, batch)) = self.by_first_id.range_mut(..=id).next_back() else { return };
        let at = usize::try_from(id - first_id).unwrap_or(usize::MAX);
        if !batch.is_open.get_mut(at).is_some_and(|it| replace(it, false)) {
            return;
        }
        if batch.undelivered.is_empty() {
            batch.undelivered.reserve(batch.open);
            self.ready.push(*first_id);
        }
        batch.undelivered.push((at, response));
        batch.open -= 1;
        self.open -= 1;
    }

    /// Passes the new responses on, and returns whether there were any.
    pub(super) fn deliver(&mut self) -> bool {
        let has_any = !self.ready.is_empty();
        for first_id in self.ready.drain(..) {
            let Some(batch) = self.by_first_id.get_mut(&first_id) else { continue };
            // The send fails if the batch was cancelled, which is harmless.
            let _ = batch.caller.send(take(&mut batch.undelivered));
            if batch.open == 0 {
                self.by_first_id.remove(&first_id);
            }
        }
        has_any
    }

    /// Gives all open calls this response.
    pub(super) fn fail(mut self, response: &Response) {
        let ids = self.by_first_id.iter().flat_map(|(first_id, it)| (*first_id..).take(it.is_open.len()));
        for id in Vec::from_iter(ids) {
            self.answer(id, response.clone());
        }
        self.deliver();
    }

    /// Forgets the batches for which nobody waits, and adds their first ids to `cancelled`.
    pub(super) fn forget_cancelled(&mut self, cancelled: &mut Vec<u64>) {
        self.by_first_id.retain(|first_id, batch| {
            let is_cancelled = batch.caller.is_closed();
            if is_cancelled {
                cancelled.push(*first_id);
                self.open -= batch.open;
            }
            !is_cancelled
        });
    }
}
