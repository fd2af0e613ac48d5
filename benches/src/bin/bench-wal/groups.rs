//! Many groups in one log. One thread keeps `window` writes of each group in flight, and submits the next one as soon as one is durable.
//!
//! Ours is used as a node does: each write is a batch for the `LogStore` of its group, which is asked for room and polled for receipts.
//!
//! raft-engine only has a blocking `write`. To get the same kind of API, writes gather in one `LogBatch` while a thread of its own syncs the
//! one before, as in TiKV. For reference, it is also used without that thread: the caller blocks, and no group runs during a sync.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use raft_engine::{Engine, LogBatch};
use synod_benches::figure::{Figure, Row};
use synod_benches::store::Unpark;
use synod_benches::store::outcome::{ENTRY_BYTES, Tally};
use synod_transport::ids::{Position, WriteId};
use synod_transport::log::{Entry, EntryKind};
use synod_transport::store::{Batch, LogStore as _};
use synod_wal::{GroupLog, Options, SharedLog};

use super::contenders::{Indexed, open_raft_engine, raft_entry};

/// How many groups there are, and how many writes of one entry each has in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) groups: u64,
    pub(super) window: u64,
    pub(super) duration: Duration,
}

/// Creates a log in an empty directory and writes to it. Returns how many entries it has counted, and the figures.
type Round = fn(&Row, &Path, Load) -> Result<(u64, Vec<Figure>)>;

pub(super) const CONTENDERS: [(&str, Round); 3] = [
    ("synod-wal", |row, folder, load| measure(row, Ours::open(folder, load.groups)?, load)),
    ("raft-engine 0.4.2", |row, folder, load| measure(row, Threaded::start(open_raft_engine(folder)?), load)),
    ("raft-engine 0.4.2, blocking", |row, folder, load| {
        let engine = open_raft_engine(folder)?;
        measure(row, Blocking { engine, gathered: Gathered::new(), durable: 0 }, load)
    }),
];

/// Write `number` of the whole log, counted from 1, appends entry `index` to a group.
#[derive(Clone, Copy)]
struct Write {
    number: u64,
    group: u64,
    index: u64,
}

trait Groups {
    fn submit(&mut self, write: Write) -> Result<()>;

    /// Returns once the write is durable.
    fn wait(&mut self, write: Write) -> Result<()>;

    /// Waits for the threads, so that they don't disturb the next round.
    fn close(self) -> Result<()>;
}

/// Waits are timed for one write of each window, so that reading the clock costs little.
fn measure(row: &Row, mut log: impl Groups, load: Load) -> Result<(u64, Vec<Figure>)> {
    let write =
        |before| Write { number: before + 1, group: before % load.groups, index: before / load.groups + 1 };
    let (in_flight, mut durable) = (load.groups * load.window, 0);
    let mut since = Instant::now();
    (0..in_flight).try_for_each(|before| log.submit(write(before)))?;
    let mut run = |duration| {
        let mut tally = Tally::start();
        while tally.entries == 0 || since < tally.began + duration {
            for before in durable..durable + in_flight {
                log.wait(write(before))?;
                if before == durable {
                    let submitted = std::mem::replace(&mut since, Instant::now());
                    tally.waits.push(since - submitted);
                }
                log.submit(write(before + in_flight))?;
            }
            durable += in_flight;
            tally.entries += in_flight;
        }
        anyhow::Ok((tally.entries, tally.figures(row)))
    };
    run(load.duration / 10)?; // warms up
    let outcome = run(load.duration)?;
    log.close().map(|()| outcome)
}

struct Ours {
    /// Each with its newest receipt.
    logs: Vec<(GroupLog, u64)>,
    threads: Vec<JoinHandle<()>>,
    entries: Vec<Entry>,
    waker: Waker,
}

impl Ours {
    fn open(folder: &Path, groups: u64) -> Result<Self> {
        let mut threads = Vec::new();
        let (shared, _) =
            SharedLog::open(folder, &Options::default(), |work| threads.push(thread::spawn(work)))?;
        let logs = (0..groups).map(|id| Ok((shared.log(id)?, 0))).collect::<Result<_>>()?;
        Ok(Self { logs, threads, entries: Vec::new(), waker: Arc::new(Unpark(thread::current())).into() })
    }
}

impl Groups for Ours {
    fn submit(&mut self, Write { group, index, .. }: Write) -> Result<()> {
        let (log, _) = self.logs.get_mut(usize::try_from(group)?).context("no such group")?;
        ensure!(log.has_room(), "the load exceeds the write window");
        let (position, payload) = (Position::new(1, index), Bytes::from_static(&[7; ENTRY_BYTES]));
        self.entries.push(Entry { position, kind: EntryKind::Command, payload });
        let (id, append) = (WriteId::new(index), &mut self.entries);
        Ok(log.submit(Batch { id, truncate_from: None, append, hard_state: None, purge_through: None })?)
    }

