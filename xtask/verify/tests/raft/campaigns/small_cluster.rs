//! All states of small clusters.

use std::sync::atomic::{AtomicU64, Ordering};

use synod_sim::explorer::cluster::{Bounds, Cause};
use synod_sim::explorer::{End, Explorer};
use synod_transport::ids::LogIndex;
use synod_transport::machine::Role;
use synod_transport::quorum::NodeSet;
use synod_transport::trace;
use synod_verify::raft::small_cluster::{Explored, Setup, cluster, explore, setup_for};
use synod_verify::raft::{Fault, LogState};

fn visit(setup: &Setup, threads: usize) -> Explored {
    let explored = explore(setup, threads, |_| {}).unwrap();
    assert_eq!(explored.broken(), None, "{setup:?}");
    assert!(explored.report.holds());
    explored
}

/// Plants a fault in its own setup.
fn plant(fault: Fault, threads: usize) -> Explored {
    explore(&setup_for(fault), threads, |_| {}).unwrap()
}

/// One term, one crash, and three possible candidates. The model checker of the specification finds the same number of
/// states.
fn one_term() -> Setup {
    let tiny = Setup::tiny();
    let campaigners = NodeSet::first(3);
    Setup { bounds: Bounds { max_term: 1, max_log: 1, crashes: 1, campaigners, ..tiny.bounds }, ..tiny }
}

#[test]
fn there_are_as_many_states_as_in_the_specification() {
    // The numbers for raft/spec/Raft.tla with the same bounds.
    let two = NodeSet::first(2);
    let election = Bounds { crashes: 0, campaigners: two, ..one_term().bounds };
    assert_eq!(visit(&Setup { bounds: election, ..one_term() }, 1).report.states, 590);
    assert_eq!(visit(&one_term(), 1).report.states, 7276);
}

#[test]
fn the_number_of_states_does_not_depend_on_the_number_of_threads() {
    let [one, two] = [1, 2].map(|threads| visit(&Setup::tiny(), threads));
    assert_eq!(one.report.states, 6879);
    assert_eq!((one.report.states, one.report.edges), (two.report.states, two.report.edges));
    assert_eq!((one.report.depth, one.report.terminal), (two.report.depth, two.report.terminal));
    assert_eq!(one.cluster.tables(), two.cluster.tables());
}

#[test]
fn symmetry_skips_only_states_with_other_names() {
    for setup in [one_term(), Setup::tiny()] {
        let all = visit(&setup, 1).report;
        let cluster = cluster(&setup).unwrap();
        let orbits = AtomicU64::new(0);
        let count = |state: &_| {
            orbits.fetch_add(cluster.orbit(state) as u64, Ordering::Relaxed);
        };
        let some = Explorer::new(&cluster).symmetric().on_state(count).run().unwrap();
        assert!(some.states < all.states);
        assert_eq!(orbits.into_inner(), all.states);
        assert_eq!(some.depth, all.depth);
    }
}

#[test]
fn every_interesting_event_occurs() {
    let setup = Setup { symmetric: true, ..Setup::spec() };
    let bounds = Bounds { crashes: 1, proposals: 0, ..setup.bounds };
    let explored = visit(&Setup { bounds, ..setup }, 2);
    assert_eq!(explored.unseen(), ["a read is answered"]);
    let bounds = Bounds { reads: 1, proposals: 0, max_term: 1, ..setup.bounds };
    let explored = visit(&Setup { bounds, ..setup }, 1);
    assert!(!explored.unseen().contains(&"a read is answered"));
}

#[test]
fn a_network_that_never_delivers_elects_nobody() {
    let tiny = Setup::tiny();
    let explored = visit(&Setup { bounds: Bounds { in_flight: 0, ..tiny.bounds }, ..tiny }, 1);
    assert!(explored.unseen().contains(&"a leader is elected"), "{:?}", explored.unseen());
}

#[test]
fn without_loss_a_message_waits_for_room_in_the_network() {
    let tiny = Setup::tiny();
    let full = Bounds { loss: false, in_flight: 1, ..tiny.bounds };
    let explored = visit(&Setup { bounds: full, ..tiny }, 1);
    // A candidate sends two requests, and there's room for only one.
    assert!(explored.unseen().contains(&"a leader is elected"));
    let large = Bounds { in_flight: 4, max_term: 1, max_log: 1, campaigners: NodeSet::first(1), ..full };
    let explored = visit(&Setup { bounds: large, ..tiny }, 1);
    assert!(!explored.unseen().contains(&"an entry is committed"));
}

#[test]
fn raft_s01_a_node_votes_twice_if_the_vote_is_not_written() {
    let explored = plant(Fault::VoteNotPersisted, 1);
    let (length, violation) = explored.found().expect("found");
    assert_eq!((violation.invariant, length), ("election safety", 9));
    let path = explored.counterexample().unwrap();
    assert!(path.steps.iter().any(|(action, _)| matches!(action.cause, Cause::Crash(_))));
    // Without crashes, no vote is forgotten.
    let setup = setup_for(Fault::VoteNotPersisted);
    let no_crashes = Setup { bounds: Bounds { crashes: 0, ..setup.bounds }, ..setup };
    assert_eq!(explore(&no_crashes, 1, |_| {}).unwrap().broken(), None);
}

