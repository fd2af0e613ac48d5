//! Registers whose messages a test controls. `xtask/verify` simulates clusters with faults.
//!
//! Bugs that real systems had:
//!
//! - S7: an answer from before a restart crashes the proposer (MyPaxos 20). See `paxos_s07_*`.
//! - S18: members change, but the data stays where it was (scylladb 5251). See `paxos_s18_*`, the faults `no-copy` and
//!   `list-alone`.
//! - S20: a read returns a value that nobody will choose (scylladb 6299). See `paxos_s20_*`, the fault `read-anything`.
//! - S21: a checker expects every change to build on a chosen value. See `paxos_s21_*`, the model
//!   `registers-shows-adopted`.
//! - S22: the next ballot is used although nobody has promised it (gryadka). See `paxos_s22_*`, the fault
//!   `next-without-promise`.
//! - S23: a deleted register comes back (caspaxos). See `paxos_s23_*`, the faults `forget-with-promise` and `forget-early`.
//! - S24: quorums grow or shrink in the wrong order (gryadka). See `paxos_s24_*`, the models `members-fault-*`.
//! - S25: a checker accepts a cluster that is known to be broken (gryadka). See `paxos_s25_*`.
//! - S26: a change that may have taken effect is repeated (scylladb 25602). See `paxos_s21_s26_*`, the fault
//!   `repeat-change`.

#[path = "waiting.rs"]
mod waiting;

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use synod_membership::configuration::{Configuration, History, Member, StoreId};
use synod_paxos::registers::{self, Change, Command, Kind, Message, Registers};
use synod_transport::ids::{Ballot, NodeId, Position, Tag, Term, WriteId};
use synod_transport::machine::{Effects, Event, Input, Machine, Message as _};
use synod_transport::store::{Cell, LogSummary, Receipt};
use synod_transport::time::Instant;

type News = registers::News<Configuration>;

const NODES: usize = 6;
/// The cell of the register "k".
const K: Bytes = Bytes::from_static(b"\x02k");

fn member(at: usize) -> (NodeId, Member) {
    (NodeId::new(at as u64 + 1), Member::voter(StoreId(at as u64), ([127, 0, 0, 1], 1).into()))
}

fn voters(nodes: &[usize]) -> Configuration {
    Configuration::new(nodes.iter().copied().map(member)).unwrap()
}

fn node(at: usize, is_founder: bool, stored: &LogSummary) -> Registers<History> {
    let (id, member) = member(at);
    let members = if is_founder {
        History::new(Position::ZERO, voters(&[0, 1, 2]))
    } else {
        History::joining(id, member)
    };
    Registers::new(id, members, id.get(), stored).unwrap()
}

/// Nodes are numbered from 0, and their ids are one higher. The first three found the cluster.
struct Cluster {
    nodes: Vec<Registers<History>>,
    stored: Vec<LogSummary>,
    /// Whether a message to this node gets lost.
    loses: fn(usize, &Message) -> bool,
    cells: Vec<BTreeMap<Bytes, Cell>>,
    /// This node hears nothing.
    down: Option<usize>,
    /// This node hears everything last.
    slow: Option<usize>,
    queue: VecDeque<(u64, usize, Message)>,
    now: Instant,
    answers: Vec<News>,
}

impl Cluster {
    fn new() -> Self {
        Self {
            nodes: (0..NODES).map(|at| node(at, at < 3, &LogSummary::default())).collect(),
            stored: vec![LogSummary::default(); NODES],
            loses: |_, _| false,
            cells: vec![BTreeMap::new(); NODES],
            down: None,
            slow: None,
            queue: VecDeque::new(),
            now: Instant::ZERO,
            answers: Vec::new(),
        }
    }

    fn step(&mut self, at: usize, input: Input<'_, Message, Command<Configuration>>) {
        let mut out = Effects::default();
        self.nodes[at].step(self.now, input, &mut out).unwrap();
        for cell in out.cells {
            self.cells[at].remove(&cell.key);
            self.cells[at].extend((!cell.is_empty()).then(|| (cell.key.clone(), cell)));
        }
        self.stored[at].hard_state = out.write.and_then(|it| it.hard_state).or(self.stored[at].hard_state);
        // Every write is durable at once.
        let receipt = Receipt::attest(WriteId::new(u64::MAX));
        let sealed = out.sealed.into_iter().map(|message| message.open(&receipt).unwrap());
        for outgoing in out.send.into_iter().chain(sealed) {
            let to = usize::try_from(outgoing.to.get()).unwrap() - 1;
            self.queue.push_back((at as u64 + 1, to, outgoing.message));
        }
        for event in out.events {
            if let Event::News { news, answers: Some(_) } = event {
                self.answers.push(news);
            }
        }
    }

