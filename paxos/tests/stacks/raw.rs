//! `RawNode` in a loop of one's own.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_paxos::log::MultiPaxos;
use synod_paxos::registers::{Command, News, Registers};
use synod_raft::Raft;
use synod_transport::ids::{NodeId, Tag};
use synod_transport::machine::{Machine, Refusal};
use synod_transport::quorum::{Members, Static};
use synod_transport::replication::{Config, ReplicatedLog};
use synod_transport::store::{LogStore, MemLogStore};
use synod_transport::{OpenError, Output, RawNode};
use synod_wal::WalStore;

struct Loop<M: Machine, S> {
    nodes: BTreeMap<u64, RawNode<M, S>>,
    now: Duration,
    isolated: Option<u64>,
    /// All outputs except frames, and their nodes.
    seen: Vec<(u64, Output<M::News>)>,
}

impl<M: Machine, S: LogStore> Loop<M, S> {
    fn new(start: impl Fn(u64) -> RawNode<M, S>) -> Self {
        let nodes = (1..=3).map(|id| (id, start(id))).collect();
        Self { nodes, now: Duration::ZERO, isolated: None, seen: Vec::new() }
    }

    fn run(&mut self, seconds: u32) {
        for _ in 0..seconds * 50 {
            self.now += Duration::from_millis(20);
            for from in 1..=3 {
                let now = self.now;
                self.node(from).tick(now).unwrap();
                while let Some(output) = self.node(from).next_output().unwrap() {
                    match output {
                        Output::Send { to, .. } if self.isolated.is_some_and(|it| it == from || it == to) => {
                        }
                        Output::Send { to, frame } => self.node(to).receive(now, from, frame).unwrap(),
                        other => self.seen.push((from, other)),
                    }
                }
            }
        }
    }

    fn node(&mut self, id: u64) -> &mut RawNode<M, S> {
        self.nodes.get_mut(&id).unwrap()
    }

    fn propose(&mut self, id: u64, command: &'static str) -> Tag {
        let now = self.now;
        self.node(id).propose(now, command).unwrap()
    }

    fn leader(&self) -> u64 {
        let leads =
            |(id, it): &&(u64, _)| matches!(it, Output::Leader { leader, .. } if *leader == Some(*id));
        self.seen.iter().rfind(leads).unwrap().0
    }

    fn applied(&self, id: u64) -> Vec<(Bytes, Option<Tag>)> {
        let command = |it: &(u64, _)| match it {
            (at, Output::Apply { command, proposal, .. }) if *at == id => Some((command.clone(), *proposal)),
            _ => None,
        };
        self.seen.iter().filter_map(command).collect()
    }

    fn refusal(&self, id: u64, wanted: Tag) -> Option<Refusal> {
        self.seen.iter().find_map(|it| match it {
            (at, Output::Refused { tag, reason }) if (*at, *tag) == (id, wanted) => Some(*reason),
            _ => None,
        })
    }
}

fn every_request_gets_its_answer<L: ReplicatedLog<Static>>() {
    let mut cluster = Loop::new(|id| RawNode::<L, _>::new(id, 1..=3, MemLogStore::new()).unwrap());
    cluster.run(3);
    let (old, now) = (cluster.leader(), cluster.now);
    let follower = old % 3 + 1;
    cluster.node(old).receive(now, follower, "no frame").unwrap();
    let (kept, misplaced) = (cluster.propose(old, "kept"), cluster.propose(follower, "misplaced"));
    cluster.run(1);
    assert!(cluster.seen.iter().any(|it| matches!(it, (_, Output::Dropped(_)))));
    assert_eq!(cluster.refusal(follower, misplaced), Some(Refusal::NotLeader { leader: Some(old.into()) }));

    cluster.isolated = Some(old);
    let lost = cluster.propose(old, "lost");
    cluster.run(5);
    assert_eq!(cluster.refusal(old, lost), Some(Refusal::Unknown));
    cluster.propose(cluster.leader(), "later");
    cluster.run(1);

    // The read must wait for the command that its node has missed.
    cluster.isolated = None;
    let is_read = |it: &(u64, _)| matches!(it, (_, Output::Read(_)));
    for _ in 0..5 {
        let now = cluster.now;
        cluster.node(old).read(now).unwrap();
        cluster.run(1);
    }
    cluster.seen.truncate(cluster.seen.iter().position(is_read).unwrap());
    assert_eq!(cluster.applied(old), [("kept".into(), Some(kept)), ("later".into(), None)]);
}

fn a_restart_applies_the_log_from_the_disk<L: ReplicatedLog<Static>>() {
    let directory = tempfile::tempdir().unwrap();
    let run = |members: [u64; 3], command| {
        std::thread::scope(|scope| {
            let open = |id: u64| {
                let path = directory.path().join(id.to_string());
                let (log, _) =
                    WalStore::open(path, &Default::default(), |work| drop(scope.spawn(work))).unwrap();
                RawNode::<L, _>::new(id, members, log)
            };
            if members != [1, 2, 3] {
                return Err(open(1).err().unwrap());
            }
            let mut cluster = Loop::new(|id| open(id).unwrap());
            cluster.run(3);
            cluster.propose(cluster.leader(), command);
            cluster.run(1);
            Ok(Vec::from_iter(cluster.applied(2).into_iter().map(|it| it.0)))
        })
    };
    assert_eq!(run([1, 2, 3], "first").unwrap(), ["first"]);
    assert!(matches!(run([1, 2, 4], "edited"), Err(OpenError::Restore(_))));
    assert_eq!(run([1, 2, 3], "second").unwrap(), ["first", "second"]);
}

#[test]
fn a_node_campaigns_after_its_configured_election_timeout() {
    let mut config = Config::new(1.into());
    config.election_timeout = Duration::from_secs(60);
    let mut node = RawNode::<MultiPaxos, _>::with_config(config, 1..=3, MemLogStore::new()).unwrap();
    let mut sends_at = |second| {
        node.tick(Duration::from_secs(second)).unwrap();
        std::iter::from_fn(|| node.next_output().unwrap()).any(|it| matches!(it, Output::Send { .. }))
    };
    assert_eq!([0, 59, 120].map(&mut sends_at), [false, false, true]);
}

#[test]
fn every_request_gets_its_answer_with_both_protocols() {
    every_request_gets_its_answer::<Raft>();
    every_request_gets_its_answer::<MultiPaxos>();
}

#[test]
fn a_restart_applies_the_log_from_the_disk_with_both_protocols() {
    a_restart_applies_the_log_from_the_disk::<Raft>();
    a_restart_applies_the_log_from_the_disk::<MultiPaxos>();
}

#[test]
fn registers_answer_their_commands() {
    let members = Static::new(Members::new((1..=3).map(NodeId::new)).unwrap());
    let mut cluster = Loop::new(|id| {
        let store = MemLogStore::new();
        RawNode::with_cells(Registers::new(id.into(), members.clone(), id, &store.summary()).unwrap(), store)
    });
    for (id, command) in [(1, Command::put("key", "value")), (2, Command::get("key"))] {
        let now = cluster.now;
        let answers = Some(cluster.node(id).command(now, command).unwrap());
        cluster.run(1);
        let news = News::Done { value: Some("value".into()), changed: true };
        assert_eq!(cluster.seen.pop(), Some((id, Output::News { answers, news })));
    }
}
