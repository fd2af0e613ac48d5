//! Lets a checkup prove that a custom log can store. It may be on another volume or host, so a write to the data directory says nothing about it.
//!
//! An idle log stores its hard state again. That happens in the driver's task, between the protocol's own writes, and the protocol sees no receipt.

use std::task::{Context, Poll};

use synod_transport::ids::WriteId;
use synod_transport::store::{Batch, LogStore, StoreError};
use tokio::sync::{mpsc, oneshot};

/// Asks a log for a test write.
#[derive(Clone)]
pub(crate) struct Requester(mpsc::Sender<oneshot::Sender<()>>);

/// The log's side. All ids are those that the store sees.
pub(super) struct TestWrites {
    pub(super) requester: Requester,
    requests: mpsc::Receiver<oneshot::Sender<()>>,
    /// Who waits, and for which write.
    waiting: Option<(WriteId, oneshot::Sender<()>)>,
    /// The latest test write.
    own: Option<WriteId>,
    /// The latest write of any kind, and the latest durable one.
    pub(super) submitted: WriteId,
    durable: WriteId,
}

impl Requester {
    /// Waits until the log has made a write durable. Returns false if it has refused the write, or is closed.
    pub(crate) async fn write(&self) -> bool {
        let (reply, done) = oneshot::channel();
        self.0.send(reply).await.is_ok() && done.await.is_ok()
    }
}

impl TestWrites {
    pub(super) fn new() -> Self {
        let (sender, requests) = mpsc::channel(1);
        let (submitted, durable) = (WriteId::new(0), WriteId::new(0));
        Self { requester: Requester(sender), requests, waiting: None, own: None, submitted, durable }
    }

    /// Takes the next request, and returns the write that it has submitted for it, if any. A pending write of the protocol serves as well.
    pub(super) fn begin(
        &mut self,
        store: &mut dyn LogStore,
        cx: &mut Context<'_>,
    ) -> Result<Option<WriteId>, StoreError> {
        while self.waiting.is_none() && (self.submitted > self.durable || store.has_room()) {
            let Poll::Ready(Some(reply)) = self.requests.poll_recv(cx) else { break };
            if self.submitted > self.durable {
                self.waiting = Some((self.submitted, reply));
            } else {
                let (id, hard_state) = (WriteId::new(self.durable.get() + 1), store.summary().hard_state);
                let append = &mut Vec::new();
                match store.submit(Batch { id, truncate_from: None, append, hard_state, purge_through: None })
                {
                    Err(StoreError::Full) => continue,
                    submitted => submitted?,
                }
                (self.waiting, self.own, self.submitted) = (Some((id, reply)), Some(id), id);
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// Notes a receipt, and returns whether it covers nothing but a test write.
    pub(super) fn synced(&mut self, through: WriteId) -> bool {
        self.durable = through;
        if let Some((_, reply)) = self.waiting.take_if(|(id, _)| *id <= through) {
            // The send fails if the node is stopping, which is harmless.
            reply.send(()).unwrap_or_default();
        }
        self.own == Some(through)
    }
}
