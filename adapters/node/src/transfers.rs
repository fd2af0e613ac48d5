//! The driver's side of snapshots: it passes them on between the protocol, the service, the network and the snapshot store.
//!
//! ```text
//!  Handle::snapshot ─▶ the service freezes or syncs its state ─▶ the store writes ────────▶ the machine hears of it
//!  received chunk ───▶ the store writes it ─▶ after the last one, the service is restored ─▶ the machine hears of it
//!  installed part ───▶ the same
//!  requested chunk ──▶ the store reads it ─▶ a frame
//! ```

use core::task::{Context, Poll};
use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use synod_transport::host::internal::{Admission, Done, Growth, Markers, Next, Reason, Step, Task};
use synod_transport::host::{Host, HostError, encode_chunk};
use synod_transport::ids::{LogIndex, NodeId, Position};
use synod_transport::machine::{Machine, Message, Outgoing};
use synod_transport::net::{Class, Frame};
use synod_transport::store::snapshot::{Chunk, SnapshotMeta};
use synod_transport::store::{LogStore, StoreError};
use synod_transport::time::Instant;
use synod_transport::wire::Writer;

use crate::background::{Background, Work as _};
use crate::chunk_sizes::ChunkSizes;
use crate::early_chunks::EarlyChunks;
use crate::error::{NodeError, SnapshotError};
use crate::gate::Gated;
use crate::options::Options;
use crate::request::{Part, SnapshotReply, SnapshotRequest, StoreCall};
use crate::status::{Stage, Storing};
use crate::store_work::{Job, Outcome, Reusable, Store, StoreWork};
use crate::workers::Workers;

/// How far a node may run ahead of `max_snapshot_rate`. Timers are coarse, so sleeping before every single part would keep it below that rate.
const AHEAD: Duration = Duration::from_millis(20);

/// The snapshots that are on their way. `T` is the protocol's message.
pub(crate) struct Transfers<T> {
    work: Option<Background<StoreWork>>,
    jobs: VecDeque<Job>,
    /// Messages that wait for their chunk, in the order of the jobs that read them.
    requests: VecDeque<Outgoing<T>>,
    sizes: ChunkSizes,
    pub(crate) early: EarlyChunks,
    /// What the machine has to learn: how many bytes of a snapshot are stored.
    reports: VecDeque<(SnapshotMeta, u64)>,
    /// Whether the service must be restored from the store before it applies anything.
    pub(crate) behind: bool,
    /// What the service still has to do for the next snapshot.
    pub(crate) step: Option<Step>,
    pub(crate) markers: Markers,
    /// What a node with markers is doing for a transfer.
    stage: Option<Stage>,
    /// Whether a node with markers [holds back its log](Markers::holds_log).
    is_sending: bool,
    /// Whether a snapshot is being taken, and who has asked for it.
    saving: bool,
    callers: Vec<SnapshotReply>,
    /// Those who wait for the next one, each with the entry that it must include, and whether it may end a transfer.
    waiting: Vec<(LogIndex, SnapshotReply)>,
    is_urgent: bool,
    /// The service's position at the start, if the log ended before it. Neither the term nor the members at that position are known.
    pub(crate) beyond_log: Option<Position>,
    /// Why the latest snapshot wasn't taken.
    pub(crate) failure: Option<String>,
    /// How many commands and bytes the service has applied since the last snapshot.
    grown: (u64, u64),
    /// The same from before the start. It counts once a command shows that the log agrees with the state.
    pub(crate) grown_earlier: (u64, u64),
    /// The rate limiter's clock: when the parts sent so far would have finished at `max_snapshot_rate`.
    sent_until: Instant,
}

