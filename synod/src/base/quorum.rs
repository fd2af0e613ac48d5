//! Asks a [`QuorumSystem`] about groups of which only the number of replicas is known.

use synod_transport::quorum::{Majority, NodeSet, Phase, QuorumSystem, Verdict};

/// Whether any `count` of so many voters are a majority. A group has at most 64 voters.
pub(crate) fn is_majority(count: usize, voters: usize) -> bool {
    let quorums = Majority::new(NodeSet::first(voters));
    quorums.verdict(Phase::Two, NodeSet::first(count), NodeSet::EMPTY) == Verdict::Won
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_is_more_than_half() {
        for (count, voters) in (0..=64).flat_map(|count| (1..=64).map(move |voters| (count, voters))) {
            assert_eq!(is_majority(count, voters), count > voters - count.min(voters), "{count} of {voters}");
        }
    }
}
