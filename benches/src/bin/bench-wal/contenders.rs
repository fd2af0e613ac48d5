//! The implementations: ours, raft-engine, and the bare device.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use raft_engine::{Config, Engine, LogBatch, MessageExt, ReadableSize};
use raft_rs::eraftpb::Entry;
use synod_benches::figure::{Figure, Row};
use synod_benches::store::device;
use synod_benches::store::outcome::ENTRY_BYTES;
use synod_transport::ids::{LogIndex, Term};
use synod_wal::{Options, Wal};

use crate::threads::write_for;

/// An implementation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Contender {
    /// Ours, with its defaults.
    Ours,
    /// raft-engine with its defaults, but without compression. It would profit from our entries, which are all the same.
    RaftEngine,
    /// Alternates between writing and syncing.
    Device,
}

impl Contender {
    /// All of them, with their names in figures.
    pub(super) const ALL: [(&str, Self); 3] =
        [(device::NAME, Self::Device), ("synod-wal", Self::Ours), ("raft-engine 0.4.2", Self::RaftEngine)];

    /// Creates a log in an empty directory and lets this many threads write. The device has only one thread, which writes
    /// that many entries at once.
    pub(super) fn write(self, row: &Row, folder: &Path, threads: u64, time: Duration) -> Result<Vec<Figure>> {
        match self {
            Self::Ours => {
                let wal = &Wal::open(folder, &Options::default())?.0;
                let writer = |_| {
                    let payload = Bytes::from(vec![7; ENTRY_BYTES]);
                    move || Ok(wal.sync(wal.append(Term::new(1), payload.clone())?.1)?)
                };
                Ok(write_for((0..threads).map(writer), || wal.counters().groups, time)?.figures(row))
            }
            Self::RaftEngine => {
                let engine = open_raft_engine(folder)?;
                let writers = (1..=threads).map(|group| engine_writer(&engine, group, 1));
                Ok(write_for(writers, || 0, time)?.figures(row))
            }
            Self::Device => device::round(row, folder, threads, time),
        }
    }

    /// Writes a log with this many entries, a multiple of [`FILL_BATCH`], and closes it.
    pub(super) fn fill(self, folder: &Path, entries: u64) -> Result<()> {
        match self {
            Self::Ours => fill_ours(folder, entries),
            Self::RaftEngine => {
                let engine = open_raft_engine(folder)?;
                let mut write = engine_writer(&engine, 1, FILL_BATCH);
                (0..entries / FILL_BATCH).try_for_each(|_| write())
            }
            Self::Device => {
                let bytes = vec![7; ENTRY_BYTES * usize::try_from(entries)?];
                std::fs::write(folder.join("log"), bytes).context("writing a file")
            }
        }
    }

    /// Opens the log that [`Contender::fill`] wrote and returns how many entries it has. The device only reads the file.
    pub(super) fn recover(self, folder: &Path) -> Result<u64> {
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

/// Entries between two syncs of [`Contender::fill`].
const FILL_BATCH: u64 = 1024;

fn fill_ours(folder: &Path, entries: u64) -> Result<()> {
    let (wal, _) = Wal::open(folder, &Options::default())?;
    let payload = Bytes::from(vec![7; ENTRY_BYTES]);
    for number in 1..=entries {
        let (position, ticket) = wal.append(Term::new(1), payload.clone())?;
        ensure!(position.index == LogIndex::new(number), "unexpected position {position:?}");
        if number % FILL_BATCH == 0 {
            wal.sync(ticket)?;
        }
    }
    Ok(())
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

/// Each call appends this many entries to a Raft group, and syncs them.
fn engine_writer(engine: &Engine, group: u64, entries: u64) -> impl FnMut() -> Result<()> {
    let (mut entry, mut batch) = (raft_entry(), LogBatch::default());
    move || {
        for _ in 0..entries {
            entry.index += 1;
            batch.add_entries::<Indexed>(group, std::slice::from_ref(&entry))?;
        }
        Ok(engine.write(&mut batch, true).map(drop)?)
    }
}

pub(super) fn raft_entry() -> Entry {
    Entry { data: vec![7; ENTRY_BYTES].into(), term: 1, ..Entry::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_store_writes() {
        for (name, contender) in Contender::ALL {
            let folder = tempfile::tempdir().unwrap();
            let figures = contender.write(&Row::table("wal"), folder.path(), 3, Duration::from_millis(20));
            assert!(figures.unwrap().iter().all(|it| it.value > 0.0), "{name}");
        }
    }

    #[test]
    fn every_store_recovers_what_it_wrote() {
        for (name, contender) in Contender::ALL {
            let folder = tempfile::tempdir().unwrap();
            contender.fill(folder.path(), 5120).unwrap();
            let files = std::fs::read_dir(folder.path()).unwrap();
            let bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
            assert!(bytes >= 5120 * ENTRY_BYTES as u64);
            assert_eq!(contender.recover(folder.path()).unwrap(), 5120, "{name}");
        }
    }
}
