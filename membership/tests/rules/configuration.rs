//! Configurations change only when that is safe, and the log decides which one applies.
//!
//! Bugs that real systems had. The id is part of a rule's or a test's name.
//!
//! - C1: two leaders change the same configuration, and majorities of the results don't overlap (Raft's thesis, corrected
//!   in 2015)
//! - C2: nobody leaves a joint configuration after its leader has lost its role, or two leaders do it (etcd 12136, 11281,
//!   12582)
//! - C3: a joint configuration is left before it is committed (camunda 61854)
//! - C4: a removed voter disappears, but the others still need its vote (etcd 7625, cockroach 42251)
//! - C5: a joint configuration counts all votes together, or waits for a majority of all nodes (async-raft 62, redpanda
//!   4187)
//! - C6: a node that believes it is a learner refuses to vote. Here: it counts as a voter (etcd 10998)
//! - C7: votes of removed members still count (raft-rs 221)
//! - C8: a node ignores configurations that aren't committed, or doesn't return to the one before (NuRaft 67, jraft 1)
//! - C9: nobody may campaign, because the only suitable node isn't in its own latest configuration (braft 432, cowsql 150)
//! - C10: a removed server disturbs the others with higher terms. Here: members know who was removed (hashicorp/raft 524,
//!   logcabin 56)
//! - C11: a node becomes a voter before it has the log, and a majority can't be reached (EastGuard 150)
//! - C12: concurrent changes keep a cluster in a joint configuration forever (openraft, `joint-consensus.md`)
//! - C13: an id is used again, and the new node believes it votes in an old configuration (openraft,
//!   `dynamic-membership.md`)
//! - C14: an address is given to another node, which votes with the id of the first one (openraft 875)
//! - C15: an impossible change becomes an empty entry instead of an error (cockroach 105797)
//! - C16: a cluster shrinks by its live nodes and keeps the dead ones (cockroach 152604)
//! - C17: a plan takes the vote of the leader (pd 3499)
//! - C18: learners count in quorums (etcd, `confchange/testdata`)
//! - C19: a snapshot contains a joint configuration, which is never left (etcd, `confchange/restore.go`)

use std::net::{Ipv4Addr, SocketAddr};

use synod_membership::configuration::{
    Change, ChangeError, Configuration, ConfigurationError, History, Member, Request, StoreId,
};
use synod_transport::ids::{LogIndex, NodeId, Position};
use synod_transport::quorum::{ConfigurationHistory, NodeSet, Phase, QuorumSystem, Situation, Verdict};

use super::{Rule, require};

pub(super) const RULES: [Rule; 21] = [
    ("c01: a new leader commits an entry before it changes the members", a_new_leader_commits_first),
    ("c01: a change waits until the last one is committed", a_change_waits_for_the_last_one),
    ("c02: every later leader leaves a joint configuration", every_leader_leaves),
    ("c03: a joint configuration is committed before it is left", a_joint_configuration_is_committed_first),
    ("c04: a voter is demoted before it is removed", a_voter_is_demoted_first),
    ("c08: a truncation undoes exactly the changes after it", a_truncation_undoes_later_changes),
    ("c08: a configuration applies before it is committed", the_latest_configuration_applies),
    ("c09: a voter may campaign until its demotion is committed", a_demoted_voter_may_campaign),
    ("c11: a learner catches up before it votes", a_learner_catches_up_first),
    ("c12: a joint configuration is left before the next change", a_joint_configuration_is_left_first),
    ("c13: ids are never reused", ids_are_never_reused),
    ("c14: an address changes only for the same store", an_address_needs_the_same_store),
    ("c16: dead voters are demoted before live ones", dead_voters_go_first),
    ("c17: the leader keeps its vote", the_leader_keeps_its_vote),
    ("c18: learners are in no quorum", learners_are_in_no_quorum),
    ("c19: a snapshot has the configuration of its own index", a_snapshot_has_its_own_configuration),
    ("a change keeps a live majority in both halves", a_live_majority_remains),
    ("several votes change through a joint configuration", several_votes_change_jointly),
    ("a request for an older configuration is refused", an_old_request_is_refused),
    ("each member has its own store", each_member_has_its_own_store),
    ("ids do not run out", ids_do_not_run_out),
];

/// A leader with its log of configurations.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    pub(crate) history: History,
    pub(crate) now: Situation,
    last: u64,
}

