//! When leases end.

use std::time::Duration;

use synod_lease::grantor::{Clock, Grantor, Renewal};
use synod_lease::holder::Reading;
use synod_lease::table::{Acquire, Claim, Mode, Operation, Refused, Upkeep};
use synod_transport::time::Instant;

use super::table::{Numbered, TTL};
use super::{Rule, equal, require};

pub(super) const RULES: [Rule; 9] = [
    ("a lease isn't shortened by a thread that read the clock earlier", old_time),
    ("a new grantor gives every lease a full term", full_term),
    ("a former grantor can't end a lease", former_grantor),
    ("a request can't end a lease that was renewed since", overtaken),
    ("only the log renews a lease that may have ended", no_renewal_after_a_request),
    ("a long lease doesn't start again with each grantor", long_leases),
    ("a lock rests after its holder has disappeared", lock_delay),
    ("a waiting claim ends too", waiting),
    ("a clock that jumps ends no lease", jumps),
];

fn at(seconds: u64) -> Instant {
    Instant::from_millis(1000 * seconds)
}

/// A table, and the node that leads.
struct Leader {
    it: Numbered,
    grantor: Grantor,
}

impl Leader {
    fn new() -> Self {
        Self { it: Numbered::default(), grantor: Grantor::new(0, at(0)) }
    }

    fn elect(&mut self, number: u64, now: u64) {
        self.it.index += 1;
        self.it.table.maintain(self.it.index, &Upkeep::Lead { grantor: number }, &mut self.it.changed);
        self.grantor = Grantor::new(number, at(now));
    }

    fn apply(&mut self, now: u64, operation: Operation) -> Result<Claim, Refused> {
        let claim = self.it.apply(&operation)?;
        self.grantor.started(at(now), &self.it.table, &mut self.it.changed);
        Ok(claim)
    }

    fn acquire(&mut self, now: u64, owner: &str) -> Claim {
        self.apply(now, Operation::Acquire(Acquire::new("a", owner, TTL))).unwrap()
    }

    fn renew(&mut self, now: u64, claim: Claim) -> Result<Renewal, Refused> {
        self.grantor.renew(at(now), &self.it.table, claim.id)
    }

    fn maintain(&mut self, now: u64, upkeep: &Upkeep) {
        self.it.index += 1;
        self.it.changed.clear();
        self.it.table.maintain(self.it.index, upkeep, &mut self.it.changed);
        self.grantor.started(at(now), &self.it.table, &mut self.it.changed);
    }

    /// Executes what the grantor asks for, until this time.
    fn run(&mut self, until: u64) {
        while let Some(next) = self.grantor.next_poll(&self.it.table).filter(|next| *next <= at(until)) {
            if let Some(upkeep) = self.grantor.poll(next, &self.it.table) {
                self.maintain(next.as_nanos() / 1_000_000_000, &upkeep);
            }
        }
    }

    fn holders(&self) -> String {
        self.it.owners().0
    }
}

fn old_time() -> Result<(), String> {
    let mut leader = Leader::new();
    let claim = leader.acquire(0, "A");
    leader.renew(8, claim).unwrap();
    leader.renew(3, claim).unwrap();
    leader.run(17);
    equal(leader.holders(), "A".into())?;
    leader.run(18);
    equal(leader.holders(), String::new())
}

fn full_term() -> Result<(), String> {
    let mut leader = Leader::new();
    let claim = leader.acquire(0, "A");
    leader.run(9);
    leader.renew(9, claim).unwrap();
    // The new leader doesn't know of this renewal.
    leader.elect(1, 12);
    leader.run(21);
    equal(leader.holders(), "A".into())?;
    leader.run(22);
    equal(leader.holders(), String::new())
}

fn former_grantor() -> Result<(), String> {
    let mut leader = Leader::new();
    leader.acquire(0, "A");
    let late = leader.grantor.poll(at(10), &leader.it.table).unwrap();
    leader.elect(1, 10);
    leader.maintain(11, &late);
    equal(leader.holders(), "A".into())
}

