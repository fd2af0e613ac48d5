//! Scenarios of configuration changes that no guard is needed for, plans, and the format of configurations.

mod plans;

use proptest::prelude::*;
use synod_membership::configuration::{
    Change, ChangeError, Configuration, History, Member, Request, Seat, StoreId,
};
use synod_transport::ids::{LogIndex, Position};
use synod_transport::machine::Message;
use synod_transport::quorum::{ConfigurationHistory, NodeSet, Phase, QuorumSystem, Verdict};
use synod_transport::wire::{Reader, Writer};

use crate::rules::configuration::{Leader, add, address, configuration, node, voters};

/// Raft asks every node for its vote. What belongs here is that the candidate's configuration decides whose vote counts, and
/// not what the voter knows about itself.
#[test]
fn c06_a_voter_that_thinks_it_is_a_learner_counts() {
    let voter = Leader::of(1..=3, [4]);
    let mut candidate = voter.clone();
    candidate.change(Change::Promote(node(4))).unwrap();
    assert!(!voter.history.latest().1.votes(node(4)));
    assert!(candidate.decide(&[1, 2, 4]));
}

/// Raft counts again whenever the configuration changes. What belongs here is that the votes of former members don't count.
#[test]
fn c07_votes_of_removed_members_are_dropped() {
    let mut leader = Leader::of(1..=4, []);
    let votes = [1, 2, 4];
    assert!(leader.decide(&votes));
    leader.complete(Change::Demote(node(4))).unwrap();
    leader.complete(Change::RemoveLearner(node(4))).unwrap();
    leader.complete(Change::Demote(node(2))).unwrap();
    assert!(!leader.decide(&votes), "only 1 still votes, and 3 did not answer");
}

/// Raft ignores elections of nodes that it knows to be gone. What belongs here is who they are.
#[test]
fn c10_removed_members_are_known() {
    let mut leader = Leader::of(1..=4, []);
    leader.complete(Change::Demote(node(4))).unwrap();
    assert!(!leader.history.may_campaign(node(4)));
    leader.complete(Change::RemoveLearner(node(4))).unwrap();
    let latest = leader.history.latest().1;
    assert_eq!([1, 4, 5].map(|id| latest.is_retired(node(id))), [false, true, false]);
}

#[test]
fn c15_an_impossible_change_is_an_error_and_changes_nothing() {
    let leader = Leader::of(1..=3, [4]);
    let same_address = Change::ChangeAddress { id: node(2), store: StoreId(2), address: address(1) };
    for (change, error) in [
        (add(2, 9), ChangeError::IdTaken { id: node(2), next: node(5) }),
        (Change::Promote(node(9)), ChangeError::NotAMember(node(9))),
        (Change::Promote(node(3)), ChangeError::Unchanged),
        (Change::Demote(node(4)), ChangeError::Unchanged),
        (voters([1, 2, 3]), ChangeError::Unchanged),
        (voters([1, 9]), ChangeError::NotAMember(node(9))),
        (Change::RemoveLearner(node(9)), ChangeError::NotAMember(node(9))),
        (Change::LeaveJoint, ChangeError::NotJoint),
        (same_address, ChangeError::Unchanged),
    ] {
        let mut leader = leader.clone();
        assert_eq!(leader.change(change.clone()), Err(error), "{change:?}");
        assert_eq!(leader.history.latest().0, Position::ZERO);
    }
    let no_voters = leader.clone().change(voters([])).unwrap_err();
    assert_eq!(no_voters.to_string(), "a configuration needs at least one voter");
}

#[test]
fn c19_a_joint_configuration_is_restored_from_a_snapshot_and_left() {
    let member = |id, seat| (node(id), Member { seat, ..Member::voter(StoreId(id), address(1)) });
    let joint = Configuration::new([
        member(1, Seat::Voter),
        member(2, Seat::Voter),
        member(3, Seat::Incoming),
        member(4, Seat::Outgoing),
        member(5, Seat::Learner),
        member(6, Seat::Outgoing),
    ]);
    let joint = joint.unwrap();
    assert_eq!(joint.to_string(), "voters 1 2 3, outgoing voters 1 2 4 6, learners 5");
    let at = Position::new(2, 7);
    let mut leader = Leader::of([1], []);
    leader.history.installed(at, decoded(&joint));
    assert_eq!(leader.history.latest(), (at, &joint));
    assert_eq!(leader.history.at(LogIndex::new(9)), Some((at, &joint)));
    let leave = leader.history.committed(LogIndex::new(9)).unwrap();
    let next = leader.history.next(&leave, &leader.now).unwrap();
    assert_eq!(next.to_string(), "voters 1 2 3, learners 4 5 6");
}

