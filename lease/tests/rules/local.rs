//! Locks without a cluster.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use synod_lease::local::{Local, LocalError};
use synod_lease::table::{Acquire, Claim, Id, Operation, Refused};
use synod_transport::store::{MemStateStore, StateStore, StoreError};
use synod_transport::time::{Instant, TimeSource};

use super::{Rule, equal, require};

pub(super) const RULES: [Rule; 13] = [
    ("jobs with two TTLs cost few writes", two_ttls),
    ("an exclusive store is read once a second", exclusive_store),
    ("short-lived processes add up their waits", short_runs),
    ("a long lease that has ended doesn't delay the next process", long_lease_ended),
    ("a store that takes no writes ends no lease", read_only_store),
    ("of two instances with one store, only one grants", shared_store),
    ("a restarted process waits for a lengthened lease", lengthened),
    ("a refused request doesn't delay the next process", refused),
    ("a lease ends one term after the last renewal", worked_example),
    ("a restarted process waits for the leases of the previous one", restart),
    ("only a process that returned all locks spares the next one the wait", orderly),
    ("tokens grow across restarts", tokens_after_restarts),
    ("renewals write nothing, and a failed write grants nothing", writes),
];

/// A store that survives the process, counts writes, and may be broken.
#[derive(Clone, Default)]
struct Disk(Rc<RefCell<(MemStateStore, u32, bool)>>);

impl StateStore for Disk {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        self.0.borrow().0.get(name)
    }

    fn set(&mut self, name: &str, value: &[u8]) -> Result<(), StoreError> {
        let (store, writes, broken) = &mut *self.0.borrow_mut();
        if *broken {
            return Err(StoreError::Fatal("broken".into()));
        }
        *writes += 1;
        store.set(name, value)
    }
}

const TTL: Duration = Duration::from_secs(10);

fn at(seconds: u64) -> Instant {
    Instant::from_millis(1000 * seconds)
}

#[derive(Clone, Default)]
struct Time(Rc<Cell<Instant>>);

impl TimeSource for Time {
    fn wall(&self) -> Duration {
        Duration::ZERO
    }

    fn monotonic(&self) -> Instant {
        self.0.get()
    }
}

/// An instance whose calls take the time.
struct Timed<S: StateStore = Disk>(Local<S, Time>, Time);

impl<S: StateStore> Timed<S> {
    fn at(&mut self, now: Instant) -> &mut Local<S, Time> {
        self.1.0.set(now);
        &mut self.0
    }

    fn apply(&mut self, now: Instant, operation: &Operation) -> Result<Claim, LocalError> {
        self.at(now).apply(operation)
    }

    fn renew(&mut self, now: Instant, id: Id) -> Result<Claim, LocalError> {
        self.at(now).renew(id)
    }
}

fn open<S: StateStore + Clone>(disk: &S, now: u64) -> Timed<S> {
    let time = Time(Rc::new(Cell::new(at(now))));
    Timed(Local::with_clock(disk.clone(), time.clone()).unwrap(), time)
}

fn acquire(locks: &mut Timed, now: u64, owner: &str) -> Result<Claim, LocalError> {
    locks.apply(at(now), &Operation::Acquire(Acquire::new("a", owner, TTL)))
}

/// A lease of 10 s is renewed at 5 s, and its holder crashes at 7 s. The lock is free at 15 s.
fn worked_example() -> Result<(), String> {
    let mut locks = open(&Disk::default(), 0);
    let claim = acquire(&mut locks, 0, "A").unwrap();
    locks.renew(at(5), claim.id).unwrap();
    for now in [7, 10, 14] {
        let refused = acquire(&mut locks, now, "B");
        let by_a = matches!(&refused, Err(LocalError::Refused(Refused::Held { by, .. })) if by == "A");
        require(by_a, || format!("at {now} s: {refused:?}"))?;
    }
    require(acquire(&mut locks, 15, "B").is_ok(), || "not free at 15 s".into())?;
    equal(locks.renew(at(15), claim.id), Err(LocalError::Refused(Refused::Ended)))
}

