//! Which kind of snapshot a driver takes of a service that [syncs](Service::sync_as_snapshot). `Markers.tla` specifies it.
//!
//! | The store has | The driver takes | when |
//! |---|---|---|
//! | anything | a marker | a snapshot is due or requested |
//! | a marker | a full snapshot | a live peer needs one, or the service no longer syncs |
//! | a full snapshot | a marker | no peer needs it any more |
//!
//! A marker needs a sync of every command that the service has. Without that, a due snapshot is a full one.
//!
//! The protocol hears of a marker as of any snapshot, and purges its log. It may also try to send the marker,
//! but the [`Host`] drops that message, and the protocol repeats it until there is a full snapshot.

use core::time::Duration;
use std::io::{self, Write};

use super::Host;
use super::saving::save;
use crate::ids::LogIndex;
use crate::machine::Machine;
use crate::service::{Frozen, Service};
use crate::store::snapshot::Chunk;
use crate::store::{SnapshotMeta, SnapshotStore, StoreError};
use crate::time::Instant;

/// A full snapshot is kept for a silent peer for this long, plus the time to restore it at this rate in bytes
/// per second. A peer on `synod-blocking` says nothing during its restore.
const PATIENCE: (Duration, u64) = (Duration::from_secs(30), 8 << 20);
/// After an attempt that hasn't changed the kind of the snapshot, the pause doubles between these two.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(64));

/// A refusal is shown for this long. The protocol repeats a transfer that is still needed sooner.
const REFUSAL_LASTS: Duration = Duration::from_secs(180);

/// One step towards a snapshot. It begins on the service's thread, and ends on the store's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// Sync the service, and store a marker.
    Mark,
    /// Find out whether a full snapshot fits on the disk.
    Measure,
    /// Write a full snapshot.
    Write,
}

/// The store's part of a step. It gets the position and the configuration of the snapshot.
pub type Task = Box<dyn FnOnce(&mut dyn SnapshotStore, SnapshotMeta) -> Result<Done, StoreError> + Send>;

/// The result of a step.
#[derive(Debug)]
pub enum Done {
    /// This is the store's latest snapshot.
    Saved(SnapshotMeta),
    /// A full snapshot has this many bytes, and fits.
    Fits(u64),
    /// A marker can't stand for this state.
    Unmarked,
    /// The store keeps no markers.
    Unsupported,
}

/// What a driver does after a step.
#[derive(Debug)]
pub enum Next {
    /// It takes this one.
    Step(Step),
    /// The attempt has ended with the first snapshot. The driver reports the second to the protocol.
    Saved(SnapshotMeta, SnapshotMeta),
    /// The attempt has failed.
    Failed(StoreError),
    /// The attempt has ended without a result that anybody waits for.
    Nothing,
}

/// Why a driver takes a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Reason {
    /// The log has grown enough.
    #[default]
    Due,
    /// A caller has asked.
    Requested,
    /// The latest one is of the wrong kind.
    Kind,
}

impl Step {
    /// The service's part. It has been given the commands up to `last_command`.
    ///
    /// # Errors
    /// The inner error ends the step. The outer one is a failed sync, which must not be retried, and stops the node.
    pub fn begin(
        self,
        service: &mut impl Service,
        last_command: LogIndex,
    ) -> Result<Result<Task, StoreError>, StoreError> {
        if self != Self::Mark {
            return Ok(service.snapshot().map(|frozen| self.writing(frozen)));
        }
        // A restore or an earlier process may have given it later commands.
        let last_command = last_command.max(service.applied());
        match service.sync_as_snapshot() {
            Err(error @ StoreError::Fatal(_)) => Err(error),
            synced => Ok(synced.map(|synced| marking(synced.filter(|it| *it >= last_command)))),
        }
    }

    fn writing(self, frozen: Frozen) -> Task {
        Box::new(move |store, snapshot| {
            if self == Self::Write {
                return save(store, snapshot, frozen).map(Done::Saved);
            }
            let mut len = Length(0);
            frozen(&mut len)?;
            check_room(store, len.0, "a full snapshot").map(|()| Done::Fits(len.0))
        })
    }
}

fn marking(synced: Option<LogIndex>) -> Task {
    Box::new(move |store, snapshot| {
        let Some(marker) = synced.and_then(|it| marker(snapshot, it)) else { return Ok(Done::Unmarked) };
        // A later snapshot has been received meanwhile, and the service doesn't have it yet.
        if store.newest()?.is_some_and(|newest| newest.at.index > marker.at.index) {
            return Ok(Done::Unmarked);
        }
        if !store.install_marker(marker.clone())? {
            return Ok(Done::Unsupported);
        }
        match store.newest()? {
            Some(newest) if newest == marker => Ok(Done::Saved(marker)),
            _ => Err(StoreError::Fatal("the snapshot store has lost a marker".to_owned())),
        }
    })
}

