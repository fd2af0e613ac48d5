//! The driver's side of the service: it hands out turns, retries after a stall, and fires timers.

use core::task::{Context, Poll};

use synod_transport::host::HostError;
use synod_transport::host::internal::Growth;
use synod_transport::machine::{Machine, Role};
use synod_transport::net::{Inbound, Transport};
use synod_transport::service::Service;
use synod_transport::store::{LogStore, SnapshotMeta, StoreError};
use synod_transport::time::Instant;

use super::{Driver, Turns};
use crate::error::{NodeError, ReadError};
use crate::stall::{Stall, Unapplied};
use crate::timer::Timer;
use crate::transfers::check_log;
use crate::turn::lost_snapshot;

impl<M, S, N, V> Driver<M, S, N, V>
where
    M: Machine,
    S: LogStore,
    N: Transport + Inbound,
    V: Service + Send + 'static,
{
    /// Ends the service's turn if it is done, and prepares the next. A fast service takes that turn at once, unless it has reads: a turn answers
    /// those itself, so the status must be published first.
    pub(super) fn advance_turns(
        &mut self,
        now: Instant,
        timer: &Timer,
        cx: &mut Context<'_>,
    ) -> Result<Turns, NodeError> {
        let has_ended = self.end_turn(now, timer, cx)?;
        if !self.prepare_turn(now)? {
            return Ok(if has_ended { Turns::Ended } else { Turns::Unchanged });
        }
        if !self.service.runs_inline() || self.service.here().is_some_and(|turn| !turn.reads.is_empty()) {
            return Ok(Turns::Prepared);
        }
        self.service.start();
        self.end_turn(now, timer, cx).map(|_| Turns::Ended)
    }

    pub(super) fn start_turn(&mut self, now: Instant) {
        if self.service.here().is_some_and(|turn| turn.restore_from.is_none()) {
            self.watchdog.begin_turn(now);
        }
        self.service.start();
    }

    /// Once the service has finished its turn, takes it back and handles the results. Returns whether a turn has ended.
    fn end_turn(&mut self, now: Instant, timer: &Timer, cx: &mut Context<'_>) -> Result<bool, NodeError> {
        let Poll::Ready(ended) = self.service.poll(cx) else { return Ok(false) };
        ended?;
        if self.watchdog.end_turn() {
            tracing::info!(node = %self.host.machine().id(), "the long command or read has ended");
        }
        let Some(turn) = self.service.here() else { return Ok(true) };
        let (has_restored, unapplied) = (turn.restore_from.is_some(), turn.unapplied.take());
        self.stamps.observe(&turn.service, turn.applied.index, &|| timer.now());
        if let Some(store) = turn.restore_from.take() {
            let synced = core::mem::replace(&mut turn.synced, Ok(None));
            self.snapshots.markers.restored(turn.newest.clone(), synced).map_err(NodeError::Service)?;
            self.snapshots.return_store(store, turn.newest.take());
            self.committed.retain(|entry| entry.position.index > turn.applied.index);
            if unapplied.as_ref().is_none_or(|it| it.unrestored.is_none()) {
                if self.stall.as_ref().and_then(|it| it.unapplied.unrestored) > Some(turn.applied.index) {
                    return Err(NodeError::Snapshots(lost_snapshot()));
                }
                check_log(&self.host, turn.applied.index)?;
            }
        } else {
            self.counters.applied += turn.applied.index.since(self.applied.index);
        }
        let (commands, bytes) =
            (turn.commands.len(), turn.commands.iter().map(|it| it.payload.len()).sum::<usize>());
        self.applied = turn.applied;
        if self.proposals.in_flight() > 0 {
            for (command, reply) in turn.commands.iter().zip(turn.replies.drain(..)) {
                self.proposals.applied(command.position, Some(reply));
            }
        }
        turn.commands.clear();
        turn.replies.clear();
        self.proposals.applied(turn.applied, None);
        self.intake.read(now, self.reads.answered(), self.reads.in_flight());
        self.snapshots.step = self.snapshots.step.or(turn.step.take());
        if let Some(task) = turn.task.take() {
            let configuration = self.host.machine().configuration_at(turn.applied.index);
            let snapshot = SnapshotMeta { at: turn.applied, configuration, ..SnapshotMeta::default() };
            self.snapshots.save(snapshot, task, &self.host, now);
        }
        let grown = Growth { commands: commands as u64, bytes: bytes as u64 };
        self.snapshots.grow(grown, &self.host, now, &self.options);
        match has_restored {
            true => self.note_restore(unapplied, now),
            false => self.note_outcome(unapplied, now),
        }
        Ok(true)
    }

    /// Gives the service its next work, unless it is still busy. Returns whether there is any.
    fn prepare_turn(&mut self, now: Instant) -> Result<bool, HostError> {
        if let Some(stall) = self.stall.as_deref().filter(|_| self.reads.in_flight() > 0) {
            // Reads wait for a verdict only while one can be expected.
            let is_overdue =
                stall.awaited().is_some() && (self.role.2.is_none() || self.watchdog.verdict.is_some());
            if is_overdue || stall.failure().is_some() {
                self.reads.fail_all(&ReadError::Stalled(stall.unapplied.cause.clone()));
            }
        }
        if self.stall.is_none() {
            self.snapshots.change_kind(&mut self.host, now);
        }
        let Some(turn) = self.service.here() else { return Ok(false) };
        self.snapshots.behind |= self.stall.as_ref().is_some_and(|stall| stall.is_restore_due(now));
        if self.snapshots.behind {
            turn.restore_from = self.snapshots.lend_store();
            return Ok(turn.restore_from.is_some());
        }
        if self.stall.as_deref().and_then(Stall::awaited).is_some() {
            return Ok(self.withdraw_command(now));
        }
        // A new snapshot gets its members from the machine, which may have to learn them from the last one.
        turn.step = if self.snapshots.is_reported() { self.snapshots.step.take() } else { None };
        turn.has_callers = self.proposals.in_flight() > 0;
        if let Some(stall) = &mut self.stall {
            if stall.unapplied.unrestored.is_some() {
                if turn.step.take().is_some() {
                    let error = StoreError::Stalled(stall.unapplied.cause.clone());
                    self.snapshots.finish_step(Err(error), &self.host, now);
                }
                return Ok(false);
            }
            let is_due = stall.retry_at <= now || turn.step.is_some();
            if is_due {
                turn.take_unapplied(&mut stall.unapplied);
            }
            return Ok(is_due);
        }
        self.reads.take_due(self.applied.index, &mut turn.reads);
        // Take no entries until the machine has heard of a restored snapshot. Until then, the host would continue from its old position.
        if self.committed.is_empty() && self.snapshots.is_reported() {
            self.host.take_committed(self.options.max_batch_bytes, &mut self.committed)?;
        }
        let take = self.committed.len().min(self.options.max_batch);
        turn.take_entries(&mut self.committed, take);
        Ok(take > 0 || !turn.reads.is_empty() || turn.step.is_some())
    }

    /// When [`prepare_turn`](Self::prepare_turn) or [`act_for_service`](Self::act_for_service) has something to do. A turn that ends wakes the driver itself.
    pub(super) fn service_wakes_at(&self) -> Instant {
        self.watchdog.wake_at().min(match &self.stall {
            Some(stall) if self.can_search() => stall.act_at,
            Some(stall) if self.service.is_here() && !self.snapshots.behind => stall.retry_at,
            Some(_) => Instant::MAX,
            None => self.stamps.wake_at(self.leads()).min(self.snapshots.changes_kind_at(&self.host)),
        })
    }

    /// Reports a service that hangs, gets it a verdict, hands over the leadership if the service is stalled, and otherwise fires its timers.
    pub(super) fn act_for_service(&mut self, now: Instant, timer: &Timer) -> Result<bool, HostError> {
        if let Some(why) = self.watchdog.check(now, self.applied.index) {
            tracing::error!(node = %self.host.machine().id(), "the replica is stalled: {why}");
            return Ok(true);
        }
        let leads = self.leads();
        if !self.host.has_room() {
            return Ok(false);
        }
        if self.can_search() {
            return Ok(self.search_verdict(now)? || self.propose_verdict(now, timer)?);
        }
        if let Some(stall) = &mut self.stall {
            let is_due = leads && stall.failure().is_some() && stall.act_at <= now;
            let Some(command) = is_due.then(|| self.host.machine().resignation()).flatten() else {
                return Ok(false);
            };
            stall.acted(now);
            let tag = self.next_tag();
            return self.host.command(now, tag, command).map(|()| true);
        }
        if self.stamps.wake_at(leads) > now {
            return Ok(false);
        }
        self.propose(now, timer).map(|()| true)
    }

    /// Writes the time that has passed for pending timers to the log, because this node may be about to hand over or to stop.
    pub(super) fn record_time(&mut self, now: Instant, timer: &Timer) -> Result<(), HostError> {
        let can_propose = self.leads() && self.stall.is_none() && self.host.has_room();
        if can_propose && self.stamps.has_unrecorded_time(now) { self.propose(now, timer) } else { Ok(()) }
    }

    pub(super) fn leads(&self) -> bool {
        self.role.0 == Role::Leader
    }

    /// Updates the stall after a restore. A restore never ends a stall, because the snapshot may not cover the commands that wait.
    fn note_restore(&mut self, unapplied: Option<Box<Unapplied>>, now: Instant) {
        match (&mut self.stall, unapplied) {
            (Some(stall), None) => {
                (stall.unapplied.unrestored, stall.retry_at) = (None, now);
                // The retry shows whether the service still needs its verdict.
                stall.search.iter_mut().for_each(|search| search.awaited = None);
            }
            (Some(stall), Some(mut unapplied)) => {
                unapplied.commands = core::mem::take(&mut stall.unapplied.commands);
                unapplied.through = stall.unapplied.through;
                self.note_outcome(Some(unapplied), now);
            }
            (None, unapplied) => self.note_outcome(unapplied, now),
        }
    }

    /// Begins, continues or ends a stall.
    fn note_outcome(&mut self, unapplied: Option<Box<Unapplied>>, now: Instant) {
        let (node, earlier) =
            (self.host.machine().id(), self.stall.take().filter(|it| it.failure().is_some()));
        let Some(unapplied) = unapplied else {
            if earlier.is_some() {
                tracing::info!(%node, "the replica applies commands again");
            }
            return;
        };
        let turn = self.service.here().filter(|_| unapplied.unrestored.is_none());
        if let Some(verdict) = turn.and_then(|it| it.service.hooks().awaited_verdict()) {
            self.stall = Some(Box::new(Stall::until(verdict, *unapplied, now)));
            return self.watchdog.begin_turn(now);
        }
        if earlier.as_ref().is_none_or(|it| it.unapplied.cause != unapplied.cause) {
            tracing::error!(%node, "the replica is stalled: {}", unapplied.cause);
        }
        self.stall = Some(Box::new(Stall::after(earlier.as_deref(), *unapplied, now)));
    }
}
