//! The implementations: ours, raft-engine, and the bare device.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use raft_engine::{Config, Engine, LogBatch, MessageExt, ReadableSize};
use raft_rs::eraftpb::Entry;
use synod_transport::ids::{LogIndex, Term};
use synod_wal::{Options, Ticket, Wal};

use super::threads::{Store, Writer, write_for};
use crate::store::device::{self, Device};
use crate::store::outcome::{ENTRY_BYTES, Outcome};

/// An implementation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Contender {
    /// Ours, with its defaults.
    Ours,
    /// raft-engine with its defaults, but without compression. It would profit from our entries, which are all the same.
    RaftEngine,
    /// Alternates between writing and syncing.
    Device,
}

impl Contender {
    /// All of them, in the order in which they take turns.
    pub const ALL: [Self; 3] = [Self::Device, Self::Ours, Self::RaftEngine];

    /// Its name in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ours => "synod-wal",
            Self::RaftEngine => "raft-engine 0.4.2",
            Self::Device => device::NAME,
        }
    }

    /// Creates a log in an empty directory and lets this many threads write. The device has only one thread, which writes
    /// that many entries at once.
    pub(super) fn write_for(self, folder: &Path, threads: u64, duration: Duration) -> Result<Outcome> {
        let store: Box<dyn Store> = match self {
            Self::Ours => Box::new(Wal::open(folder, &Options::default())?.0),
            Self::RaftEngine => Box::new(open_raft_engine(folder)?),
            Self::Device => return Device::create(folder)?.write_for(threads, duration),
        };
        write_for(&*store, 0..threads, duration / 10)?; // warms up
        write_for(&*store, threads..2 * threads, duration)
    }

    /// Writes a log with this many entries and closes it.
    pub fn fill(self, folder: &Path, entries: u64) -> Result<()> {
        match self {
            Self::Ours => fill_ours(folder, entries),
            Self::RaftEngine => fill_raft_engine(folder, entries),
            Self::Device => {
                let bytes = vec![7; ENTRY_BYTES * usize::try_from(entries)?];
                std::fs::write(folder.join("log"), bytes).context("writing a file")
            }
        }
    }

    /// Opens the log that [`Contender::fill`] wrote and returns how many entries it has. The device only reads the file.
    pub fn recover(self, folder: &Path) -> Result<u64> {
        match self {
            Self::Ours => Ok(Wal::open(folder, &Options::default())?.0.last().index.get()),
            Self::RaftEngine => Ok(open_raft_engine(folder)?.last_index(1).unwrap_or_default()),
            Self::Device => {
                let mut file = File::open(folder.join("log"))?;
                let (mut buffer, mut bytes) = (vec![0; 1 << 20], 0);
                loop {
                    match file.read(&mut buffer)? {
                        0 => return Ok(bytes / ENTRY_BYTES as u64),
                        read => bytes += read as u64,
                    }
                }
            }
        }
    }
}

impl Store for Wal {
    fn writer(&self, _thread: u64) -> Box<dyn Writer + '_> {
        Box::new(OurWriter { wal: self, payload: Bytes::from(vec![7; ENTRY_BYTES]) })
    }

    fn syncs(&self) -> u64 {
        self.counters().groups
    }
}

struct OurWriter<'a> {
    wal: &'a Wal,
    payload: Bytes,
}

impl Writer for OurWriter<'_> {
    fn write_durably(&mut self) -> Result<()> {
        let (_, ticket) = self.wal.append(Term::new(1), self.payload.clone())?;
        self.wal.sync(ticket)?;
        Ok(())
    }
}

/// Entries between two syncs of [`Contender::fill`].
const FILL_GROUP: u64 = 1000;

fn fill_ours(folder: &Path, entries: u64) -> Result<()> {
    let (wal, _) = Wal::open(folder, &Options::default())?;
    let payload = Bytes::from(vec![7; ENTRY_BYTES]);
    let mut last: Option<Ticket> = None;
    for number in 1..=entries {
        let (position, ticket) = wal.append(Term::new(1), payload.clone())?;
        ensure!(position.index == LogIndex::new(number), "unexpected position {position:?}");
        last = Some(ticket);
        if number % FILL_GROUP == 0 {
            wal.sync(ticket)?;
        }
    }
    last.map_or(Ok(()), |ticket| wal.sync(ticket)).context("the last sync")
}

/// Tells raft-engine the index of an entry.
#[derive(Clone)]
pub(super) struct Indexed;

impl MessageExt for Indexed {
    type Entry = Entry;

    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

pub(super) fn open_raft_engine(folder: &Path) -> Result<Engine> {
    let dir = folder.to_str().context("the path is not valid UTF-8")?.to_owned();
    Ok(Engine::open(Config { dir, batch_compression_threshold: ReadableSize(0), ..Config::default() })?)
}

fn fill_raft_engine(folder: &Path, entries: u64) -> Result<()> {
    let engine = open_raft_engine(folder)?;
    let mut entry = raft_entry();
    let mut batch = LogBatch::default();
    for index in 1..=entries {
        entry.index = index;
        batch.add_entries::<Indexed>(1, std::slice::from_ref(&entry))?;
        if index % FILL_GROUP == 0 || index == entries {
            engine.write(&mut batch, true)?;
        }
    }
    Ok(())
}

pub(super) fn raft_entry() -> Entry {
    Entry { data: vec![7; ENTRY_BYTES].into(), term: 1, ..Entry::default() }
}

impl Store for Engine {
    fn writer(&self, thread: u64) -> Box<dyn Writer + '_> {
        let entry = raft_entry();
        Box::new(EngineWriter { engine: self, group: thread + 1, entry, batch: LogBatch::default() })
    }
}

struct EngineWriter<'a> {
    engine: &'a Engine,
    group: u64,
    entry: Entry,
    batch: LogBatch,
}

impl Writer for EngineWriter<'_> {
    fn write_durably(&mut self) -> Result<()> {
        self.entry.index += 1;
        self.batch.add_entries::<Indexed>(self.group, std::slice::from_ref(&self.entry))?;
        self.engine.write(&mut self.batch, true)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_store_writes() {
        for contender in Contender::ALL {
            let folder = tempfile::tempdir().unwrap();
            let tally = contender.write_for(folder.path(), 3, Duration::from_millis(20)).unwrap().tally;
            assert!(tally.entries > 0 && !tally.waits.is_empty(), "{}", contender.name());
        }
    }

    #[test]
    fn every_store_recovers_what_it_wrote() {
        for contender in Contender::ALL {
            let folder = tempfile::tempdir().unwrap();
            contender.fill(folder.path(), 5000).unwrap();
            let files = std::fs::read_dir(folder.path()).unwrap();
            let bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
            assert!(bytes >= 5000 * ENTRY_BYTES as u64);
            assert_eq!(contender.recover(folder.path()).unwrap(), 5000, "{}", contender.name());
        }
    }
}
