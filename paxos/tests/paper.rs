//! One test for each rule of "Paxos Made Simple" (Lamport, 2001), and for bugs that real systems had. `xtask/verify` runs them against planted
//! faults, too.
//!
//! - S1: an acceptor accepts a ballot without promising it (scylladb 6139). See `accepting_is_a_promise`.
//! - S2: a proposal needs another round trip although its ballot is high enough (MyPaxos 19). See
//!   `an_acceptor_keeps_its_promise`.
//! - S3: promises for an earlier ballot count (MyPaxos 18). See `a_proposer_waits_for_a_quorum_of_its_own_ballot`.
//! - S4: a ballot is used again after a restart (phxpaxos 145). See `a_ballot_is_never_used_again`.
//! - S5: an acceptor continues without its disk (atlasdb 1508). See `a_node_without_its_log_promises_nothing`,
//!   `paxos_s05_*`, the model `paxos-fault-wipe`.
//! - S6: one rejection ends an attempt that others support (paxoskv 26). See `one_rejection_does_not_end_an_attempt`.
//! - S8: an answer counts twice. See `a_proposer_waits_for_a_quorum_of_its_own_ballot`,
//!   `a_value_is_chosen_by_votes_for_one_proposal`.
//! - S9: quorums without a common node. See `quorums_without_a_common_acceptor_are_refused`.
//! - S10: Raft uses quorums with which a term could have two leaders. `two_winners_of_a_round_choose_one_value` shows
//!   that Paxos can use them. See also `quorums_that_could_elect_two_leaders_are_rejected` in `synod-raft`.

use synod_membership::quorum::{Expression, Flexible};
use synod_paxos::single::{Acceptor, Choice, Learner, Promise, Proposal, Proposer, Rejected, choose};
use synod_transport::ids::{Ballot, NodeId};
use synod_transport::quorum::{Majority, NodeSet, QuorumSystem};
use synod_transport::store::{Receipt, Sealed};

const THREE: Majority = Majority::new(NodeSet::first(3));

/// The first ballot of a node in this round.
fn ballot(round: u32, node: u64) -> Ballot {
    (0..round).fold(Ballot::ZERO, |ballot, _| ballot.next(NodeId::new(node)).unwrap())
}

fn proposal(round: u32, value: char) -> Proposal<char> {
    Proposal { ballot: ballot(round, 1), value }
}

/// Stores the acceptor, and returns its answer.
fn store<T: std::fmt::Debug>(acceptor: &Acceptor<char>, answer: Sealed<T>) -> T {
    answer.open(&Receipt::attest(acceptor.last_write())).unwrap()
}

fn promise(round: u32, accepted: Option<Proposal<char>>) -> Promise<char> {
    Promise { ballot: ballot(round, 1), accepted }
}

/// P1: an acceptor must accept the first proposal that it receives.
#[test]
pub(crate) fn the_first_proposal_is_accepted() {
    let mut acceptor = Acceptor::default();
    let answer = acceptor.accept(proposal(3, 'x')).unwrap();
    assert_eq!(store(&acceptor, answer), proposal(3, 'x'));
    assert_eq!(acceptor.accepted(), Some(&proposal(3, 'x')));
}

/// P1a: it accepts a proposal unless it has promised a higher ballot.
#[test]
pub(crate) fn an_acceptor_keeps_its_promise() {
    let mut acceptor = Acceptor::default();
    let answer = acceptor.prepare(ballot(2, 1)).unwrap();
    assert_eq!(store(&acceptor, answer), promise(2, None));
    let rejected = Rejected { promised: ballot(2, 1) };
    assert_eq!(acceptor.accept(proposal(1, 'x')).unwrap_err(), rejected);
    assert_eq!(acceptor.prepare(ballot(1, 2)).unwrap_err(), rejected);
    assert!(acceptor.accept(proposal(2, 'y')).is_ok() && acceptor.accept(proposal(3, 'y')).is_ok());
}

