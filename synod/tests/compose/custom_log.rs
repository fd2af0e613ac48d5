//! A custom log whose disk is not that of the data directory.

use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use synod::transport::ids::LogIndex;
use synod::transport::log::Entry;
use synod::transport::store::{Batch, LogStore, LogSummary, MemLogStore, Receipt, StoreError};
use synod::{Consistency, MemoryStorage, Node};
use synod_kit::until_async;

use super::{List, PROTOCOLS};
use crate::support::{assert_says, start_all};

#[derive(Default)]
struct Disk {
    hangs: bool,
    waiting: Vec<Waker>,
}

/// It has room for one write.
struct Elsewhere {
    log: MemLogStore,
    disk: Arc<Mutex<Disk>>,
    is_syncing: bool,
}

impl LogStore for Elsewhere {
    fn summary(&self) -> LogSummary {
        self.log.summary()
    }

    fn has_room(&self) -> bool {
        !self.is_syncing
    }

    fn submit(&mut self, batch: Batch<'_>) -> Result<(), StoreError> {
        self.is_syncing = true;
        self.log.submit(batch)
    }

    fn poll_durable(&mut self, cx: &mut Context<'_>) -> Poll<Result<Receipt, StoreError>> {
        let mut disk = self.disk.lock().unwrap();
        if disk.hangs {
            disk.waiting.push(cx.waker().clone());
            return Poll::Pending;
        }
        let receipt = ready!(self.log.poll_durable(cx));
        self.is_syncing = false;
        Poll::Ready(receipt)
    }

    fn read(
        &self,
        first: LogIndex,
        last: LogIndex,
        max: usize,
        out: &mut Vec<Entry>,
    ) -> Result<(), StoreError> {
        self.log.read(first, last, max, out)
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_node_can_stop_only_if_the_custom_logs_of_the_others_can_store() {
    for protocol in PROTOCOLS {
        let disks: [Arc<Mutex<Disk>>; 3] = Default::default();
        let builder = |at: usize| {
            let log = Elsewhere { log: MemLogStore::new(), disk: Arc::clone(&disks[at]), is_syncing: false };
            let builder = Node::builder(MemoryStorage::default(), List::default()).listen("127.0.0.1:0");
            builder.options(|it| it.protocol = protocol).log_store(|_| Ok(log))
        };
        let nodes = start_all(3, &builder).await;
        let can_stop = async || nodes[0].admin().can_stop(&[nodes[2].identity().id.get()]).await;
        until_async(async || can_stop().await.is_ok()).await;
        for length in 1..=3 {
            let (permit, reply) = tokio::join!(can_stop(), nodes[0].call(&0));
            permit.unwrap();
            assert_eq!(reply, Ok(length));
        }
        assert_eq!(nodes[1].read(Consistency::Linearizable, |it| it.0.len()).await, Ok(3));

        disks[1].lock().unwrap().hangs = true;
        assert_says(can_stop().await.unwrap_err(), "a sync is overdue");
        assert_eq!(nodes[0].call(&0).await, Ok(4));
        assert_says(can_stop().await.unwrap_err(), "a sync is overdue");
        assert_says(format!("{:?}", nodes[1].admin().details().await.unwrap()), "a sync is overdue");

        std::mem::take(&mut *disks[1].lock().unwrap()).waiting.into_iter().for_each(Waker::wake);
        until_async(async || can_stop().await.is_ok()).await;
        nodes[2].stop().await;
        assert_eq!(nodes[1].call(&0).await, Ok(5));
    }
}
