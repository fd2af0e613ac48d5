//! Takes, receives and sends snapshots, all on the node's thread.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_transport::host::internal::{Mismatch, check_stores, last_applied, unsaved};
use synod_transport::host::saving::{restore, save};
use synod_transport::host::{Host, encode_chunk};
use synod_transport::ids::{LogIndex, NodeId, Position};
use synod_transport::log::Entry;
use synod_transport::machine::{Machine, Message};
use synod_transport::net::{Class, Frame};
use synod_transport::service::Service;
use synod_transport::store::snapshot::{Chunk, receive};
use synod_transport::store::{LogStore, LogSummary, SnapshotMeta, SnapshotStore, StoreError};
use synod_transport::wire::Writer;

use super::pacing::Pacing;
use crate::error::{CallError, NodeError};
use crate::options::Options;
use crate::shared::{SnapshotReply, answer};

/// A peer that has asked for a chunk within this time still needs the rest.
const SENDING: Duration = Duration::from_secs(5);

/// A snapshot and how many of its bytes are stored, for [`Host::snapshot_stored`].
type Report = (SnapshotMeta, u64);

#[derive(Default)]
pub(super) struct Snapshots {
    store: Option<Box<dyn SnapshotStore + Send>>,
    /// The latest snapshot, which the service contains.
    pub(super) newest: Option<SnapshotMeta>,
    /// Whether the machine has yet to hear of the snapshot that the node has started with.
    is_unreported: bool,
    /// Received chunks that aren't stored yet. The queue is bounded, because the driver takes no frames until they are.
    received: VecDeque<(Chunk, Bytes)>,
    /// The last entry that was applied after the latest snapshot, or after the latest attempt to take one.
    last_applied: Option<Position>,
    entries_since: u64,
    bytes_since: u64,
    last_sent: Option<Instant>,
    pacing: Pacing,
    pub(super) error: Option<StoreError>,
    /// Those who wait for a snapshot, and what the end of the round tells them.
    pub(super) callers: Vec<SnapshotReply>,
    decided: Vec<(SnapshotReply, Result<LogIndex, CallError>)>,
}

impl Snapshots {
    /// Restores the service from the latest snapshot, and returns the last entry that the service then contains.
    pub(super) fn open(
        store: Option<Box<dyn SnapshotStore + Send>>,
        service: &mut impl Service,
        log: &LogSummary,
        machine: &impl Machine,
    ) -> Result<(Self, LogIndex), NodeError> {
        let own = service.applied();
        let found = store.as_deref().map_or(Ok(None), SnapshotStore::newest).map_err(NodeError::Snapshots)?;
        check_stores(machine, log, found.as_ref(), own, false).map_err(|mismatch| match mismatch {
            Mismatch::LogBehind(applied) => NodeError::LogBehind { applied, log: log.last().index },
            Mismatch::SnapshotMissing(applied) => {
                NodeError::SnapshotMissing { applied, purged: log.base.index }
            }
            Mismatch::MembersUnknown => NodeError::MembersUnknown,
        })?;
        let newest = store.as_deref().map_or(Ok(None), |store| restore(service, own, store));
        let newest = newest.map_err(NodeError::Snapshots)?;
        let (entries_since, bytes_since) = unsaved(log, newest.as_ref(), own);
        let snapshots = Self {
            store,
            is_unreported: newest.is_some(),
            newest,
            entries_since,
            bytes_since,
            ..Self::default()
        };
        let applied = own.max(snapshots.index());
        Ok((snapshots, applied))
    }

    /// The last entry in the latest snapshot.
    pub(super) fn index(&self) -> LogIndex {
        self.newest.as_ref().map_or(LogIndex::ZERO, |snapshot| snapshot.at.index)
    }

    pub(super) fn note_applied(&mut self, entries: &[Entry]) {
        self.last_applied = entries.last().map(|entry| entry.position);
        self.entries_since += entries.len() as u64;
        self.bytes_since += entries.iter().map(|entry| entry.payload.len() as u64).sum::<u64>();
    }

    /// Stores received chunks, or takes a snapshot that is due, until there is something to tell the machine. The driver must do that before it
    /// applies more entries, because the service may have been restored.
    pub(super) fn next_report<M: Machine>(
        &mut self,
        host: &mut Host<M, impl LogStore>,
        service: &mut impl Service,
        options: &Options,
    ) -> Result<Option<Report>, NodeError> {
        if std::mem::take(&mut self.is_unreported) {
            return Ok(self.report_newest());
        }
        let mut chunks = Vec::new();
        host.take_received_chunks(&mut chunks);
        self.received.extend(chunks);
        while let Some((chunk, bytes)) = self.received.pop_front() {
            if let Some(report) = self.receive(chunk, &bytes, service, host.applied())? {
                return Ok(Some(report));
            }
        }
        let is_wanted = !self.callers.is_empty() && host.applied() > self.index();
        let due = self.last_applied.filter(|_| self.is_due(options));
        let report = due.or_else(|| is_wanted.then(|| last_applied(host))).and_then(|at| {
            let configuration = host.machine().configuration_at(at.index);
            self.take(SnapshotMeta { at, configuration, ..SnapshotMeta::default() }, service)
        });
        for caller in std::mem::take(&mut self.callers) {
            let outcome = match self.error.clone().filter(|_| is_wanted) {
                _ if self.store.is_none() => Err(CallError::Unsupported),
                Some(error) => Err(CallError::Snapshot(error)),
                None => Ok(self.index()),
            };
            self.decided.push((caller, outcome));
        }
        Ok(report)
    }