#[test]
fn the_shortest_counterexamples_have_a_known_length() {
    let lengths = [
        (Fault::AckBeforeSync, 8, "committed is durable"),
        (Fault::SelfAckBeforeSync, 8, "committed is durable"),
        (Fault::DenialCountsAsVote, 9, "election safety"),
        (Fault::IgnoreLogInVote, 14, "leader completeness"),
        (Fault::ForgetVote, 13, "election safety"),
        (Fault::CommitBeyondMatch, 17, "state machine safety"),
        (Fault::ReadWithoutQuorum, 15, "read freshness"),
        (Fault::ReadBeforeOwnCommit, 17, "read freshness"),
        (Fault::StaleDurableIndex, 16, "committed is durable"),
        (Fault::SkipPreviousCheck, 18, "log matching"),
        (Fault::TruncateUnconditionally, 16, "committed is durable"),
        (Fault::CountDuplicateVotes, 14, "election safety"),
        (Fault::ReuseReadToken, 27, "read freshness"),
        (Fault::HintCountsAsMatch, 17, "committed is durable"),
        (Fault::LeaderTruncates, 17, "leader append-only"),
        (Fault::TermNotPersisted, 7, "machine"),
        (Fault::OldAcknowledgementCounts, 15, "committed is durable"),
        (Fault::QuorumOffByOne, 6, "committed is durable"),
    ];
    for (fault, length, invariant) in lengths {
        let found = plant(fault, 2).found().map(|(length, violation)| (length, violation.invariant));
        assert_eq!(found, Some((length, invariant)), "{}", fault.name());
    }
}

#[test]
fn without_faults_the_same_setups_violate_nothing() {
    // Setups with three or four terms take too long for a test.
    for fault in Fault::ALL.iter().filter(|fault| setup_for(**fault).bounds.max_term <= 2) {
        visit(&setup_for(*fault).with(None), 2);
    }
}

#[test]
fn a_counterexample_can_be_described_and_saved() {
    let explored = plant(Fault::DenialCountsAsVote, 1);
    let path = explored.counterexample().unwrap();
    let text = explored.cluster.describe(path);
    assert!(text.contains("n1 times out") || text.contains("n2 times out"), "{text}");
    assert!(text.contains("election safety"), "{text}");
    let mut file = Vec::new();
    explored.cluster.write_trace(path, &mut file).unwrap();
    let lines: Vec<_> = trace::read(file.as_slice()).collect::<Result<_, _>>().unwrap();
    let count = |event: &str| lines.iter().filter(|line| line.event == event).count();
    assert_eq!(count("Ready"), path.steps.len());
    assert_eq!((count("Broken"), count("Timeout")), (1, 2));
}

#[test]
fn a_limit_on_the_number_of_states_leaves_the_verdict_open() {
    let explored = explore(&Setup { max_states: 500, ..Setup::tiny() }, 1, |_| {}).unwrap();
    assert_eq!((explored.report.end, explored.report.states), (End::MaxStates, 500));
    assert!(!explored.report.holds());
}

#[test]
fn steps_and_states_can_be_inspected() {
    let setup = Setup::tiny();
    let cluster = cluster(&setup).unwrap();
    let seen = AtomicU64::new(0);
    let look = |before: &_, action: &_, after: &_| {
        let (from, to) = (cluster.state_details(before).unwrap(), cluster.state_details(after).unwrap());
        let told = cluster.step_details(before, action).unwrap();
        let slot = usize::from(u8::try_from(told.node.get()).unwrap()) - 1;
        assert_eq!((&from.nodes[slot], &to.nodes[slot]), (&told.before, &told.after));
        assert!((0..3).filter(|other| *other != slot).all(|other| from.nodes[other] == to.nodes[other]));
        let entered = told.sends.iter().filter(|(_, entered)| *entered).count();
        let left = usize::from(told.delivered.is_some() && !told.repeated);
        assert_eq!(to.network.len(), from.network.len() - left + entered);
        for node in to.nodes {
            let stored = node.current().unwrap();
            assert_eq!(stored.last(), node.machine.log().last());
            assert!(node.machine.role() != Role::Leader || stored.last().index > LogIndex::ZERO);
        }
        seen.fetch_add(1, Ordering::Relaxed);
    };
    let report = Explorer::new(&cluster).on_edge(look).run().unwrap();
    assert_eq!(seen.into_inner(), report.edges);
}

/// A small mistake in a rule may violate nothing, but it changes the number of reachable states.
#[test]
fn the_number_of_reachable_states_has_not_changed() {
    for (setup, states) in [(Setup::spec(), 151_541), (Setup::ci(), 1_398_865)] {
        let explored = explore(&setup, 2, |_| {}).unwrap();
        assert!(explored.report.holds());
        assert_eq!(explored.report.states, states);
    }
}

#[test]
fn reads_and_several_pending_writes_violate_nothing() {
    let mut reads = Setup { symmetric: true, ..Setup::spec() };
    (reads.bounds.reads, reads.bounds.crashes) = (1, 0);
    let mut writes = Setup { symmetric: true, ..Setup::spec() };
    (writes.bounds.unsynced, writes.bounds.sealed, writes.bounds.max_term) = (2, 3, 1);
    writes.bounds.crashes = 1;
    for setup in [reads, writes] {
        let explored = explore(&setup, 2, |_| {}).unwrap();
        assert!(explored.report.holds(), "{:?}", explored.broken());
        assert!(explored.report.states > 4_000, "{}", explored.report.states);
        println!("{} states", explored.report.states);
    }
}
