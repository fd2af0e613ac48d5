//! Locks in a store with compare-and-swap.

use std::time::Duration;

use synod_lease::cas::{CasError, Moment, Observer, StoredClaims};
use synod_lease::fence::Gate;
use synod_lease::holder::{Holder, Options, Reading};
use synod_lease::table::{Acquire, Claim, Id, Mode, Operation, Refused};
use synod_transport::rng::Rng;
use synod_transport::time::Instant;

use super::{Rule, equal, require};

pub(super) const RULES: [Rule; 10] = [
    ("the store's clock ends no lease, but makes a request wait for its end", wall_clock),
    ("only a valid holder keeps its claim in a new epoch", survivors),
    ("a new epoch restarts the wait for a lease", lost_renewal),
    ("a new epoch waits for the longest TTL of the store", longest_ttl),
    ("short-lived clients end a lease together, and never early", short_lives),
    ("waiters that have exited block nobody", abandoned),
    ("a trusted clock ends a lease on time", trusted_clock),
    ("an epoch that continues another one inherits its age", continued),
    ("tokens grow when an old record returns", old_record),
    ("a store that loses writes never has two holders", simulation),
];

const TTL: Duration = Duration::from_secs(10);
const NOT_YET: Result<Claim, CasError> = Err(CasError::NotYet);
const ENDED: Result<Claim, CasError> = Err(CasError::Refused(Refused::Ended));

struct Store {
    record: StoredClaims,
    epoch: Duration,
    /// The wall clock at time zero.
    origin: Duration,
    millis: u64,
    is_trusted: bool,
}

/// A compare-and-swap that is under way.
struct Swap {
    old: (StoredClaims, Duration),
    new: StoredClaims,
    sent: Reading,
    answer: Result<Claim, CasError>,
}

impl Store {
    fn new() -> Self {
        let record = StoredClaims::default();
        Self { record, epoch: Duration::ZERO, origin: 1000 * TTL, millis: 0, is_trusted: false }
    }

    fn at(&mut self, seconds: u64) -> &mut Self {
        self.millis = 1000 * seconds;
        self
    }

    fn now(&self) -> Moment {
        let wall = self.origin + Duration::from_millis(self.millis);
        Moment::new(self.epoch, wall, Instant::from_millis(self.millis).into())
    }

    fn restart_with(&mut self, record: &StoredClaims) {
        (self.record, self.epoch) = (record.clone(), self.now().store);
    }

    fn read(&self, client: &mut Observer, operation: &Operation) -> Swap {
        let mut new = self.record.clone();
        client.observe(&mut new, self.now());
        client.end_abandoned(&mut new, self.now());
        if self.is_trusted {
            new.trust_clock("a", self.now());
        }
        let answer = client.apply(&mut new, operation, self.now());
        Swap { old: (self.record.clone(), self.epoch), new, sent: self.now().client, answer }
    }

    fn swap(&mut self, swap: &Swap) -> bool {
        let matches = swap.old.0 == self.record && swap.old.1 == self.epoch;
        if matches {
            self.record = swap.new.clone();
        }
        matches
    }

    fn execute(&mut self, client: &mut Observer, operation: &Operation) -> Result<Claim, CasError> {
        let swap = self.read(client, operation);
        self.swap(&swap);
        swap.answer.inspect(|claim| client.stored(swap.sent, *claim))
    }
}

fn acquire(owner: &str, mode: Mode, wait: bool) -> Operation {
    Operation::Acquire(Acquire { mode, wait, ..Acquire::new("a", owner, TTL) })
}

fn try_lock(owner: &str) -> Operation {
    acquire(owner, Mode::Exclusive, false)
}

fn is_held(answer: Result<Claim, CasError>) -> Result<(), String> {
    require(matches!(answer, Err(CasError::Refused(Refused::Held { .. }))), || format!("{answer:?}"))
}

