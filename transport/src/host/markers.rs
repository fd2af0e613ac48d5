//! Which kind of snapshot a driver takes of a service that [syncs](crate::service::Service::sync_as_snapshot). `Markers.tla` specifies it.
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
//!
//! A node holds back its log for a peer that has accepted a snapshot, as long as the disk keeps its [`Reserve`].
//! Otherwise the transfer gives way, and begins again after a pause.

use core::time::Duration;

use super::Host;
use super::export::{Export, Guard};
use super::growth::Growth;
use super::receivers::{Needs, PATIENCE};
use super::room::{Admission, Reserve, gave_way};
use super::snapshot_step::{Done, Step};
use crate::ids::{LogIndex, NodeId};
use crate::machine::Machine;
use crate::store::{SnapshotMeta, StoreError};
use crate::time::Instant;

/// After an attempt that has failed or given way, the pause doubles between these two.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(64));

/// A refusal is shown for this long. The protocol repeats a transfer that is still needed sooner.
const REFUSAL_LASTS: Duration = Duration::from_secs(180);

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
    /// A live peer that doesn't accept this node's snapshot.
    refuser: Option<NodeId>,
    /// What each step of a transfer begins with.
    pub reserve: Reserve,
    /// The reserve beside the latest snapshot, once the free space has been measured.
    kept: Option<Reserve>,
    /// Whether a marker couldn't stand for the state at the last attempt.
    is_unmarked: bool,
    export: Option<Export>,
    /// How far this node has received a snapshot, and until when that transfer counts as advancing.
    received: (LogIndex, u64),
    receives_until: Instant,
    /// Whether the log has grown since the free space was measured, and whether that had reached the reserve.
    has_grown: bool,
    is_cramped: bool,
    /// What the driver should log.
    pub warning: Option<String>,
}