fn restart() -> Result<(), String> {
    let disk = Disk::default();
    acquire(&mut open(&disk, 0), 0, "A").unwrap();
    // Time starts again with the process.
    let mut locks = open(&disk, 100);
    equal(acquire(&mut locks, 103, "B"), Err(LocalError::Restarted { left: Duration::from_secs(7) }))?;
    require(acquire(&mut locks, 110, "B").is_ok(), || "not free after the longest TTL".into())?;
    // A long lease that ended long ago doesn't count.
    let hour = Acquire::new("b", "B", Duration::from_secs(3600));
    let long = locks.apply(at(111), &Operation::Acquire(hour)).unwrap();
    locks.apply(at(112), &Operation::Release(long.id)).unwrap();
    acquire(&mut locks, 200, "C").unwrap();
    equal(open(&disk, 0).renew(at(1), long.id), Err(LocalError::Refused(Refused::Ended)))?;
    require(acquire(&mut open(&disk, 0), 10, "D").is_ok(), || "waits for a lease that is over".into())
}

fn orderly() -> Result<(), String> {
    let disk = Disk::default();
    let claim = acquire(&mut open(&disk, 0), 0, "A").unwrap();
    // The second process ends before it could grant anything. It has waited one of the ten seconds.
    equal(
        open(&disk, 0).apply(at(1), &Operation::Release(claim.id)),
        Err(LocalError::Refused(Refused::Ended)),
    )?;
    let mut locks = open(&disk, 0);
    equal(acquire(&mut locks, 1, "B"), Err(LocalError::Restarted { left: Duration::from_secs(8) }))?;
    let claim = acquire(&mut locks, 9, "B").unwrap();
    locks.apply(at(11), &Operation::Release(claim.id)).unwrap();
    drop(locks);
    require(acquire(&mut open(&disk, 0), 0, "C").is_ok(), || "waits although all locks were returned".into())
}

fn refused() -> Result<(), String> {
    let disk = Disk::default();
    let mut locks = open(&disk, 0);
    acquire(&mut locks, 0, "A").unwrap();
    let month = Duration::from_secs(30 * 24 * 3600);
    for wanted in
        [Acquire::new("a", "B", month), Acquire::new("b", "B", 2 * month), Acquire::new("a", "A", 2 * month)]
    {
        require(locks.apply(at(1), &Operation::Acquire(wanted)).is_err(), || "granted".into())?;
    }
    require(acquire(&mut open(&disk, 0), 10, "C").is_ok(), || "waits for a lease that never was".into())
}

fn shared_store() -> Result<(), String> {
    let disk = Disk::default();
    let (mut first, mut second) = (open(&disk, 0), open(&disk, 0));
    let claim = acquire(&mut first, 0, "A").unwrap();
    equal(acquire(&mut second, 0, "B"), Err(LocalError::Superseded))?;
    drop(second);
    let mut third = open(&disk, 1);
    equal(first.renew(at(5), claim.id), Err(LocalError::Superseded))?;
    equal(acquire(&mut third, 5, "C"), Err(LocalError::Restarted { left: Duration::from_secs(6) }))?;
    require(acquire(&mut third, 11, "C").is_ok_and(|it| it.token > claim.token), || "no takeover".into())
}

fn lengthened() -> Result<(), String> {
    let disk = Disk::default();
    let mut locks = open(&disk, 0);
    acquire(&mut locks, 0, "A").unwrap();
    locks.apply(at(1), &Operation::Acquire(Acquire::new("a", "A", 12 * TTL))).unwrap();
    require(acquire(&mut locks, 120, "B").is_err(), || "lost before its TTL".into())?;
    equal(acquire(&mut open(&disk, 0), 20, "B"), Err(LocalError::Restarted { left: 10 * TTL }))
}

fn tokens_after_restarts() -> Result<(), String> {
    let (disk, mut latest) = (Disk::default(), 0);
    for run in 0..5 {
        let mut locks = open(&disk, 0);
        for now in 0..3 {
            let claim = acquire(&mut locks, 100 * (now + 1), "A").unwrap();
            let token = claim.token.unwrap();
            require(token > latest, || format!("run {run}: {token} after {latest}"))?;
            latest = token;
            locks.apply(at(100 * (now + 1)), &Operation::Release(claim.id)).unwrap();
        }
    }
    Ok(())
}

fn writes() -> Result<(), String> {
    let disk = Disk::default();
    let mut locks = open(&disk, 0);
    let claim = acquire(&mut locks, 0, "A").unwrap();
    let before = disk.0.borrow().1;
    for now in 1..10_000 {
        locks.renew(at(now), claim.id).unwrap();
    }
    equal(disk.0.borrow().1, before)?;
    disk.0.borrow_mut().2 = true;
    let longer = Operation::Acquire(Acquire::new("b", "B", 2 * TTL));
    require(matches!(locks.apply(at(10_000), &longer), Err(LocalError::Store(_))), || "granted".into())?;
    equal(locks.0.table().claims("b").count(), 0)
}

