//! What really happened in a run, and the faults of its databases and wall clocks. A run has one thread.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use anyhow::{Result, anyhow, bail, ensure};
use serde::{Deserialize, Serialize};
use synod_service::TimerId;
use synod_transport::rng::Rng;
use tokio::time::Instant;

use crate::Report;
use crate::history::Events;

/// The default group, and one other.
pub(super) const GROUPS: usize = 2;

thread_local! {
    static ORACLE: RefCell<Oracle> = RefCell::new(Oracle::new(0, false));
}

/// Each alarm has a number of its own.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(super) enum Command {
    Set(u64, Duration),
    Cancel(u64),
    Ring(u64),
}

/// A command that a replica has executed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(super) struct Row {
    pub(super) index: u64,
    pub(super) time: Duration,
    pub(super) command: Command,
    pub(super) timer: Option<TimerId>,
}

pub(super) struct Oracle {
    rng: Rng,
    has_wrong_clocks: bool,
    /// The node that starts next, and those whose databases fail.
    pub(super) starting: usize,
    pub(super) failing: Vec<usize>,
    /// By node and group.
    databases: BTreeMap<(usize, usize), Database>,
    /// The files that contain the database of another group.
    foreign: Vec<PathBuf>,
    /// By group: the longest history of any replica.
    histories: BTreeMap<usize, Vec<Row>>,
    /// By group and number: before when an alarm must not ring.
    deadlines: BTreeMap<(usize, u64), Instant>,
    /// The counters, and the first violation.
    pub(super) events: Events,
}

struct Database {
    file: PathBuf,
    /// Some earlier content of the file.
    earlier: Option<Vec<u8>>,
}

/// What a node reads instead of the right time.
pub(crate) fn wrong_wall_clock(right: Duration) -> Duration {
    Oracle::with(|it| match it.has_wrong_clocks.then(|| it.rng.below(40)) {
        Some(0) => right + Duration::from_secs(1 << it.rng.below(28)),
        Some(1..10) => right.saturating_sub(Duration::from_secs(1 << it.rng.below(32))),
        _ => right,
    })
}

impl Oracle {
    fn new(seed: u64, has_wrong_clocks: bool) -> Self {
        Self {
            rng: Rng::new(!seed),
            has_wrong_clocks,
            starting: 0,
            failing: Vec::new(),
            databases: BTreeMap::new(),
            foreign: Vec::new(),
            histories: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            events: Events::default(),
        }
    }

    pub(super) fn begin(seed: u64) {
        ORACLE.set(Self::new(seed, !seed.is_multiple_of(5)));
    }

    pub(super) fn with<T>(work: impl FnOnce(&mut Self) -> T) -> T {
        ORACLE.with_borrow_mut(work)
    }

    pub(super) fn next_node(&mut self) -> usize {
        self.starting += 1;
        self.starting - 1
    }

    /// Whether the next operation of a node's database fails.
    pub(super) fn fails(&mut self, node: usize) -> bool {
        let fails = self.failing.contains(&node) && self.rng.below(3) > 0;
        if fails {
            self.events.count("failed operations of a database");
        }
        fails
    }

    pub(super) fn opened(&mut self, node: usize, group: usize, file: &Path) {
        self.databases.insert((node, group), Database { file: file.to_owned(), earlier: None });
    }

    pub(super) fn write(&mut self, node: usize, group: usize, file: &Path, bytes: Vec<u8>) -> io::Result<()> {
        fs::write(file, &bytes)?;
        let is_kept = self.rng.below(8) == 0;
        if let Some(database) = self.databases.get_mut(&(node, group)).filter(|it| is_kept && it.file == file)
        {
            database.earlier = Some(bytes);
        }
        Ok(())
    }

    /// Lets the databases of a node that is down lose their latest transactions.
    pub(super) fn rewind_databases(&mut self, node: usize) -> io::Result<()> {
        let mut own = self.databases.range((node, 0)..(node, GROUPS)).filter(|(_, it)| it.file.exists());
        own.try_for_each(|(_, it)| it.earlier.iter().try_for_each(|bytes| fs::write(&it.file, bytes)))
    }

