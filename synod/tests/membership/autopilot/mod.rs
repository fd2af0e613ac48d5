//! Rules of the autopilot. They carry out its advice with the real code for configurations.
//!
//! `xtask/verify` runs them too, on a copy with planted faults.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use synod::membership::autopilot::{Action, Advice, Goal, Liveness, Node, Reason, View, advise};
use synod::membership::configuration::{
    Change, ChangeError, Configuration, History, Member, Request, StoreId,
};
use synod_transport::ids::{NodeId, Position};
use synod_transport::quorum::{ConfigurationHistory as _, NodeSet, Situation};
use synod_transport::rng::Rng;
use synod_transport::time::Instant;

/// A rule's name, and a check that returns a counterexample.
type Rule = (&'static str, fn() -> Result<(), String>);

pub(super) const RULES: [Rule; 19] = [
    ("a dead voter is replaced", a_dead_voter_is_replaced),
    ("dead learners are removed", dead_learners_are_removed),
    ("a joint change is finished", a_joint_change_is_finished),
    ("one learner is added for each missing voter", one_learner_is_added_for_each_missing_voter),
    ("a fourth voter is pointed out", a_fourth_voter_is_pointed_out),
    ("f16: a voter that may still run keeps its vote", a_voter_that_may_still_run_keeps_its_vote),
    ("c01: there is no advice during another change", there_is_no_advice_during_another_change),
    ("c11: only learners that have caught up are promoted", only_learners_that_have_caught_up_are_promoted),
    ("c13: a member that lost its disk is dead", a_member_that_lost_its_disk_is_dead),
    ("c16: voters that work badly are dropped first", voters_that_work_badly_are_dropped_first),
    ("c17: no advice takes the vote of the leader", no_advice_takes_the_vote_of_the_leader),
    ("c17: leadership is transferred before the leader loses its vote", leadership_is_transferred_first),
    ("f13: a minority does nothing", a_minority_does_nothing),
    ("f15: an unhealthy leader does nothing", an_unhealthy_leader_does_nothing),
    ("f15: flapping members cause no change", flapping_members_cause_no_change),
    ("f15: a voter that returns does not get its place back", a_returning_voter_takes_no_place),
    ("the number of voters never falls below the goal", the_number_of_voters_never_falls_below_the_goal),
    ("all spare nodes are useful", all_spare_nodes_are_useful),
    ("every situation leads to the goal", every_situation_leads_to_the_goal),
];

fn require(holds: bool, message: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(message()) }
}

