//! openraft's log in the same table as ours, with group commit on a thread. All entries are also in memory, so nothing is ever read.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};

use anyhow::Result;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use synod_benches::openraft::{Log, Shared, Types};
use synod_composed::log::SqliteLog;
use synod_replica::log::{BlockingLog as _, LogError};
use tokio::sync::oneshot;

/// As in `ThreadedLog`, a transaction purges this many entries, or as many as it appends, so that a purge doesn't stall the writes.
const PURGE_STEP: u64 = 1024;
/// The keys of the vote and of the last purged entry. The entries follow.
const VOTE: u64 = 0;
const PURGED: u64 = 1;
const FIRST_ENTRY: u64 = 2;

pub(super) struct DurableLog {
    memory: Shared<Log>,
    jobs: Sender<Job>,
}

enum Job {
    Append(Vec<EntryOf<Types>>, IOFlushed<Types>),
    Vote(VoteOf<Types>, oneshot::Sender<()>),
    /// Removes the entries from this index on.
    Truncate(u64),
    Purge(LogIdOf<Types>),
}

impl DurableLog {
    pub(super) fn open(file: &Path) -> Result<Self> {
        let (table, (jobs, queue)) = (SqliteLog::open(file)?, channel());
        // openraft stops once the thread has dropped a job.
        std::thread::spawn(move || {
            write(table, &queue).unwrap_or_else(|error| eprintln!("the log has failed: {error}"));
        });
        Ok(Self { memory: Shared::default(), jobs })
    }

    fn submit(&self, job: Job) -> io::Result<()> {
        self.jobs.send(job).map_err(|_| io::Error::other("the log has failed"))
    }
}

impl RaftLogStorage<Types> for DurableLog {
    type LogReader = Shared<Log>;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        self.memory.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Shared<Log> {
        self.memory.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        let (done, durable) = oneshot::channel();
        self.submit(Job::Vote(*vote, done))?;
        durable.await.map_err(io::Error::other)?;
        self.memory.save_vote(vote).await
    }

    async fn append<I: IntoIterator<Item = EntryOf<Types>> + Send>(
        &mut self,
        entries: I,
        flushed: IOFlushed<Types>,
    ) -> io::Result<()> {
        let entries = Vec::from_iter(entries);
        self.memory.lock().extend(entries.iter().cloned());
        self.submit(Job::Append(entries, flushed))
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.submit(Job::Truncate(last.map_or(0, |last| last.index + 1)))?;
        self.memory.truncate_after(last).await
    }

    async fn purge(&mut self, through: LogIdOf<Types>) -> io::Result<()> {
        self.submit(Job::Purge(through))?;
        self.memory.purge(through).await
    }
}

/// What the jobs that were waiting together have to write.
#[derive(Default)]
struct Transaction {
    remove: Vec<Range<u64>>,
    insert: Vec<(u64, Vec<u8>)>,
}

impl Transaction {
    fn remove(&mut self, keys: Range<u64>) {
        self.insert.retain(|(key, _)| !keys.contains(key));
        self.remove.push(keys);
    }

    fn replace(&mut self, key: u64, value: &impl serde::Serialize) -> Result<(), LogError> {
        self.remove(key..key + 1);
        self.insert.push((key, postcard::to_stdvec(value)?));
        Ok(())
    }
}

fn write(mut table: SqliteLog, queue: &Receiver<Job>) -> Result<(), LogError> {
    // The keys that are purged, but still in the table.
    let mut garbage = FIRST_ENTRY..FIRST_ENTRY;
    loop {
        let first = if garbage.is_empty() { Some(queue.recv()?) } else { None };
        let (mut transaction, mut appends, mut votes) = (Transaction::default(), Vec::new(), Vec::new());
        for job in Vec::from_iter(first.into_iter().chain(queue.try_iter())) {
            match job {
                Job::Append(entries, flushed) => {
                    for entry in &entries {
                        let value = postcard::to_extend(entry, Vec::with_capacity(entry_bytes(entry)))?;
                        transaction.insert.push((FIRST_ENTRY + entry.log_id.index, value));
                    }
                    appends.push(flushed);
                }
                Job::Vote(vote, done) => {
                    transaction.replace(VOTE, &vote)?;
                    votes.push(done);
                }
                Job::Truncate(from) => transaction.remove(FIRST_ENTRY + from..i64::MAX.unsigned_abs()),
                Job::Purge(through) => {
                    transaction.replace(PURGED, &through)?;
                    garbage.end = FIRST_ENTRY + through.index + 1;
                }
            }
        }
        if !garbage.is_empty() {
            let end = garbage.end.min(garbage.start + PURGE_STEP.max(transaction.insert.len() as u64));
            transaction.remove(std::mem::replace(&mut garbage.start, end)..end);
        }
        table.write(&transaction.remove, &transaction.insert)?;
        appends.into_iter().for_each(|flushed| flushed.io_completed(Ok(())));
        votes.into_iter().try_for_each(|done| done.send(())).map_err(|()| "openraft has ended")?;
    }
}

/// Enough for the encoding of a command, so that its buffer never grows.
fn entry_bytes(entry: &EntryOf<Types>) -> usize {
    32 + if let openraft::EntryPayload::Normal(command) = &entry.payload { command.0.len() } else { 0 }
}