/// The inverse of [`SnapshotMeta::synced`]. `None` for a state without commands, which a lost database would
/// equal. Also `None` between a recovery and the next command, because the index has jumped too far.
pub fn marker(snapshot: SnapshotMeta, synced: LogIndex) -> Option<SnapshotMeta> {
    let distance = snapshot.at.index.get().checked_sub(synced.get()).filter(|_| synced > LogIndex::ZERO)?;
    Some(SnapshotMeta { len: 0, checksum: u32::try_from(distance).ok()?.checked_add(1)?, ..snapshot })
}

/// Refuses the first chunk of a snapshot unless this many copies of it fit: see [`Markers::copies`].
///
/// # Errors
/// [`StoreError::Stalled`] with the sizes, or those of the store.
pub fn admit(store: &mut dyn SnapshotStore, chunk: &Chunk, copies: u64) -> Result<(), StoreError> {
    admit_beside(store, chunk, copies, || None)
}

/// Like [`admit`], but goes by the bytes of the present database that a restore can reuse, if they are known.
///
/// # Errors
/// See [`admit`].
pub fn admit_beside(
    store: &mut dyn SnapshotStore,
    Chunk { snapshot, offset }: &Chunk,
    copies: u64,
    reusable: impl FnOnce() -> Option<u64>,
) -> Result<(), StoreError> {
    if copies == 0 || *offset > 0 || store.newest()?.is_some_and(|it| it.at.index >= snapshot.at.index) {
        return Ok(());
    }
    store.abandon()?;
    let needed = needed(snapshot.len, copies, reusable());
    let growth = if needed > snapshot.len { ", with the database from it," } else { "" };
    check_room(store, needed, &format!("a peer's snapshot{growth}"))
}

/// The space for a received snapshot, and for the growth of the database that is restored from it.
fn needed(len: u64, copies: u64, reusable: Option<u64>) -> u64 {
    reusable.map_or(len.saturating_mul(copies), |it| len.saturating_add(len.saturating_sub(it)))
}

fn check_room(store: &dyn SnapshotStore, needed: u64, what: &str) -> Result<(), StoreError> {
    match store.free_bytes().filter(|free| *free < needed) {
        Some(free) => Err(StoreError::Stalled(format!(
            "a transfer can't begin: {what} needs {needed} bytes, but this node's disk can spare only {free}"
        ))),
        None => Ok(()),
    }
}

/// Counts bytes.
struct Length(u64);

impl Write for Length {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Chooses the steps of one driver, which takes one snapshot at a time.
#[derive(Default)]
pub struct Markers {
    syncs: bool,
    is_unsupported: bool,
    /// Whether the service has no commands. The driver clears this.
    pub is_empty: bool,
    latest: Option<SnapshotMeta>,
    reason: Reason,
    retry_at: Instant,
    pause: Duration,
    /// Why this node can't send or receive a snapshot, and until when that is shown.
    refusal: Option<(StoreError, Instant)>,
    /// What the driver should log.
    pub warning: Option<String>,
}

impl Markers {
    /// The service has started with the store's latest snapshot, or has been restored from it. `synced` is
    /// what it has then said to [`Service::sync_as_snapshot`].
    ///
    /// # Errors
    /// If the node must stop.
    pub fn restored(
        &mut self,
        latest: Option<SnapshotMeta>,
        synced: Result<Option<LogIndex>, StoreError>,
    ) -> Result<(), StoreError> {
        (self.syncs, self.is_empty) = (synced != Ok(None), synced == Ok(Some(LogIndex::ZERO)));
        (self.latest, self.retry_at, self.pause, self.refusal) =
            (latest, Instant::ZERO, Duration::ZERO, None);
        synced.err().filter(|error| matches!(error, StoreError::Fatal(_))).map_or(Ok(()), Err)
    }

    /// Whether the service is its own snapshot.
    #[inline]
    pub fn are_used(&self) -> bool {
        self.syncs && !self.is_unsupported
    }

    /// How many times a received snapshot must fit on the disk. A database that has data reuses its space.
    pub fn copies(&self) -> u64 {
        if self.are_used() { 1 + u64::from(self.is_empty) } else { 0 }
    }

    /// The first step of a snapshot that is due or requested.
    pub fn begin(&mut self, reason: Reason) -> Step {
        self.reason = reason;
        if self.are_used() { Step::Mark } else { Step::Write }
    }

    /// Why the current attempt was begun.
    pub fn reason(&self) -> Reason {
        self.reason
    }