fn overtaken() -> Result<(), String> {
    let mut leader = Leader::new();
    let claim = leader.acquire(0, "A");
    let late = leader.grantor.poll(at(10), &leader.it.table).unwrap();
    leader.apply(10, Operation::Renew(claim.id)).unwrap();
    leader.maintain(11, &late);
    equal(leader.holders(), "A".into())?;
    leader.run(20);
    equal(leader.holders(), String::new())
}

fn no_renewal_after_a_request() -> Result<(), String> {
    let mut leader = Leader::new();
    let claim = leader.acquire(0, "A");
    let ends = leader.grantor.poll(at(10), &leader.it.table).unwrap();
    equal(leader.renew(10, claim), Ok(Renewal::Ask(Operation::Renew(claim.id))))?;
    leader.maintain(10, &ends);
    equal(leader.renew(10, claim), Err(Refused::Ended))?;
    // The request may also get lost. Then it is repeated.
    leader.acquire(10, "B");
    leader.grantor.poll(at(20), &leader.it.table).unwrap();
    leader.run(30);
    equal(leader.holders(), String::new())
}

fn long_leases() -> Result<(), String> {
    let hour = Acquire::new("a", "A", Duration::from_secs(3600));
    let mut leader = Leader::new();
    let claim = leader.apply(0, Operation::Acquire(hour)).unwrap();
    for (number, now) in [(1, 1000), (2, 2000), (3, 3000)] {
        leader.run(now);
        leader.elect(number, now);
    }
    // Each grantor starts from the last stored value, which is at most five minutes old.
    leader.run(3599);
    equal(leader.holders(), "A".into())?;
    leader.run(3600 + 3 * 300);
    equal(leader.holders(), String::new())?;

    let mut leader = Leader::new();
    let hour = Acquire::new("a", "A", Duration::from_secs(3600));
    let renewed = leader.apply(0, Operation::Acquire(hour)).unwrap();
    equal(renewed, claim)?;
    leader.run(600);
    // The stored value is too small after a renewal, so the log must know.
    equal(leader.renew(600, renewed), Ok(Renewal::Ask(Operation::Renew(renewed.id))))?;
    leader.apply(600, Operation::Renew(renewed.id)).unwrap();
    leader.elect(1, 601);
    leader.run(4199);
    equal(leader.holders(), "A".into())
}

fn lock_delay() -> Result<(), String> {
    let mut leader = Leader::new();
    let wanted = Acquire { lock_delay: Duration::from_secs(5), ..Acquire::new("a", "A", TTL) };
    leader.apply(0, Operation::Acquire(wanted.clone())).unwrap();
    leader.it.wait("B", Mode::Exclusive);
    leader.grantor.started(at(9), &leader.it.table, &mut leader.it.changed);
    leader.run(14);
    equal(leader.holders(), String::new())?;
    leader.run(15);
    equal(leader.holders(), "B".into())?;
    // A holder that releases the lock has nothing under way.
    let claim = leader.acquire(15, "B");
    leader.apply(16, Operation::Release(claim.id)).unwrap();
    let claim = leader.apply(16, Operation::Acquire(wanted)).unwrap();
    leader.apply(17, Operation::Release(claim.id)).unwrap();
    require(leader.acquire(17, "C").token.is_some(), || "a released lock rests".into())
}

fn waiting() -> Result<(), String> {
    let mut leader = Leader::new();
    let claim = leader.acquire(0, "A");
    leader.it.wait("B", Mode::Exclusive);
    leader.grantor.started(at(1), &leader.it.table, &mut leader.it.changed);
    for now in 2..12 {
        leader.run(now);
        leader.renew(now, claim).unwrap();
    }
    equal(leader.it.owners(), ("A".into(), String::new()))
}

/// The clocks may jump one after the other, but not at the same time.
fn jumps() -> Result<(), String> {
    let reading = |raw, uptime| Reading { raw: at(raw), uptime: at(uptime) };
    let mut clock = Clock::new(reading(50, 100));
    equal(clock.advance(reading(52, 102)), at(2))?;
    equal(clock.advance(reading(53, 3703)), at(3))?;
    equal(clock.advance(reading(3654, 3704)), at(4))?;
    equal(clock.advance(reading(3655, 3705)), at(5))
}
