//! Measures all log stores.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use synod_wal::WalStore;
use tempfile::tempdir_in;

use super::Contender;
use super::groups::{Load, Sharing};
use crate::case::{Case, Column, in_turns};
use crate::figure::{Row, write_all};
use crate::measure::{Effort, median, number, process_cpu_ns};
use crate::store::StoreBench;
use crate::store::outcome::{self, ENTRY_BYTES};

/// Measures log stores and prints each figure as a line of JSON.
#[derive(Parser, Debug)]
pub struct Options {
    /// How thorough to be. `--quick` recovers a log of 8 MiB instead of 1 GiB.
    #[command(flatten)]
    pub effort: Effort,
    /// For a profiler: only let this implementation write, for three seconds.
    #[arg(long)]
    pub only: Option<Contender>,
    /// Only measure this part.
    #[arg(long)]
    pub part: Option<Part>,
    /// How many threads write with `--only`.
    #[arg(long, default_value_t = 64)]
    pub threads: u64,
    /// Where to write the logs, which are deleted afterwards. By default they are written next to this program.
    #[arg(long)]
    pub folder: Option<PathBuf>,
}

/// A part of the suite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// Threads that each wait for their own entry.
    Threads,
    /// `WalStore`, as a node uses it.
    Store,
    /// `SharedLog` and raft-engine with 1, 100 and 10,000 groups.
    Groups,
    /// Opening a long log.
    Recovery,
}

/// A file system in memory, on Linux.
const MEMORY_DISK: &str = "/dev/shm";

/// Measures what the options ask for.
pub fn run(options: &Options, out: &mut impl Write) -> Result<()> {
    let program = std::env::current_exe().context("finding this program")?;
    let disk = options.folder.as_deref().or(program.parent()).context("no folder for the logs")?;
    if let Some(contender) = options.only {
        let case = writes(contender, disk, options.threads, Duration::from_secs(3));
        return Ok(write_all(&in_turns(vec![case], 1)?, out)?);
    }
    let (is_quick, memory) = (options.effort.quick, Path::new(MEMORY_DISK));
    let includes = |part| options.part.is_none_or(|only| only == part);
    let (rounds, duration) = outcome::rounds(is_quick);
    for place in std::iter::once(disk).chain((disk != memory && memory.is_dir()).then_some(memory)) {
        if includes(Part::Threads) {
            for threads in [1, 64] {
                let cases = Contender::ALL.map(|contender| writes(contender, place, threads, duration));
                write_all(&in_turns(cases.into(), rounds)?, out)?;
            }
        }
        if includes(Part::Store) {
            let mut figures = StoreBench::new(place).quick(is_quick).with("synod-wal", open_store).run()?;
            for figure in &mut figures {
                figure.parameters.insert("memory disk".to_owned(), (place == memory).into());
            }
            write_all(&figures, out)?;
        }
        if includes(Part::Groups) {
            for (groups, window) in [(1, 1), (1, 64), (100, 1), (10_000, 1)] {
                let cases =
                    Sharing::ALL.map(|it| many_groups(it, place, Load { groups, window }, duration / 2));
                write_all(&in_turns(cases.into(), rounds.min(5))?, out)?;
            }
        }
    }
    if includes(Part::Recovery) {
        let (rounds, mebibytes) = if is_quick { (1, 8) } else { (5, 1024) };
        let cases = Contender::ALL.map(|contender| recovery(contender, disk, mebibytes));
        write_all(&in_turns(cases.into_iter().collect::<Result<_>>()?, rounds)?, out)?;
    }
    Ok(())
}

fn open_store(dir: &Path) -> Result<WalStore> {
    let spawn = |work| drop(std::thread::spawn(work));
    Ok(WalStore::open(dir, &synod_wal::Options::default(), spawn)?.0)
}

/// Threads that each write an entry and wait until it is durable.
fn writes(contender: Contender, place: &Path, threads: u64, duration: Duration) -> Case {
    let row = Row::new("wal", contender.name())
        .with("threads", threads)
        .with("entry bytes", ENTRY_BYTES as u64)
        .with("memory disk", (place == Path::new(MEMORY_DISK)).into());
    let (place, counts_syncs) = (place.to_owned(), contender != Contender::RaftEngine);
    outcome::case(row, counts_syncs, move || {
        contender.write_for(tempdir_in(&place)?.path(), threads, duration)
    })
}

/// Groups that share a log.
fn many_groups(sharing: Sharing, place: &Path, load: Load, duration: Duration) -> Case {
    let row = Row::new("shared log", sharing.name())
        .with("groups", load.groups)
        .with("window", load.window)
        .with("entry bytes", ENTRY_BYTES as u64)
        .with("memory disk", (place == Path::new(MEMORY_DISK)).into());
    let place = place.to_owned();
    outcome::case(row, false, move || sharing.write_for(tempdir_in(&place)?.path(), load, duration))
}

/// How fast a log is opened while the page cache holds its files. For the bare device, how fast its bytes are read.
fn recovery(contender: Contender, place: &Path, mebibytes: u64) -> Result<Case> {
    let entries = (mebibytes << 20) / ENTRY_BYTES as u64;
    let folder = tempdir_in(place)?;
    contender.fill(folder.path(), entries)?;
    let row = Row::new("wal", contender.name()).with("recovery MiB", mebibytes);
    let columns: [Column; 2] = [("payload recovered", "MB/s", 0, median), ("CPU per entry", "ns", 1, median)];
    Ok(Case::new(row, &columns, move || {
        let (start, cpu) = (Instant::now(), process_cpu_ns());
        let found = contender.recover(folder.path())?;
        let (seconds, cpu) = (start.elapsed().as_secs_f64(), process_cpu_ns() - cpu);
        ensure!(found == entries, "recovered {found} of {entries} entries");
        Ok(vec![number(entries * ENTRY_BYTES as u64) / 1e6 / seconds, cpu / number(entries)])
    }))
}
