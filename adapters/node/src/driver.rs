//! The loop that runs a node.
//!
//! ```text
//!  take_inputs ─────────────────▶ send_outputs ──────────────▶ advance_turns ─────────▶ publish
//!  receipts, frames, proposals,   events to waiting callers,   end the service's turn,  the status, and
//!  reads, commands, timeouts      frames to the network        and prepare the next     then the answers
//! ```
//!
//! A round handles everything that is ready and never waits. If there is nothing to do, the task sleeps until a source wakes
//! it. Steps submit writes to the store without waiting for them, so frames leave while the disk works. Frames that promise
//! something durable leave in the round that gets the receipt.
//!
//! The service works on a thread of its own, so that slow commands don't delay heartbeats. In each [`Turn`], it gets the reads
//! and the committed commands that have gathered since the last one. Meanwhile the rounds go on. With
//! [`Options::fast_service`], a turn is part of a round instead.
//!
//! While the store has no room, the driver handles only receipts, the service and the request to stop. The timer waits too,
//! because a timeout may cause a write. Besides, a leader with a stalled disk should lose its leadership, not defend it with
//! heartbeats.

mod applying;
mod frames;
mod proposing;
mod timeouts;
mod verdicts;

use core::future::poll_fn;
use core::task::{Context, Poll};
use core::time::Duration;

use bytes::Bytes;
use synod_transport::host::internal::{Mismatch, Reserve, accepts_copy, check_stores, last_applied, unsaved};
use synod_transport::host::{Host, HostError};
use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term};
use synod_transport::log::Entry;
use synod_transport::machine::{Event, Machine, Refusal, Role};
use synod_transport::net::{Inbound, Received, Transport};
use synod_transport::service::Service;
use synod_transport::store::{LogStore, SnapshotMeta, SnapshotStore};
use synod_transport::time::Instant;

use crate::background::Background;
use crate::control::{Commands, Control};
use crate::elections::Elections;
use crate::error::{NodeError, ReadError};
use crate::handle::Requests;
use crate::intake::Intake;
use crate::lockstep::Lockstep;
use crate::options::Options;
use crate::request::Read;
use crate::stall::{Stall, Watchdog};
use crate::stamps::Stamps;
use crate::status::Counters;
use crate::timer::Timer;
use crate::transfers::Transfers;
use crate::turn::Turn;
use crate::waiting::{Proposals, Reads};
use crate::workers::Workers;

/// A driver that has had nothing to do for this long frees its buffers. A node may have thousands of idle ones.
const SHRINK_AFTER: Duration = Duration::from_millis(250);

/// Runs a node: spawn [`Driver::run`] as a task.
pub struct Driver<M: Machine, S, N, V> {
    host: Host<M, S>,
    network: N,
    service: Background<Turn<V>>,
    options: Options,
    requests: Requests<V>,
    last_wake: Instant,
    /// When to free the buffers, or [`Instant::MAX`] if that is done.
    shrink_at: Instant,
    last_tag: Tag,
    /// Frames and reads that were received but not yet handled.
    frames: Vec<Received>,
    new_reads: Vec<Read<V>>,
    intake: Intake,
    /// Reused in every step.
    payloads: Vec<Bytes>,
    events: Vec<Event<M::News>>,
    /// Callers that wait for an answer.
    proposals: Proposals,
    reads: Reads<V>,
    commands: Commands<M>,
    snapshots: Transfers<M::Message>,
    /// Committed entries that wait for the service's next turns.
    committed: Vec<Entry>,
    /// The last applied entry.
    applied: Position,
    stall: Option<Box<Stall>>,
    watchdog: Watchdog,
    stamps: Stamps,
    role: (Role, Term, Option<NodeId>),
    elections: Elections,
    counters: Counters,
}

impl<M: Machine, S, N, V> core::fmt::Debug for Driver<M, S, N, V> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Driver")
            .field("applied", &self.applied)
            .field("counters", &self.counters)
            .finish_non_exhaustive()
    }
}

/// The result of a round that did something.
enum Round {
    Continue,
    Stop,
}

/// What a round has done with the service's turns.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turns {
    Unchanged,
    Ended,
    /// The next turn has its work, and must be started.
    Prepared,
}