impl<T: Message> Transfers<T> {
    pub(crate) fn new(store: Option<Store>) -> Self {
        Self {
            behind: store.is_some(),
            work: store.map(|store| {
                Background::new(StoreWork {
                    store: Some(store),
                    job: None,
                    admission: Admission::default(),
                    reusable: None,
                    outcome: None,
                })
            }),
            jobs: VecDeque::new(),
            requests: VecDeque::new(),
            sizes: ChunkSizes::default(),
            early: EarlyChunks::default(),
            reports: VecDeque::new(),
            step: None,
            markers: Markers::default(),
            stage: None,
            is_sending: false,
            saving: false,
            callers: Vec::new(),
            waiting: Vec::new(),
            is_urgent: false,
            beyond_log: None,
            failure: None,
            grown: (0, 0),
            grown_earlier: (0, 0),
            sent_until: Instant::ZERO,
        }
    }

    pub(crate) fn work_inline(&mut self) {
        if let Some(work) = &mut self.work {
            work.is_inline = true;
        }
    }

    pub(crate) fn work_on(&mut self, workers: &Workers) {
        if let Some(work) = &mut self.work {
            work.workers = Some(workers.clone());
        }
    }

    /// The store's latest snapshot at the start.
    pub(crate) async fn newest(&mut self) -> Result<Option<SnapshotMeta>, NodeError> {
        let Some(work) = &mut self.work else { return Ok(None) };
        let is_pooled = work.workers.is_some();
        let Some(idle) = work.here() else { return Ok(None) };
        idle.job = Some(Job::Newest);
        // In a pool, the job would queue behind the restores of other drivers.
        if is_pooled {
            idle.run()?;
        } else {
            work.start();
            work.finish().await?;
        }
        match work.here().and_then(|work| work.outcome.take()) {
            Some(Outcome::Newest(snapshot)) => Ok(snapshot),
            _ => Ok(None),
        }
    }

    /// Accepts the next request for a snapshot, once the last one is done. An export is no reason to leave it unread.
    pub(crate) fn take_caller<M: Machine>(
        &mut self,
        host: &Host<M, impl LogStore>,
        cx: &mut Context<'_>,
        callers: &mut Gated<SnapshotRequest>,
    ) -> bool {
        if self.saving && !self.markers.is_exporting() {
            return false;
        }
        let Poll::Ready(Some(request)) = callers.poll_recv(cx) else { return false };
        let (call, caller) = *request;
        if let StoreCall::Install(part) = call {
            match describe(host, &part).filter(|_| self.work.is_some()) {
                Some(chunk) => self.jobs.push_back(Job::Install(chunk, part, caller)),
                // The caller may have gone.
                None => drop(caller.send(Err(SnapshotError::Failed(StoreError::Misuse(
                    "this node can't store a snapshot that ends with this entry",
                ))))),
            }
            return true;
        }
        if matches!(call, StoreCall::UrgentSnapshot) {
            self.is_urgent = true;
            self.markers.cancel_export();
        }
        self.waiting.retain(|(_, it)| !it.is_closed());
        self.waiting.push((host.applied(), caller));
        true
    }

    /// Starts the snapshot that callers wait for, unless a transfer comes first. Returns whether any waits no longer.
    pub(crate) fn serve_callers<M: Machine>(&mut self, host: &Host<M, impl LogStore>, now: Instant) -> bool {
        if self.waiting.is_empty() || self.saving {
            return false;
        }
        if !self.is_urgent && now < self.markers.requests_wait_until(host) {
            let Some(latest) = self.markers.latest().filter(|_| !self.behind) else { return false };
            let served = Vec::from_iter(self.waiting.extract_if(.., |(index, _)| *index <= latest.at.index));
            if served.is_empty() {
                return false;
            }
            self.reports.push_back((latest.clone(), latest.len));
            for (_, caller) in served {
                // The caller may have gone.
                drop(caller.send(Ok(latest.clone())));
            }
            return true;
        }
        (self.callers, self.is_urgent) = (self.waiting.drain(..).map(|it| it.1).collect(), false);
        self.start(Reason::Requested);
        if self.step.is_none() {
            self.answer(Err(StoreError::Misuse("this node has no snapshot store")));
        }
        true
    }

