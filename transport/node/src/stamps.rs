//! Puts the leader's time into the log of a service that needs it. `Timers.tla` specifies this.
//!
//! Each batch of commands begins with a stamp, and a timer that is due gets a stamp without commands. A stamp says how much time has passed
//! since the previous one. Followers measure that too, from the moment they apply it, so an election loses almost no time.

use core::time::Duration;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use synod_transport::ids::{LogIndex, Tag};
use synod_transport::service::{Stamp, Timing};
use synod_transport::time::Instant;

/// While a timer is pending, a leader stamps at least this often. That limits the time that is lost if all replicas restart.
const CHECKPOINT: Duration = Duration::from_secs(600);
/// The pause after a leader's stamps were refused, for example during a transfer.
const RETRY: Duration = Duration::from_millis(50);
/// A follower whose timer is overdue by this much proposes a stamp too. It is refused, but wakes a sleeping group that has lost its leader.
const OVERDUE: Duration = Duration::from_secs(1);

/// Returns the time since 1970.
pub(crate) type WallClock = Box<dyn Fn() -> Duration + Send + Sync>;

/// A stamp's log index, and a local time that is no earlier than the moment when the stamp's clock was read.
type Known = (LogIndex, Instant);

#[derive(Default)]
pub(crate) struct Stamps {
    /// Replaces the system's wall clock. `None` uses the system's.
    pub(crate) wall_clock: Option<WallClock>,
    /// `None` while the service needs no time.
    state: Option<Box<State>>,
}

struct State {
    timing: Timing,
    applied: Known,
    /// The last stamp that this leader has written in its current term.
    written: Option<Known>,
    /// The last step with stamps: its tag, how many of them have no log index yet, their time, and whether they came without commands.
    offered: (Tag, u32, Instant, bool),
    /// No timer fires before this entry is applied, or before this time.
    paused_until: (LogIndex, Instant),
}

impl Stamps {
    pub(crate) fn is_active(&self) -> bool {
        self.state.is_some()
    }

    /// Records the service's timing after it has applied entries. `now` must be read after they were applied.
    pub(crate) fn observe(&mut self, timing: Option<Timing>, now: impl FnOnce() -> Instant) {
        let Some(timing) = timing else {
            self.state = None;
            return;
        };
        let applied = (timing.last, now());
        let state = self.state.get_or_insert_with(|| {
            let (offered, paused_until) = ((Tag::ZERO, 0, applied.1, false), (LogIndex::ZERO, Instant::ZERO));
            Box::new(State { timing, applied, written: None, offered, paused_until })
        });
        if state.applied.0 != timing.last {
            state.applied = applied;
        }
        state.timing = timing;
    }

    /// Forgets the stamps that this node has written but not applied, because another leader may replace them.
    pub(crate) fn role_changed(&mut self) {
        if let Some(state) = &mut self.state {
            (state.written, state.paused_until) = (None, (LogIndex::ZERO, Instant::ZERO));
        }
    }

    /// When to propose stamps without commands.
    pub(crate) fn wake_at(&self, is_leader: bool) -> Instant {
        let Some(state) = self.state.as_ref().filter(|it| it.applied.0 >= it.paused_until.0) else {
            return Instant::MAX;
        };
        let Some(next) = state.timing.next else { return Instant::MAX };
        match is_leader {
            true => state.applied.1.plus(next.min(CHECKPOINT)).max(state.paused_until.1),
            false => state.applied.1.plus(next).max(state.paused_until.1).plus(OVERDUE),
        }
    }

    /// Puts a stamp before the commands of a step. Without commands, each due timer gets one. `now` must be read after the commands were taken.
    pub(crate) fn prepend(&mut self, tag: Tag, now: Instant, payloads: &mut Vec<Bytes>) {
        let Some(state) = &mut self.state else { return };
        let Timing { last, next, reads_time, .. } = state.timing;
        if last == LogIndex::ZERO && next.is_none() && !payloads.iter().any(|it| reads_time(it)) {
            return;
        }
        let system = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let wall = self.wall_clock.as_ref().map_or_else(system, |read| read());
        let (after, known_at) = state.written.unwrap_or(state.applied);
        let is_alone = payloads.is_empty();
        let count = if is_alone { state.timing.due.max(1) } else { 1 };
        // All copies name the same predecessor, but only the first copy directly follows it, so the elapsed time counts once.
        let stamp = (state.timing.encode)(Stamp { after, since: now.since(known_at), wall });
        payloads.splice(..0, core::iter::repeat_n(stamp, count));
        state.offered = (tag, u32::try_from(count).unwrap_or(u32::MAX), now, is_alone);
        if is_alone {
            state.paused_until.1 = now.plus(RETRY);
        }
    }

    /// The machine has accepted this many payloads. Returns how many of them are stamps.
    pub(crate) fn accept(&mut self, tag: Tag, first: LogIndex, count: u32) -> u32 {
        let Some(state) = self.state.as_mut().filter(|it| it.offered.0 == tag) else { return 0 };
        let (_, left, at, is_alone) = &mut state.offered;
        let stamps = count.min(*left);
        *left -= stamps;
        if let Some(offset) = stamps.checked_sub(1) {
            let last = first.plus(offset.into());
            state.written = Some((last, *at));
            if *is_alone {
                state.paused_until = (last, Instant::ZERO);
            }
        }
        stamps
    }
}