    /// Delivers all messages. Returns their kinds.
    fn deliver(&mut self) -> Vec<Kind> {
        let mut kinds = Vec::new();
        while !self.queue.is_empty() {
            let next = self.queue.iter().position(|(_, to, _)| Some(*to) != self.slow).unwrap_or(0);
            let (from, to, message) = self.queue.remove(next).unwrap();
            if Some(to) == self.down || (self.loses)(to, &message) {
                continue;
            }
            kinds.push(message.kind);
            let mut from_key = self.cells[to].range(message.key.clone()..).map(|(_, cell)| cell).take(2);
            let cell = from_key.find(|cell| (cell.key > message.key) == message.wants_next_cell());
            let cell = cell.cloned().unwrap_or_default();
            self.step(to, Input::Message { from: NodeId::new(from), message, bytes: 0, cell: Some(&cell) });
        }
        kinds
    }

    /// Returns the answer, the kinds of messages, and how many ticks it took.
    fn run(&mut self, at: usize, change: Change) -> (News, Vec<Kind>, u32) {
        self.run_key(at, "k", change)
    }

    fn run_key(&mut self, at: usize, key: impl Into<Bytes>, change: Change) -> (News, Vec<Kind>, u32) {
        self.command(at, Command::Register(key.into(), change))
    }

    fn reconfigure(&mut self, at: usize, goal: &[usize]) -> News {
        let based_on = self.version(at).unwrap();
        self.command(at, Command::Reconfigure { based_on, goal: voters(goal) }).0
    }

    /// `None` if the node isn't a member.
    fn version(&mut self, at: usize) -> Option<u64> {
        let News::Members { version, .. } = self.command(at, Command::Members).0 else { return None };
        Some(version)
    }

    fn restart(&mut self, at: usize) {
        self.nodes[at] = node(at, at < 3, &self.stored[at]);
        self.step(at, Input::Wake);
    }

    fn write_to_first_node_only(&mut self, value: &'static str) {
        self.loses = |to, message| to != 0 && message.kind == Kind::Accept;
        assert_eq!(self.run(0, Change::Write(Some(value.into()))).0, News::Unknown);
        self.loses = |_, _| false;
    }

    fn command(&mut self, at: usize, command: Command<Configuration>) -> (News, Vec<Kind>, u32) {
        self.step(at, Input::Command { tag: Tag::ZERO, command });
        self.finish()
    }

    fn finish(&mut self) -> (News, Vec<Kind>, u32) {
        let mut kinds = self.deliver();
        let mut ticks = 0;
        while self.answers.is_empty() {
            ticks += 1;
            self.now = self.now.plus(Duration::from_millis(25));
            (0..NODES)
                .filter(|at| Some(*at) != self.down)
                .collect::<Vec<_>>()
                .into_iter()
                .for_each(|at| self.step(at, Input::Wake));
            kinds.extend(self.deliver());
        }
        (self.answers.remove(0), kinds, ticks)
    }

    /// Writes a value, and returns the kinds of messages.
    fn write(&mut self, at: usize, value: &'static str) -> Vec<Kind> {
        let (answer, kinds, _) = self.run(at, Change::Write(Some(value.into())));
        assert_eq!(answer, done(value));
        kinds
    }
}

fn done(value: &'static str) -> News {
    News::Done { value: Some(value.into()), changed: true }
}

#[test]
fn paxos_s22_the_next_change_by_the_same_node_takes_one_round_trip() {
    let mut cluster = Cluster::new();
    assert!(cluster.write(0, "a").contains(&Kind::Prepare));
    assert!(!cluster.write(0, "b").contains(&Kind::Prepare));
}

/// Each start has the same seed.
#[test]
pub(crate) fn an_answer_from_before_a_restart_completes_no_read() {
    let mut cluster = Cluster::new();
    cluster.write(1, "old");
    let read = |cluster: &mut Cluster| {
        cluster.restart(0);
        let command = Command::Register("k".into(), Change::Read);
        cluster.step(0, Input::Command { tag: Tag::ZERO, command });
    };
    read(&mut cluster);
    let late = cluster.queue.iter().find(|(_, to, _)| *to == 1).unwrap().2.clone();
    let cell = cluster.cells[1][&K].clone();
    cluster.step(1, Input::Message { from: NodeId::new(1), message: late, bytes: 0, cell: Some(&cell) });
    let late = cluster.queue.pop_back().unwrap();
    cluster.queue.clear();
    cluster.down = Some(0);
    cluster.write(1, "new");
    cluster.down = None;
    read(&mut cluster);
    cluster.queue.push_front(late);
    assert_eq!(cluster.finish().0, done("new"));
}

