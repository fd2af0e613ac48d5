//! The driver's side of time: it gives the machine its timeouts, and sets the timer.

use core::task::Context;
use core::time::Duration;

use synod_transport::host::HostError;
use synod_transport::machine::Machine;
use synod_transport::net::{Inbound, Transport};
use synod_transport::service::Service;
use synod_transport::store::LogStore;
use synod_transport::time::Instant;

use super::Driver;
use crate::timer::Timer;
use crate::turn::Turn;

/// The shortest time between two timeouts. Tokio's timer is no more precise, and a machine that asks for a time in the past
/// must not keep the driver busy.
const SHORTEST_SLEEP: Duration = Duration::from_millis(1);

impl<M, S, N, V> Driver<M, S, N, V>
where
    M: Machine,
    S: LogStore,
    N: Transport + Inbound,
    V: Service + Send + 'static,
{
    pub(super) fn check_timer(
        &mut self,
        now: Instant,
        cx: &mut Context<'_>,
        timer: &mut Timer,
    ) -> Result<bool, HostError> {
        if self.proposals.check_patience(now) {
            return Ok(true);
        }
        if !self.host.has_room() {
            self.elections.end_turn();
            if timer.poll(cx, now, self.proposals.wake_at()).is_ready() {
                cx.waker().wake_by_ref();
            }
            return Ok(false);
        }
        let due = self.timeout_at();
        if due <= now && self.elections.poll_turn(cx, now) {
            self.last_wake = now;
            match self.elections.down.take() {
                Some(leader) => self.host.peer_down(now, leader)?,
                None => self.host.wake(now)?,
            }
            return Ok(true);
        }
        let due = if due <= now { Instant::MAX } else { due.min(self.elections.wake_at()) };
        if self.shrink_at <= now {
            self.shrink_to_fit();
        }
        // If the timer has fired since we read the clock, the task runs again and handles it.
        let others = self.shrink_at.min(self.service_wakes_at()).min(self.proposals.wake_at());
        let held = self.intake.writes.wake_at(now).min(self.intake.reads.wake_at(now));
        if timer.poll(cx, now, due.min(others).min(held)).is_ready() {
            cx.waker().wake_by_ref();
        }
        Ok(false)
    }

    /// When the machine needs its next timeout, or the report that waits for its turn.
    pub(super) fn timeout_at(&self) -> Instant {
        if self.elections.down.is_some() {
            return Instant::ZERO;
        }
        self.host.wake_at().min(self.snapshots.wake_at(&self.host)).max(self.last_wake.plus(SHORTEST_SLEEP))
    }

    /// If the report that the leader is down waits for its turn, passes it on now. Returns whether it did. A replica needs its timeouts to take part
    /// in a peer's election, because it may be the better candidate.
    pub(super) fn hurry_failover(&mut self, now: Instant) -> Result<bool, HostError> {
        let Some(leader) = self.elections.down.take_if(|_| self.host.has_room()) else { return Ok(false) };
        self.elections.skip_queue(now);
        self.host.peer_down(now, leader).map(|()| true)
    }

    #[cold]
    fn shrink_to_fit(&mut self) {
        self.shrink_at = Instant::MAX;
        self.host.shrink_to_fit();
        self.frames.shrink_to_fit();
        self.new_reads.shrink_to_fit();
        self.payloads.shrink_to_fit();
        self.events.shrink_to_fit();
        self.committed.shrink_to_fit();
        self.proposals.shrink_to_fit();
        self.reads.shrink_to_fit();
        self.requests.proposals.shrink_to_fit();
        self.commands.shrink_to_fit();
        self.service.here().into_iter().for_each(Turn::shrink_to_fit);
    }
}