    /// The first step of a snapshot, if the latest one is of the wrong kind. Call it while no snapshot is being
    /// taken or restored, and the service isn't stalled.
    #[inline]
    pub fn poll<M: Machine, S>(&mut self, host: &mut Host<M, S>, now: Instant) -> Option<Step> {
        let is_wanted = core::mem::take(&mut host.receivers.want_snapshot);
        if !self.syncs && !self.has_marker() {
            return None;
        }
        self.choose(is_wanted, host.receivers.served_at(), now)
    }

    fn choose(&mut self, is_wanted: bool, served_at: Option<Instant>, now: Instant) -> Option<Step> {
        self.refusal.take_if(|(_, until)| *until <= now);
        let is_wanted = is_wanted && self.has_marker() && self.retry_at <= now;
        (is_wanted || self.due_at(served_at) <= now).then(|| {
            self.reason = Reason::Kind;
            if self.has_marker() { Step::Measure } else { Step::Mark }
        })
    }

    /// When to [`poll`](Self::poll) again, even if nothing happens.
    #[inline]
    pub fn wake_at<M: Machine, S>(&self, host: &Host<M, S>) -> Instant {
        if self.syncs || self.has_marker() { self.due_at(host.receivers.served_at()) } else { Instant::MAX }
    }

    fn due_at(&self, served_at: Option<Instant>) -> Instant {
        match (self.has_marker(), self.are_used()) {
            (true, false) => self.retry_at,
            (false, true) if self.len() > 0 => self.retry_at.max(self.needed_until(served_at)),
            _ => Instant::MAX,
        }
    }

    /// Whether a peer waits for a full snapshot. Call it while a snapshot is being taken.
    pub fn is_wanted<M: Machine, S>(&self, host: &Host<M, S>) -> bool {
        self.has_marker() && (self.reason == Reason::Kind || host.receivers.want_snapshot)
    }

    /// Whether a peer needs the full snapshot, or the entries after it.
    pub fn is_needed<M: Machine, S>(&self, host: &Host<M, S>, now: Instant) -> bool {
        self.are_used() && self.len() > 0 && now < self.needed_until(host.receivers.served_at())
    }

    fn needed_until(&self, served_at: Option<Instant>) -> Instant {
        let patience = PATIENCE.0.saturating_add(Duration::from_secs(self.len() / PATIENCE.1));
        served_at.map_or(Instant::ZERO, |at| at.plus(patience))
    }

    /// A step has ended.
    pub fn finish(&mut self, result: Result<Done, StoreError>, now: Instant) -> Next {
        if matches!(result, Ok(Done::Unsupported)) {
            self.warning =
                Some("the snapshot store keeps no markers, so this node takes full snapshots".into());
            self.is_unsupported = true;
        }
        match result {
            Ok(Done::Saved(saved)) => Next::Saved(saved.clone(), self.replace(saved)),
            Ok(Done::Fits(_)) => Next::Step(Step::Write),
            Ok(Done::Unmarked | Done::Unsupported) if self.reason != Reason::Kind => Next::Step(Step::Write),
            Err(error) if self.reason != Reason::Kind => Next::Failed(error),
            result => {
                self.pause = (self.pause * 2).clamp(PAUSES.0, PAUSES.1);
                self.retry_at = now.plus(self.pause);
                self.note_refusal(result.err(), now);
                Next::Nothing
            }
        }
    }

    /// Remembers why a transfer can't take place, or that it can.
    pub fn note_refusal(&mut self, error: Option<StoreError>, now: Instant) {
        if let Some(error) = error.as_ref().filter(|_| self.refusal.is_none()) {
            self.warning = Some(error.to_string());
        }
        self.refusal = error.map(|error| (error, now.plus(REFUSAL_LASTS)));
    }

    /// Why this node has lately been unable to send or receive a snapshot.
    pub fn refusal(&self) -> Option<&StoreError> {
        self.refusal.as_ref().map(|(error, _)| error)
    }

    /// Returns the snapshot to report. Markers are frequent and transfers are long, so the log between the last
    /// two markers stays for peers that lag or restart, unless a caller wants the space.
    fn replace(&mut self, saved: SnapshotMeta) -> SnapshotMeta {
        let before = self.latest.replace(saved.clone());
        match before.filter(|before| before.synced().is_some() == saved.synced().is_some()) {
            Some(before) if self.reason == Reason::Due && saved.synced().is_some() => before,
            Some(_) => saved,
            None => {
                (self.retry_at, self.pause, self.refusal) = (Instant::ZERO, Duration::ZERO, None);
                saved
            }
        }
    }

    #[inline]
    fn has_marker(&self) -> bool {
        self.latest.as_ref().is_some_and(|it| it.synced().is_some())
    }

    fn len(&self) -> u64 {
        self.latest.as_ref().map_or(0, |it| it.len)
    }
}