    fn wait(&mut self, Write { group, index, .. }: Write) -> Result<()> {
        let (log, durable) = self.logs.get_mut(usize::try_from(group)?).context("no such group")?;
        while *durable < index {
            match log.poll_durable(&mut Context::from_waker(&self.waker)) {
                Poll::Ready(receipt) => *durable = receipt?.through().get(),
                Poll::Pending => thread::park(),
            }
        }
        Ok(())
    }

    fn close(self) -> Result<()> {
        drop(self.logs);
        self.threads.into_iter().try_for_each(|it| it.join().map_err(|_| anyhow!("a thread panicked")))
    }
}

/// The writes for the next sync of raft-engine.
struct Gathered {
    batch: LogBatch,
    entry: raft_rs::eraftpb::Entry,
    newest: u64,
    is_closed: bool,
}

impl Gathered {
    fn new() -> Self {
        Self { batch: LogBatch::default(), entry: raft_entry(), newest: 0, is_closed: false }
    }

    fn add(&mut self, write: Write) -> Result<()> {
        (self.entry.index, self.newest) = (write.index, write.number);
        Ok(self.batch.add_entries::<Indexed>(write.group + 1, std::slice::from_ref(&self.entry))?)
    }
}

struct Blocking {
    engine: Engine,
    gathered: Gathered,
    durable: u64,
}

impl Groups for Blocking {
    fn submit(&mut self, write: Write) -> Result<()> {
        self.gathered.add(write)
    }

    fn wait(&mut self, write: Write) -> Result<()> {
        if self.durable < write.number {
            self.engine.write(&mut self.gathered.batch, true)?;
            self.durable = self.gathered.newest;
        }
        Ok(())
    }

    fn close(self) -> Result<()> {
        Ok(())
    }
}

struct Threaded {
    /// What has gathered, and the newest durable write.
    shared: Arc<(Mutex<Gathered>, AtomicU64)>,
    thread: JoinHandle<Result<()>>,
}

impl Threaded {
    fn start(engine: Engine) -> Self {
        let shared = Arc::new((Mutex::new(Gathered::new()), AtomicU64::new(0)));
        let (own, caller) = (Arc::clone(&shared), thread::current());
        let thread = thread::spawn(move || {
            let mut batch = LogBatch::default();
            loop {
                let mut gathered = lock(&own.0);
                std::mem::swap(&mut gathered.batch, &mut batch);
                let (newest, is_closed) = (gathered.newest, gathered.is_closed);
                drop(gathered);
                if !batch.is_empty() {
                    engine.write(&mut batch, true)?;
                    own.1.store(newest, Ordering::Release);
                    caller.unpark();
                } else if is_closed {
                    return Ok(());
                } else {
                    thread::park();
                }
            }
        });
        Self { shared, thread }
    }
}

impl Groups for Threaded {
    fn submit(&mut self, write: Write) -> Result<()> {
        lock(&self.shared.0).add(write)?;
        self.thread.thread().unpark();
        Ok(())
    }

    fn wait(&mut self, write: Write) -> Result<()> {
        while self.shared.1.load(Ordering::Acquire) < write.number {
            ensure!(!self.thread.is_finished(), "a write of raft-engine has failed");
            thread::park_timeout(Duration::from_secs(1));
        }
        Ok(())
    }

    fn close(self) -> Result<()> {
        lock(&self.shared.0).is_closed = true;
        self.thread.thread().unpark();
        self.thread.join().map_err(|_| anyhow!("a thread panicked"))?
    }
}

fn lock(gathered: &Mutex<Gathered>) -> MutexGuard<'_, Gathered> {
    gathered.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_store_has_the_entries_that_were_counted() {
        let load = Load { groups: 5, window: 2, duration: Duration::from_millis(10) };
        for (name, round) in CONTENDERS {
            let folder = tempfile::tempdir().unwrap();
            let (counted, _) = round(&Row::table("wal"), folder.path(), load).unwrap();
            let stored: u64 = if name == "synod-wal" {
                let logs = Ours::open(folder.path(), 5).unwrap().logs;
                logs.iter().map(|(log, _)| log.summary().last().index.get()).sum()
            } else {
                let engine = open_raft_engine(folder.path()).unwrap();
                (1..=5).filter_map(|group| engine.last_index(group)).sum()
            };
            assert!((1..=stored).contains(&counted), "{name}");
        }
    }
}