fn wall_clock() -> Result<(), String> {
    let (mut store, [mut a, mut b, mut c]) = (Store::new(), <[Observer; 3]>::default());
    let resting = Acquire { lock_delay: TTL, ..Acquire::new("a", "A", TTL) };
    let claim = store.execute(&mut a, &Operation::Acquire(resting)).unwrap();
    store.origin += 100 * TTL;
    equal(store.at(1).execute(&mut b, &try_lock("B")), NOT_YET)?;
    equal(store.at(3).execute(&mut a, &Operation::Renew(claim.id)), Ok(claim))?;
    is_held(store.at(4).execute(&mut b, &try_lock("B")))?;
    // A has crashed long ago. C waits for its TTL, and then for its rest.
    for now in [500, 509, 510, 511, 520] {
        equal(store.at(now).execute(&mut c, &try_lock("C")), NOT_YET)?;
    }
    require(store.at(521).execute(&mut c, &try_lock("C")).is_ok(), || "not free".into())
}

fn survivors() -> Result<(), String> {
    let (mut store, [mut a, mut b, mut c, mut d]) = (Store::new(), <[Observer; 4]>::default());
    let paused = store.execute(&mut a, &acquire("A", Mode::Shared, false)).unwrap();
    let valid = store.at(9).execute(&mut b, &acquire("B", Mode::Shared, false)).unwrap();
    let waiting = store.execute(&mut c, &acquire("C", Mode::Exclusive, true)).unwrap();
    let record = store.record.clone();
    store.at(11).restart_with(&record);
    equal(store.at(12).execute(&mut b, &Operation::Renew(valid.id)), Ok(valid))?;
    equal(store.execute(&mut a, &Operation::Renew(paused.id)), ENDED)?;
    equal(store.execute(&mut c, &Operation::Renew(waiting.id)), ENDED)?;
    equal(store.at(21).execute(&mut d, &acquire("D", Mode::Shared, false)), NOT_YET)?;
    require(store.at(31).execute(&mut d, &try_lock("D")).is_ok(), || "not free".into())
}

fn lost_renewal() -> Result<(), String> {
    let (mut store, [mut a, mut b]) = (Store::new(), <[Observer; 2]>::default());
    let claim = store.execute(&mut a, &try_lock("A")).unwrap();
    is_held(store.execute(&mut b, &try_lock("B")))?;
    let record = store.record.clone();
    store.at(8).execute(&mut a, &Operation::Renew(claim.id)).unwrap();
    store.at(9).restart_with(&record);
    equal(store.at(11).execute(&mut b, &try_lock("B")), NOT_YET)?;
    equal(store.at(12).execute(&mut a, &Operation::Renew(claim.id)), Ok(claim))?;
    // The store's clock jumps, so B stores that it has watched for 8 s. Then the renewal after that is lost.
    is_held(store.execute(&mut b, &try_lock("B")))?;
    store.origin += TTL;
    equal(store.at(20).execute(&mut b, &try_lock("B")), NOT_YET)?;
    let record = store.record.clone();
    store.execute(&mut a, &Operation::Renew(claim.id)).unwrap();
    store.at(21).restart_with(&record);
    for now in [21, 24] {
        equal(store.at(now).execute(&mut b, &try_lock("B")), NOT_YET)?;
    }
    equal(store.at(25).execute(&mut a, &Operation::Renew(claim.id)), Ok(claim))
}

fn longest_ttl() -> Result<(), String> {
    let mut store = Store::new();
    store.restart_with(&StoredClaims::default());
    for (second, is_granted) in [(10, false), (59, false), (60, true)] {
        let (mut client, now) = (Observer::default(), store.at(second).now().with_max_ttl(6 * TTL));
        client.observe(&mut store.record, now);
        equal((second, client.apply(&mut store.record, &try_lock("B"), now).is_ok()), (second, is_granted))?;
    }
    Ok(())
}

/// Two processes at a time watch the lease for 3 s each.
fn short_lives() -> Result<(), String> {
    let mut store = Store::new();
    store.execute(&mut Observer::default(), &try_lock("A")).unwrap();
    for start in [100, 200, 300] {
        let mut clients = <[Observer; 2]>::default();
        for now in start..=start + 3 {
            for client in &mut clients {
                equal(store.at(now).execute(client, &try_lock("B")), NOT_YET)?;
            }
        }
    }
    let mut last = Observer::default();
    equal(store.at(400).execute(&mut last, &try_lock("B")), NOT_YET)?;
    require(store.at(401).execute(&mut last, &try_lock("B")).is_ok(), || "not free".into())
}