impl Markers {
    /// The service has started with the store's latest snapshot, or has been restored from it. `synced` is
    /// what it has then said to [`sync_as_snapshot`](crate::service::Service::sync_as_snapshot).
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
        (self.receives_until, self.is_cramped, self.kept) = (Instant::ZERO, false, None);
        synced.err().filter(|error| matches!(error, StoreError::Fatal(_))).map_or(Ok(()), Err)
    }

    /// Whether the service is its own snapshot.
    #[inline]
    pub fn are_used(&self) -> bool {
        self.syncs && !self.is_unsupported
    }

    /// What a received snapshot requires of the disk. A database that has data reuses its space.
    pub fn admission(&self) -> Admission {
        let copies = if self.are_used() { 1 + u64::from(self.is_empty) } else { 0 };
        Admission { copies, reserve: self.reserve }
    }

    /// What the store's part of the current step gets.
    pub fn guard(&self) -> Guard {
        self.export.as_ref().map_or_default(|it| it.guard(self.reserve))
    }

    /// The latest snapshot.
    pub fn latest(&self) -> Option<&SnapshotMeta> {
        self.latest.as_ref()
    }

    /// Whether this growth of the log since the last snapshot calls for the next one.
    #[inline]
    pub fn is_due<M: Machine, S>(
        &self,
        grown: Growth,
        limit: Growth,
        host: &Host<M, S>,
        now: Instant,
    ) -> bool {
        grown.is_due(limit, self.next_len())
            && (!self.holds_log(host, now) || grown.ends_transfer(limit, self.len()))
    }

    /// About how long the next snapshot will be.
    fn next_len(&self) -> u64 {
        if self.are_used() && !self.is_unmarked { 0 } else { self.len() }
    }

    /// The service has applied commands.
    #[inline]
    pub fn note_commands(&mut self) {
        (self.is_empty, self.has_grown) = (false, true);
    }

    /// Whether the driver should [measure](Self::note_free_bytes) the free space, because the log grows beside a transfer.
    #[inline]
    pub fn wants_free_bytes<M: Machine, S>(&mut self, host: &Host<M, S>, now: Instant) -> bool {
        core::mem::take(&mut self.has_grown) && self.len() > 0 && now < host.receivers.needs().snapshot_until
    }

    /// The store has this many [free bytes](crate::store::SnapshotStore::free_bytes).
    pub fn note_free_bytes(&mut self, free: Option<u64>) {
        let Some(free) = free.filter(|_| self.len() > 0) else { return };
        let next_len = self.next_len();
        self.is_cramped = self.kept.get_or_insert(self.reserve).spare(free, next_len) == 0;
    }

    /// This many bytes of a peer's snapshot are stored. A transfer that keeps beginning again doesn't advance.
    pub fn note_stored(&mut self, snapshot: &SnapshotMeta, bytes: u64, now: Instant) {
        if bytes > 0 && self.received < (snapshot.at.index, bytes) {
            (self.received, self.receives_until) = ((snapshot.at.index, bytes), now.plus(PATIENCE));
        }
    }

    /// A requested snapshot waits until then, because it would make an advancing transfer begin again.
    pub fn requests_wait_until<M: Machine, S>(&self, host: &Host<M, S>) -> Instant {
        self.receives_until.max(self.needs(host).advances_until)
    }

    /// Call this in each round. It cancels an export for which no peer waits any more.
    #[inline]
    pub fn watch<M: Machine, S>(&mut self, host: &Host<M, S>, now: Instant) {
        if self.cancels_at(host) <= now {
            self.cancel_export();
        }
        let refuser = host.receivers.refuser(now);
        if core::mem::replace(&mut self.refuser, refuser) != refuser {
            self.warning = refuser.map(|it| refused_by(it).to_string()).or(self.warning.take());
        }
    }

    /// When to [`watch`](Self::watch) again, even if nothing happens.
    #[inline]
    pub fn cancels_at<M: Machine, S>(&self, host: &Host<M, S>) -> Instant {
        let export = self.export.as_ref().filter(|it| !it.is_cancelled());
        export.map_or(Instant::MAX, |_| host.receivers.needs().snapshot_until)
    }

    /// Whether the current attempt writes a full snapshot only for a peer.
    pub fn is_exporting(&self) -> bool {
        self.export.is_some()
    }

    /// Makes the next write of such an attempt fail.
    pub fn cancel_export(&self) {
        self.export.iter().for_each(Export::cancel);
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
        self.refusal.take_if(|(_, until)| *until <= now);
        let is_wanted = is_wanted && self.has_marker() && self.retry_at <= now;
        (is_wanted || self.wake_at(host) <= now).then(|| {
            self.reason = Reason::Kind;
            self.export = (self.has_marker() && self.are_used()).then(Export::default);
            if self.has_marker() { Step::Measure } else { Step::Mark }
        })
    }

    /// When to [`poll`](Self::poll) again, even if nothing happens.
    #[inline]
    pub fn wake_at<M: Machine, S>(&self, host: &Host<M, S>) -> Instant {
        match (self.has_marker(), self.are_used()) {
            (true, false) => self.retry_at,
            (false, true) if self.len() > 0 => self.retry_at.max(self.needs(host).snapshot_until),
            _ => Instant::MAX,
        }
    }

    /// Whether a peer waits for a full snapshot. Call it while a snapshot is being taken.
    pub fn is_wanted<M: Machine, S>(&self, host: &Host<M, S>) -> bool {
        self.has_marker() && (self.reason == Reason::Kind || host.receivers.want_snapshot)
    }

    /// Whether a peer will need the entries after the full snapshot, and the disk has room for them.
    pub fn holds_log<M: Machine, S>(&self, host: &Host<M, S>, now: Instant) -> bool {
        now < self.needs(host).log_until
    }

    /// What this node grants the receivers of its full snapshot.
    fn needs<M: Machine, S>(&self, host: &Host<M, S>) -> Needs {
        if self.len() == 0 || self.is_cramped { Needs::default() } else { host.receivers.needs() }
    }

    /// A step has ended.
    pub fn finish<M: Machine, S>(
        &mut self,
        result: Result<Done, StoreError>,
        host: &Host<M, S>,
        now: Instant,
    ) -> Next {
        let export = self.export.take();
        if export.as_ref().is_some_and(Export::is_cancelled) && !matches!(result, Ok(Done::Saved(_))) {
            return Next::Nothing;
        }
        self.is_unmarked |= matches!(result, Ok(Done::Unmarked));
        if matches!(result, Ok(Done::Unsupported)) {
            self.warning =
                Some("the snapshot store keeps no markers, so this node takes full snapshots".into());
            self.is_unsupported = true;
        }
        match result {
            Ok(Done::Saved(saved)) => {
                let is_awaited = now < host.receivers.needs().snapshot_until;
                Next::Saved(saved.clone(), self.replace(saved, is_awaited, now))
            }
            Ok(Done::Fits(_)) => {
                self.export = export;
                Next::Step(Step::Write)
            }
            Ok(Done::Unmarked | Done::Unsupported) if self.reason != Reason::Kind => Next::Step(Step::Write),
            Err(error) if self.reason != Reason::Kind => Next::Failed(error),
            result => {
                self.back_off(now);
                self.note_refusal(result.err(), now);
                Next::Nothing
            }
        }
    }

    fn back_off(&mut self, now: Instant) {
        self.pause = (self.pause * 2).clamp(PAUSES.0, PAUSES.1);
        self.retry_at = now.plus(self.pause);
    }

    /// Remembers why a transfer can't take place, or that it can.
    pub fn note_refusal(&mut self, error: Option<StoreError>, now: Instant) {
        if let Some(error) = error.as_ref().filter(|_| self.refusal.is_none()) {
            self.warning = Some(error.to_string());
        }
        self.refusal = error.map(|error| (error, now.plus(REFUSAL_LASTS)));
    }

    /// Why this node has lately been unable to send or receive a snapshot.
    pub fn refusal(&self) -> Option<StoreError> {
        self.refusal.as_ref().map(|(error, _)| error.clone()).or_else(|| self.refuser.map(refused_by))
    }

    /// Returns the snapshot to report. Markers are frequent and transfers are long, so the log between the last
    /// two markers stays for peers that lag or restart, unless a caller wants the space.
    fn replace(&mut self, saved: SnapshotMeta, is_awaited: bool, now: Instant) -> SnapshotMeta {
        let (had_marker, was_cramped) = (self.has_marker(), core::mem::take(&mut self.is_cramped));
        self.is_unmarked &= saved.synced().is_none();
        self.kept = None;
        match (self.latest.replace(saved.clone()), had_marker, saved.synced().is_some()) {
            (Some(before), true, true) if self.reason == Reason::Due => return before,
            (Some(_), true, true) | (Some(_), false, false) => {}
            (Some(_), false, true) if is_awaited => {
                self.back_off(now);
                self.note_refusal(was_cramped.then(gave_way), now);
            }
            (Some(_), true, false) if self.are_used() => {
                self.retry_at = Instant::ZERO;
                // The operator should still see why the last attempt has ended.
                self.refusal.take_if(|(error, _)| *error != gave_way());
            }
            _ => (self.retry_at, self.pause, self.refusal) = (Instant::ZERO, Duration::ZERO, None),
        }
        saved
    }

    #[inline]
    fn has_marker(&self) -> bool {
        self.latest.as_ref().is_some_and(|it| it.synced().is_some())
    }

    fn len(&self) -> u64 {
        self.latest.as_ref().map_or(0, |it| it.len)
    }
}

#[cold]
fn refused_by(peer: NodeId) -> StoreError {
    StoreError::Stalled(format!("node {peer} doesn't accept this node's snapshot; see that node's status"))
}
