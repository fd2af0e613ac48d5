//! Estimates how many entries fit into a number of bytes, without reading them.

use synod_transport::ids::{LogIndex, Position};
use synod_transport::store::LogSummary;

/// The last of the entries from `first` on that fit into `bytes`, if each costs `overhead` besides its payload.
/// The entry `first` always fits. The entries of a run count as equally long.
pub(super) fn reach(log: &LogSummary, first: LogIndex, bytes: usize, overhead: usize) -> Position {
    let (mut end, mut left) = (log.base, bytes as u64);
    for run in &log.runs {
        let (count, skipped) = (u64::from(run.count), first.since(end.index.next()));
        let cost = (u64::from(run.bytes) / count.max(1) + overhead as u64).max(1);
        let fitting = (left / cost).max(u64::from(end.index < first));
        let taken = count.min(skipped.saturating_add(fitting));
        if taken > 0 {
            end = Position { term: run.term, index: end.index.plus(taken) };
        }
        if taken < count {
            break;
        }
        left = left.saturating_sub(taken.saturating_sub(skipped) * cost);
    }
    end
}
