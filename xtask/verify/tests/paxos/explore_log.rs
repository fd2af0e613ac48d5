//! The exploration of Multi-Paxos finds planted faults.

use synod_verify::paxos::Fault;
use synod_verify::paxos::explore_log::{THREE_LEADERS, TWO_LEADERS, explore};

/// `cargo xtask explore paxos` runs both models without a fault.
#[test]
fn faults_lose_a_decision_or_stop_a_node() {
    let (lost, stopped) = ("but a leader may adopt", "failed: Some");
    for (fault, constants, expected) in [
        (Fault::KeepOwnLog, TWO_LEADERS, lost),
        (Fault::LeadWithoutQuorum, TWO_LEADERS, lost),
        (Fault::AcceptOldLeader, TWO_LEADERS, lost),
        (Fault::AcceptGap, TWO_LEADERS, lost),
        (Fault::AcceptWithoutRaising, TWO_LEADERS, stopped),
        (Fault::ForgetPromise, TWO_LEADERS, stopped),
        (Fault::AdoptLongest, THREE_LEADERS, lost),
        (Fault::DecideOldEntries, THREE_LEADERS, lost),
    ] {
        let found = explore(constants, Some(fault));
        assert!(found.as_ref().is_err_and(|path| path.contains(expected)), "{fault:?}: {found:?}");
    }
}