impl<M, S, N, V> Driver<M, S, N, V>
where
    M: Machine,
    S: LogStore,
    N: Transport + Inbound,
    V: Service + Send + 'static,
{
    pub(crate) fn new(
        host: Host<M, S>,
        network: N,
        service: V,
        options: Options,
        requests: Requests<V>,
    ) -> Self {
        let applied = last_applied(&host);
        let status = requests.status.borrow().clone();
        let mut service = Background::new(Turn::new(service, applied));
        service.is_inline_if_short = options.fast_service;
        Self {
            host,
            network,
            service,
            options,
            requests,
            last_wake: Instant::ZERO,
            shrink_at: Instant::ZERO.plus(SHRINK_AFTER),
            last_tag: Tag::ZERO,
            frames: Vec::new(),
            new_reads: Vec::new(),
            intake: Intake::default(),
            payloads: Vec::new(),
            events: Vec::new(),
            proposals: Proposals::default(),
            reads: Reads::default(),
            commands: Commands::new(&options),
            snapshots: Transfers::new(None),
            committed: Vec::new(),
            applied,
            stall: None,
            watchdog: Watchdog::default(),
            stamps: Stamps::default(),
            role: (status.role, status.term, status.leader),
            elections: Elections::default(),
            counters: Counters::default(),
        }
    }

    /// Returns a handle for the protocol's own commands and for its news, which are the events that only this protocol reports.
    pub fn control(&self) -> Control<M> {
        self.commands.control.clone()
    }

    /// Keeps snapshots of the service in this store. When the node starts, it restores the service from the latest one, and then
    /// applies only later entries. It also exchanges snapshots with other nodes. Without a store, it does neither.
    ///
    /// A snapshot is taken whenever the log has grown enough. The protocol purges its log once the new
    /// snapshot has been read back from the store.
    #[must_use]
    pub fn with_snapshots(mut self, store: impl SnapshotStore + Send + 'static) -> Self {
        self.snapshots = Transfers::new(Some(Box::new(store)));
        self
    }

    /// Runs the service on one pool and the snapshot store on another, which many drivers can share. Call it after
    /// [`with_snapshots`](Self::with_snapshots). The service is restored on the second pool too, so slow snapshots don't delay the
    /// commands of other drivers. To choose the pool, the driver's task calls [`SnapshotStore::newest`], which should be fast.
    #[must_use]
    pub fn with_workers(mut self, service: &Workers, snapshots: &Workers) -> Self {
        self.service.workers = Some(service.clone());
        self.service.snapshot_workers = Some(snapshots.clone());
        self.snapshots.work_on(snapshots);
        self.intake.pipelining = Some(service.pipelining());
        self.elections.permits = Some(service.elections());
        self
    }

    /// Lets the driver's task do all work of the service and the snapshot store, so that a simulation is deterministic. Call it after
    /// [`with_snapshots`](Self::with_snapshots).
    #[doc(hidden)]
    #[must_use]
    pub fn without_threads(mut self) -> Self {
        self.service.is_inline = true;
        self.snapshots.work_inline();
        self
    }

    /// For a fast service on a network whose requests don't overlap if they take less than `limit`. See `lockstep.rs`.
    #[doc(hidden)]
    #[must_use]
    pub fn in_lockstep(mut self, limit: Duration) -> Self {
        (self.intake.writes, self.intake.reads) = (Lockstep::new(limit), Lockstep::new(limit));
        self
    }

    /// Replaces the wall clock in the stamps of a service that uses time. `clock` gets the time in the log, and returns the time since 1970.
    #[doc(hidden)]
    #[must_use]
    pub fn with_checked_clock(
        mut self,
        clock: impl Fn(Duration) -> Duration + Send + Sync + 'static,
    ) -> Self {
        self.stamps.wall_clock = Some(Box::new(clock));
        self
    }

    /// Holds back the service's timers while `is_open` returns false.
    #[doc(hidden)]
    #[must_use]
    pub fn with_timer_gate(mut self, is_open: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        self.stamps.gate = Some(Box::new(is_open));
        self
    }

    /// Says how many bytes of its database a restore can reuse. Call it after [`with_snapshots`](Self::with_snapshots).
    #[doc(hidden)]
    pub fn set_reusable_bytes(&mut self, bytes: impl Fn() -> Option<u64> + Send + Sync + 'static) {
        self.snapshots.set_reusable(Box::new(bytes));
    }

    /// Says that the snapshot store's free bytes exclude a reserve. Call it after [`with_snapshots`](Self::with_snapshots).
    #[doc(hidden)]
    pub fn use_reserve_of_store(&mut self) {
        self.snapshots.markers.reserve = Reserve::OfStore;
    }

    /// Runs the node until it is stopped, its last handle is dropped, or it fails. Every caller has an answer by then. Needs
    /// a tokio runtime with its timer enabled.
    ///
    /// Before it returns, the service finishes its current work. Dropping the future stops the node at once. Callers whose
    /// commands were already offered learn that the outcome is unknown.
    ///
    /// # Errors
    /// [`NodeError`] if the machine, the store or the network has failed. Frames that can't be decoded are only logged and
    /// counted. A node that has lost entries first records that in its store: see [`Host::poll_store_verdict`].
    #[allow(
        clippy::manual_async_fn,
        reason = "the future of an async function has room for its argument twice"
    )]
    pub fn run(mut self) -> impl Future<Output = Result<(), NodeError>> {
        async move { self.run_to_end().await }
    }

    async fn run_to_end(&mut self) -> Result<(), NodeError> {
        let outcome = self.run_rounds().await;
        self.elections.end_turn();
        self.snapshots.markers.cancel_export();
        // If the node has lost entries, record that durably before answering any caller, because a caller may then end the process.
        let stored = poll_fn(|cx| self.host.poll_store_verdict(cx)).await;
        let outcome = stored.map_err(NodeError::VerdictNotStored).and(outcome);
        self.answer_everyone().await;
        // Wait for the background work of the service and the snapshot store, which may use their storage until it ends.
        let outcome = outcome.and(self.service.finish().await).and(self.snapshots.finish().await);
        if let Some(error) = outcome.as_ref().err().filter(|error| **error != NodeError::RuntimeShutdown) {
            tracing::error!(node = %self.host.machine().id(), %error, "the node has failed");
        }
        self.publish_status(outcome.as_ref().err());
        self.service.release().await;
        outcome
    }

    async fn run_rounds(&mut self) -> Result<(), NodeError> {
        let snapshot = self.snapshots.newest().await?;
        self.check_start(snapshot.as_ref())?;
        let mut timer = Timer::new();
        if let Some(turn) = self.service.here() {
            self.stamps.observe(&turn.service, turn.applied.index, &|| timer.now());
        }
        if !accepts_copy(&mut self.host, timer.now(), snapshot.as_ref())? {
            return Err(NodeError::LogBehind { applied: self.host.applied(), log: LogIndex::ZERO });
        }
        self.host.wake(timer.now())?;
        self.send_outputs()?;
        self.publish_status(None);
        loop {
            match poll_fn(|cx| self.poll_round(cx, &mut timer)).await? {
                Round::Stop => return Ok(()),
                Round::Continue if self.intake.must_gather() => self.intake.gather().await,
                // Yield now and then, so that a driver that is always busy doesn't starve other tasks.
                Round::Continue => tokio::task::consume_budget().await,
            }
        }
    }

    /// Checks that the service continues where the host does, and that the stores belong together.
    fn check_start(&mut self, snapshot: Option<&SnapshotMeta>) -> Result<(), NodeError> {
        let host = self.host.applied();
        if let Some(service) = self.service.here().map(|turn| turn.service.applied()).filter(|it| *it != host)
        {
            return Err(NodeError::Applied { service, host });
        }
        let (machine, log) = (self.host.machine(), self.host.store().summary());
        self.snapshots.beyond_log = (host > log.last().index).then_some(self.applied);
        self.snapshots.grown_earlier = unsaved(&log, snapshot, host);
        // A node may join with a copy of the state. It gets no vote before its log has caught up.
        let may_be_ahead = self.snapshots.behind && machine.is_learner();
        check_stores(machine, &log, snapshot, host, may_be_ahead).map_err(|mismatch| match mismatch {
            Mismatch::LogBehind(applied) => NodeError::LogBehind { applied, log: log.last().index },
            Mismatch::SnapshotMissing(applied) => {
                NodeError::SnapshotMissing { applied, purged: log.base.index }
            }
            Mismatch::MembersUnknown => NodeError::MembersUnknown,
        })
    }

    /// Handles everything that is ready. If nothing is, this is pending, and every source will wake the task.
    fn poll_round(&mut self, cx: &mut Context<'_>, timer: &mut Timer) -> Poll<Result<Round, NodeError>> {
        if self.requests.stop.poll_recv(cx).is_ready() {
            self.record_time(timer.now(), timer)?;
            return Poll::Ready(Ok(Round::Stop));
        }
        let now = timer.now();
        let has_input = self.take_inputs(now, timer, cx)?;
        self.send_outputs()?;
        // Poll the store again. A fast one has already finished this round's writes, so the frames that wait for them can leave at once.
        if has_input && self.host.is_syncing() && self.take_receipts(now, cx)? {
            self.send_outputs()?;
        }
        let turns = self.advance_turns(now, timer, cx)?;
        if has_input || turns != Turns::Unchanged {
            self.publish(now);
        } else if !self.intake.must_gather() {
            return Poll::Pending;
        }
        if turns == Turns::Prepared {
            self.start_turn(now);
        }
        Poll::Ready(Ok(Round::Continue))
    }

    /// Steps the machine with each input that is ready, as long as the store has room. Returns whether there was any.
    fn take_inputs(
        &mut self,
        now: Instant,
        timer: &mut Timer,
        cx: &mut Context<'_>,
    ) -> Result<bool, NodeError> {
        self.elections.review(now, self.host.apply_through(), self.timeout_at());
        let has_news =
            self.take_receipts(now, cx)? | self.take_frames(timer, cx)? | self.take_peer_down(now, cx)?;
        let has_requests = self.take_proposals(now, timer, cx)?
            | self.take_reads(timer, cx)?
            | self.take_commands(now, timer, cx)?;
        if has_requests {
            self.hurry_failover(now)?;
        }
        Ok(has_news
            | has_requests
            | self.act_for_service(now, timer)?
            | self.check_timer(now, cx, timer)?
            | self.pass_snapshots(now, cx)?)
    }

    fn send_outputs(&mut self) -> Result<(), NodeError> {
        self.handle_events();
        self.send_frames()
    }

    /// Publishes the status before the answers, because a caller with an answer must find the status up to date.
    fn publish(&mut self, now: Instant) {
        self.counters.rounds += 1;
        self.shrink_at = now.plus(SHRINK_AFTER);
        self.publish_status(None);
        self.intake.answered(self.proposals.answers.len());
        self.intake.writes.answered(now, self.proposals.answers.len(), self.proposals.in_flight());
        self.requests.proposals.answer(&mut self.proposals.answers);
    }

    fn take_receipts(&mut self, now: Instant, cx: &mut Context<'_>) -> Result<bool, HostError> {
        let mut busy = false;
        for _ in 0..self.options.max_batch {
            match self.host.poll_durable(now, cx) {
                Poll::Ready(done) => done?,
                Poll::Pending => break,
            }
            busy = true;
            self.counters.receipts += 1;
        }
        if busy || !self.host.is_syncing() {
            self.intake.synced();
        }
        Ok(busy)
    }

    /// Like [`Self::take_frames`], this reads the clock after taking the reads.
    fn take_reads(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<bool, HostError> {
        let _ = self.requests.reads.poll_recv_many(cx, &mut self.new_reads, self.options.max_batch);
        let mut busy = !self.new_reads.is_empty();
        if !busy && !self.reads.has_new() {
            return Ok(false);
        }
        let now = timer.now();
        for Read { consistency, run } in self.new_reads.drain(..) {
            if self.reads.in_flight() < self.options.max_reads_in_flight {
                self.reads.add(consistency, run, now);
            } else {
                run(Err(ReadError::Busy));
            }
        }
        // While the driver waits for more proposals to batch, it also holds back reads, so that more of them share a confirmation.
        let must_wait = self.intake.must_gather() || self.intake.reads.holds(now);
        if self.reads.has_new() && self.host.has_room() && !must_wait {
            let tag = self.next_tag();
            self.intake.reads.began(now, self.reads.in_flight());
            self.counters.read_steps += 1;
            self.counters.linearizable_reads += self.reads.group(tag, now) as u64;
            self.host.read(now, tag)?;
            busy = true;
        }
        Ok(busy)
    }

    fn take_commands(
        &mut self,
        now: Instant,
        timer: &Timer,
        cx: &mut Context<'_>,
    ) -> Result<bool, HostError> {
        for taken in 0..self.options.max_batch {
            if !self.host.has_room() {
                return Ok(taken > 0);
            }
            let tag = self.last_tag.next();
            let Poll::Ready(command) = self.commands.poll_next(cx, tag) else { return Ok(taken > 0) };
            self.last_tag = tag;
            self.record_time(now, timer)?;
            match self.host.has_room() {
                true => self.host.command(now, tag, command)?,
                false => self.commands.refuse(tag, Refusal::Busy),
            }
        }
        Ok(true)
    }

    /// Tells waiting callers what the machine has decided.
    fn handle_events(&mut self) {
        self.host.take_events(&mut self.events);
        for event in self.events.drain(..) {
            match event {
                Event::Accepted { tag, term, first, count } => {
                    let stamps = self.stamps.accept(tag, first, count);
                    self.proposals.accept(tag, term, first.plus(stamps.into()), count - stamps);
                }
                Event::Refused { tag, reason } => {
                    self.proposals.refuse(tag, reason);
                    self.reads.refuse(tag, reason);
                    self.commands.refuse(tag, reason);
                }
                Event::ReadReady { tag, index } => self.reads.confirm(tag, index),
                Event::News { answers, news } => self.commands.report(answers, news),
                Event::Role { role, term, leader } => {
                    // The first term may be the stored one, which no election has to confirm.
                    if self.role.1 != Term::ZERO && term > self.role.1 {
                        self.elections.enter_term();
                    }
                    self.role = (role, term, leader);
                    self.elections.set_role(role, leader);
                    self.stamps.role_changed();
                    self.requests.proposals.set_leading_term((role == Role::Leader).then_some(term));
                    let stall =
                        self.stall.as_deref().and_then(Stall::failure).or(self.watchdog.verdict.as_ref());
                    let committed = stall.map_or(self.host.machine().committed_through(), |_| LogIndex::ZERO);
                    self.proposals.keep_only((role == Role::Leader).then_some(term), committed);
                    self.reads.leader_changed(self.host.apply_through());
                }
            }
        }
    }

    fn publish_status(&self, failed: Option<&NodeError>) {
        let (role, term, leader) = self.role;
        self.requests.publish(|status| {
            status.role = role;
            status.term = term;
            status.leader = leader;
            status.commit_index = self.host.apply_through().max(self.applied.index);
            status.applied_index = self.applied.index;
            status.sealed = self.host.sealed_count();
            status.proposals_in_flight = self.proposals.in_flight();
            status.reads_in_flight = self.reads.in_flight();
            status.counters = self.counters;
            let cause = self.stall.as_deref().and_then(Stall::failure);
            status.stalled = cause.or(self.watchdog.verdict.as_ref()).cloned();
            let refusal = self.snapshots.markers.refusal().map(|it| it.to_string());
            status.snapshot_failure = refusal.or_else(|| self.snapshots.failure.clone());
            status.storing = self.snapshots.storing();
            if let Some(error) = failed {
                status.failed = Some(error.to_string());
            }
        });
    }

    /// Answers all callers when the node ends.
    async fn answer_everyone(&mut self) {
        self.requests.close();
        self.handle_events();
        self.proposals.end_step();
        self.proposals.keep_only(None, LogIndex::ZERO);
        self.reads.fail_all(&ReadError::Stopped);
        self.commands.stop();
        self.requests.proposals.answer(&mut self.proposals.answers);
        self.requests.reject_remaining().await;
    }

    fn next_tag(&mut self) -> Tag {
        self.last_tag = self.last_tag.next();
        self.last_tag
    }
}