    /// Gives each replica of a node that is down the database of the other group.
    pub(super) fn swap_databases(&mut self, node: usize) -> io::Result<()> {
        let file = |group| self.databases.get(&(node, group)).map(|it| &it.file).filter(|it| it.exists());
        let Some((one, other)) = file(0).zip(file(1)) else { return Ok(()) };
        self.foreign = vec![one.clone(), other.clone()];
        let bytes = fs::read(one)?;
        fs::copy(other, one).and_then(|_| fs::write(other, bytes))
    }

    /// Returns whether there were any.
    pub(super) fn remove_foreign_databases(&mut self) -> io::Result<bool> {
        let files = std::mem::take(&mut self.foreign);
        files.iter().try_for_each(fs::remove_file).map(|()| !files.is_empty())
    }

    pub(super) fn invoke(&mut self, group: usize, command: Command) {
        if let Command::Set(number, delay) = command {
            self.deadlines.insert((group, number), Instant::now() + delay);
        }
    }

    pub(super) fn acknowledge(&mut self, group: usize, command: Command, position: usize) {
        self.events.count("acknowledged commands");
        let row = self.histories.get(&group).and_then(|history| history.get(position));
        self.events.expect(row.is_some_and(|row| row.command == command), || {
            format!("{command:?} was acknowledged at {position}, where group {group} has {row:?}")
        });
    }

    /// A replica has these rows.
    pub(super) fn observe(&mut self, group: usize, rows: &[Row]) {
        let history = self.histories.entry(group).or_default();
        let checked = match rows.split_last() {
            _ if history.starts_with(rows) => return,
            Some((new, earlier)) if earlier == history.as_slice() => {
                history.push(*new);
                self.check(group, earlier, new)
            }
            _ => Err(anyhow!("a replica has another state")),
        };
        if let Err(why) = checked {
            self.events.violate(format!("{why}, in group {group} at {:?}", rows.last()));
        }
    }

    fn check(&mut self, group: usize, earlier: &[Row], new: &Row) -> Result<()> {
        let is_later = earlier.last().is_none_or(|last| last.time <= new.time && last.index < new.index);
        ensure!(is_later, "the time or the index goes back");
        let Command::Ring(number) = new.command else { return Ok(()) };
        self.events.count("fired timers");
        ensure!(is_pending(earlier, number), "a timer fires that has fired already, or was cancelled");
        match self.deadlines.get(&(group, number)).map(|it| it.saturating_duration_since(Instant::now())) {
            Some(Duration::ZERO) => Ok(()),
            early => bail!("a timer fires {early:?} early"),
        }
    }

    /// Fails unless a linearizable read has returned everything, and no timer is left.
    pub(super) fn audit(&mut self, group: usize, rows: &[Row]) -> Result<()> {
        self.observe(group, rows);
        ensure!(self.histories.get(&group).is_none_or(|it| it == rows), "group {group} has lost commands");
        let is_left = |row: &&Row| matches!(row.command, Command::Set(number, _) if is_pending(rows, number));
        rows.iter().find(is_left).map_or(Ok(()), |row| bail!("a timer of group {group} never fires: {row:?}"))
    }

    /// Ends the run.
    pub(super) fn verdict(&mut self, ended: Result<()>) -> Result<Report> {
        let ended_run = std::mem::replace(self, Self::new(0, false));
        ended_run.events.verdict().and(ended)?;
        let mut digest = DefaultHasher::new();
        ended_run.histories.hash(&mut digest);
        Ok(Report { digest: digest.finish(), ..ended_run.events.report() })
    }
}

fn is_pending(rows: &[Row], number: u64) -> bool {
    let about = |row: &&Row| matches!(row.command, Command::Set(it, _) | Command::Cancel(it) | Command::Ring(it) if it == number);
    rows.iter().rfind(about).is_some_and(|row| matches!(row.command, Command::Set(..)))
}
