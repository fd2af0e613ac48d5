//! A Raft node that receives any input that the types allow, from its peers, its callers and its disk.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use synod_membership::configuration::{
    Change, ChangeError, Configuration, History, Member, Request, StoreId,
};
use synod_raft::{Ballot, Config, News, Raft};
use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term, WriteId};
use synod_transport::log::{Runs, Span};
use synod_transport::machine::{Effects, Fatal, Input, Machine as _};
use synod_transport::replication::{ReplicatedLog, TermLog};
use synod_transport::store::snapshot::Chunk;
use synod_transport::store::{LogSummary, Receipt, SnapshotMeta};
use synod_transport::time::Instant;

use crate::messages::encoded;
use crate::tape::Tape;

const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);

type Node = Raft<History>;
type Message = synod_raft::Message<Configuration>;
type Command = synod_raft::Command<Request>;

/// The input contains a node's settings, the content of its disk, and then everything that happens to it. The node never
/// panics. It either keeps its invariants, or notices that one is broken and returns the same error from then on.
pub fn raft_machine(data: &[u8]) {
    run(data);
}

/// Returns the node in its last state.
fn run(data: &[u8]) -> Option<Node> {
    let mut tape = Tape::new(data);
    let node = start(&mut tape)?;
    let mut execution = Execution {
        term: node.term(),
        commit: node.commit(),
        node,
        effects: Effects::default(),
        now: Instant::ZERO,
        written: WriteId::ZERO,
        durable: WriteId::ZERO,
        applied: LogIndex::ZERO,
        storing: None,
    };
    for _ in 0..400 {
        if tape.is_over() {
            break;
        }
        let input = execution.input(&mut tape);
        if let Err(fatal) = execution.step(input) {
            for _ in 0..2 {
                let input = execution.input(&mut tape);
                let again = execution.node.step(execution.now, input, &mut execution.effects);
                assert_eq!(again, Err(fatal), "a node continued after a fatal error");
            }
            break;
        }
    }
    Some(execution.node)
}

/// Starts a node with any content on its disk. Returns nothing if the node rejects it.
fn start(tape: &mut Tape<'_>) -> Option<Node> {
    let flags = tape.byte();
    let members = 1 + u64::from(flags & 3) + u64::from(flags & 4) / 2;
    let mut config = Config::new(NodeId::new(1));
    config.pre_vote = flags & 8 != 0;
    config.check_quorum = flags & 16 != 0;
    if flags & 32 != 0 {
        config.max_batch = 1 + u32::from(tape.below(4));
        config.max_messages_in_flight = 1 + u32::from(tape.below(3));
        config.max_uncommitted = 1 + u64::from(tape.below(9));
        config.max_pending_reads = tape.below(4).into();
    }
    let mut stored = LogSummary::default();
    if flags & 64 != 0 {
        let mut term = u64::from(tape.below(3));
        stored.base = Position::new(term, tape.number(5));
        for _ in 0..tape.below(6) {
            term = term.saturating_add(tape.below(2).into());
            stored.push(Term::new(term));
        }
        let vote = tape.flag().then(|| NodeId::new(tape.number(1)));
        let ballot = Ballot { term: Term::new(tape.number(term)), vote };
        stored.hard_state = tape.flag().then(|| ballot.encode());
    }
    let history = History::new(Position::ZERO, voters(members));
    Raft::new(config, history, &stored).ok()
}

pub(crate) fn voters(count: u64) -> Configuration {
    let members = (1..=count).map(|id| (NodeId::new(id), Member::voter(StoreId(id), ADDRESS)));
    Configuration::new(members).expect("valid members")
}

/// A node, and what must never decrease.
struct Execution {
    node: Node,
    effects: Effects<Message, News<Configuration, ChangeError>>,
    now: Instant,
    term: Term,
    commit: LogIndex,
    /// The newest write that the node requested, and the newest one that it knows to be durable.
    written: WriteId,
    durable: WriteId,
    applied: LogIndex,
    /// The part of a snapshot that the driver is storing.
    storing: Option<Chunk>,
}