    pub(crate) fn set_reusable(&mut self, reusable: Reusable) {
        if let Some(work) = self.work.as_mut().and_then(Background::here) {
            work.reusable = Some(reusable);
        }
    }

    fn start(&mut self, reason: Reason) {
        self.step = self.work.is_some().then(|| self.markers.begin(reason));
        self.saving = true;
        (self.grown, self.grown_earlier) = ((0, 0), (0, 0));
    }

    /// Counts applied commands and bytes, and starts a snapshot once there are enough.
    pub(crate) fn grow<M: Machine, S>(
        &mut self,
        Growth { commands, bytes }: Growth,
        host: &Host<M, S>,
        now: Instant,
        options: &Options,
    ) {
        if commands > 0 {
            self.markers.note_commands();
            self.stage.take_if(|it| matches!(it, Stage::Receiving(_) | Stage::Fetching));
        }
        let earlier = if commands > 0 { core::mem::take(&mut self.grown_earlier) } else { (0, 0) };
        self.grown = (self.grown.0 + earlier.0 + commands, self.grown.1 + earlier.1 + bytes);
        let limit = Growth { commands: options.snapshot_after_commands, bytes: options.snapshot_after_bytes };
        let grown = Growth { commands: self.grown.0, bytes: self.grown.1 };
        let is_due = self.markers.is_due(grown, limit, host, now);
        if is_due && !self.saving && self.work.is_some() {
            self.start(Reason::Due);
        }
    }

    /// Starts a snapshot if the latest one is of the wrong kind. Call it unless the service is stalled.
    pub(crate) fn change_kind<M: Machine, S>(&mut self, host: &mut Host<M, S>, now: Instant) {
        self.is_sending = self.markers.are_used() && self.markers.holds_log(host, now);
        if !self.saving && !self.behind {
            self.step = self.markers.poll(host, now);
            self.saving = self.step.is_some();
            if self.saving {
                self.stage = self.step.filter(|it| *it == Step::Measure).map(|_| Stage::Measuring);
            }
        }
    }

    /// When [`change_kind`](Self::change_kind) has something to do.
    pub(crate) fn changes_kind_at<M: Machine, S>(&self, host: &Host<M, S>) -> Instant {
        if self.saving || self.behind { Instant::MAX } else { self.markers.wake_at(host) }
    }

    pub(crate) fn storing(&self) -> Storing {
        let stage =
            self.stage.or(self.markers.latest().filter(|_| self.is_sending).map(|it| Stage::Sending(it.len)));
        Storing { uses_markers: self.markers.are_used(), stage }
    }

    /// When something is due although nothing happens. A store that finishes a job wakes the driver itself.
    pub(crate) fn wake_at<M: Machine, S>(&self, host: &Host<M, S>) -> Instant {
        let has_callers = !self.waiting.is_empty() && !self.saving;
        let serves_at = if has_callers { self.markers.requests_wait_until(host) } else { Instant::MAX };
        self.sends_at().min(serves_at).min(self.markers.cancels_at(host))
    }

    /// When the rate limit allows the next part, if a part is waiting only for that.
    fn sends_at(&self) -> Instant {
        let has_store = || !self.behind && self.work.as_ref().is_some_and(Background::is_here);
        match self.jobs.front() {
            Some(Job::Read(..)) if has_store() => {
                Instant::ZERO.plus(self.sent_until.since(Instant::ZERO).saturating_sub(AHEAD))
            }
            _ => Instant::MAX,
        }
    }