fn address(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

const SETTLING: Duration = Duration::from_secs(60);

/// A cluster whose changes are committed at once.
struct Cluster {
    now: Instant,
    history: History,
    leader: NodeId,
    last: Position,
    nodes: Vec<Node>,
    /// Members without the latest entries.
    behind: BTreeSet<NodeId>,
    /// Members that don't answer the leader although gossip says that they run, or the other way round.
    unclear: BTreeSet<NodeId>,
    health: u32,
}

impl Cluster {
    /// Nodes 1 to `voters` vote, and node 1 leads. The next ids are spare nodes. All have been alive for long.
    fn new(voters: u64, spares: u64) -> Self {
        let alive = |id| Node {
            id: NodeId::new(id),
            store: StoreId(id),
            address: address(1),
            liveness: Liveness::Alive,
            since: Instant::ZERO,
            may_vote: true,
        };
        let nodes: Vec<Node> = (1..=voters + spares).map(alive).collect();
        let members = nodes.iter().take(usize::try_from(voters).unwrap());
        let members = members.map(|node| (node.id, Member::voter(node.store, node.address)));
        Self {
            now: Instant::ZERO.plus(SETTLING),
            history: History::new(Position::ZERO, Configuration::new(members).unwrap()),
            leader: NodeId::new(1),
            last: Position::new(1, 0),
            nodes,
            behind: BTreeSet::new(),
            unclear: BTreeSet::new(),
            health: 0,
        }
    }

    fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.id.get() == id).unwrap()
    }

    /// Changes the state of a node. Nothing else happens for a long time.
    fn becomes(&mut self, id: u64, liveness: Liveness) {
        let now = self.now;
        *self.node(id) = Node { liveness, since: now, ..*self.node(id) };
        self.now = now.plus(SETTLING);
    }

    fn members(&self, is: impl Fn(&Node) -> bool) -> NodeSet {
        let ids = self.history.members().ids().iter().enumerate();
        let found = ids.filter(|(_, id)| self.nodes.iter().any(|node| node.id == **id && is(node)));
        found.fold(NodeSet::EMPTY, |set, (slot, _)| set.with(slot))
    }

    fn answers(&self, node: &Node) -> bool {
        let member = self.history.latest().1.get(node.id);
        let is_same = member.is_some_and(|member| member.store == node.store);
        (is_same && node.liveness != Liveness::Dead) != self.unclear.contains(&node.id)
    }

    fn situation(&self) -> Situation {
        let live = self.members(|node| self.answers(node));
        let caught_up = live.and(self.members(|node| !self.behind.contains(&node.id)));
        Situation { leader: self.leader, committed_own_term: true, live, caught_up }
    }

    fn advice(&self, voters: u64) -> Advice {
        let Self { now, history, nodes, health, .. } = self;
        let view = View { now: *now, history, situation: self.situation(), nodes, health: *health };
        advise(&Goal { voters: usize::try_from(voters).unwrap(), settling: SETTLING }, &view)
    }

    /// Appends a change without committing it.
    fn append(&mut self, request: &Request) -> Result<(), String> {
        let next =
            self.history.next(request, &self.situation()).map_err(|why| format!("{request:?}: {why}"))?;
        self.last.index = self.last.index.next();
        self.history.appended(self.last, next);
        Ok(())
    }

    fn add_learner(&mut self, id: u64) -> Result<(), String> {
        let Node { id, store, address, .. } = *self.node(id);
        self.change(Change::AddLearner { id, store, address })
    }

    fn change(&mut self, change: Change) -> Result<(), String> {
        self.append(&Request { based_on: self.history.latest().0, change })?;
        match self.history.committed(self.last.index) {
            Some(leave) => self.change(leave.change),
            None => Ok(()),
        }
    }

    /// The number of voters, and how many of them aren't dead.
    fn voters(&self) -> (u64, u64) {
        let dead = self.members(|node| node.liveness == Liveness::Dead && !self.answers(node));
        let voters = self.history.latest().1.incoming();
        (voters.len() as u64, voters.without(dead).len() as u64)
    }

    /// Follows one piece of advice.
    fn step(&mut self, voters: u64, action: &Action) -> Result<(), String> {
        let before = self.voters();
        match action {
            Action::Change(request) => self.change(request.change.clone())?,
            Action::TransferLeadership(to) => self.leader = *to,
        }
        let after = self.voters();
        let is_enough = after.0 >= before.0.min(voters) && after.1 >= before.1.min(voters);
        require(is_enough, || format!("{before:?} voters became {after:?} after {action:?}"))
    }

    /// Follows all advice until there is none. Returns the reasons of each step.
    fn follow(&mut self, voters: u64) -> Result<Vec<Vec<Reason>>, String> {
        let mut steps = Vec::new();
        loop {
            let Advice { action, reasons } = self.advice(voters);
            let Some(action) = action else { return Ok(steps) };
            self.step(voters, &action)?;
            steps.push(reasons);
            require(steps.len() < 50, || format!("it never ends: {:?}", &steps[40..]))?;
        }
    }

    fn expect(&self, configuration: &str) -> Result<(), String> {
        equal(self.history.latest().1.to_string().as_str(), configuration)
    }
}

fn a_dead_voter_is_replaced() -> Result<(), String> {
    let mut cluster = Cluster::new(3, 1);
    cluster.becomes(2, Liveness::Dead);
    let steps = cluster.follow(3)?;
    let (two, four) = (NodeId::new(2), NodeId::new(4));
    let add = vec![Reason::TooFew { left: 2, goal: 3 }];
    equal(steps, vec![add, vec![Reason::Dead(two), Reason::CaughtUp(four)], vec![Reason::Dead(two)]])?;
    cluster.expect("voters 1 3 4")
}