impl Execution {
    fn input(&mut self, tape: &mut Tape<'_>) -> Input<'static, Message, Command> {
        let tag = |tape: &mut Tape<'_>| Tag::new(tape.below(3).into());
        match tape.below(24) {
            0 | 1 => {
                self.now = self.now.plus(Duration::from_millis(u64::from(tape.byte()) * 10));
                Input::Wake
            }
            2 => {
                self.now = self.effects.wake_at.max(self.now);
                Input::Wake
            }
            3 => Input::Propose { tag: tag(tape), count: u32::from(tape.below(6)), bytes: 9 },
            4 => Input::Propose { tag: tag(tape), count: tape.u32(), bytes: u64::MAX },
            5 => Input::Read { tag: tag(tape) },
            6 => Input::Command { tag: Tag::ZERO, command: Command::Campaign },
            7..=9 => Input::Persisted(Receipt::attest(self.written)),
            10 => {
                let through = tape.number(self.durable.get().saturating_add(1));
                Input::Persisted(Receipt::attest(WriteId::new(through)))
            }
            20 => {
                let to = tape.flag().then(|| NodeId::new(tape.number(2)));
                Input::Command { tag: Tag::ZERO, command: Command::Transfer(to) }
            }
            21 => {
                Input::Command { tag: Tag::ZERO, command: Command::Change(change(self.node.history(), tape)) }
            }
            22 => own_snapshot(&self.node, self.applied, tape),
            23 => match self.storing.take() {
                None => Input::Wake,
                Some(Chunk { snapshot, offset }) => {
                    let stored = offset.saturating_add(tape.byte().into()).min(snapshot.len);
                    Input::Snapshot { snapshot, stored }
                }
            },
            _ => {
                let from = NodeId::new(if tape.byte() < 240 {
                    2 + u64::from(tape.below(4))
                } else {
                    tape.number(1)
                });
                Input::message(from, self.message(tape))
            }
        }
    }

    fn message(&self, tape: &mut Tape<'_>) -> Message {
        let current = self.node.term().get();
        let kind = tape.byte();
        let term = Term::new(if kind < 192 { current } else { tape.number(current) });
        let proposed = |tape: &mut Tape<'_>| Term::new(tape.number(current.saturating_add(1)));
        let index = |tape: &mut Tape<'_>, near: LogIndex| LogIndex::new(tape.number(near.get()));
        let log = self.node.log();
        let last = log.last().index;
        match kind {
            232..=235 => {
                let (after, written) = (position(log, tape), Term::new(tape.number(current)));
                let (configuration, commit) =
                    (voters(1 + u64::from(tape.below(5))), index(tape, self.commit));
                return Message::AppendConfiguration { term, after, written, configuration, commit };
            }
            236..=240 => {
                let at = position(log, tape);
                let members = tape.flag().then(|| (at, encoded(&voters(1 + u64::from(tape.below(5))))));
                let configuration = members.or_else(|| tape.flag().then(|| (at, Bytes::new())));
                let snapshot = SnapshotMeta { at, len: tape.number(3), checksum: 0, configuration };
                return Message::Snapshot {
                    term,
                    chunk: Box::new(Chunk { snapshot, offset: tape.number(0) }),
                };
            }
            241..=244 => {
                return Message::SnapshotStored {
                    term,
                    at: index(tape, self.commit),
                    stored: tape.number(3),
                };
            }
            245..=247 => return Message::TimeoutNow { term },
            248..=250 => return Message::Read { term, number: tape.number(1) },
            251..=255 => {
                let index = tape.flag().then(|| index(tape, self.commit));
                return Message::ReadReply { term, number: tape.number(1), index };
            }
            _ => {}
        }
        match kind % 10 {
            0 => Message::PreVote { term, proposed: proposed(tape), last: position(log, tape) },
            1 => Message::PreVoteReply { term, proposed: proposed(tape), granted: tape.byte() < 192 },
            2 => Message::Vote { term, last: position(log, tape), transfer: tape.flag() },
            3 => Message::VoteReply { term, granted: tape.byte() < 192 },
            4 => Message::Append { term, span: span(log, tape), commit: index(tape, self.commit) },
            5 => Message::Appended { term, matched: index(tape, last) },
            6 => Message::Conflict { term, refused: index(tape, last), hint: position(log, tape) },
            7 => {
                let commit = index(tape, self.commit);
                Message::Heartbeat { term, commit, round: tape.number(1) }
            }
            8 => Message::HeartbeatReply { term, round: tape.number(1) },
            _ => Message::Outdated { term },
        }
    }

    fn step(&mut self, input: Input<'_, Message, Command>) -> Result<(), Fatal> {
        if let Input::Persisted(receipt) = &input {
            self.durable = self.durable.max(receipt.through());
        }
        let chunk = match &input {
            Input::Message { message: Message::Snapshot { chunk, .. }, .. } => Some((**chunk).clone()),
            _ => None,
        };
        self.node.step(self.now, input, &mut self.effects)?;
        self.node.check_invariants()?;
        if std::mem::take(&mut self.effects.store_chunk) {
            self.storing = chunk;
        }
        if let Some(write) = self.effects.write.take() {
            assert_eq!(write.id, self.written.next(), "writes must be numbered without gaps");
            self.written = write.id;
        }
        assert!(self.effects.sealed.iter().all(|sealed| sealed.after() <= self.written));
        assert!(
            self.node.term() >= self.term && self.node.commit() >= self.commit,
            "term or commit index decreased"
        );
        (self.term, self.commit) = (self.node.term(), self.node.commit());
        let through = self.effects.apply_through;
        assert!(through >= self.applied && through <= self.commit, "an uncommitted entry would be applied");
        self.applied = through;
        for sent in &self.effects.send {
            self.check_sent(sent.to, &sent.message);
        }
        self.effects.send.clear();
        self.effects.sealed.clear();
        self.effects.events.clear();
        Ok(())
    }

    /// A message contains nothing beyond the node's own term, log and commit index.
    fn check_sent(&self, to: NodeId, message: &Message) {
        assert_ne!(to, NodeId::new(1), "a node sent a message to itself");
        assert!(message.term() <= self.term);
        if let Message::Append { span, commit, .. } = message {
            let log = self.node.log();
            assert_eq!(log.term_at(span.after.index), Some(span.after.term));
            assert!(span.positions().all(|it| log.term_at(it.index) == Some(it.term)));
            assert!(*commit <= self.commit);
        }
    }
}

/// A change of the members that an operator could request.
pub(crate) fn change(history: &History, tape: &mut Tape<'_>) -> Request {
    let (based_on, members) = history.latest();
    let id = NodeId::new(tape.number(2));
    let change = match tape.below(6) {
        0 => Change::AddLearner { id: members.next_id(), store: StoreId(id.get()), address: ADDRESS },
        1 => Change::Promote(id),
        2 => Change::Demote(id),
        3 => Change::RemoveLearner(id),
        4 => Change::SetVoters { voters: [id, NodeId::new(1)].into(), leaves_itself: tape.flag() },
        _ => Change::LeaveJoint,
    };
    Request { based_on, change }
}

/// The driver has taken a snapshot of what it has applied.
pub(crate) fn own_snapshot<L: ReplicatedLog<History>>(
    node: &L,
    applied: LogIndex,
    tape: &mut Tape<'_>,
) -> Input<'static, L::Message, L::Command> {
    let index = LogIndex::new(tape.number(applied.get()).min(applied.get()));
    let Some(term) = node.log().term_at(index) else { return Input::Wake };
    let (at, len) = (Position { term, index }, tape.byte().into());
    let configuration = node.configuration_at(index);
    Input::Snapshot { snapshot: SnapshotMeta { at, len, checksum: 0, configuration }, stored: len }
}

