//! Takes, receives and sends snapshots on the node's thread. Only a full snapshot that replaces a marker gets
//! [another thread](Errand), because the leader would otherwise be deposed by each transfer.

use std::collections::VecDeque;
use std::time::Instant;

use bytes::Bytes;
use synod_transport::host::internal::{
    Done, Growth, Markers, Mismatch, Next, Reason, Step, check_stores, last_applied, unsaved,
};
use synod_transport::host::saving::restore;
use synod_transport::host::{Host, encode_chunk};
use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::log::{Entry, EntryKind};
use synod_transport::machine::{Machine, Message};
use synod_transport::net::{Class, Frame};
use synod_transport::service::Service;
use synod_transport::store::snapshot::{Chunk, receive};
use synod_transport::store::{LogStore, LogSummary, SnapshotMeta, SnapshotStore, StoreError};
use synod_transport::time;
use synod_transport::wire::Writer;

use super::errand::Errand;
use super::pacing::Pacing;
use crate::error::{CallError, NodeError};
use crate::options::Options;
use crate::shared::{SnapshotReply, answer};

/// A snapshot and how many of its bytes are stored, for [`Host::snapshot_stored`].
type Report = (SnapshotMeta, u64);

#[derive(Default)]
pub(super) struct Snapshots {
    store: Option<Box<dyn SnapshotStore + Send>>,
    /// Dropping this cancels an export, so it comes before the errand, which waits for that.
    pub(super) markers: Markers,
    /// Has the store instead, during a step.
    errand: Option<Errand>,
    last_command: LogIndex,
    /// The latest snapshot, which the service contains.
    pub(super) newest: Option<SnapshotMeta>,
    /// Whether the machine has yet to hear of the snapshot that the node has started with.
    is_unreported: bool,
    /// Received chunks that aren't stored yet. The queue is bounded, because the driver takes no frames until they are.
    received: VecDeque<(Chunk, Bytes)>,
    /// Whether an entry was applied after the latest snapshot, or after the latest attempt to take one.
    has_applied: bool,
    entries_since: u64,
    bytes_since: u64,
    pacing: Pacing,
    error: Option<StoreError>,
    /// Those who wait for a snapshot that includes an entry, and what the end of the round tells them.
    pub(super) callers: Vec<(LogIndex, SnapshotReply)>,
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
        let mut markers = Markers::default();
        if store.is_some() {
            markers.restored(newest.clone(), service.sync_as_snapshot()).map_err(NodeError::Service)?;
        }
        let snapshots = Self {
            store,
            markers,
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

    /// Why the latest attempt to take, receive or send a snapshot has failed.
    pub(super) fn error(&self) -> Option<StoreError> {
        self.error.clone().or_else(|| self.markers.refusal())
    }

    pub(super) fn note_applied(&mut self, entries: &[Entry]) {
        if let Some(command) = entries.iter().rfind(|it| it.kind == EntryKind::Command) {
            self.last_command = command.position.index;
            self.markers.note_commands();
        }
        self.has_applied = true;
        self.entries_since += entries.len() as u64;
        self.bytes_since += entries.iter().map(|entry| entry.payload.len() as u64).sum::<u64>();
    }

    /// Stores received chunks, or takes a snapshot that is due, until there is something to tell the machine. The driver must do that before it
    /// applies more entries, because the service may have been restored.
    pub(super) fn next_report<M: Machine>(
        &mut self,
        host: &mut Host<M, impl LogStore>,
        service: &mut impl Service,
        (options, now): (&Options, time::Instant),
    ) -> Result<Option<Report>, NodeError> {
        self.markers.watch(host, now);
        self.markers.warning.take().inspect(|it| tracing::warn!(node = %host.machine().id(), "{it}"));
        if std::mem::take(&mut self.is_unreported) {
            return Ok(self.report_newest());
        }
        let mut chunks = Vec::new();
        host.take_received_chunks(&mut chunks);
        if let Some(errand) = self.errand.take_if(|it| it.is_finished()) {
            let (store, result) = errand.finish();
            self.store = store;
            return self.finish_step(result, host, service, now);
        }
        if self.errand.is_some() {
            // The sender repeats the chunks.
            return Ok(None);
        }
        self.received.extend(chunks);
        while let Some((chunk, bytes)) = self.received.pop_front() {
            if let Some(report) = self.receive(chunk, &bytes, service, host.applied(), now)? {
                return Ok(Some(report));
            }
        }
        if let Some(store) = self.store.as_ref().filter(|_| self.markers.wants_free_bytes(host, now)) {
            self.markers.note_free_bytes(store.free_bytes());
        }
        let is_asked = self.callers.iter().any(|(index, _)| *index > self.index());
        let must_wait = is_asked && now < self.markers.requests_wait_until(host);
        let is_wanted = is_asked && !must_wait;
        let is_due = self.has_applied && self.is_due(options, host, now);
        let reason = is_wanted.then_some(Reason::Requested).or(is_due.then_some(Reason::Due));
        let step = reason.map(|it| self.markers.begin(it)).or_else(|| self.markers.poll(host, now));
        let report = step.map_or(Ok(None), |step| self.take(step, host, service, now))?;
        let saved = self.index();
        let served = Vec::from_iter(self.callers.extract_if(.., |(index, _)| !must_wait || *index <= saved));
        for (_, caller) in served {
            let outcome = match self.error.clone().filter(|_| is_wanted) {
                _ if self.store.is_none() && self.errand.is_none() => Err(CallError::Unsupported),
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
        let Some(bytes) = self.pacing.admit(to, chunk, Instant::now(), max_bytes) else { return Ok(None) };
        let read = store.newest().and_then(|newest| {
            let is_newest = newest.as_ref() == Some(&chunk.snapshot);
            is_newest.then(|| store.read_chunk(chunk.offset, bytes)).transpose()
        });
        let Some(part) = self.unless_fatal(read)?.flatten() else { return Ok(None) };
        Ok(Some((message.class(), encode_chunk(message, part, max_bytes, &mut Writer::default()))))
    }

    fn receive(
        &mut self,
        chunk: Chunk,
        bytes: &[u8],
        service: &mut impl Service,
        applied: LogIndex,
        now: time::Instant,
    ) -> Result<Option<Report>, NodeError> {
        let store = self.store.as_deref_mut().ok_or(NodeError::NoSnapshotStore)?;
        let snapshot = chunk.snapshot.clone();
        let received = self
            .markers
            .admission()
            .check(store, &chunk, || None)
            .and_then(|()| receive(store, chunk, bytes));
        let refusal = received.clone().err().filter(|it| matches!(it, StoreError::Stalled(_)));
        let is_refused = refusal.is_some();
        self.markers.note_refusal(refusal, now);
        if received == Ok(snapshot.len) {
            let newest = restore(service, applied, store).map_err(NodeError::Snapshots)?;
            self.markers.restored(newest.clone(), service.sync_as_snapshot()).map_err(NodeError::Service)?;
            (self.newest, self.error) = (newest, None);
            self.restart_count();
            return Ok(self.report_newest());
        }
        // After an error, report zero bytes, so that the transfer restarts. Report nothing for an empty snapshot, where zero would mean complete.
        let stored = if is_refused { 0 } else { self.unless_fatal(received)?.unwrap_or(0) };
        self.markers.note_stored(&snapshot, stored, now);
        Ok((snapshot.len > 0).then_some((snapshot, stored)))
    }

    fn is_due<M: Machine, S>(&self, options: &Options, host: &Host<M, S>, now: time::Instant) -> bool {
        let limit = Growth { commands: options.snapshot_after_entries, bytes: options.snapshot_after_bytes };
        let grown = Growth { commands: self.entries_since, bytes: self.bytes_since };
        self.markers.is_due(grown, limit, host, now)
    }

    /// Takes a step. After an error, the log stays as it is, and the node tries again when the next snapshot is due.
    fn take<M: Machine>(
        &mut self,
        step: Step,
        host: &Host<M, impl LogStore>,
        service: &mut impl Service,
        now: time::Instant,
    ) -> Result<Option<Report>, NodeError> {
        // A transfer that doesn't fit is measured again and again, and must not keep the next marker from being due.
        if step != Step::Measure {
            self.restart_count();
        }
        let Some(store) = self.store.as_deref_mut() else { return Ok(None) };
        let at = last_applied(host);
        let configuration = host.machine().configuration_at(at.index);
        let snapshot = SnapshotMeta { at, configuration, ..SnapshotMeta::default() };
        let result = match step.begin(service, self.last_command).map_err(NodeError::Service)? {
            Ok(task) if step != Step::Mark && self.markers.reason() == Reason::Kind => {
                match Errand::start(&mut self.store, task, snapshot, self.markers.guard()) {
                    Ok(errand) => {
                        self.errand = Some(errand);
                        return Ok(None);
                    }
                    Err(error) => Err(error.into()),
                }
            }
            task => task.and_then(|task| task(store, snapshot, self.markers.guard())),
        };
        self.finish_step(result, host, service, now)
    }

    fn finish_step<M: Machine>(
        &mut self,
        result: Result<Done, StoreError>,
        host: &Host<M, impl LogStore>,
        service: &mut impl Service,
        now: time::Instant,
    ) -> Result<Option<Report>, NodeError> {
        match self.markers.finish(result, host, now) {
            Next::Step(step) => return self.take(step, host, service, now),
            Next::Saved(saved, reported) => {
                (self.newest, self.error) = (Some(saved), None);
                return Ok(Some((reported.clone(), reported.len)));
            }
            Next::Failed(error) => {
                tracing::warn!(%error, "no snapshot was taken");
                self.error = Some(error);
            }
            Next::Nothing => {}
        }
        Ok(None)
    }

    fn restart_count(&mut self) {
        (self.has_applied, self.entries_since, self.bytes_since) = (false, 0, 0);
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
