//! Tells a holder whether it still has its lease, and when to renew it.
//!
//! The grantor and the holder measure the same TTL with different clocks, and messages take time. Both must err on the safe
//! side: the holder must stop before the grantor gives the lock to somebody else. So a [`Holder`]
//!
//! - counts from the moment when it *sent* a request, since the grantor can't have received it earlier,
//! - shortens the TTL by the difference that clocks may have,
//! - uses two clocks and trusts the one that has advanced further. Some clocks stop while a host is asleep, and the grantor doesn't.
//!
//! ```
//! use std::time::Duration;
//! use synod_lease::holder::{Holder, Options, Reading, State};
//! use synod_transport::time::Instant;
//!
//! let at = |ms| Reading::from(Instant::from_millis(ms));
//! let ttl = Duration::from_secs(10);
//!
//! // The request was sent at 1000 ms.
//! let mut holder = Holder::new(at(1000), ttl, Options::default());
//! assert_eq!(holder.state(at(2000)), State::Valid);
//! holder.check(at(2000), Duration::from_secs(5))?; // before each critical step
//!
//! // It is time to renew the lease.
//! let sent = at(4700);
//! assert!(holder.due_in(sent).is_zero());
//! holder.sent(sent);
//! holder.renewed(sent, at(4800), ttl);
//!
//! // Nobody answers any more.
//! assert_eq!(holder.state(at(12_000)), State::AtRisk);
//! assert_eq!(holder.state(at(14_700)), State::Lost);
//! # Ok::<(), synod_lease::holder::NotEnough>(())
//! ```

use core::time::Duration;

use synod_traits::rng::Rng;

pub use crate::clock::Reading;

/// Options of a [`Holder`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// How much slower the holder's clocks may run than the grantor's, in parts per million.
    pub drift_ppm: u32,
    /// A random number. Holders that start together then renew their leases at different times. With zero, the nanoseconds of the first
    /// request are the seed.
    pub seed: u64,
}

impl Default for Options {
    /// 1000 ppm, which is ten times the usual drift, and the seed 0.
    fn default() -> Self {
        Self { drift_ppm: 1000, seed: 0 }
    }
}

/// Whether the lease can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// Yes.
    Valid,
    /// Yes, but two thirds of the TTL have passed without a renewal. Finish your work or save it, and don't start more.
    AtRisk,
    /// No. Stop using the lock now. A lost lease never becomes valid again.
    Lost,
}

/// There is less time left than the next step needs, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the lease is certain for another {left:?} only")]
pub struct NotEnough {
    /// How long the lease is still valid.
    pub left: Duration,
}

/// Keeps track of one lease. All functions take the current time and return at once.
///
/// A holder has no timer and sees no messages. Wake up after the shorter of [`due_in`](Self::due_in) and
/// [`changes_in`](Self::changes_in), and stop renewing once the state is [`State::Lost`].
#[derive(Clone, Debug)]
pub struct Holder {
    drift_ppm: u32,
    rng: Rng,
    /// When the request was sent that was answered last.
    since: Reading,
    /// How long the lease lasts from then on, by our clocks.
    ttl: Duration,
    /// When to renew it, also counted from `since`.
    renew_after: Duration,
    /// Whether the grantor refuses to renew it.
    is_ending: bool,
    is_lost: bool,
}

impl Holder {
    /// Starts with a lease that was granted. `sent` is the time *before* you sent the request.
    pub fn new(sent: Reading, ttl: Duration, options: Options) -> Self {
        let Options { drift_ppm, seed } = options;
        let rng = Rng::new(if seed == 0 { sent.raw.as_nanos() } else { seed });
        let (renew_after, is_ending, is_lost) = (Duration::ZERO, false, false);
        let mut holder = Self { drift_ppm, rng, since: sent, ttl, renew_after, is_ending, is_lost };
        holder.restart(sent, ttl);
        holder
    }

    /// Whether the lease can be used.
    pub fn state(&self, now: Reading) -> State {
        let left = self.left(now);
        match () {
            () if left.is_zero() => State::Lost,
            () if self.is_ending || left <= self.ttl / 3 => State::AtRisk,
            () => State::Valid,
        }
    }

    /// How long it takes until the state is another one, if nothing else happens. Zero if the lease is lost.
    pub fn changes_in(&self, now: Reading) -> Duration {
        let left = self.left(now);
        if self.state(now) == State::Valid { left - self.ttl / 3 } else { left }
    }

    /// How long the lease is still valid.
    pub fn left(&self, now: Reading) -> Duration {
        if self.is_lost { Duration::ZERO } else { self.ttl.saturating_sub(now.fastest_since(self.since)) }
    }

    /// Checks that there is time for another step. Call it right before each step that only the holder may take.
    ///
    /// # Errors
    /// [`NotEnough`] if the lease could end before the step does.
    pub fn check(&self, now: Reading, needed: Duration) -> Result<(), NotEnough> {
        let left = self.left(now);
        if left.is_zero() || left < needed { Err(NotEnough { left }) } else { Ok(()) }
    }

    /// How long to wait before the next request for a renewal: about a third of the TTL after the last successful one.
    /// It is [`Duration::MAX`] for a revoked lease, so wake up after [`changes_in`](Self::changes_in) at the latest.
    pub fn due_in(&self, now: Reading) -> Duration {
        if self.is_ending {
            return Duration::MAX;
        }
        self.renew_after.saturating_sub(now.fastest_since(self.since))
    }

    /// Notes that a request for a renewal is sent now. If no answer comes, the next one is due after a twelfth of the TTL.
    pub fn sent(&mut self, now: Reading) {
        self.renew_after = now.fastest_since(self.since).saturating_add(self.jitter(self.ttl / 12));
    }

    /// Notes that a renewal was successful. `sent` is the time before its request was sent.
    pub fn renewed(&mut self, sent: Reading, now: Reading, ttl: Duration) {
        // The work may already have been told that the lease is lost.
        self.is_lost = self.left(now).is_zero();
        // Answers can overtake each other.
        if sent.fastest_since(self.since) > Duration::ZERO {
            self.restart(sent, ttl);
        }
    }

    /// Notes that the lease can't be renewed any more, because it was [revoked](crate::table::Operation::Revoke). It is still valid for a
    /// while.
    pub fn revoked(&mut self) {
        self.is_ending = true;
    }

    /// Notes that the lease has ended, or that the grantor refused to renew it.
    ///
    /// Call this *before* you send a release or a transfer: the next holder can begin before the answer arrives. Clones are independent, so
    /// threads must share one holder.
    pub fn lost(&mut self) {
        self.is_lost = true;
    }

    fn restart(&mut self, sent: Reading, ttl: Duration) {
        self.since = sent;
        self.ttl = ttl.saturating_sub(ttl.saturating_mul(self.drift_ppm.min(1_000_000)) / 1_000_000);
        self.renew_after = self.jitter(self.ttl / 3);
    }

    /// A random duration of 90 to 110 percent.
    fn jitter(&mut self, duration: Duration) -> Duration {
        let percent = u32::try_from(self.rng.between(90, 110)).unwrap_or(100);
        duration.saturating_mul(percent) / 100
    }
}
