//! A grant ends while one thread checks it and another renews it, in every interleaving.

use core::time::Duration;
use std::sync::Arc;

use synod_kit::interleave::sync::atomic::{AtomicU64, Ordering};
use synod_kit::interleave::{Bound, holds, spawn};

use super::GrantTimer;
use crate::node::Ownership;
use crate::wall::{TimeSource, from_fn};

/// A grant, or a naive version of one.
trait Grant: Send + Sync + 'static {
    fn is_held(&self) -> bool;
    /// Extends the grant. Returns false if it has already ended.
    fn prolong(&self, until_ns: u64) -> bool;
}

type Clock = Arc<AtomicU64>;

fn read(clock: &Clock) -> Duration {
    Duration::from_nanos(clock.load(Ordering::SeqCst))
}

impl<F: TimeSource + Send + Sync + 'static> Grant for GrantTimer<F> {
    fn is_held(&self) -> bool {
        Ownership::is_held(self)
    }
    fn prolong(&self, until_ns: u64) -> bool {
        self.prolong(Duration::from_nanos(until_ns))
    }
}

fn grant(clock: &Clock) -> Arc<impl Grant + use<>> {
    let clock = Arc::clone(clock);
    Arc::new(GrantTimer::new(
        from_fn(|| Duration::ZERO).with_monotonic(move || read(&clock)),
        Duration::from_nanos(10),
    ))
}

/// A naive grant that does not record its end, and is extended by a plain store.
#[cfg_attr(not(synod_loom), expect(dead_code, reason = "only used with loom"))]
struct Forgets {
    clock: Clock,
    until: AtomicU64,
}

impl Grant for Forgets {
    fn is_held(&self) -> bool {
        self.clock.load(Ordering::SeqCst) < self.until.load(Ordering::SeqCst)
    }
    fn prolong(&self, until_ns: u64) -> bool {
        if !self.is_held() {
            return false;
        }
        self.until.store(until_ns, Ordering::SeqCst);
        true
    }
}

/// The term ends at 10 while a thread renews it until 20. Once anybody has seen it end, it must stay that way, and the
/// renewal must fail.
fn a_grant_that_ended_stays_ended<G: Grant>(make: impl Fn(&Clock) -> Arc<G>) {
    let clock = Clock::new(AtomicU64::new(9));
    let grant = make(&clock);
    let (other, ticking) = (Arc::clone(&grant), Arc::clone(&clock));
    let renewing = spawn(move || other.prolong(20));
    ticking.store(10, Ordering::SeqCst);
    let first = grant.is_held();
    let renewed = renewing.join();
    let second = grant.is_held();
    assert!(first || !second, "a grant that ended is held again");
    assert_eq!(second, renewed, "the renewal returned the wrong result");
    clock.store(20, Ordering::SeqCst);
    assert!(!grant.is_held(), "the grant is held after its end");
}

#[test]
fn idgen_p33_a_grant_that_was_seen_to_end_is_not_held_again() {
    holds("grant: stays ended", Bound::All, || a_grant_that_ended_stays_ended(grant));
}

#[cfg(synod_loom)]
#[test]
fn idgen_p33_a_naive_grant_is_held_again() {
    synod_kit::interleave::breaks("naive grant: does not record its end", Bound::All, "held again", || {
        a_grant_that_ended_stays_ended(|clock| {
            Arc::new(Forgets { clock: Arc::clone(clock), until: AtomicU64::new(10) })
        });
    });
}
