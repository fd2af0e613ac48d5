//! Whole logs: the ballot of every entry from index 1 on, even if a node has purged it.

use synod_transport::ids::LogIndex;
use synod_transport::replication::TermLog;

/// The number of entries.
pub(super) fn len(log: &TermLog) -> u64 {
    log.last().index.get()
}

/// The ballot of an entry, or zero if the log is shorter.
pub(super) fn ballot_at(log: &TermLog, index: u64) -> u64 {
    log.term_at(LogIndex::new(index)).unwrap_or_default().get()
}

/// The first entries.
pub(super) fn prefix(log: &TermLog, length: u64) -> TermLog {
    let mut prefix = log.clone();
    prefix.truncate(LogIndex::new(length).next());
    prefix
}

/// The index of the last entry of each ballot.
pub(super) fn run_ends(log: &TermLog) -> impl Iterator<Item = u64> {
    log.runs().scan(0_u64, |end, (_, count)| {
        *end = end.saturating_add(count);
        Some(*end)
    })
}

/// The length of the longest common prefix.
pub(super) fn shared(one: &TermLog, other: &TermLog) -> u64 {
    let mut shared = 0;
    for (end, other_end) in run_ends(one).zip(run_ends(other)) {
        if ballot_at(one, end) != ballot_at(other, other_end) {
            break;
        }
        shared = end.min(other_end);
        if end != other_end {
            break;
        }
    }
    shared
}