    pub(super) fn answer(&mut self) {
        self.decided.drain(..).for_each(|(caller, outcome)| answer(&caller, outcome));
    }

    /// The frame for a message that carries a chunk, unless the chunk is still on its way, or its snapshot has been replaced or can't be read.
    pub(super) fn read_chunk(
        &mut self,
        to: NodeId,
        message: &impl Message,
        max_bytes: usize,
    ) -> Result<Option<(Class, Frame)>, NodeError> {
        let Some((store, chunk)) = self.store.as_ref().zip(message.chunk()) else { return Ok(None) };
        let Some(bytes) = self.pacing.admit(to, chunk, Instant::now(), max_bytes) else {
            // Nothing is sent, but the request shows that the transfer is still running.
            self.last_sent = (chunk.offset > 0).then(Instant::now).or(self.last_sent);
            return Ok(None);
        };
        let read = store.newest().and_then(|newest| {
            let is_newest = newest.as_ref() == Some(&chunk.snapshot);
            is_newest.then(|| store.read_chunk(chunk.offset, bytes)).transpose()
        });
        let Some(part) = self.unless_fatal(read)?.flatten() else { return Ok(None) };
        // The first chunk doesn't count as a running transfer, because it is also sent to a peer that is down.
        if chunk.offset > 0 {
            self.last_sent = Some(Instant::now());
        }
        Ok(Some((message.class(), encode_chunk(message, part, max_bytes, &mut Writer::default()))))
    }

    fn receive(
        &mut self,
        chunk: Chunk,
        bytes: &[u8],
        service: &mut impl Service,
        applied: LogIndex,
    ) -> Result<Option<Report>, NodeError> {
        let store = self.store.as_deref_mut().ok_or(NodeError::NoSnapshotStore)?;
        let snapshot = chunk.snapshot.clone();
        let received = receive(store, chunk, bytes);
        if received == Ok(snapshot.len) {
            let newest = restore(service, applied, store).map_err(NodeError::Snapshots)?;
            (self.newest, self.error) = (newest, None);
            self.restart_count();
            return Ok(self.report_newest());
        }
        // After an error, report zero bytes, so that the transfer restarts. Report nothing for an empty snapshot, where zero would mean complete.
        let stored = self.unless_fatal(received)?.unwrap_or(0);
        Ok((snapshot.len > 0).then_some((snapshot, stored)))
    }

    /// Whether to take a snapshot. A peer that is receiving the last one would have to start again, so during a transfer only bytes count, and
    /// four times as many are allowed.
    fn is_due(&self, options: &Options) -> bool {
        let most_bytes = options.snapshot_after_bytes.max(self.newest.as_ref().map_or(0, |it| it.len));
        if self.last_sent.is_some_and(|at| at.elapsed() < SENDING) {
            self.bytes_since >= most_bytes.saturating_mul(4)
        } else {
            self.entries_since >= options.snapshot_after_entries || self.bytes_since >= most_bytes
        }
    }

    /// Takes a snapshot. After an error, the log stays as it is, and the node tries again when the next snapshot is due.
    fn take(&mut self, snapshot: SnapshotMeta, service: &impl Service) -> Option<Report> {
        self.restart_count();
        let store = self.store.as_deref_mut()?;
        match service.snapshot().and_then(|frozen| save(store, snapshot, frozen)) {
            Ok(saved) => {
                (self.newest, self.error) = (Some(saved), None);
                self.report_newest()
            }
            Err(error) => {
                tracing::warn!(%error, "no snapshot was taken");
                self.error = Some(error);
                None
            }
        }
    }

    fn restart_count(&mut self) {
        (self.last_applied, self.entries_since, self.bytes_since) = (None, 0, 0);
    }

    fn report_newest(&self) -> Option<Report> {
        self.newest.clone().map(|snapshot| (snapshot.clone(), snapshot.len))
    }

    /// A store that has failed permanently ends the node. Any other error concerns a single transfer.
    fn unless_fatal<T>(&mut self, result: Result<T, StoreError>) -> Result<Option<T>, NodeError> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(error @ StoreError::Fatal(_)) => Err(NodeError::Snapshots(error)),
            Err(error) => {
                tracing::warn!(%error, "dropped a chunk of a snapshot");
                self.error = Some(error);
                Ok(None)
            }
        }
    }
}

/// Checks that the log reaches at least as far as the service. Otherwise new entries would never be applied.
pub(super) fn check_end(applied: LogIndex, log: &LogSummary) -> Result<(), NodeError> {
    let log = log.last().index;
    if log < applied { Err(NodeError::LogBehind { applied, log }) } else { Ok(()) }
}