/// Otherwise it could use the same ballot again after a crash, because its own acceptor doesn't know it.
#[test]
pub(crate) fn a_node_without_its_own_vote_prepares_again() {
    let mut cluster = Cluster::new();
    cluster.write(0, "a");
    cluster.slow = Some(0);
    cluster.write(0, "b");
    assert!(cluster.write(0, "c").contains(&Kind::Prepare));
}

/// Nodes forget a deleted register once all of them know about it, but not their promise.
#[test]
fn paxos_s23_a_deleted_register_takes_no_space() {
    let mut cluster = Cluster::new();
    cluster.write(0, "a");
    cluster.down = Some(2);
    cluster.run(0, Change::Write(None));
    assert!(cluster.cells[..3].iter().all(|cells| cells.contains_key(&K)), "node 3 still has a value");
    cluster.down = None;
    cluster.run(0, Change::Write(None));
    assert!(cluster.cells.iter().all(BTreeMap::is_empty));
    assert_eq!(cluster.run(1, Change::Read).0, News::Done { value: None, changed: true });
    cluster.write(1, "b");
    assert_eq!(cluster.run(0, Change::Read).0, done("b"));
}

/// The promises for all forgotten registers are one number, so forgetting one register can outdate the next ballot of another.
#[test]
fn a_deleted_register_can_be_used_again() {
    let mut cluster = Cluster::new();
    for key in ["a", "a", "a", "b"] {
        cluster.run_key(0, key, Change::Write(Some("x".into())));
    }
    cluster.run_key(0, "b", Change::Write(None));
    cluster.run_key(0, "a", Change::Write(None));
    assert_eq!(cluster.run_key(0, "b", Change::Write(Some("y".into()))).0, done("y"));
}

#[test]
fn a_read_writes_nothing_if_a_quorum_agrees() {
    let mut cluster = Cluster::new();
    cluster.write(0, "a");
    let (answer, kinds, _) = cluster.run(2, Change::Read);
    assert_eq!(answer, done("a"));
    assert!(kinds.iter().all(|kind| matches!(kind, Kind::Look | Kind::Seen)), "{kinds:?}");
}

/// Otherwise reads would write whenever a message takes longer.
#[test]
fn a_read_over_a_slow_network_writes_nothing() {
    let mut cluster = Cluster::new();
    cluster.write(0, "a");
    cluster.step(2, Input::Command { tag: Tag::ZERO, command: Command::Register("k".into(), Change::Read) });
    let late: VecDeque<_> = cluster.queue.iter().filter(|(_, to, _)| *to != 2).cloned().collect();
    cluster.queue.retain(|(_, to, _)| *to == 2);
    let mut kinds = cluster.deliver();
    for _ in 0..20 {
        cluster.now = cluster.now.plus(Duration::from_millis(25));
        cluster.step(2, Input::Wake);
        cluster.queue.clear();
    }
    cluster.queue = late;
    kinds.extend(cluster.deliver());
    assert_eq!(cluster.answers, [done("a")]);
    assert!(kinds.iter().all(|kind| matches!(kind, Kind::Look | Kind::Seen)), "{kinds:?}");
}

#[test]
fn nodes_that_take_turns_do_not_disturb_each_other() {
    let mut cluster = Cluster::new();
    for (turn, value) in ["a", "b", "c", "d", "e", "f", "g"].into_iter().enumerate() {
        cluster.write(turn % 3, value);
    }
}

/// One of two remaining nodes knows only old ballots.
#[test]
fn a_node_that_was_away_catches_up_although_another_one_has_failed() {
    let mut cluster = Cluster::new();
    cluster.down = Some(0);
    (0..100).for_each(|_| drop(cluster.write(1, "a")));
    cluster.down = Some(2);
    let (answer, _, ticks) = cluster.run(0, Change::Read);
    assert_eq!(answer, done("a"));
    assert!(ticks <= 8, "{ticks} ticks");
    cluster.write(0, "b");
}