    /// Gives the store what the machine has received and requested, and passes on what the store has done. Returns whether
    /// anything happened. `send` returns whether the network had room.
    pub(crate) fn run<M: Machine<Message = T>>(
        &mut self,
        host: &mut Host<M, impl LogStore>,
        now: Instant,
        cx: &mut Context<'_>,
        options: &Options,
        send: impl FnOnce(NodeId, Class, Frame) -> bool,
    ) -> Result<bool, NodeError> {
        self.add_jobs(host, now, options);
        self.markers.watch(host, now);
        if !self.jobs.iter().any(|it| matches!(it, Job::FreeBytes))
            && self.markers.wants_free_bytes(host, now)
        {
            self.jobs.push_back(Job::FreeBytes);
        }
        let Some(work) = &mut self.work else { return Ok(self.early.stored()) };
        let mut busy = false;
        if let Poll::Ready(ended) = work.poll(cx) {
            ended?;
            busy = true;
            match work.here().and_then(|work| work.outcome.take()) {
                Some(Outcome::Read(part)) => {
                    if let Some((request, part)) = self.requests.pop_front().zip(part) {
                        self.send_part(&request, part, now, options, send);
                    }
                }
                Some(Outcome::Received(snapshot, stored)) => self.received(snapshot, stored, now),
                Some(Outcome::Refused(snapshot, why)) => {
                    self.markers.note_refusal(Some(why), now);
                    self.reports.push_back((snapshot, 0));
                }
                Some(Outcome::Fetched(None)) => self.stage = Some(Stage::Fetching),
                Some(Outcome::Fetched(refusal)) => {
                    self.stage.take_if(|it| *it == Stage::Fetching);
                    self.markers.note_refusal(refusal, now);
                }
                Some(Outcome::Done(result)) => self.finish_step(result, host, now),
                Some(Outcome::FreeBytes(free)) => self.markers.note_free_bytes(free),
                Some(Outcome::Newest(_)) | None => {}
            }
        }
        self.markers.warning.take().inspect(|it| tracing::warn!(node = %host.machine().id(), "{it}"));
        while host.has_room() {
            let Some((snapshot, stored)) = self.reports.pop_front() else { break };
            let (end, is_whole) = (snapshot.at.index, stored == snapshot.len);
            host.snapshot_stored(now, snapshot, stored)?;
            if is_whole {
                // By now, the protocol must have made its log continue after the snapshot.
                check_end(host, end)?;
            }
            busy = true;
        }
        let is_store_idle = self.work.as_ref().is_some_and(Background::is_here) && self.jobs.is_empty();
        if is_store_idle && !self.behind && self.is_reported() {
            busy |= self.early.stored() && host.has_room();
        }
        Ok(self.start_job(now) || busy)
    }

    fn received(&mut self, snapshot: SnapshotMeta, stored: u64, now: Instant) {
        let is_whole = stored == snapshot.len;
        self.markers.note_refusal(None, now);
        self.markers.note_stored(&snapshot, stored, now);
        self.stage = Some(if is_whole { Stage::Restoring(stored) } else { Stage::Receiving(snapshot.len) });
        match is_whole {
            true => self.behind = true,
            false => self.reports.push_back((snapshot, stored)),
        }
    }

    fn send_part(
        &mut self,
        Outgoing { to, message }: &Outgoing<T>,
        part: Bytes,
        now: Instant,
        options: &Options,
        send: impl FnOnce(NodeId, Class, Frame) -> bool,
    ) {
        let offset = message.chunk().map_or(0, |chunk| chunk.offset);
        if !self.sizes.sending(*to, offset, now) {
            return;
        }
        let pause = part.len() as u64 * 1_000_000_000 / options.max_snapshot_rate;
        self.sent_until = self.sent_until.max(now).plus(Duration::from_nanos(pause));
        let frame = encode_chunk(message, part, options.max_frame_bytes, &mut Writer::default());
        if !send(*to, message.class(), frame) {
            self.sizes.rejected(*to, offset);
        }
    }