fn dead_learners_are_removed() -> Result<(), String> {
    let mut cluster = Cluster::new(3, 1);
    cluster.add_learner(4)?;
    cluster.becomes(4, Liveness::Dead);
    cluster.follow(3)?;
    cluster.expect("voters 1 2 3")
}

fn a_joint_change_is_finished() -> Result<(), String> {
    let mut cluster = Cluster::new(3, 1);
    cluster.add_learner(4)?;
    cluster.change(set_voters([1, 2, 4]))?;
    cluster.expect("voters 1 2 4, outgoing voters 1 2 3")?;
    cluster.follow(3)?;
    cluster.expect("voters 1 2 4, learners 3")
}

fn one_learner_is_added_for_each_missing_voter() -> Result<(), String> {
    let mut cluster = Cluster::new(2, 5);
    cluster.behind = (3..=7).map(NodeId::new).collect();
    cluster.node(3).may_vote = false;
    cluster.follow(4)?;
    cluster.expect("voters 1 2, learners 4 5")
}

fn a_fourth_voter_is_pointed_out() -> Result<(), String> {
    let advice = |voters, goal| Cluster::new(voters, 0).advice(goal);
    equal(advice(3, 3), wait([]))?;
    equal(advice(4, 4), wait([Reason::AddsNothing(NodeId::new(4))]))?;
    let too_few = Reason::TooFew { left: 2, goal: 3 };
    equal(advice(2, 3), wait([too_few, Reason::AddsNothing(NodeId::new(2))]))
}

fn there_is_no_advice_during_another_change() -> Result<(), String> {
    let mut cluster = Cluster::new(2, 3);
    let Some(Action::Change(request)) = cluster.advice(4).action else {
        return Err("it does nothing".into());
    };
    cluster.append(&request)?;
    let three = NodeId::new(3);
    let refused = Reason::Refused(ChangeError::InProgress { latest: cluster.last });
    equal(cluster.advice(4), wait([Reason::CaughtUp(three), refused]))?;
    cluster.behind.insert(three);
    let too_few = Reason::TooFew { left: 2, goal: 4 };
    let expected = [too_few, Reason::CatchingUp(three), refused, Reason::AddsNothing(NodeId::new(2))];
    equal(cluster.advice(4), wait(expected))
}

fn only_learners_that_have_caught_up_are_promoted() -> Result<(), String> {
    let mut cluster = Cluster::new(3, 2);
    cluster.becomes(3, Liveness::Dead);
    cluster.add_learner(4)?;
    cluster.add_learner(5)?;
    cluster.behind.insert(NodeId::new(4));
    cluster.becomes(5, Liveness::Suspect);
    cluster.follow(3)?;
    cluster.expect("voters 1 2 3, learners 4 5")?;
    cluster.becomes(5, Liveness::Alive);
    cluster.follow(3)?;
    cluster.expect("voters 1 2 5, learners 4")
}

fn a_member_that_lost_its_disk_is_dead() -> Result<(), String> {
    let mut cluster = Cluster::new(3, 1);
    cluster.node(3).store = StoreId(33);
    cluster.follow(3)?;
    cluster.expect("voters 1 2 4")
}

fn voters_that_work_badly_are_dropped_first() -> Result<(), String> {
    let mut cluster = Cluster::new(7, 0);
    cluster.becomes(2, Liveness::Suspect);
    cluster.becomes(3, Liveness::Dead);
    cluster.behind.insert(NodeId::new(4));
    let steps = cluster.follow(5)?;
    let (two, three) = (NodeId::new(2), NodeId::new(3));
    equal(steps, vec![vec![Reason::Dead(three), Reason::Surplus(two)], vec![Reason::Dead(three)]])?;
    cluster.expect("voters 1 4 5 6 7, learners 2")?;
    cluster.follow(4)?;
    cluster.expect("voters 1 5 6 7, learners 2 4")
}