impl Leader {
    /// Node 1 leads these members. All are alive and have the whole log.
    pub(crate) fn of(voters: impl IntoIterator<Item = u64>, learners: impl IntoIterator<Item = u64>) -> Self {
        let configuration = configuration(voters, learners).expect("valid");
        let all = NodeSet::first(64);
        let now = Situation { leader: node(1), committed_own_term: true, live: all, caught_up: all };
        Self { history: History::new(Position::ZERO, configuration), now, last: 0 }
    }

    /// Requests a change of the latest configuration and appends the next one.
    pub(crate) fn change(&mut self, change: Change) -> Result<String, ChangeError> {
        let based_on = self.history.latest().0;
        let next = self.history.next(&Request { based_on, change }, &self.now)?;
        self.last += 1;
        self.history.appended(Position::new(1, self.last), next);
        Ok(self.text())
    }

    /// Everything in the log is committed.
    pub(crate) fn commit(&mut self) -> Option<Request> {
        self.history.committed(LogIndex::new(self.last))
    }

    /// Makes a change and commits it.
    pub(crate) fn complete(&mut self, change: Change) -> Result<String, ChangeError> {
        let text = self.change(change)?;
        self.commit();
        Ok(text)
    }

    /// The members that don't answer.
    pub(crate) fn without(mut self, dead: &[u64]) -> Self {
        self.now.live = self.now.live.without(self.slots(dead));
        self
    }

    pub(crate) fn slots(&self, ids: &[u64]) -> NodeSet {
        let slots = ids.iter().filter_map(|id| self.history.members().slot(node(*id)));
        slots.fold(NodeSet::EMPTY, NodeSet::with)
    }

    /// Whether these members can decide.
    pub(crate) fn decide(&self, ids: &[u64]) -> bool {
        self.history.quorum().verdict(Phase::Two, self.slots(ids), NodeSet::EMPTY) == Verdict::Won
    }

    pub(crate) fn text(&self) -> String {
        self.history.latest().1.to_string()
    }
}

pub(crate) fn node(id: u64) -> NodeId {
    NodeId::new(id)
}