    /// Takes what the machine wants to store and to send. What exceeds the limit is dropped.
    fn add_jobs<M: Machine<Message = T>>(
        &mut self,
        host: &mut Host<M, impl LogStore>,
        now: Instant,
        options: &Options,
    ) {
        let (mut requests, mut received) = (Vec::new(), Vec::new());
        host.take_chunk_requests(&mut requests);
        host.take_received_chunks(&mut received);
        if requests.is_empty() && received.is_empty() {
            return;
        }
        let limit = if self.work.is_some() { options.max_chunks } else { 0 };
        let room = limit.saturating_sub(self.jobs.len());
        for request in requests.into_iter().take(room) {
            self.add_reads(&request, now, options);
        }
        self.jobs.extend(received.into_iter().take(room).map(|(chunk, bytes)| Job::Receive(chunk, bytes)));
    }

    /// Queues the part that the machine wants to send, unless it is on its way, and the later parts that the link has room for.
    fn add_reads(&mut self, Outgoing { to, message }: &Outgoing<T>, now: Instant, options: &Options) {
        let Some(chunk) = message.chunk() else { return };
        let head = encode_chunk(message, Bytes::new(), usize::MAX, &mut Writer::default()).len();
        let most = options.max_frame_bytes.saturating_sub(head).max(1);
        if let Some(bytes) = self.sizes.admit(*to, chunk, now, most) {
            self.jobs.push_back(Job::Read(chunk.clone(), bytes));
            self.requests.push_back(Outgoing { to: *to, message: message.clone() });
        }
        // Half of the queue stays free for the requests of other peers.
        while self.jobs.len() < options.max_chunks / 2 {
            let mut message = message.clone();
            let Some(later) = message.chunk_mut() else { return };
            let ahead = self.sizes.ahead(*to, chunk.snapshot.len, now, options.max_chunks);
            let Some((offset, bytes)) = ahead else { return };
            later.offset = offset;
            self.jobs.push_back(Job::Read(later.clone(), bytes));
            self.requests.push_back(Outgoing { to: *to, message });
        }
    }

    /// Starts the store's next job, unless the store is busy, the service needs it first, or it is too early to send more.
    fn start_job(&mut self, now: Instant) -> bool {
        if matches!(self.jobs.front(), Some(Job::Read(..))) && now < self.sends_at() {
            return false;
        }
        let Some(work) = self.work.as_mut().filter(|_| !self.behind) else { return false };
        let Some(idle) = work.here().filter(|work| work.store.is_some()) else { return false };
        (idle.job, idle.admission) = (self.jobs.pop_front(), self.markers.admission());
        let has_job = idle.job.is_some();
        if has_job {
            work.start();
        }
        has_job
    }

    /// Lends the store to the service, which is [`Transfers::behind`].
    pub(crate) fn lend_store(&mut self) -> Option<Store> {
        self.work.as_mut()?.here()?.store.take()
    }

    /// Takes the store back after a restore. `newest` is its latest snapshot.
    pub(crate) fn return_store(&mut self, store: Store, newest: Option<SnapshotMeta>) {
        self.behind = false;
        self.stage.take_if(|it| matches!(it, Stage::Restoring(_)));
        self.reports.extend(newest.map(|snapshot| (snapshot.clone(), snapshot.len)));
        if let Some(work) = self.work.as_mut().and_then(Background::here) {
            work.store = Some(store);
        }
    }

    /// Queues the store's part of a step. At this point, `snapshot` has only its position and its configuration.
    pub(crate) fn save<M: Machine, S>(
        &mut self,
        snapshot: SnapshotMeta,
        task: Result<Task, StoreError>,
        host: &Host<M, S>,
        now: Instant,
    ) {
        let error = match task {
            Ok(_) if self.beyond_log == Some(snapshot.at) => {
                StoreError::Misuse("the log hasn't caught up with the state yet")
            }
            Ok(task) => return self.jobs.push_back(Job::Save(snapshot, task, self.markers.guard())),
            Err(error) => error,
        };
        self.finish_step(Err(error), host, now);
    }

