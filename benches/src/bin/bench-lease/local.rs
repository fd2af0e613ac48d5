//! `Local`, which has no competitor: what its store and a long queue add to an operation.

use std::cell::Cell;
use std::collections::VecDeque;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use synod_benches::figure::Row;
use synod_benches::measure::Effort;
use synod_benches::micro::{self, Group, group, must, single};
use synod_benches::runner::print;
use synod_lease::Local;
use synod_lease::table::{Acquire, Operation};
use synod_transport::store::{MemStateStore, StateStore, StoreError};
use synod_wal::FileStateStore;

use crate::{OURS, TTL};

pub(crate) fn run(effort: Effort) -> Result<()> {
    micro::run(effort, |criterion| {
        let (directory, mut renewals) = (tempfile::tempdir()?, group(criterion, "lease, Local", 1));
        renewal(&mut renewals, "renewal, in memory", MemStateStore::new())?;
        renewal(&mut renewals, "renewal, with a file", FileStateStore::open(directory.path())?)?;
        renewals.finish();
        for waiters in [100, 1000] {
            turn(&mut group(criterion, format!("lease, queue/waiters={waiters}"), 1), waiters)?;
        }
        Ok(())
    })?;
    print(&[Row::new("lease, Local", OURS).figure("writes for 1000 jobs", writes()?.into(), "1")])
}

fn renewal(group: &mut Group<'_>, metric: &str, store: impl StateStore) -> Result<()> {
    let mut locks = Local::open(store)?;
    let lease = locks.acquire("job", "worker", TTL)?;
    single(group, OURS, metric, || must(locks.renew(lease.id)));
    Ok(())
}

/// The holder releases the lock, and joins the end of the queue.
fn turn(group: &mut Group<'_>, waiters: u32) -> Result<()> {
    let (mut locks, mut queue) = (Local::open(MemStateStore::new())?, VecDeque::new());
    for worker in 0..waiters {
        let request = Operation::Acquire(Acquire {
            wait: true,
            ..Acquire::new("job", format!("worker {worker}"), TTL)
        });
        queue.push_back((locks.apply(&request)?.id, request));
    }
    single(group, OURS, "turn", || {
        let (id, request) = must(queue.pop_front());
        must(locks.release(id));
        queue.push_back((must(locks.apply(&request)).id, request));
    });
    Ok(())
}

/// Counts the durable writes for jobs that run one after the other, with two TTLs in turn.
fn writes() -> Result<u32> {
    struct Counting<'a>(MemStateStore, &'a Cell<u32>);

    impl StateStore for Counting<'_> {
        fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
            self.0.get(name)
        }

        fn set(&mut self, name: &str, value: &[u8]) -> Result<(), StoreError> {
            self.1.update(|writes| writes + 1);
            self.0.set(name, value)
        }
    }

    let writes = Cell::new(0);
    let mut locks = Local::open(Counting(MemStateStore::new(), &writes))?;
    for (job, ttl) in (0..1000).zip([TTL, Duration::from_secs(600)].into_iter().cycle()) {
        let lease = locks.acquire("job", &job.to_string(), ttl)?;
        locks.release(lease.id)?;
    }
    drop(locks);
    Ok(writes.get())
}