/// S1: whoever accepts a proposal also promises its ballot, even if nobody has asked for that.
#[test]
pub(crate) fn accepting_is_a_promise() {
    let mut acceptor = Acceptor::default();
    acceptor.accept(proposal(2, 'x')).unwrap();
    assert_eq!(acceptor.promised(), ballot(2, 1));
    assert!(acceptor.accept(proposal(1, 'y')).is_err());
}

/// Section 2.2: a promise contains the proposal with the highest ballot that the acceptor has accepted.
#[test]
pub(crate) fn a_promise_tells_what_was_accepted_last() {
    let mut acceptor = Acceptor::default();
    acceptor.accept(proposal(1, 'x')).unwrap();
    acceptor.accept(proposal(2, 'y')).unwrap();
    let answer = acceptor.prepare(ballot(3, 1)).unwrap();
    assert_eq!(store(&acceptor, answer), promise(3, Some(proposal(2, 'y'))));
}

/// Section 2.5: an acceptor records its answer before it sends it. After a restart, it continues with that.
#[test]
pub(crate) fn an_answer_waits_until_the_acceptor_is_stored() {
    let mut acceptor = Acceptor::default();
    let before = Receipt::attest(acceptor.last_write());
    let answer = acceptor.prepare(ballot(1, 1)).unwrap().open(&before).unwrap_err();
    store(&acceptor, answer);
    let before = Receipt::attest(acceptor.last_write());
    let answer = acceptor.accept(proposal(1, 'x')).unwrap().open(&before).unwrap_err();
    store(&acceptor, answer);
    let restarted = Acceptor::restore(acceptor.promised(), acceptor.accepted().cloned());
    assert_eq!((restarted.promised(), restarted.accepted()), (ballot(1, 1), Some(&proposal(1, 'x'))));
}

/// Section 2.5, S4: no two proposals have the same ballot, also if a proposer restarts before anybody has heard of its attempt.
#[test]
pub(crate) fn a_ballot_is_never_used_again() {
    let (mut acceptor, node) = (Acceptor::<char>::default(), NodeId::new(7));
    let mut latest = Ballot::ZERO;
    for above in [Ballot::ZERO, Ballot::ZERO, ballot(9, 2), Ballot::ZERO] {
        let begun = acceptor.begin(node, above).unwrap();
        let next = store(&acceptor, begun).ballot;
        assert!(next > latest && next > above, "{next:?} after {latest:?}");
        assert_eq!(next.node(), node);
        latest = next;
        acceptor = Acceptor::restore(acceptor.promised(), None);
    }
}

/// Phase 2a: a proposer needs promises from a quorum. Repeated ones and those for other ballots don't count (S3, S8).
#[test]
pub(crate) fn a_proposer_waits_for_a_quorum_of_its_own_ballot() {
    let mut proposer = Proposer::new(THREE, ballot(2, 1), 'x');
    assert_eq!(proposer.on_promise(0, promise(2, None)), None);
    assert_eq!(proposer.on_promise(0, promise(2, None)), None);
    assert_eq!(proposer.on_promise(1, promise(1, None)), None);
    // S6: that another acceptor has rejected the ballot changes nothing.
    assert_eq!(proposer.on_promise(2, promise(2, None)), Some(&proposal(2, 'x')));
}

/// P2c: a proposer must propose the value of the latest proposal among its promises. It is free only if there is none.
#[test]
pub(crate) fn the_latest_accepted_value_must_be_proposed() {
    let earlier = (0, promise(5, Some(proposal(1, 'x'))));
    let later = (2, promise(5, Some(proposal(3, 'y'))));
    let nothing = (1, promise(5, None));
    assert_eq!(choose(&THREE, std::slice::from_ref(&later)), Choice::Pending);
    assert_eq!(choose(&THREE, &[nothing.clone(), (0, promise(5, None))]), Choice::Free);
    assert_eq!(choose(&THREE, &[earlier.clone(), nothing]), Choice::Forced('x'));
    assert_eq!(choose(&THREE, &[earlier.clone(), later.clone()]), Choice::Forced('y'));
    assert_eq!(choose(&THREE, &[later, earlier]), Choice::Forced('y'));
}