fn abandoned() -> Result<(), String> {
    let (mut store, [mut a, mut b, mut c]) = (Store::new(), <[Observer; 3]>::default());
    let queue = |owner| acquire(owner, Mode::Exclusive, true);
    let first = store.execute(&mut a, &try_lock("A")).unwrap();
    store.execute(&mut Observer::default(), &queue("exited")).unwrap();
    let waiting = store.execute(&mut b, &queue("B")).unwrap();
    store.at(1).execute(&mut a, &Operation::Release(first.id)).unwrap();
    equal(store.at(2).execute(&mut b, &Operation::Renew(waiting.id)), Ok(waiting))?;
    let second = store.at(3).execute(&mut b, &Operation::Renew(waiting.id)).unwrap();
    require(second.token.is_some(), || "the grant of a waiter that has exited lasts".into())?;
    // A grant that is in use lasts, and so does one whose confirmation is lost.
    let third = store.at(9).execute(&mut c, &queue("C")).unwrap();
    equal(third.token, None)?;
    store.execute(&mut b, &Operation::Release(second.id)).unwrap();
    let record = store.record.clone();
    let third = store.execute(&mut c, &Operation::Renew(third.id)).unwrap();
    store.at(10).restart_with(&record);
    is_held(store.at(14).execute(&mut a, &try_lock("A")))?;
    equal(store.at(15).execute(&mut c, &Operation::Renew(third.id)), Ok(third))?;
    // Nobody has ended the first of these grants in time, so nobody waits behind it.
    for owner in ["exited", "exited too"] {
        store.at(20).execute(&mut Observer::default(), &queue(owner)).unwrap();
    }
    store.execute(&mut c, &Operation::Release(third.id)).unwrap();
    require(store.at(23).execute(&mut a, &try_lock("A")).is_ok(), || "not free".into())
}

fn trusted_clock() -> Result<(), String> {
    let mut store = Store { is_trusted: true, ..Store::new() };
    let newcomer = |store: &mut Store| store.execute(&mut Observer::default(), &try_lock("B"));
    // A's read took 2 s. It then asks without another read, and counts its lease from 5 s.
    let (mut a, sent, wall) = (Observer::default(), store.now().client, store.now().store);
    let now =
        Moment::new(store.epoch, wall, store.at(2).now().client).extrapolate(sent, store.at(5).now().client);
    let resting = Acquire { lock_delay: TTL, ..Acquire::new("a", "A", TTL) };
    a.observe(&mut store.record, now);
    a.apply(&mut store.record, &Operation::Acquire(resting), now).unwrap();
    let crashed = store.record.clone();
    is_held(newcomer(store.at(24)))?;
    store.record = crashed;
    require(newcomer(store.at(26)).is_ok(), || "not free".into())?;
    // B may have renewed its lease in a lost write. The TTL of this contender says nothing about that.
    let record = store.record.clone();
    store.at(35).restart_with(&record);
    let brief = Operation::Acquire(Acquire::new("a", "C", TTL / 10));
    equal(store.at(44).execute(&mut Observer::default(), &brief), NOT_YET)?;
    require(store.at(45).execute(&mut Observer::default(), &brief).is_ok(), || "not free".into())
}

fn continued() -> Result<(), String> {
    let mut store = Store::new();
    let origin = store.at(1).now().store;
    store.restart_with(&StoredClaims::default());
    let ask = |store: &mut Store, owner| {
        let (mut client, now) = (Observer::default(), store.now().continuing(origin));
        client.observe(&mut store.record, now);
        store.record.trust_clock("a", now);
        client.apply(&mut store.record, &try_lock(owner), now)
    };
    // Each request finds a new epoch.
    for (second, owner, is_granted) in [(10, "A", false), (11, "A", true), (20, "B", false), (21, "B", true)]
    {
        let record = store.record.clone();
        store.at(second).restart_with(&record);
        equal((second, ask(&mut store, owner).is_ok()), (second, is_granted))?;
    }
    Ok(())
}

