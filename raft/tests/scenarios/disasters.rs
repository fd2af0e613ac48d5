//! Operators replace nodes, disks get lost, and majorities disappear. Meanwhile, clients write, links fail and nodes crash at random.
//!
//! Each test tries some seeds. `SEEDS=5000 cargo test --release -p synod-raft --features synod-slow/run disasters` tries more.

use std::collections::{BTreeMap, BTreeSet};

use synod_membership::configuration::{Change, Configuration, History, Member, plan};
use synod_transport::ids::{LogIndex, NodeId, Position, Term};
use synod_transport::machine::Role;
use synod_transport::rng::Rng;
use synod_transport::store::SnapshotMeta;

use super::cluster::{Cluster, settled_leader};
use crate::common::*;

struct World {
    cluster: Cluster<History>,
    rng: Rng,
    /// Nodes that never come back.
    dead: BTreeSet<u64>,
    /// What clients got an answer for: the term of each entry, by index.
    acknowledged: BTreeMap<u64, u64>,
}

impl World {
    /// Nodes 1 to 3 vote. The others are new.
    fn new(seed: u64, nodes: u64) -> Self {
        let setup = |id: u64| managed(id, &[1, 2, 3], &[]).config(|config| config.seed = seed * 10 + id);
        let cluster = Cluster::of((1..=nodes).map(setup).collect());
        Self { cluster, rng: Rng::new(seed), dead: BTreeSet::new(), acknowledged: BTreeMap::new() }
    }

    fn leader(&self) -> Option<u64> {
        let alive = self.cluster.nodes.iter().filter(|node| !self.dead.contains(&node.id()));
        let leaders = alive.filter(|node| node.role() == Role::Leader);
        leaders.max_by_key(|node| node.term()).map(Node::id)
    }

    /// Cuts off the dead nodes, and these.
    fn isolate(&mut self, others: &[u64]) {
        self.cluster.cut.clear();
        for id in self.dead.clone().into_iter().chain(others.iter().copied()) {
            self.cluster.isolate(id);
        }
    }

    /// A tenth of a second passes. The leader gets a command.
    fn live(&mut self) {
        if let Some(leader) = self.leader() {
            let out = self.cluster.node(leader).propose(1, 1);
            self.cluster.carry_out(leader, out);
        }
        self.cluster.run(self.rng.between(20, 200));
        for node in self.cluster.nodes.iter().filter(|node| node.role() == Role::Leader) {
            let known = self.acknowledged.last_key_value().map_or(0, |(index, _)| *index);
            for index in known + 1..=node.commit() {
                let term = node.raft.log().term_at(LogIndex::new(index)).expect("in the log");
                self.acknowledged.insert(index, term.get());
            }
        }
    }

    /// The same, but something goes wrong.
    fn suffer(&mut self) {
        let count = self.cluster.nodes.len() as u64;
        let victim = self.rng.between(1, count);
        let is_cut_off = self.rng.chance_ppm(300_000);
        self.isolate(if is_cut_off { std::slice::from_ref(&victim) } else { &[] });
        if self.rng.chance_ppm(100_000) {
            let again = self.cluster.node(victim).crash();
            *self.cluster.node(victim) = again;
        }
        self.live();
    }

    /// Makes one change after another until `new` votes and `old` is gone.
    fn replace(&mut self, old: u64, new: u64) -> Verdict {
        let (old, new) = (NodeId::new(old), NodeId::new(new));
        for _ in 0..600 {
            self.suffer();
            let Some(leader) = self.leader() else { continue };
            let node = self.cluster.node(leader);
            let (at, members) = node.raft.history().latest();
            let is_done = members.votes(new) && members.get(old).is_none();
            if is_done && at.index <= node.raft.commit() {
                return Ok(());
            }
            let Some(step) = next_step(members, old, new) else { continue };
            let out = node.change(step);
            self.cluster.carry_out(leader, out);
        }
        Err(format!("{old} is never replaced by {new}").into())
    }

    /// When nothing fails any more, a leader is elected that has everything that clients know of.
    fn recovers(&mut self) -> Verdict {
        self.isolate(&[]);
        let dead = self.dead.clone();
        let is_settled = |nodes: &[Node<History>]| {
            let (_, members) = nodes.iter().max_by_key(|node| node.last())?.raft.history().latest();
            let voters: Vec<_> = nodes
                .iter()
                .filter(|node| members.votes(NodeId::new(node.id())) && !dead.contains(&node.id()))
                .cloned()
                .collect();
            settled_leader(&voters)
        };
        self.cluster.run_until(60_000, |nodes| is_settled(nodes).is_some()).ok_or("no leader")?;
        let leader = is_settled(&self.cluster.nodes).ok_or("no leader")?;
        self.holds_everything(leader, u64::MAX)
    }

