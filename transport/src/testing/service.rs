//! The conformance suite for every [`Service`].
//!
//! ```
//! # use synod_transport::{log::Entry, service::Service, store::StoreError};
//! # struct Sum(usize);
//! # impl Service for Sum {
//! #     fn apply(&mut self, commands: &[Entry], out: &mut Vec<bytes::Bytes>) -> Result<(), StoreError> {
//! #         self.0 += commands.len();
//! #         Ok(out.extend(commands.iter().map(|it| it.payload.clone())))
//! #     }
//! #     fn applied(&self) -> synod_transport::ids::LogIndex { Default::default() }
//! # }
//! use synod_transport::testing::service;
//!
//! service::check(|_| Ok::<_, String>(Sum(0)), |number| format!("add {number}"), |sum| sum.0).unwrap();
//! ```
//!
//! One replica applies the commands one by one. Others get them in batches, restart or restore snapshots, and
//! must reach the same replies and states. The bytes of snapshots are never compared.
//!
//! All replicas run in one process, and no call is interrupted. So the suite can't find a dependence on the
//! host or the date, a missing sync, or a state and its index that are stored in two transactions.

use std::fmt::{Debug, Display};
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;

use super::support::{Directory, Outcome, Violation, ensure, open_in, rule, same};
use crate::host::saving;
use crate::ids::{LogIndex, Position};
use crate::log::{Entry, EntryKind};
use crate::service::Service;
use crate::store::{MemSnapshotStore, SnapshotMeta, StoreError};

/// Which optional parts of the trait the suite found and tested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Coverage {
    /// The service takes snapshots.
    pub snapshots: bool,
    /// The service kept some commands when it was reopened.
    pub persistence: bool,
    /// The service [is its own snapshot](Service::sync_as_snapshot).
    pub syncs: bool,
}

/// Runs the suite.
///
/// - `open` opens a service in a directory, which is empty at first. A service in memory ignores it.
/// - `command` returns the commands 0 to 39. At least one in every ten must change the state. Let late
///   commands use some new keys: a replica applies only the last ten, and a restore must remove their keys.
/// - `state` reads everything that must be equal on all replicas.
///
/// # Errors
/// The first [`Violation`].
pub fn check<V: Service, E: Display, C: Into<Bytes>, T: PartialEq + Debug>(
    open: impl Fn(&Path) -> Result<V, E>,
    mut command: impl FnMut(u64) -> C,
    state: impl Fn(&V) -> T,
) -> Result<Coverage, Violation> {
    let indexes = RUNS.iter().flat_map(|(first, step)| (0..RUN as u64).map(move |at| first + at * step));
    let log = indexes.zip(0..).map(|(index, number)| Entry {
        position: Position::new(1 + number / 7, index),
        kind: EntryKind::Command,
        payload: command(number).into(),
    });
    let open = &|directory: &Directory| open_in(&directory.0, &open);
    let mut it = Suite { open, state: &state, log: log.collect(), replies: Vec::new(), states: Vec::new() };
    rule("commands take effect and get one reply, also after gaps and at large indexes", it.record())?;
    rule("replicas are deterministic", it.in_batches(1))?;
    rule("batching changes nothing", it.in_batches(7).and_then(|()| it.in_batches(ALL)))?;
    let persistence = rule("`applied` matches the state after reopening", it.restarts())?;
    let syncs = rule("synced commands survive reopening", it.syncs(None))?;
    let Some(snapshot) = rule("a snapshot can be written", it.snapshot(HALF))? else {
        return Ok(Coverage { snapshots: false, persistence, syncs });
    };
    rule("a snapshot has the whole state", it.restore(&snapshot, 0..0, false))?;
    for before in [0..RUN, ALL - RUN..ALL] {
        rule("a restore replaces the state", it.restore(&snapshot, before, false))?;
    }
    rule("`applied` matches the state after a restore", it.restore(&snapshot, 0..RUN, true))?;
    rule("a synced restore survives reopening", it.syncs(Some(&snapshot)))?;
    let late = it.snapshot(ALL).and_then(|late| it.restore(&late.ok_or("no second snapshot")?, 0..0, false));
    rule("later commands don't change a frozen snapshot", late)?;
    Ok(Coverage { snapshots: true, persistence, syncs })
}

/// The first index of each run of commands, and the distance between its indexes. A service doesn't see blank
/// entries and configurations, and a recovered cluster continues near 1.8e15.
const RUNS: [(u64, u64); 4] = [(1, 1), (245, 3), (1 << 32, 1), (1_800_000_000_000_000, 2)];
const RUN: usize = 10;
const ALL: usize = RUNS.len() * RUN;
/// The number of commands in a snapshot: just over half, so that its index is large.
const HALF: usize = ALL / 2 + 3;

struct Suite<'a, V, T> {
    open: &'a dyn Fn(&Directory) -> Outcome<V>,
    state: &'a dyn Fn(&V) -> T,
    log: Vec<Entry>,
    /// The first replica's reply to each command.
    replies: Vec<Bytes>,
    /// The first replica's state after 0, 1, 2, … commands.
    states: Vec<T>,
}