pub(crate) fn address(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

pub(crate) fn configuration(
    voters: impl IntoIterator<Item = u64>,
    learners: impl IntoIterator<Item = u64>,
) -> Result<Configuration, ConfigurationError> {
    let voters = voters.into_iter().map(|id| (node(id), Member::voter(StoreId(id), address(1))));
    let learners = learners.into_iter().map(|id| (node(id), Member::learner(StoreId(id), address(1))));
    Configuration::new(voters.chain(learners))
}

pub(crate) fn add(id: u64, store: u64) -> Change {
    Change::AddLearner { id: node(id), store: StoreId(store), address: address(1) }
}

pub(crate) fn voters(ids: impl IntoIterator<Item = u64>) -> Change {
    Change::SetVoters { voters: ids.into_iter().map(node).collect(), leaves_itself: true }
}

fn expect<T: PartialEq + core::fmt::Debug>(found: &T, wanted: &T) -> Result<(), String> {
    require(found == wanted, || format!("{found:?} instead of {wanted:?}"))
}

fn a_new_leader_commits_first() -> Result<(), String> {
    let mut leader = Leader::of(1..=4, [5]);
    leader.now.committed_own_term = false;
    expect(&leader.change(Change::Promote(node(5))), &Err(ChangeError::NewLeader))
}

fn a_change_waits_for_the_last_one() -> Result<(), String> {
    let mut leader = Leader::of(1..=3, [4, 5]);
    expect(&leader.change(Change::Promote(node(4))), &Ok("voters 1 2 3 4, learners 5".into()))?;
    let latest = Position::new(1, 1);
    expect(&leader.change(Change::Promote(node(5))), &Err(ChangeError::InProgress { latest }))?;
    leader.commit();
    expect(&leader.change(Change::Promote(node(5))), &Ok("voters 1 2 3 4 5".into()))
}

fn every_leader_leaves() -> Result<(), String> {
    let mut leader = Leader::of(1..=3, [4, 5]);
    leader.change(voters([1, 4, 5])).map_err(|error| error.to_string())?;
    let request = Some(Request { based_on: Position::new(1, 1), change: Change::LeaveJoint });
    expect(&leader.history.committed(LogIndex::new(1)), &request)?;
    // That leader crashed before it did so. The next one has committed more by now.
    expect(&leader.history.committed(LogIndex::new(2)), &request)
}

fn a_joint_configuration_is_committed_first() -> Result<(), String> {
    let mut leader = Leader::of(1..=3, [4, 5]);
    leader.change(voters([1, 4, 5])).map_err(|error| error.to_string())?;
    let latest = Position::new(1, 1);
    expect(&leader.change(Change::LeaveJoint), &Err(ChangeError::JointNotCommitted { latest }))?;
    leader.commit();
    expect(&leader.change(Change::LeaveJoint), &Ok("voters 1 4 5, learners 2 3".into()))
}

fn a_voter_is_demoted_first() -> Result<(), String> {
    let mut leader = Leader::of(1..=4, []);
    expect(&leader.change(Change::RemoveLearner(node(4))), &Err(ChangeError::StillVotes(node(4))))?;
    expect(&leader.complete(Change::Demote(node(4))), &Ok("voters 1 2 3, learners 4".into()))?;
    expect(&leader.change(Change::RemoveLearner(node(4))), &Ok("voters 1 2 3".into()))
}

fn a_truncation_undoes_later_changes() -> Result<(), String> {
    let mut leader = Leader::of(1..=3, [4, 5]);
    let mut texts = vec![leader.text()];
    for change in [voters([1, 4, 5]), Change::LeaveJoint, Change::RemoveLearner(node(2))] {
        texts.push(leader.complete(change).map_err(|error| error.to_string())?);
    }
    while let Some(text) = texts.pop() {
        leader.history.truncated(LogIndex::new(texts.len() as u64 + 1));
        expect(&leader.text(), &text)?;
    }
    Ok(())
}

fn the_latest_configuration_applies() -> Result<(), String> {
    let mut leader = Leader::of(1..=3, [4, 5]);
    leader.change(voters([1, 4, 5])).map_err(|error| error.to_string())?;
    require(!leader.decide(&[1, 2, 3]), || format!("1 2 3 decide alone with {}", leader.text()))
}

fn a_demoted_voter_may_campaign() -> Result<(), String> {
    let mut leader = Leader::of(1..=4, []);
    leader.change(Change::Demote(node(3))).map_err(|error| error.to_string())?;
    expect(&leader.history.may_campaign(node(3)), &true)?;
    leader.commit();
    expect(&leader.history.may_campaign(node(3)), &false)
}

fn a_learner_catches_up_first() -> Result<(), String> {
    let mut leader = Leader::of(1..=3, [4, 5]);
    leader.now.caught_up = leader.slots(&[1, 2, 3, 5]);
    expect(&leader.change(Change::Promote(node(4))), &Err(ChangeError::NotCaughtUp(node(4))))?;
    expect(&leader.change(voters([1, 4, 5])), &Err(ChangeError::NotCaughtUp(node(4))))?;
    expect(&leader.change(Change::Promote(node(5))), &Ok("voters 1 2 3 5, learners 4".into()))
}

fn a_joint_configuration_is_left_first() -> Result<(), String> {
    let mut leader = Leader::of(1..=3, [4, 5]);
    leader.complete(voters([1, 4, 5])).map_err(|error| error.to_string())?;
    for change in [voters([1, 4, 5]), voters([1, 2, 3]), Change::Promote(node(2)), add(6, 6)] {
        expect(&leader.change(change), &Err(ChangeError::StillJoint))?;
    }
    Ok(())
}

fn ids_are_never_reused() -> Result<(), String> {
    let mut leader = Leader::of(1..=3, [4]);
    leader.complete(Change::RemoveLearner(node(4))).map_err(|error| error.to_string())?;
    require(leader.history.latest().1.is_retired(node(4)), || "4 is not retired".into())?;
    expect(&leader.change(add(4, 40)), &Err(ChangeError::IdTaken { id: node(4), next: node(5) }))?;
    expect(&leader.change(add(5, 40)), &Ok("voters 1 2 3, learners 5".into()))
}

fn an_address_needs_the_same_store() -> Result<(), String> {
    let mut leader = Leader::of(1..=3, []);
    let move_to = |store| Change::ChangeAddress { id: node(2), store: StoreId(store), address: address(9) };
    expect(&leader.change(move_to(20)), &Err(ChangeError::OtherStore(node(2))))?;
    leader.change(move_to(2)).map_err(|error| error.to_string())?;
    let moved = leader.history.latest().1.get(node(2)).map(|member| member.address);
    expect(&moved, &Some(address(9)))
}

fn dead_voters_go_first() -> Result<(), String> {
    let mut leader = Leader::of(1..=5, []).without(&[5]);
    expect(&leader.change(Change::Demote(node(4))), &Err(ChangeError::DeadVoterStays(node(5))))?;
    expect(&leader.change(voters(1..=3)), &Ok("voters 1 2 3, outgoing voters 1 2 3 4 5".into()))?;
    let mut leader = Leader::of(1..=5, []).without(&[5]);
    expect(&leader.change(Change::Demote(node(5))), &Ok("voters 1 2 3 4, learners 5".into()))
}

fn the_leader_keeps_its_vote() -> Result<(), String> {
    let mut leader = Leader::of(1..=3, [4]);
    expect(&leader.change(Change::Demote(node(1))), &Err(ChangeError::LeaderLosesVote))?;
    // In a joint configuration, both halves vote. The old leader may enter it, but another one must leave it.
    leader.complete(voters([2, 3, 4])).map_err(|error| error.to_string())?;
    expect(&leader.change(Change::LeaveJoint), &Err(ChangeError::LeaderLosesVote))?;
    leader.now.leader = node(4);
    expect(&leader.change(Change::LeaveJoint), &Ok("voters 2 3 4, learners 1".into()))
}

fn learners_are_in_no_quorum() -> Result<(), String> {
    let mut leader = Leader::of(1..=3, [4, 5]);
    require(!leader.decide(&[1, 4, 5]), || "a voter and two learners decide".into())?;
    leader.change(voters([1, 2, 4])).map_err(|error| error.to_string())?;
    let next = leader.history.latest().1;
    expect(&(next.learners(), next.next_learners()), &(leader.slots(&[5]), leader.slots(&[3])))?;
    require(leader.decide(&[1, 3, 4]), || "3 votes until the joint configuration is left".into())
}

fn a_snapshot_has_its_own_configuration() -> Result<(), String> {
    let mut leader = Leader::of(1..=3, [4, 5]);
    leader.complete(voters([1, 4, 5])).map_err(|error| error.to_string())?;
    leader.complete(Change::LeaveJoint).map_err(|error| error.to_string())?;
    let snapshot = leader.history.at(LogIndex::new(1)).map(|(at, found)| (at, found.to_string()));
    expect(&snapshot, &Some((Position::new(1, 1), "voters 1 4 5, outgoing voters 1 2 3".into())))
}

fn a_live_majority_remains() -> Result<(), String> {
    let leader = Leader::of(1..=3, [4, 5]);
    // In this order: the new half, the old half, and a single new voter.
    for (dead, change) in [
        (vec![4, 5], voters([1, 4, 5])),
        (vec![2, 3], voters([1, 4, 5])),
        (vec![2, 4], Change::Promote(node(4))),
    ] {
        expect(&leader.clone().without(&dead).change(change), &Err(ChangeError::NoLiveQuorum))?;
    }
    Ok(())
}

fn several_votes_change_jointly() -> Result<(), String> {
    let leader = Leader::of(1..=3, [4]);
    for (ids, text) in [
        (vec![1, 2, 3, 4], "voters 1 2 3 4"),
        (vec![1, 2], "voters 1 2, learners 3 4"),
        (vec![1, 2, 4], "voters 1 2 4, outgoing voters 1 2 3"),
        (vec![1], "voters 1, outgoing voters 1 2 3, learners 4"),
    ] {
        expect(&leader.clone().change(voters(ids)), &Ok(text.into()))?;
    }
    Ok(())
}

fn an_old_request_is_refused() -> Result<(), String> {
    let mut leader = Leader::of(1..=3, [4, 5]);
    let old = Request { based_on: leader.history.latest().0, change: Change::Promote(node(4)) };
    leader.complete(Change::Promote(node(5))).map_err(|error| error.to_string())?;
    let latest = Position::new(1, 1);
    expect(&leader.history.next(&old, &leader.now).err(), &Some(ChangeError::Stale { latest }))
}

fn each_member_has_its_own_store() -> Result<(), String> {
    let same = ChangeError::Invalid(ConfigurationError::SameStore(node(2), node(4)));
    expect(&Leader::of(1..=3, []).change(add(4, 2)), &Err(same))
}

fn ids_do_not_run_out() -> Result<(), String> {
    let high = u64::MAX - 1;
    let refused = ConfigurationError::IdTooHigh(node(high));
    expect(&Leader::of(1..=3, []).change(add(high, 4)), &Err(refused.into()))?;
    expect(&configuration([1, high], []).err(), &Some(refused))
}