    /// Whether the log of a node contains all acknowledged entries up to this index.
    fn holds_everything(&mut self, id: u64, through: u64) -> Verdict {
        let log = self.cluster.nodes[usize::try_from(id)? - 1].raft.log();
        for (index, term) in self.acknowledged.range(..=through) {
            let found = log.term_at(LogIndex::new(*index)).map(Term::get);
            require(found == Some(*term), &format!("node {id} lacks entry {index} of term {term}"))?;
        }
        require(!self.acknowledged.is_empty(), "nothing was acknowledged")
    }
}

fn next_step(members: &Configuration, old: NodeId, new: NodeId) -> Option<Change> {
    if members.is_joint() {
        return None;
    }
    let stay = members.iter().filter(|(id, _)| *id != old && *id != new).map(|(id, member)| (id, *member));
    let Member { store, address, .. } = member(new.get());
    let goal = Configuration::new(stay.chain([(new, Member::voter(store, address))])).ok()?;
    match plan(members, &goal).ok()?.into_iter().next()? {
        Change::SetVoters { voters, .. } => Some(Change::SetVoters { voters, leaves_itself: true }),
        step => Some(step),
    }
}

fn try_seeds(scenario: fn(u64) -> Verdict) -> Verdict {
    let seeds = std::env::var("SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(20);
    for seed in 0..seeds {
        scenario(seed).map_err(|error| format!("seed {seed}: {error}"))?;
    }
    Ok(())
}

#[synod_slow::slow]
#[test]
fn every_node_is_replaced_under_load() -> Verdict {
    try_seeds(|seed| {
        let mut world = World::new(seed, 6);
        for old in 1..=3 {
            (0..10).for_each(|_| world.suffer());
            if world.rng.chance_ppm(500_000) {
                world.dead.insert(old);
            }
            world.replace(old, old + 3)?;
            world.dead.insert(old);
        }
        world.recovers()
    })
}

/// Node 3 lacks what nodes 1 and 2 have acknowledged. Then node 1 loses its disk, and a new node takes part instead. Whoever runs or
/// fails after that, in whatever order, nothing may be lost.
#[synod_slow::slow]
#[test]
fn a_wiped_disk_loses_nothing() -> Verdict {
    try_seeds(|seed| {
        let mut world = World::new(seed, 4);
        (0..20).for_each(|_| world.live());
        world.isolate(&[3]);
        (0..10).for_each(|_| world.live());
        world.dead.insert(1);
        for _ in 0..10 {
            let away: Vec<u64> = (2..=4).filter(|_| world.rng.chance_ppm(500_000)).collect();
            world.isolate(&away);
            (0..5).for_each(|_| world.live());
        }
        world.isolate(&[]);
        world.replace(1, 4)?;
        world.recovers()
    })
}

/// One node is left. It has everything that it knew to be committed, and continues alone, far above all earlier indexes.
#[synod_slow::slow]
#[test]
fn a_survivor_continues_after_a_lost_majority() -> Verdict {
    try_seeds(|seed| {
        let mut world = World::new(seed, 3);
        (0..40).for_each(|_| world.suffer());
        let survivor = world.rng.between(1, 3);
        let certain = world.cluster.node(survivor).commit();
        world.holds_everything(survivor, certain)?;
        let old = world.cluster.node(survivor).crash();
        let (_, members) = old.raft.history().latest();
        require(members.incoming().len() == 3, "it can't win an election")?;

        let alone = configuration(&[survivor], &[]);
        let mut node = managed(survivor, &[survivor], &[]).ballot(old.term(), None).start();
        let at = Position::new(old.last().0, 1_000_000_000);
        node.store_snapshot(SnapshotMeta {
            at,
            len: 1,
            configuration: Some((at, encoded(&alone))),
            ..SnapshotMeta::default()
        });
        node.persist();
        node.campaign();
        while !node.unsynced.is_empty() {
            node.persist();
        }
        require(node.role() == Role::Leader && node.commit() > 1_000_000_000, "it doesn't continue")
    })
}
