//! Clocks, leases and grantors that a test controls, a small layout, and shorthands. The campaigns use them too.
#![allow(dead_code, reason = "each test program uses a part")]

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use synod_idgen::generator::{Exhausted, Options};
use synod_idgen::layout::{Layout, Position, Twitter};
use synod_idgen::machine::{Grant, MemGrants, MemGrantsError, NodeGrants};
use synod_idgen::node::{NodeId, Ownership};
use synod_idgen::wall::TimeSource;
use synod_transport::time::Instant;

synod_idgen::layout! {
    /// Four ids per millisecond, so that sequences overflow and ceilings are reached.
    pub(crate) struct Small { bits: 48, epoch_ms: 0, time: 42, node: 4, sequence: 2 }
}

pub(crate) const NOON: u64 = 1_704_110_400_000;
/// 2026-01-01.
pub(crate) const START: Duration = Duration::from_secs(1_767_225_600);

pub(crate) fn frozen() -> ManualClock {
    ManualClock::at(START.as_millis() as u64)
}

pub(crate) fn node(node: u64) -> NodeId<Twitter> {
    NodeId::new(node).unwrap()
}

pub(crate) fn borrowing(seconds: u64) -> Options {
    Options { exhausted: Exhausted::Borrow(Duration::from_secs(seconds)), ..Options::default() }
}

/// A wall clock in milliseconds, which clones share, and the speed of the monotonic clock in thousandths of it.
#[derive(Clone, Debug)]
pub(crate) struct ManualClock(pub(crate) Rc<Cell<u64>>, u64);

impl ManualClock {
    /// A clock whose monotonic time stands still.
    pub(crate) fn at(ms: u64) -> Self {
        Self(Rc::new(Cell::new(ms)), 0)
    }
    pub(crate) fn ticking() -> Self {
        Self::at(0).paced(1_000)
    }
    pub(crate) fn paced(&self, speed: u64) -> Self {
        Self(Rc::clone(&self.0), speed)
    }
    pub(crate) fn set(&self, ms: u64) {
        self.0.set(ms);
    }
    pub(crate) fn advance(&self, ms: u64) {
        self.0.set(self.0.get() + ms);
    }
    pub(crate) fn back(&self, ms: u64) {
        self.0.set(self.0.get().saturating_sub(ms));
    }
}

impl TimeSource for ManualClock {
    fn wall(&self) -> Duration {
        Duration::from_millis(self.0.get())
    }
    fn monotonic(&self) -> Instant {
        Instant::from_millis(self.0.get() * self.1 / 1_000)
    }
}

/// A lease that the test can end.
pub(crate) struct Held(pub(crate) Cell<bool>);

impl Ownership for Held {
    fn is_held(&self) -> bool {
        self.0.get()
    }
}

#[derive(PartialEq)]
pub(crate) enum Answer {
    Acquired,
    Renewed,
}

/// A grantor whose answers pass a function, which can change or delay them. It has no `Debug`.
pub(crate) struct Relayed<L: Layout, T: TimeSource, F: Fn(Answer, &mut Grant<L>)>(
    pub(crate) MemGrants<L, T>,
    pub(crate) F,
);

impl<L: Layout, T: TimeSource, F: Fn(Answer, &mut Grant<L>)> NodeGrants<L> for Relayed<L, T, F> {
    type Error = MemGrantsError;
    fn acquire(&mut self, wanted: Position<L>) -> Result<Grant<L>, MemGrantsError> {
        let mut grant = self.0.acquire(wanted)?;
        (self.1)(Answer::Acquired, &mut grant);
        Ok(grant)
    }
    fn renew(&mut self, grant: &Grant<L>, wanted: Position<L>) -> Result<Grant<L>, MemGrantsError> {
        let mut grant = self.0.renew(grant, wanted)?;
        (self.1)(Answer::Renewed, &mut grant);
        Ok(grant)
    }
    fn release(&mut self, grant: &Grant<L>) -> Result<(), MemGrantsError> {
        self.0.release(grant)
    }
}