fn no_advice_takes_the_vote_of_the_leader() -> Result<(), String> {
    let mut cluster = Cluster::new(5, 0);
    cluster.leader = NodeId::new(5);
    cluster.follow(3)?;
    equal(cluster.leader, NodeId::new(5))?;
    cluster.expect("voters 1 2 5, learners 3 4")
}

fn leadership_is_transferred_first() -> Result<(), String> {
    let mut cluster = Cluster::new(5, 0);
    cluster.change(set_voters([2, 3, 4]))?;
    cluster.becomes(2, Liveness::Suspect);
    cluster.behind.insert(NodeId::new(3));
    cluster.follow(3)?;
    equal(cluster.leader, NodeId::new(4))?;
    cluster.expect("voters 2 3 4, learners 1 5")
}

/// A partition separates nodes 1 and 2 from the rest. The majority adds, promotes and removes two nodes.
fn a_minority_does_nothing() -> Result<(), String> {
    let side = |leader, others: [u64; 3]| {
        let mut cluster = Cluster::new(5, 3);
        cluster.leader = NodeId::new(leader);
        others.into_iter().for_each(|id| cluster.becomes(id, Liveness::Dead));
        (cluster.follow(5), cluster)
    };
    let (steps, _) = side(1, [3, 4, 5]);
    equal(steps, Ok(vec![]))?;
    let (steps, majority) = side(5, [1, 2, 6]);
    equal(steps?.len(), 6)?;
    majority.expect("voters 3 4 5 7 8")
}

fn a_voter_that_may_still_run_keeps_its_vote() -> Result<(), String> {
    let expect = |change: fn(&mut Cluster), reason| {
        let mut cluster = Cluster::new(3, 1);
        change(&mut cluster);
        equal(cluster.advice(3), wait([reason]))
    };
    let three = NodeId::new(3);
    expect(|cluster| cluster.becomes(3, Liveness::Suspect), Reason::Unclear(three))?;
    expect(|cluster| cluster.unclear = [NodeId::new(3)].into(), Reason::Unclear(three))?;
    let only_gossip_says_dead = |cluster: &mut Cluster| {
        cluster.unclear = [NodeId::new(3)].into();
        cluster.becomes(3, Liveness::Dead);
    };
    expect(only_gossip_says_dead, Reason::Unclear(three))?;
    expect(|cluster| cluster.nodes.retain(|node| node.id.get() != 3), Reason::Unknown(three))
}

fn an_unhealthy_leader_does_nothing() -> Result<(), String> {
    let mut cluster = Cluster::new(3, 1);
    cluster.becomes(3, Liveness::Dead);
    cluster.health = 3;
    equal(cluster.advice(3), wait([Reason::Unhealthy]))?;
    cluster.health = 2;
    cluster.follow(3)?;
    cluster.expect("voters 1 2 4")
}

/// A member changes its state at least once a minute, for an hour. In the end, one of them stays dead.
fn flapping_members_cause_no_change() -> Result<(), String> {
    for seed in 0..20 {
        let mut rng = Rng::new(seed);
        let mut cluster = Cluster::new(5, 3);
        let mut next = cluster.now;
        for _ in 0..3600 {
            if cluster.now >= next {
                let liveness = match rng.below(3) {
                    0 => Liveness::Dead,
                    1 => Liveness::Suspect,
                    _ => Liveness::Alive,
                };
                let since = cluster.now;
                let node = cluster.node(rng.between(2, 5));
                *node = Node { liveness, since, ..*node };
                next = since.plus(Duration::from_secs(rng.between(1, 59)));
            }
            let advice = cluster.advice(5);
            require(advice.action.is_none(), || format!("seed {seed} at {:?}: {advice:?}", cluster.now))?;
            cluster.now = cluster.now.plus(Duration::from_secs(1));
        }
        // Now gossip is calm, but the leader hears some members only now and then.
        (2..=5).for_each(|id| cluster.becomes(id, Liveness::Alive));
        for _ in 0..100 {
            cluster.unclear = (2..=5).filter(|_| rng.below(2) == 0).map(NodeId::new).collect();
            equal(cluster.advice(5).action, None)?;
        }
        cluster.unclear.clear();
        cluster.becomes(2, Liveness::Dead);
        // A spare node that has just started isn't trusted yet.
        cluster.node(6).since = cluster.now;
        cluster.follow(5)?;
        cluster.expect("voters 1 3 4 5 7")?;
    }
    Ok(())
}

