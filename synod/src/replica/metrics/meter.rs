//! Times what any protocol and any store do, from the outside.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use metrics::{Label, counter, histogram};
use synod_transport::ids::{LogIndex, NodeId, Position, Term, WriteId};
use synod_transport::log::{Entry, EntryRef};
use synod_transport::machine::Event;
use synod_transport::store::{Batch, LogStore, LogSummary, Receipt, SnapshotMeta, SnapshotStore, StoreError};
use synod_transport::time::Instant;

use super::names::{
    COMMIT_DURATION, FSYNC_DURATION, LEADER_CHANGES, SNAPSHOT_BYTES, SNAPSHOT_DURATION, SNAPSHOTS,
};
use super::slow_disk::SlowDisk;
use crate::storage::record::Place;

/// How many batches are timed at once. Further ones aren't.
const MAX_PENDING: usize = 4096;

/// The labels of one node.
#[derive(Clone)]
pub(crate) struct Meter([Label; 2], SlowDisk);

impl Meter {
    pub(crate) fn new(place: Place) -> Self {
        let label = |key, value: String| Label::new(key, Arc::<str>::from(value));
        let cluster = label("cluster_id", format!("{:x}", place.cluster.0));
        Self([cluster, label("node", place.id.get().to_string())], SlowDisk::default())
    }

    /// Warnings name this data directory.
    pub(crate) fn in_directory(self, directory: Option<&Path>) -> Self {
        Self(self.0, SlowDisk::in_directory(directory))
    }

    pub(crate) fn protocol(&self) -> ProtocolMeter {
        ProtocolMeter { meter: self.clone(), leader: None, pending: VecDeque::new() }
    }

    pub(crate) fn log<S>(&self, store: S) -> MeteredLog<S> {
        MeteredLog { meter: self.clone(), store, pending: VecDeque::new() }
    }

    pub(crate) fn snapshots<S>(&self, store: S) -> MeteredSnapshots<S> {
        MeteredSnapshots { meter: self.clone(), store, begun: None }
    }

    pub(crate) fn labels(&self) -> Vec<Label> {
        self.0.to_vec()
    }
}

/// Counts leaders, and times commits.
pub(crate) struct ProtocolMeter {
    meter: Meter,
    /// The last one that was known.
    leader: Option<(Term, NodeId)>,
    /// The last index of each uncommitted batch, and when it was appended.
    pending: VecDeque<(LogIndex, Instant)>,
}

impl ProtocolMeter {
    /// Takes the events of one step, and the commit index after it.
    pub(crate) fn observe<N>(&mut self, now: Instant, events: &[Event<N>], commit: LogIndex) {
        for event in events {
            match *event {
                Event::Accepted { first, count: count @ 1.., .. } if self.pending.len() < MAX_PENDING => {
                    self.pending.push_back((first.plus(u64::from(count - 1)), now));
                }
                Event::Role { term, leader, .. } => {
                    // Another leader may commit other entries at these indexes.
                    self.pending.clear();
                    if let Some(new) = leader.map(|id| (term, id)).filter(|new| Some(*new) != self.leader) {
                        self.leader = Some(new);
                        counter!(LEADER_CHANGES, self.meter.labels()).increment(1);
                    }
                }
                _ => {}
            }
        }
        while let Some((_, appended)) = self.pending.front().filter(|(last, _)| *last <= commit) {
            histogram!(COMMIT_DURATION, self.meter.labels()).record(now.since(*appended));
            self.pending.pop_front();
        }
    }
}

pub(crate) struct MeteredLog<S> {
    meter: Meter,
    store: S,
    pending: VecDeque<(WriteId, tokio::time::Instant)>,
}

impl<S: LogStore> LogStore for MeteredLog<S> {
    fn summary(&self) -> LogSummary {
        self.store.summary()
    }

    fn has_room(&self) -> bool {
        self.store.has_room()
    }

    fn submit(&mut self, batch: Batch<'_>) -> Result<(), StoreError> {
        let submitted = (batch.id, tokio::time::Instant::now());
        self.store.submit(batch)?;
        if self.pending.len() < MAX_PENDING {
            self.pending.push_back(submitted);
        }
        Ok(())
    }

    /// One sync can cover many writes. The oldest of them counts.
    fn poll_durable(&mut self, cx: &mut Context<'_>) -> Poll<Result<Receipt, StoreError>> {
        if let Some((_, submitted)) = self.pending.front() {
            self.meter.1.check(*submitted);
        }
        let receipt = ready!(self.store.poll_durable(cx))?;
        let durable = self.pending.partition_point(|(id, _)| *id <= receipt.through());
        if let Some((_, submitted)) = self.pending.drain(..durable).next() {
            histogram!(FSYNC_DURATION, self.meter.labels()).record(submitted.elapsed());
        }
        Poll::Ready(Ok(receipt))
    }

    fn read(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: usize,
        out: &mut Vec<Entry>,
    ) -> Result<(), StoreError> {
        self.store.read(first, last, max_bytes, out)
    }

    fn visit(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: usize,
        each: &mut dyn FnMut(EntryRef<'_>),
    ) -> Result<(), StoreError> {
        self.store.visit(first, last, max_bytes, each)
    }
}

pub(crate) struct MeteredSnapshots<S> {
    meter: Meter,
    store: S,
    begun: Option<tokio::time::Instant>,
}

impl<S: SnapshotStore> SnapshotStore for MeteredSnapshots<S> {
    fn newest(&self) -> Result<Option<SnapshotMeta>, StoreError> {
        self.store.newest()
    }

    fn read_chunk(&self, offset: u64, max_bytes: usize) -> Result<Bytes, StoreError> {
        self.store.read_chunk(offset, max_bytes)
    }

    fn begin(&mut self, at: Position) -> Result<(), StoreError> {
        self.begun = Some(tokio::time::Instant::now());
        self.store.begin(at)
    }

    fn write_chunk(&mut self, offset: u64, chunk: &[u8]) -> Result<(), StoreError> {
        self.store.write_chunk(offset, chunk)
    }

    fn install(&mut self, announced: SnapshotMeta) -> Result<(), StoreError> {
        let bytes = announced.len;
        self.store.install(announced)?;
        counter!(SNAPSHOTS, self.meter.labels()).increment(1);
        counter!(SNAPSHOT_BYTES, self.meter.labels()).increment(bytes);
        if let Some(begun) = self.begun.take() {
            histogram!(SNAPSHOT_DURATION, self.meter.labels()).record(begun.elapsed());
        }
        Ok(())
    }

    fn abandon(&mut self) -> Result<(), StoreError> {
        self.store.abandon()
    }
}