    pub(crate) fn finish_step<M: Machine, S>(
        &mut self,
        result: Result<Done, StoreError>,
        host: &Host<M, S>,
        now: Instant,
    ) {
        self.stage.take_if(|it| matches!(it, Stage::Measuring | Stage::Writing(_)));
        let len = if let Ok(Done::Fits(len)) = result { Some(len) } else { None };
        match self.markers.finish(result, host, now) {
            Next::Step(step) => {
                if let Some(len) = len {
                    (self.stage, self.grown) = (Some(Stage::Writing(len)), (0, 0));
                }
                self.step = Some(step);
            }
            Next::Saved(saved, reported) => {
                self.reports.push_back((reported.clone(), reported.len));
                self.answer(Ok(saved));
            }
            Next::Failed(error) => self.answer(Err(error)),
            Next::Nothing => self.saving = false,
        }
    }

    /// Whether the machine knows what is stored. Until then, the host may still be where it was before a snapshot.
    pub(crate) fn is_reported(&self) -> bool {
        self.reports.is_empty()
    }

    /// Waits until the store has finished its job.
    pub(crate) async fn finish(&mut self) -> Result<(), NodeError> {
        match &mut self.work {
            Some(work) => work.finish().await,
            None => Ok(()),
        }
    }

    /// Ends the attempt to take a snapshot, and answers the callers that have requested it.
    fn answer(&mut self, result: Result<SnapshotMeta, StoreError>) {
        self.saving = false;
        self.failure = result.as_ref().err().map(ToString::to_string);
        if let Err(error) = &result {
            tracing::warn!(%error, "no snapshot was taken");
        }
        let result = result.map_err(SnapshotError::Failed);
        // A caller may have gone.
        self.callers.drain(..).for_each(|caller| drop(caller.send(result.clone())));
    }
}

/// The chunk that a part stands for, if the log has its committed entry. Only the last part knows the length of its snapshot.
fn describe<M: Machine>(host: &Host<M, impl LogStore>, part: &Part) -> Option<Chunk> {
    let (index, mut entries) = (Some(part.index).filter(|it| *it <= host.apply_through())?, Vec::new());
    host.store().read(index, index, usize::MAX, &mut entries).ok()?;
    let len = part.checksum.map_or(u64::MAX, |_| part.offset.saturating_add(part.bytes.len() as u64));
    let (at, configuration) = (entries.first()?.position, host.machine().configuration_at(index));
    let snapshot = SnapshotMeta { at, configuration, len, checksum: part.checksum.unwrap_or(0) };
    Some(Chunk { snapshot, offset: part.offset })
}

/// Checks that the log still has the next entry for the service.
pub(crate) fn check_log<M: Machine, S: LogStore>(
    host: &Host<M, S>,
    applied: LogIndex,
) -> Result<(), HostError> {
    let (first, last) = (applied.next(), host.store().summary().base.index);
    if last < first { Ok(()) } else { Err(StoreError::Missing { first, last }.into()) }
}

/// Checks that the log reaches at least as far as the service.
fn check_end<M: Machine, S: LogStore>(host: &Host<M, S>, applied: LogIndex) -> Result<(), NodeError> {
    let log = host.store().summary().last().index;
    if log < applied { Err(NodeError::LogBehind { applied, log }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use core::convert::Infallible;

    use synod_transport::store::snapshot::MemSnapshotStore;

    use super::*;

    #[test]
    fn a_part_that_waits_for_the_store_needs_no_timer() {
        let mut transfers = Transfers::<Infallible>::new(Some(Box::new(MemSnapshotStore::new(1))));
        transfers.work_inline();
        let read = || Job::Read(Chunk { snapshot: SnapshotMeta::default(), offset: 0 }, 1);
        transfers.jobs.extend([read(), read()]);
        assert_eq!(transfers.sends_at(), Instant::MAX, "the service needs the store first");
        transfers.behind = false;
        assert_eq!(transfers.sends_at(), Instant::ZERO);
        assert!(transfers.start_job(Instant::ZERO));
        assert_eq!(transfers.sends_at(), Instant::MAX, "the store is busy");
    }
}