/// A broken node, or a stranger, can't make a register unusable.
#[test]
fn impossible_messages_are_ignored() {
    let mut cluster = Cluster::new();
    cluster.write(1, "a");
    let highest = Ballot::from(Term::new(u64::MAX));
    for kind in [Kind::Prepare, Kind::Accept, Kind::Promise, Kind::Accepted, Kind::Rejected, Kind::Look] {
        for (from, ballot) in
            [(99, highest), (3, highest), (3, Ballot::ZERO), (3, Ballot::ZERO.next(NodeId::new(2)).unwrap())]
        {
            let message = Message { ballot, accepted: highest, ..Message::new(kind, 1, K) };
            (0..3).for_each(|to| cluster.queue.push_back((from, to, message.clone())));
        }
    }
    let claim = Change::CompareAndSet { expect: None, new: Some("b".into()) };
    let (answer, ..) = cluster.run(0, claim);
    assert_eq!(answer, News::Done { value: Some("a".into()), changed: false });
    cluster.write(2, "c");
}

#[test]
fn paxos_s07_answers_from_before_a_restart_are_ignored() {
    let mut cluster = Cluster::new();
    cluster.write(0, "a");
    cluster.restart(0);
    let ballot = Ballot::ZERO.next(NodeId::new(1)).unwrap();
    for kind in [Kind::Promise, Kind::Accepted, Kind::Rejected, Kind::Seen, Kind::Listed] {
        cluster.queue.extend([2, 3].map(|from| (from, 0, Message { ballot, ..Message::new(kind, 1, K) })));
    }
    assert_eq!(cluster.deliver().len(), 10, "the node sends nothing");
    assert_eq!(cluster.answers, []);
    assert_eq!(cluster.run(0, Change::Read).0, done("a"));
}

#[test]
fn paxos_s20_what_a_read_or_a_failed_comparison_returns_stays() {
    for (change, changed) in
        [(Change::Read, true), (Change::CompareAndSet { expect: None, new: None }, false)]
    {
        let mut cluster = Cluster::new();
        cluster.write(0, "a");
        cluster.write_to_first_node_only("b");
        cluster.down = Some(0);
        assert_eq!(cluster.run(1, Change::Read).0, done("a"));
        cluster.down = Some(2);
        assert_eq!(cluster.run(1, change).0, News::Done { value: Some("b".into()), changed });
        cluster.down = Some(0);
        assert_eq!(cluster.run(2, Change::Read).0, done("b"));
    }
}

#[test]
fn paxos_s21_s26_a_change_with_an_unknown_outcome_can_be_the_base_of_the_next() {
    let mut cluster = Cluster::new();
    cluster.write_to_first_node_only("a");
    cluster.down = Some(2);
    let next = Change::CompareAndSet { expect: Some("a".into()), new: Some("b".into()) };
    assert_eq!(cluster.run(1, next).0, done("b"));
}

/// No node has all registers, and there are more than are copied at once.
#[synod_slow::slow]
#[test]
pub(crate) fn paxos_s18_registers_move_to_the_new_members() {
    let mut cluster = Cluster::new();
    for key in 0..300 {
        cluster.down = Some(key % 3);
        cluster.run_key((key + 1) % 3, key.to_string(), Change::Write(Some("a".into())));
    }
    cluster.slow = Some(1);
    assert_eq!(cluster.reconfigure(0, &[3, 4, 5]), News::Reconfigured);
    assert_eq!(cluster.run(0, Change::Read).0, News::NotMember);
    cluster.loses = |to, _| to < 4;
    cluster.restart(4);
    cluster.deliver();
    (0..300).for_each(|key| assert_eq!(cluster.run_key(4, key.to_string(), Change::Read).0, done("a")));
}

/// Of the quorum that lists them, one node has only the first keys, and the other only the last ones.
#[test]
pub(crate) fn pages_that_end_at_different_keys_skip_no_register() {
    let mut cluster = Cluster::new();
    for key in 100..200 {
        cluster.down = Some(usize::from(key < 150));
        cluster.run_key(2, key.to_string(), Change::Write(Some("a".into())));
    }
    cluster.down = Some(2);
    assert_eq!(cluster.reconfigure(0, &[3]), News::Reconfigured);
    (100..200).for_each(|key| assert_eq!(cluster.run_key(3, key.to_string(), Change::Read).0, done("a")));
}