/// Section 2.3: a value is chosen once a quorum has accepted the same proposal. The same value with different ballots isn't enough.
#[test]
pub(crate) fn a_value_is_chosen_by_votes_for_one_proposal() {
    let mut learner = Learner::new(THREE);
    assert_eq!(learner.on_accepted(0, proposal(1, 'x')), None);
    assert_eq!(learner.on_accepted(0, proposal(1, 'x')), None);
    assert_eq!(learner.on_accepted(1, proposal(2, 'y')), None);
    assert_eq!(learner.on_accepted(2, proposal(2, 'y')), Some('y'));
    for round in 3..200 {
        assert_eq!(learner.on_accepted(0, proposal(round, 'y')), None);
    }
}

/// S6: one acceptor rejects a ballot, but the other two are enough to choose its value.
#[test]
fn one_rejection_does_not_end_an_attempt() {
    let (mut proposer, mut learner) = (Proposer::new(THREE, ballot(1, 1), 'x'), Learner::new(THREE));
    let mut acceptors =
        [Ballot::ZERO, ballot(2, 2), Ballot::ZERO].map(|promised| Acceptor::restore(promised, None));
    let proposed = [0, 1, 2].map(|at| {
        let answer = acceptors[at].prepare(ballot(1, 1))?;
        Ok(proposer.on_promise(at, store(&acceptors[at], answer)).cloned())
    });
    assert_eq!(proposed, [Ok(None), Err(Rejected { promised: ballot(2, 2) }), Ok(Some(proposal(1, 'x')))]);
    assert_eq!(offer(&mut acceptors, &proposal(1, 'x'), &mut learner), Some('x'));
}

/// S9: if one row could promise while the other one accepts, they would choose two values. Rows and columns always meet.
#[test]
fn quorums_without_a_common_acceptor_are_refused() {
    let any_of = |sets: [[usize; 2]; 2]| Expression::any(sets.map(Expression::all));
    let (rows, columns) = (any_of([[0, 1], [2, 3]]), any_of([[0, 2], [1, 3]]));
    assert!(Flexible::new(rows.clone(), rows.clone()).is_err());
    assert!(Flexible::new(rows, columns).is_ok());
}

/// S10: one of two acceptors promises, and both accept. So two proposers can win the same round. That would break Raft, but ballots also
/// contain the node.
#[test]
fn two_winners_of_a_round_choose_one_value() {
    let quorums = Flexible::threshold(0..2, 1, 2).unwrap();
    let mut acceptors = [Acceptor::default(), Acceptor::default()];
    let proposals = [(0, ballot(1, 1), 'x'), (1, ballot(1, 2), 'y')].map(|(at, ballot, wish)| {
        let answer = acceptors[at].prepare(ballot).unwrap();
        Proposer::new(quorums.clone(), ballot, wish)
            .on_promise(at, store(&acceptors[at], answer))
            .cloned()
            .unwrap()
    });
    let mut learner = Learner::new(quorums);
    assert_eq!(proposals.map(|proposal| offer(&mut acceptors, &proposal, &mut learner)), [None, Some('y')]);
}

/// Sends a proposal to all acceptors, and returns what is chosen.
fn offer(
    acceptors: &mut [Acceptor<char>],
    proposal: &Proposal<char>,
    learner: &mut Learner<char, impl QuorumSystem>,
) -> Option<char> {
    acceptors.iter_mut().enumerate().find_map(|(at, acceptor)| {
        let answer = acceptor.accept(proposal.clone()).ok()?;
        learner.on_accepted(at, store(acceptor, answer))
    })
}