#[test]
fn a_joining_node_starts_no_election_until_it_has_a_configuration() {
    let member = Member::learner(StoreId(4), address(1));
    let mut history = History::joining(node(4), member);
    assert_eq!(history.members().ids(), [node(4)]);
    assert!(!history.may_campaign(node(4)));
    assert_eq!(history.quorum().verdict(Phase::One, NodeSet::first(64), NodeSet::EMPTY), Verdict::Lost);
    history.appended(Position::new(1, 1), configuration([4], []).unwrap());
    assert!(history.may_campaign(node(4)));
}

#[test]
fn a_purge_keeps_what_later_truncations_need() {
    let mut leader = Leader::of(1..=3, [4, 5]);
    leader.complete(Change::Promote(node(4))).unwrap();
    leader.change(Change::Promote(node(5))).unwrap();
    leader.history.purged(LogIndex::new(1));
    assert_eq!(leader.text(), "voters 1 2 3 4 5");
    leader.history.truncated(LogIndex::new(2));
    assert_eq!(leader.text(), "voters 1 2 3 4, learners 5");
    assert_eq!(leader.history.at(LogIndex::ZERO), None, "it was purged");
}

#[test]
fn a_request_to_leave_twice_is_refused_the_second_time() {
    let mut leader = Leader::of(1..=3, [4, 5]);
    leader.change(voters([1, 4, 5])).unwrap();
    let leave: Request = leader.commit().unwrap();
    leader.complete(leave.change.clone()).unwrap();
    assert_eq!(leader.commit(), None);
    let latest = leader.history.latest().0;
    assert_eq!(leader.history.next(&leave, &leader.now), Err(ChangeError::Stale { latest }));
}

fn encoded(configuration: &Configuration) -> bytes::Bytes {
    let mut writer = Writer::default();
    configuration.encode(&mut writer);
    writer.take()
}

fn decoded(configuration: &Configuration) -> Configuration {
    let mut reader = Reader::new(encoded(configuration));
    let decoded = Configuration::decode(&mut reader).unwrap();
    reader.finish().unwrap();
    decoded
}

fn any_member() -> impl Strategy<Value = Member> {
    let seat = prop_oneof![
        Just(Seat::Learner),
        Just(Seat::Voter),
        Just(Seat::Voter),
        Just(Seat::Incoming),
        Just(Seat::Outgoing)
    ];
    let address = prop_oneof![
        any::<([u8; 4], u16)>().prop_map(std::net::SocketAddr::from),
        any::<([u8; 16], u16, u32, u32)>().prop_map(|(ip, port, flow, scope)| {
            std::net::SocketAddrV6::new(ip.into(), port, flow, scope).into()
        }),
    ];
    (any::<u64>(), address, seat).prop_map(|(store, address, seat)| Member {
        store: StoreId(store),
        address,
        seat,
    })
}

proptest! {
    #[synod_slow::slow]
    #[test]
    fn an_encoded_configuration_is_decoded_to_the_same(
        members in proptest::collection::btree_map(1u64..1000, any_member(), 1..=64)
    ) {
        if let Ok(made) = Configuration::new(members.into_iter().map(|(id, member)| (node(id), member))) {
            prop_assert_eq!(decoded(&made), made);
        }
    }

    #[test]
    fn damaged_bytes_never_lead_to_an_invalid_configuration(
        changes in proptest::collection::vec((any::<proptest::sample::Index>(), any::<u8>()), 1..4)
    ) {
        let mut bytes = encoded(&configuration(1..=3, [4]).unwrap()).to_vec();
        for (at, value) in changes {
            let at = at.index(bytes.len());
            bytes[at] = value;
        }
        if let Ok(made) = Configuration::decode(&mut Reader::new(bytes.into())) {
            prop_assert!(made.quorum().check().is_ok());
            prop_assert!(made.iter().all(|(id, _)| id < made.next_id()));
        }
    }
}

#[test]
fn the_error_for_a_skipped_id_states_the_rule_and_a_usable_id() {
    let mut leader = Leader::of(1..=1, []);
    leader.complete(add(3, 3)).unwrap();
    let text = leader.change(add(2, 2)).unwrap_err().to_string();
    assert!(text.contains("ids must increase") && text.contains("use 4"), "{text}");
    leader.complete(add(4, 2)).unwrap();
}