/// Usually a position in the log or close to its end, but sometimes any other.
pub(crate) fn position(log: &TermLog, tape: &mut Tape<'_>) -> Position {
    let last = log.last();
    let index = LogIndex::new(tape.number(last.index.get()));
    let held = log.term_at(index).filter(|_| tape.byte() < 192);
    Position { term: held.unwrap_or_else(|| Term::new(tape.number(last.term.get()))), index }
}

/// Any entries that a decoder accepts: terms rise, and the last index fits into 64 bits.
pub(crate) fn span(log: &TermLog, tape: &mut Tape<'_>) -> Span {
    let after = position(log, tape);
    let mut runs = Runs::none();
    let mut term = after.term.get();
    for _ in 0..tape.below(5) {
        let count = 1 + u32::from(tape.below(4));
        let fits = after.index.get().checked_add(u64::from(runs.count()) + u64::from(count)).is_some();
        if !fits || !runs.push(Term::new(term), count) {
            break;
        }
        term = tape.number(term).max(term);
    }
    Span { after, runs }
}

/// Inputs in which a node becomes leader and replicates entries, and one in which it follows.
pub fn raft_machine_seeds() -> Vec<Vec<u8>> {
    let near = 128;
    // One of three nodes, without pre-vote, starts an election, writes its own vote, gets that of node 2, and leads.
    let lead = vec![0b10, 6, 7, 11, 0, 0, 3, 0, 7, 11, 0, 0, 5, near];
    let rest = [
        vec![3, 0, 4, 7, 11, 0, 0, 5, near, 11, 0, 1, 5, near, 5, 1],
        vec![1, 5, 11, 0, 0, 8, 1, 2, 2, 2],
        vec![3, 0, 5, 11, 0, 0, 6, near, near, 0, 11, 0, 0, 9],
    ];
    let mut seeds: Vec<Vec<u8>> = rest.iter().map(|rest| [lead.clone(), rest.clone()].concat()).collect();
    // A follower receives entries, some of them twice, and heartbeats.
    let append = [11, 0, 0, 194, 1, 0, 0, 2, 1, 1, 1, 1, 0];
    seeds.push([[0b1_1010].as_slice(), &append, &[7], &append, &[7, 11, 0, 0, 7, 1, 1]].concat());
    let whole: Vec<u8> = (0..=255).collect();
    seeds.extend([whole.clone(), whole.iter().rev().copied().collect()]);
    seeds
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_transport::machine::Role;

    #[test]
    fn seeds_contain_leaders_that_commit_and_followers() {
        let ends: Vec<Node> = raft_machine_seeds().iter().filter_map(|seed| run(seed)).collect();
        let led = ends.iter().filter(|node| node.role() == Role::Leader).count();
        assert!(led >= 2, "{led} seeds lead");
        assert!(ends.iter().any(|node| node.role() == Role::Leader && node.commit() > LogIndex::new(1)));
        assert!(
            ends.iter().any(|node| node.role() == Role::Follower && node.log().last().index > LogIndex::ZERO)
        );
    }
}