/// All old members have the register in the version of the change, but the new one doesn't.
#[test]
pub(crate) fn a_register_is_copied_although_a_write_to_it_has_failed() {
    let mut cluster = Cluster::new();
    cluster.write(0, "a");
    cluster.loses = |to, message| to > 2 && message.kind == Kind::Accept;
    assert_eq!(cluster.reconfigure(0, &[3]), News::Unknown);
    cluster.down = Some(0);
    cluster.loses = |_, _| false;
    assert_eq!(cluster.reconfigure(1, &[3]), News::Reconfigured);
    assert_eq!(cluster.run(3, Change::Read).0, done("a"));
}

#[test]
fn a_node_that_starts_with_a_full_disk_holds_back_no_reads() {
    let mut cluster = Cluster::new();
    cluster.write(0, "a");
    cluster.restart(0);
    cluster.nodes[0].set_disk_full(true);
    let before = cluster.stored[0].hard_state;
    assert_eq!(cluster.run(0, Change::Read).0, News::Unknown);
    assert_eq!(cluster.stored[0].hard_state, before);
    cluster.nodes[0].set_disk_full(false);
    assert_eq!(cluster.run(0, Change::Read).0, done("a"));
}

#[test]
fn a_node_with_a_full_disk_writes_nothing_and_still_reads() {
    let mut cluster = Cluster::new();
    cluster.write(0, "a");
    cluster.step(0, Input::Persisted(Receipt::attest(WriteId::new(u64::MAX))));
    cluster.nodes[0].set_disk_full(true);
    let before = cluster.cells[0].clone();
    cluster.write(1, "b");
    let (answer, _, ticks) = cluster.run(0, Change::Write(Some("c".into())));
    assert_eq!((answer, ticks), (News::Unknown, 1));
    cluster.write(1, "d");
    assert_eq!(cluster.run(0, Change::Read).0, done("d"));
    assert_eq!(cluster.cells[0], before);
    cluster.nodes[0].set_disk_full(false);
    cluster.write(0, "e");
}

#[test]
pub(crate) fn paxos_s24_old_members_stay_until_every_register_is_copied() {
    // Another node continues the change, undoes it, or shrinks the cluster instead.
    for goal in [&[3, 4, 5][..], &[0, 1, 2], &[2]] {
        let mut cluster = Cluster::new();
        cluster.write(0, "a");
        cluster.loses = |to, message| to > 2 && message.kind == Kind::Accept;
        assert_eq!(cluster.reconfigure(0, &[3, 4, 5]), News::Unknown);
        cluster.down = Some(0);
        if goal[0] == 3 {
            cluster.loses = |_, _| false;
        }
        assert_eq!(cluster.reconfigure(1, goal), News::Reconfigured);
        assert_eq!(cluster.run(goal[goal.len() - 1], Change::Read).0, done("a"));
    }
}

#[test]
pub(crate) fn paxos_s05_a_member_without_its_disk_stays_out() {
    let mut cluster = Cluster::new();
    cluster.down = Some(2);
    cluster.write(0, "a");
    (cluster.nodes[1], cluster.cells[1]) = (node(1, false, &LogSummary::default()), BTreeMap::new());
    cluster.down = Some(0);
    assert_eq!(cluster.run(2, Change::Read).0, News::Unknown);
    cluster.down = None;
    assert_eq!(cluster.reconfigure(2, &[0, 2, 3]), News::Reconfigured);
    cluster.down = Some(0);
    assert_eq!(cluster.run(2, Change::Read).0, done("a"));
}

#[test]
pub(crate) fn a_node_that_missed_its_removal_cannot_write() {
    let mut cluster = Cluster::new();
    cluster.down = Some(2);
    assert_eq!(cluster.reconfigure(0, &[0]), News::Reconfigured);
    cluster.down = None;
    assert_eq!(cluster.run(2, Change::Write(Some("a".into()))).0, News::Unknown);
    assert_eq!(cluster.version(2), None);
}

/// The old value is on one node only, so it isn't copied, and the new members start with low ballots.
#[test]
pub(crate) fn a_later_version_wins_over_a_higher_ballot() {
    let mut cluster = Cluster::new();
    let ballot = Ballot::from(Term::new(100 << 16 | 1));
    let old =
        Message { ballot, accepted: ballot, value: Some("old".into()), ..Message::new(Kind::Accept, 1, K) };
    cluster.queue.push_back((1, 0, old));
    cluster.deliver();
    cluster.down = Some(0);
    assert_eq!(cluster.reconfigure(1, &[0, 3, 4]), News::Reconfigured);
    cluster.write(3, "new");
    cluster.down = Some(4);
    assert_eq!(cluster.run(0, Change::Read).0, done("new"));
}