fn old_record() -> Result<(), String> {
    let (mut store, mut last) = (Store::new(), None);
    let first = store.execute(&mut Observer::default(), &try_lock("A")).unwrap();
    store.execute(&mut Observer::default(), &Operation::Release(first.id)).unwrap();
    let backup = store.record.clone();
    // The backup also contains its epoch, which may be older than the current one.
    for (now, epoch) in [(1, 0), (2, 0), (20, 1000), (21, 1000), (22, 0)] {
        (store.record, store.epoch) = (backup.clone(), epoch * TTL);
        let token = store.at(now).execute(&mut Observer::default(), &try_lock("A")).unwrap().token;
        require(token > last, || format!("{token:?} follows {last:?}"))?;
        last = token;
    }
    Ok(())
}

/// Asks for the lock, renews it for a while, and releases it.
#[derive(Default)]
struct Worker {
    observer: Observer,
    attempt: u64,
    id: Option<Id>,
    lease: Option<(u64, Holder)>,
    swap: Option<Swap>,
    paused_until: u64,
}

impl Worker {
    fn step(&mut self, number: usize, store: &mut Store, rng: &mut Rng) {
        let Some(swap) = self.swap.take() else {
            let operation = match self.id {
                None => acquire(&format!("{number}/{}", self.attempt), Mode::Exclusive, number > 0),
                Some(id) if rng.below(12) == 0 => {
                    self.give_up();
                    store.swap(&store.read(&mut self.observer, &Operation::Release(id)));
                    return;
                }
                Some(id) => Operation::Renew(id),
            };
            self.swap = Some(store.read(&mut self.observer, &operation));
            return;
        };
        // A tenth of the answers get lost.
        if !store.swap(&swap) || rng.below(10) == 0 {
            return;
        }
        match swap.answer {
            Ok(claim) => {
                self.observer.stored(swap.sent, claim);
                self.id = Some(claim.id);
                // This revives a lost lease, as a grant that arrives late does.
                self.lease =
                    claim.token.map(|token| (token, Holder::new(swap.sent, TTL, Options::default())));
            }
            Err(CasError::Refused(Refused::Ended)) => self.give_up(),
            Err(_) => {}
        }
    }

    fn give_up(&mut self) {
        (self.id, self.lease, self.attempt) = (None, None, self.attempt + 1);
    }
}

/// Workers are paused at any point, and the store goes back to an earlier record. A gate must admit every valid holder.
fn simulation() -> Result<(), String> {
    let (mut grants, mut restarts) = (0, 0);
    for seed in 0..40 {
        let (mut rng, mut store, mut workers) = (Rng::new(seed), Store::new(), <[Worker; 3]>::default());
        store.is_trusted = seed % 2 == 1;
        let (mut kept, mut gate, mut last) = (StoredClaims::default(), Gate::default(), (0, 0));
        for _ in 0..600 {
            store.millis += rng.between(1, 1000);
            match rng.below(100) {
                0 => {
                    store.restart_with(&kept);
                    restarts += 1;
                }
                1..5 => kept = store.record.clone(),
                _ => {}
            }
            for (number, worker) in workers.iter_mut().enumerate() {
                if rng.below(60) == 0 {
                    worker.paused_until = store.millis + rng.below(25_000);
                } else if worker.id.is_none() && worker.swap.is_none() && rng.below(8) == 0 {
                    // Another process takes its place.
                    worker.observer = Observer::default();
                } else if worker.paused_until <= store.millis {
                    worker.step(number, &mut store, &mut rng);
                }
            }
            let leases = workers.iter().enumerate().filter_map(|(at, it)| Some((at, it.lease.as_ref()?)));
            let valid: Vec<_> = leases.filter(|(_, it)| !it.1.left(store.now().client).is_zero()).collect();
            require(valid.len() <= 1, || format!("seed {seed}: two holders at {} ms", store.millis))?;
            for (number, (token, _)) in valid {
                gate.admit(*token).map_err(|stale| format!("seed {seed}: {stale}"))?;
                require(*token != last.1 || number == last.0, || format!("seed {seed}: {token} again"))?;
                grants += u32::from(*token != last.1);
                last = (number, *token);
            }
        }
    }
    require(grants > 300 && restarts > 100, || format!("only {grants} grants and {restarts} restarts"))
}