fn a_returning_voter_takes_no_place() -> Result<(), String> {
    let mut cluster = Cluster::new(3, 1);
    cluster.add_learner(4)?;
    for id in [2, 3, 4, 2, 1] {
        cluster.leader = NodeId::new(if id == 1 { 3 } else { 1 });
        cluster.becomes(id, Liveness::Dead);
        if let Some(action) = cluster.advice(3).action {
            cluster.step(3, &action)?;
        }
        cluster.becomes(id, Liveness::Alive);
        equal(cluster.follow(3)?, vec![])?;
    }
    Ok(())
}

fn the_number_of_voters_never_falls_below_the_goal() -> Result<(), String> {
    let mut cluster = Cluster::new(5, 0);
    cluster.becomes(4, Liveness::Dead);
    cluster.becomes(5, Liveness::Dead);
    cluster.follow(4)?;
    cluster.expect("voters 1 2 3 4")
}

fn all_spare_nodes_are_useful() -> Result<(), String> {
    let mut cluster = Cluster::new(1, 4);
    cluster.nodes.reverse();
    cluster.follow(5)?;
    cluster.expect("voters 1 2 3 4 5")
}

/// Random clusters in random situations that don't change, except that learners catch up.
fn every_situation_leads_to_the_goal() -> Result<(), String> {
    let mut helped = 0;
    for seed in 0..3000 {
        let mut rng = Rng::new(seed);
        let (voters, learners, spares) = (rng.between(1, 7), rng.below(3), rng.below(4));
        let goal = rng.between(1, 7);
        let mut cluster = Cluster::new(voters, learners + spares);
        (voters + 1..=voters + learners).try_for_each(|id| cluster.add_learner(id))?;
        cluster.leader = NodeId::new(rng.between(1, voters));
        for node in &mut cluster.nodes {
            let is_voter = node.id.get() <= voters;
            node.may_vote = is_voter || rng.below(4) > 0;
            node.liveness = match rng.below(10) {
                _ if node.id == cluster.leader => Liveness::Alive,
                0..2 => Liveness::Dead,
                2 if is_voter => Liveness::Suspect,
                _ => Liveness::Alive,
            };
            if is_voter && node.id != cluster.leader && rng.below(8) == 0 {
                cluster.unclear.insert(node.id);
            }
            if rng.below(3) == 0 {
                cluster.behind.insert(node.id);
            }
        }
        if cluster.advice(goal).reasons == [Reason::NoQuorum] {
            continue;
        }
        helped += 1;
        let of_use =
            |node: &&Node| node.id.get() > voters && node.may_vote && node.liveness == Liveness::Alive;
        let others = cluster.nodes.iter().filter(of_use).count() as u64;
        let expected = goal.min(cluster.voters().1 + others);
        cluster.follow(goal)?;
        cluster.behind.clear();
        cluster.follow(goal)?;
        let (_, left) = cluster.voters();
        require(left == expected, || {
            let (configuration, nodes) = (cluster.history.latest().1, &cluster.nodes);
            format!("seed {seed}: {left} instead of {expected} of {goal} voters: {configuration}, {nodes:?}")
        })?;
    }
    require(helped > 1000, || format!("only {helped} clusters had a quorum"))
}

fn wait<const N: usize>(reasons: [Reason; N]) -> Advice {
    Advice { action: None, reasons: reasons.into() }
}

#[allow(clippy::needless_pass_by_value, reason = "shorter calls")]
fn equal<T: PartialEq + Debug>(actual: T, expected: T) -> Result<(), String> {
    require(actual == expected, || format!("expected {expected:?}, found {actual:?}"))
}

fn set_voters<const N: usize>(voters: [u64; N]) -> Change {
    Change::SetVoters { voters: voters.map(NodeId::new).into(), leaves_itself: false }
}