#[test]
pub(crate) fn the_first_read_in_a_version_writes_the_value_again() {
    let mut cluster = Cluster::new();
    cluster.write(0, "a");
    assert_eq!(cluster.reconfigure(0, &[0, 1]), News::Reconfigured);
    assert!(cluster.run(0, Change::Read).1.contains(&Kind::Accept));
    assert!(!cluster.run(0, Change::Read).1.contains(&Kind::Accept));
}

/// Otherwise a node could say that it has no more keys, crash, and then accept a write of the earlier version.
#[test]
pub(crate) fn answers_wait_until_the_view_is_durable() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.reconfigure(0, &[0, 1]), News::Reconfigured);
    // These nodes never get a receipt.
    let (mut out, message, cell) = (Effects::default(), Message::new(Kind::List, 3, K), Cell::default());
    let input = Input::Message { from: NodeId::new(1), message, bytes: 0, cell: Some(&cell) };
    cluster.nodes[1].step(cluster.now, input, &mut out).unwrap();
    assert_eq!((out.send.len(), out.sealed.len()), (0, 1));
}

#[test]
pub(crate) fn a_goal_must_be_valid_and_reachable() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.reconfigure(0, &[0, 1]), News::Reconfigured);
    assert_eq!(cluster.reconfigure(0, &[0, 1, 2]), News::InvalidGoal);
    assert_eq!(cluster.reconfigure(0, &[0, 1, 65_535]), News::InvalidGoal);
    assert_eq!(cluster.command(0, Command::Reconfigure { based_on: 1, goal: voters(&[0]) }).0, News::Unknown);
    cluster.down = Some(3);
    assert_eq!(cluster.reconfigure(0, &[0, 1, 3]), News::Unknown);
    assert_eq!(cluster.version(0), Some(3), "none of these has changed anything");
}

#[test]
fn only_one_of_two_rival_changes_succeeds() {
    let mut cluster = Cluster::new();
    cluster.write(0, "a");
    let change = |to| Command::Reconfigure { based_on: 1, goal: voters(&[to]) };
    cluster.step(0, Input::Command { tag: Tag::ZERO, command: change(3) });
    assert_eq!(cluster.command(1, change(4)).0, News::Unknown);
    let values = [3, 4].map(|at| {
        cluster.answers.clear();
        cluster.run(at, Change::Read).0
    });
    assert!(values.contains(&done("a")) && values.contains(&News::NotMember), "{values:?}");
}

/// The other change was chosen, but only its proposer knows that.
#[test]
fn a_change_that_was_undone_does_not_come_back() {
    let mut cluster = Cluster::new();
    cluster.write(0, "a");
    cluster.loses = |_, message| message.version > 1;
    assert_eq!(cluster.reconfigure(0, &[3, 4, 5]), News::Unknown);
    cluster.down = Some(0);
    cluster.loses = |to, _| to > 2;
    assert_eq!(cluster.reconfigure(1, &[0, 1, 2]), News::Unknown);
    assert_eq!(cluster.reconfigure(1, &[0, 1, 2]), News::Reconfigured);
    cluster.down = None;
    assert_eq!(cluster.run(0, Change::Read).0, done("a"));
}

#[test]
fn a_cluster_without_registers_does_not_hand_over_to_failed_nodes() {
    let mut cluster = Cluster::new();
    cluster.loses = |to, message| to > 2 && message.version > 1;
    assert_eq!(cluster.reconfigure(0, &[3, 4, 5]), News::Unknown);
    assert_eq!(cluster.version(0), Some(2));
}

#[test]
fn a_removed_node_still_tells_the_others_how_the_change_ended() {
    let mut cluster = Cluster::new();
    cluster.loses = |_, message| message.version == 3;
    assert_eq!(cluster.reconfigure(0, &[3]), News::Unknown);
    cluster.loses = |_, _| false;
    assert_eq!([3, 0, 3].map(|at| cluster.version(at)), [Some(2), None, Some(3)]);
}

#[test]
fn edited_founders_are_refused_unless_the_members_have_changed_since() {
    let mut cluster = Cluster::new();
    cluster.write(0, "a");
    let starts = |cluster: &Cluster, founders| {
        let members = History::new(Position::ZERO, voters(founders));
        Registers::new(NodeId::new(1), members, 1, &cluster.stored[0]).is_some()
    };
    assert!(starts(&cluster, &[2, 1, 0]) && !starts(&cluster, &[0]));
    assert_eq!(cluster.reconfigure(0, &[0, 1, 3]), News::Reconfigured);
    assert!(starts(&cluster, &[0, 1, 3]));
}
