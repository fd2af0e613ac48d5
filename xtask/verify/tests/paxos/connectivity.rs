//! Multi-Paxos recovers when some links break for good.

use synod_transport::replication::Config;
use synod_verify::paxos::connectivity::{ELECTION_TIMEOUT, Failure, recovery, simulate_all};

#[test]
fn clusters_with_broken_links_recover_within_four_election_timeouts() {
    assert_eq!(simulate_all(0..150).map(|seen| seen.values().sum()), Ok(150_u64));
}

#[test]
fn clusters_that_do_not_recover_are_noticed() {
    let unchecked = |config| Config { check_quorum: false, ..config };
    let passive = |config| Config { auto_campaign: false, ..config };
    // The old leader stays, nobody replaces it, or two leaders keep replacing each other.
    for outcome in [
        recovery(0, Failure::QuorumLoss, unchecked),
        recovery(0, Failure::ConstrainedElection, passive),
        recovery(0, Failure::Chained, unchecked),
    ] {
        match outcome {
            Ok(time) => assert!(time > 4 * ELECTION_TIMEOUT, "{time:?}"),
            Err(error) => assert_eq!(error.to_string(), "there is no lasting leader"),
        }
    }
}