#[expect(clippy::indexing_slicing, reason = "the ranges lie within `ALL`")]
impl<V: Service, T: PartialEq + Debug> Suite<'_, V, T> {
    fn record(&mut self) -> Outcome {
        let (_directory, mut service) = self.create()?;
        self.states.push((self.state)(&service));
        for run in self.log.chunks(RUN) {
            let mut has_changed = false;
            for command in run.chunks(1) {
                self.replies.extend(apply(&mut service, command)?);
                let state = (self.state)(&service);
                has_changed |= self.states.last() != Some(&state);
                self.states.push(state);
            }
            let first = run[0].position.index.get();
            ensure(has_changed, format_args!("{RUN} commands from index {first} didn't change the state"))?;
        }
        Ok(())
    }

    fn in_batches(&self, len: usize) -> Outcome {
        let (_directory, mut service) = self.create()?;
        (0..ALL).step_by(len).try_for_each(|from| self.advance(&mut service, from..ALL.min(from + len)))
    }

    /// Returns whether any command survived.
    fn restarts(&self) -> Outcome<bool> {
        let (directory, mut service) = self.create()?;
        let mut kept = 0;
        for count in (0..=ALL).step_by(5) {
            self.advance(&mut service, kept..count)?;
            (service, kept) = self.reopen(service, &directory, count)?;
        }
        Ok(kept > 0)
    }

    /// Syncs a replica that has `HALF` commands, from the log or from the snapshot. Returns whether the service syncs.
    fn syncs(&self, snapshot: Option<&MemSnapshotStore>) -> Outcome<bool> {
        let (directory, mut service) = self.create()?;
        match snapshot {
            Some(snapshot) => saving::restore(&mut service, LogIndex::ZERO, snapshot).map(drop)?,
            None => self.advance(&mut service, 0..HALF)?,
        }
        let Some(synced) = service.sync_as_snapshot()? else { return Ok(false) };
        let applied = self.reopen(service, &directory, HALF)?.0.applied();
        let lost = format_args!("`sync_as_snapshot` has returned {synced:?}, but `applied` is {applied:?}");
        ensure(synced <= applied, lost).map(|()| true)
    }

    /// Freezes the state after `HALF` commands, and writes it out after `count` commands.
    fn snapshot(&self, count: usize) -> Outcome<Option<MemSnapshotStore>> {
        let (_directory, mut service) = self.create()?;
        self.advance(&mut service, 0..HALF)?;
        let frozen = match service.snapshot() {
            Err(StoreError::Misuse(_)) => return Ok(None),
            frozen => frozen?,
        };
        self.advance(&mut service, HALF..count)?;
        let meta = SnapshotMeta { at: self.log[HALF - 1].position, ..SnapshotMeta::default() };
        let mut store = MemSnapshotStore::new(u64::MAX);
        saving::save(&mut store, meta, frozen)?;
        Ok(Some(store))
    }

    /// Restores a replica that has applied the commands `before`, and lets it finish the log.
    fn restore(&self, snapshot: &MemSnapshotStore, before: Range<usize>, reopens: bool) -> Outcome {
        let (directory, mut service) = self.create()?;
        // These commands get the first indexes, because drivers restore only snapshots that are ahead.
        for (early, command) in self.log.iter().zip(&self.log[before]) {
            apply(&mut service, &[Entry { position: early.position, ..command.clone() }])?;
        }
        saving::restore(&mut service, LogIndex::ZERO, snapshot)?;
        same("the restored state", &(self.state)(&service), &self.states[HALF])?;
        let mut kept = HALF;
        if reopens {
            (service, kept) = self.reopen(service, &directory, HALF)?;
        }
        self.advance(&mut service, kept..ALL)
    }

    fn create(&self) -> Outcome<(Directory, V)> {
        let directory = Directory::new()?;
        let service = (self.open)(&directory)?;
        Ok((directory, service))
    }

    /// Restarts a replica that has applied `count` commands. Also returns how many it has kept.
    fn reopen(&self, service: V, directory: &Directory, count: usize) -> Outcome<(V, usize)> {
        drop(service);
        let service = (self.open)(directory)?;
        let applied = service.applied();
        let last = self.log[..count].last().map_or(LogIndex::ZERO, |it| it.position.index);
        ensure(applied <= last, format_args!("`applied` is {applied:?}, but the log ends at {last:?}"))?;
        let kept = self.log.partition_point(|it| it.position.index <= applied);
        same(format_args!("the state at {applied:?}"), &(self.state)(&service), &self.states[kept])?;
        Ok((service, kept))
    }

    /// Applies one batch, and compares the replica with the first one.
    fn advance(&self, service: &mut V, batch: Range<usize>) -> Outcome {
        let count = batch.end;
        for (reply, number) in apply(service, &self.log[batch.clone()])?.iter().zip(batch) {
            same(format_args!("the reply to command {number}"), reply, &self.replies[number])?;
        }
        same(format_args!("the state after {count} commands"), &(self.state)(service), &self.states[count])
    }
}

fn apply(service: &mut impl Service, commands: &[Entry]) -> Outcome<Vec<Bytes>> {
    let mut replies = Vec::new();
    if !commands.is_empty() {
        service.apply(commands, &mut replies)?;
    }
    same("the number of replies", &replies.len(), &commands.len())?;
    Ok(replies)
}
