//! What only our drivers need. This may change in any release.

pub use super::export::Guard;
pub use super::growth::Growth;
pub use super::markers::{Markers, Next, Reason};
pub use super::room::{Admission, Reserve};
pub use super::snapshot_step::{Done, Step, Task, marker};
use super::{Host, HostError};
use crate::ids::{LogIndex, Position, Term};
use crate::machine::Machine;
use crate::store::{LogStore, LogSummary, SnapshotMeta};
use crate::time::Instant;

/// For simulations, whose nodes all belong to one cluster, and whose runs must not depend on a random cluster id.
/// Call it before the first step.
pub fn without_identity<M: Machine, S: LogStore>(host: Host<M, S>) -> Host<M, S> {
    Host { identity: None, watches_identity: false, ..host }
}

/// The position of the last entry that the host has handed out, or that the service had before the start.
pub fn last_applied<M: Machine, S: LogStore>(host: &Host<M, S>) -> Position {
    let (index, log) = (host.applied(), host.store().summary());
    position(&log, index).unwrap_or(Position { index, term: log.base.term })
}

/// The position of an entry, or of the base.
pub fn position(log: &LogSummary, index: LogIndex) -> Option<Position> {
    let (mut end, mut runs) = (log.base, log.runs.iter());
    while end.index < index {
        let run = runs.next()?;
        end = Position { term: run.term, index: end.index.plus(run.count.into()) };
    }
    (index >= log.base.index).then_some(Position { index, ..end })
}

/// Why a node's log, snapshot and state don't belong together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mismatch {
    /// The state or the snapshot ends at this index, and the log that led there is lost.
    LogBehind(LogIndex),
    /// The state and the snapshot end at this index, before the log begins.
    SnapshotMissing(LogIndex),
    /// The state is complete, but only a lost snapshot had the members.
    MembersUnknown,
}

/// Compares the stores before a machine's first step.
///
/// `state` is the last entry that the service has kept by itself.
///
/// # Errors
/// If no crash can have left the stores like that. A state that is ahead is accepted if it `may_be_ahead`.
pub fn check_stores(
    machine: &impl Machine,
    log: &LogSummary,
    snapshot: Option<&SnapshotMeta>,
    state: LogIndex,
    may_be_ahead: bool,
) -> Result<(), Mismatch> {
    let saved = snapshot.map_or(Position::ZERO, |it| it.at);
    let applied = state.max(saved.index);
    let is_lost = is_copy(saved, log) && !machine.is_learner();
    if is_lost || !may_be_ahead && state > saved.index.max(log.last().index) {
        return Err(Mismatch::LogBehind(applied));
    }
    if applied < log.base.index {
        return Err(Mismatch::SnapshotMissing(applied));
    }
    // The entries between an older snapshot and the log may have changed the members.
    let needs_snapshot = || match machine.configuration_at(applied) {
        Some((at, _)) => at.index <= saved.index,
        None => machine.is_learner() || !log.configurations.is_empty(),
    };
    if saved.index < log.base.index && needs_snapshot() { Err(Mismatch::MembersUnknown) } else { Ok(()) }
}

/// Reports a copied snapshot at once, because a peer's frame could give the machine the term whose absence marks the copy.
/// Returns whether the machine accepts it, which it doesn't if the snapshot gives this node a vote.
///
/// # Errors
/// If the store fails.
pub fn accepts_copy<M: Machine, S: LogStore>(
    host: &mut Host<M, S>,
    now: Instant,
    snapshot: Option<&SnapshotMeta>,
) -> Result<bool, HostError> {
    let Some(copy) = snapshot.filter(|it| is_copy(it.at, &host.store().summary())) else { return Ok(true) };
    host.wake(now)?;
    match host.snapshot_stored(now, copy.clone(), copy.len) {
        Err(HostError::Machine(_)) => Ok(false),
        outcome => outcome.map(|()| true),
    }
}

/// A crash can leave the log behind a received snapshot, but the snapshot's term was stored before.
fn is_copy(snapshot: Position, log: &LogSummary) -> bool {
    snapshot.term > Term::ZERO && *log == LogSummary::default()
}

/// How many entries a state that persists itself has applied since the snapshot, and about how many bytes.
/// A restart doesn't replay them, but they count towards the next snapshot.
pub fn unsaved(log: &LogSummary, snapshot: Option<&SnapshotMeta>, state: LogIndex) -> (u64, u64) {
    let mut unsaved = log.clone();
    unsaved.purge(snapshot.map_or(Position::ZERO, |it| it.at));
    unsaved.truncate(state.next());
    (unsaved.last().index.since(unsaved.base.index), unsaved.runs.iter().map(|it| u64::from(it.bytes)).sum())
}
