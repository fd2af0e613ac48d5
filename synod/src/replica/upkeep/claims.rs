//! Keeps the commands in flight from filling the disk between two measurements of its free space.
//!
//! A committed command has to be applied, so the leader must hold it back before the log. On a node with a
//! database, each command claims space from its admission until the first measurement after its reply.
//!
//! The claims may add up to a quarter of the free space. Beyond that, each replica proposes three commands at
//! a time, so that no group can starve another. Followers claim nothing, and a claim ends early if its caller
//! goes away. The reserve has to cover those commands.

use std::time::Duration;

use tokio::sync::watch;

/// The rest of the free space is for commands that write more than they claim.
const BUDGET_DIVISOR: u64 = 4;
/// A command goes to the log, to the database's journal, and to the database.
const COPIES: u64 = 3;
/// How long a command waits for a measurement. A hanging disk must not keep the leader from answering.
const MEASUREMENT_TIMEOUT: Duration = Duration::from_secs(1);

/// The claims on one node's disk. Receivers are notified only when [`Ledger::is_outdated`] changes.
#[derive(Clone)]
pub(crate) struct Claims(watch::Sender<Ledger>);

struct Ledger {
    budget: u64,
    /// The claims of the commands in flight.
    running: u64,
    /// The claims of the commands that have ended since the last measurement began.
    ended: u64,
}

impl Ledger {
    fn is_outdated(&self) -> bool {
        self.ended > self.budget / 2
    }
}

/// Room for commands. Keep it until their replies.
#[derive(Default)]
pub(crate) struct Claim(Option<(Claims, u64)>);

impl Default for Claims {
    fn default() -> Self {
        Self(watch::Sender::new(Ledger { budget: u64::MAX, running: 0, ended: 0 }))
    }
}

impl Claims {
    /// Claims room for commands that change this many bytes, if the budget has it.
    pub(crate) fn try_claim(&self, changed_bytes: u64) -> Option<Claim> {
        let bytes = changed_bytes.saturating_mul(COPIES);
        let fits = self.change(|it| {
            let fits = it.running.saturating_add(it.ended).saturating_add(bytes) <= it.budget;
            it.running += if fits { bytes } else { 0 };
            fits
        });
        fits.then(|| Claim(Some((self.clone(), bytes))))
    }

    /// Claims room beyond the budget, once the free space is up to date. The caller limits how many commands do that.
    pub(crate) async fn overdraw(&self, changed_bytes: u64) -> Claim {
        tokio::time::timeout(MEASUREMENT_TIMEOUT, self.until_outdated_is(false)).await.ok();
        let bytes = changed_bytes.saturating_mul(COPIES);
        self.change(|it| it.running = it.running.saturating_add(bytes));
        Claim(Some((self.clone(), bytes)))
    }

    /// Returns when commands have used so much of the budget that the free space should be measured again.
    pub(super) async fn until_outdated(&self) {
        self.until_outdated_is(true).await;
    }

    /// Call this before a measurement, and the result with the free bytes once the node acts on them.
    pub(super) fn begin_measurement(&self) -> impl FnOnce(u64) {
        let measured = self.0.borrow().ended;
        move |free_bytes| {
            self.change(|it| {
                (it.budget, it.ended) = (free_bytes / BUDGET_DIVISOR, it.ended.saturating_sub(measured));
            });
        }
    }

    async fn until_outdated_is(&self, is_outdated: bool) {
        // This fails only without a sender.
        self.0.subscribe().wait_for(|it| it.is_outdated() == is_outdated).await.ok();
    }

    fn change<T: Default>(&self, change: impl FnOnce(&mut Ledger) -> T) -> T {
        let mut result = T::default();
        self.0.send_if_modified(|ledger| {
            let was_outdated = ledger.is_outdated();
            result = change(ledger);
            ledger.is_outdated() != was_outdated
        });
        result
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Some((claims, bytes)) = &self.0 {
            claims.change(|it| {
                (it.running, it.ended) = (it.running.saturating_sub(*bytes), it.ended.saturating_add(*bytes));
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    /// Has a budget for commands that change 100 bytes.
    fn measured() -> Claims {
        let claims = Claims::default();
        claims.begin_measurement()(1200);
        claims
    }

    #[test]
    fn a_claim_lasts_until_a_measurement_that_began_after_its_command() {
        let claims = measured();
        let claim = claims.try_claim(60).unwrap();
        assert!(claims.try_claim(41).is_none());
        let finish = claims.begin_measurement();
        drop(claim);
        finish(1200);
        assert!(claims.try_claim(41).is_none());
        claims.begin_measurement()(1200);
        assert!(claims.try_claim(100).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn an_overdraft_waits_only_for_a_measurement_that_is_due() {
        let claims = measured();
        drop(claims.try_claim(50).unwrap());
        assert!(claims.until_outdated().now_or_never().is_none());
        drop(claims.overdraw(1000).now_or_never().unwrap());
        assert!(claims.until_outdated().now_or_never().is_some());
        let mut waiting = Box::pin(claims.overdraw(1000));
        assert!((&mut waiting).now_or_never().is_none());
        claims.begin_measurement()(0);
        drop(waiting.now_or_never().unwrap());
        let begun = tokio::time::Instant::now();
        drop(claims.overdraw(1).await);
        assert_eq!(begun.elapsed(), MEASUREMENT_TIMEOUT);
    }
}
