//! Log stores: each thread writes an entry, waits until it is durable, and repeats.
//!
//! In our [`synod_wal::Wal`], one of the waiting threads syncs for all. In raft-engine, each thread has its own Raft
//! group, as in TiKV. The bare device alternates between writing and `fdatasync`, to a file that was written before.
//! No group commit can be faster.

mod contenders;
mod groups;
mod threads;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use synod_benches::figure::Row;
use synod_benches::measure::{Effort, number, process_cpu_ns};
use synod_benches::runner::{in_turns, print};
use synod_benches::store::StoreBench;
use synod_benches::store::outcome::{self, ENTRY_BYTES};
use synod_wal::WalStore;
use tempfile::tempdir_in;

use contenders::Contender;
use groups::Load;

/// Measures log stores and prints each figure as a line of JSON.
#[derive(Parser, Debug)]
struct Options {
    /// How thorough to be. `--quick` recovers a log of 8 MiB instead of 1 GiB.
    #[command(flatten)]
    effort: Effort,
    /// For a profiler: only let this implementation write, for three seconds.
    #[arg(long)]
    only: Option<Contender>,
    /// Only measure this part.
    #[arg(long)]
    part: Option<Part>,
    /// How many threads write with `--only`.
    #[arg(long, default_value_t = 64)]
    threads: u64,
    /// Where to write the logs, which are deleted afterwards. By default they are written next to this program.
    #[arg(long)]
    folder: Option<PathBuf>,
}

/// A part of the suite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Part {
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

fn main() -> Result<()> {
    let options = Options::parse();
    let program = std::env::current_exe().context("finding this program")?;
    let disk = options.folder.as_deref().or(program.parent()).context("no folder for the logs")?;
    let writes = |contenders: &[(&str, Contender)], place: &Path, threads, rounds, duration| {
        print(&in_turns(&table("wal", place).with("threads", threads), rounds, contenders, |row, it| {
            it.write(row, tempdir_in(place)?.path(), threads, duration)
        })?)
    };
    if let Some(only) = Contender::ALL.into_iter().find(|(_, it)| Some(*it) == options.only) {
        return writes(&[only], disk, options.threads, 1, Duration::from_secs(3));
    }
    let (is_quick, memory) = (options.effort.quick, Path::new(MEMORY_DISK));
    let includes = |part| options.part.is_none_or(|only| only == part);
    let (rounds, duration) = outcome::rounds(is_quick);
    for place in std::iter::once(disk).chain((disk != memory && memory.is_dir()).then_some(memory)) {
        if includes(Part::Threads) {
            for threads in [1, 64] {
                writes(&Contender::ALL, place, threads, rounds, duration)?;
            }
        }
        if includes(Part::Store) {
            let mut figures = StoreBench::new(place).quick(is_quick).with("synod-wal", open_store).run()?;
            for figure in &mut figures {
                figure.parameters.insert("memory disk".to_owned(), (place == memory).into());
            }
            print(&figures)?;
        }
        if includes(Part::Groups) {
            for (groups, window) in [(1, 1), (1, 64), (100, 1), (10_000, 1)] {
                let table = table("shared log", place).with("groups", groups).with("window", window);
                print(&in_turns(&table, rounds.min(3), &groups::CONTENDERS, |row, round| {
                    Ok(round(row, tempdir_in(place)?.path(), Load { groups, window, duration })?.1)
                })?)?;
            }
        }
    }
    if includes(Part::Recovery) {
        let (rounds, mebibytes) = if is_quick { (1, 8) } else { (3, 1024) };
        recovery(disk, rounds, mebibytes)?;
    }
    Ok(())
}

fn open_store(dir: &Path) -> Result<WalStore> {
    let spawn = |work| drop(std::thread::spawn(work));
    Ok(WalStore::open(dir, &synod_wal::Options::default(), spawn)?.0)
}

fn table(bench: &str, place: &Path) -> Row {
    let is_memory = place == Path::new(MEMORY_DISK);
    Row::table(bench).with("entry bytes", ENTRY_BYTES as u64).with("memory disk", is_memory.into())
}

/// How fast a log is opened while the page cache holds its files. For the bare device, how fast its bytes are read.
fn recovery(place: &Path, rounds: usize, mebibytes: u64) -> Result<()> {
    let entries = (mebibytes << 20) / ENTRY_BYTES as u64;
    let mut logs = Vec::new();
    for (name, contender) in Contender::ALL {
        let folder = tempdir_in(place)?;
        contender.fill(folder.path(), entries)?;
        logs.push((name, (contender, folder)));
    }
    let table = Row::table("wal").with("recovery MiB", mebibytes);
    print(&in_turns(&table, rounds, &logs, |row, (contender, folder)| {
        let (start, cpu) = (Instant::now(), process_cpu_ns());
        let found = contender.recover(folder.path())?;
        let (seconds, cpu) = (start.elapsed().as_secs_f64(), process_cpu_ns() - cpu);
        ensure!(found == entries, "recovered {found} of {entries} entries");
        let rate = row.figure("payload recovered", number(mebibytes << 20) / 1e6 / seconds, "MB/s");
        Ok(vec![rate, row.figure("CPU per entry", cpu / number(entries), "ns")])
    })?)
}