/// The holder crashes, and each later run of a job waits for less than the TTL.
fn short_runs() -> Result<(), String> {
    for (is_killed, run_ms, runs) in [(false, 4000, 3), (true, 4000, 3), (false, 500, 20)] {
        let disk = Disk::default();
        acquire(&mut open(&disk, 0), 0, "A").unwrap();
        let wanted = Operation::Acquire(Acquire::new("a", "B", TTL));
        let gets_lock = |_: &u64| {
            let mut locks = open(&disk, 0);
            let is_granted =
                [0, run_ms].iter().any(|ms| locks.apply(Instant::from_millis(*ms), &wanted).is_ok());
            if is_killed {
                std::mem::forget(locks);
            }
            is_granted
        };
        equal((1..50).find(gets_lock), Some(runs))?;
    }
    Ok(())
}

/// The table is never empty, because one lock is held all the time.
fn long_lease_ended() -> Result<(), String> {
    let hour = Duration::from_secs(3600);
    for is_released in [false, true] {
        let disk = Disk::default();
        let mut locks = open(&disk, 0);
        let leader = Acquire { lock_delay: TTL, ..Acquire::new("leader", "A", TTL) };
        let leader = locks.apply(at(0), &Operation::Acquire(leader)).unwrap();
        let long = locks.apply(at(0), &Operation::Acquire(Acquire::new("backup", "B", hour))).unwrap();
        if is_released {
            locks.apply(at(1), &Operation::Release(long.id)).unwrap();
        }
        locks.renew(at(5), leader.id).unwrap();
        let left = if is_released { 2 * TTL } else { hour };
        equal(acquire(&mut open(&disk, 0), 0, "C"), Err(LocalError::Restarted { left }))?;
    }
    Ok(())
}

/// The disk is full just when the stored wait could be shortened.
fn read_only_store() -> Result<(), String> {
    let disk = Disk::default();
    let mut locks = open(&disk, 0);
    let claim = acquire(&mut locks, 0, "A").unwrap();
    let long = locks.apply(at(0), &Operation::Acquire(Acquire::new("b", "B", 100 * TTL))).unwrap();
    disk.0.borrow_mut().2 = true;
    equal(locks.apply(at(1), &Operation::Release(long.id)), Ok(long))?;
    equal(locks.renew(at(5), claim.id), Ok(claim))?;
    equal(locks.apply(at(10), &Operation::Release(claim.id)), Ok(claim))
}

/// Each job releases its lock before the next one begins.
fn two_ttls() -> Result<(), String> {
    for (long, period_ms) in [(3 * TTL, 1), (30 * TTL, 1), (30 * TTL, 5000)] {
        let disk = Disk::default();
        let mut locks = open(&disk, 0);
        for (job, ttl) in (0..1000).zip([TTL, long].into_iter().cycle()) {
            let locks = locks.at(Instant::from_millis(job * period_ms));
            let lease = locks.acquire("a", &job.to_string(), ttl).unwrap();
            locks.release(lease.id).unwrap();
        }
        let writes = disk.0.borrow().1;
        require(writes <= 10, || format!("{writes} writes with {long:?} every {period_ms} ms"))?;
        locks.at(at(10_000)).acquire("a", "last", long).unwrap();
        equal(acquire(&mut open(&disk, 0), 0, "B"), Err(LocalError::Restarted { left: long }))?;
    }
    Ok(())
}

fn exclusive_store() -> Result<(), String> {
    #[derive(Clone, Default)]
    struct Locked(Disk, Rc<Cell<u32>>);

    impl StateStore for Locked {
        fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
            self.1.update(|reads| reads + 1);
            self.0.get(name)
        }

        fn set(&mut self, name: &str, value: &[u8]) -> Result<(), StoreError> {
            self.0.set(name, value)
        }

        fn is_exclusive(&self) -> bool {
            true
        }
    }

    let store = Locked::default();
    let mut locks = open(&store, 0);
    let lease = locks.at(at(0)).acquire("a", "A", TTL).unwrap();
    store.1.set(0);
    for ms in 0..3000 {
        locks.renew(Instant::from_millis(ms), lease.id).unwrap();
    }
    equal(store.1.get(), 2)?;
    store.0.0.borrow_mut().0 = MemStateStore::new();
    equal(locks.renew(at(3), lease.id), Err(LocalError::Superseded))?;
    equal(locks.renew(at(3), lease.id), Err(LocalError::Superseded))
}
