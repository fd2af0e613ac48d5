//! A Raft node that receives any input that the types allow, from its peers, its callers and its disk.

use bytes::Bytes;
use synod_membership::configuration::{Configuration, History};
use synod_raft::{Ballot, Command, Config, Raft};
use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term, WriteId};
use synod_transport::machine::Input;
use synod_transport::store::snapshot::Chunk;
use synod_transport::store::{LogSummary, Receipt, SnapshotMeta};

use crate::driver::{AnyInput, Driver, change, members, position, span, voters};
use crate::messages::encoded;
use crate::tape::Tape;

type Node = Raft<History>;
type Message = synod_raft::Message<Configuration>;
type Execution = Driver<Node>;

/// The input contains a node's settings, the content of its disk, and then everything that happens to it. The node never
/// panics. It either keeps its invariants, or notices that one is broken and returns the same error from then on.
pub fn raft_machine(data: &[u8]) {
    run(data);
}

/// Returns the node in its last state.
fn run(data: &[u8]) -> Option<Node> {
    let mut tape = Tape::new(data);
    Some(Execution::new(start(&mut tape)?).run(&mut tape, Execution::input, Execution::check_sent))
}

/// Starts a node with any content on its disk. Returns nothing if the node rejects it.
fn start(tape: &mut Tape<'_>) -> Option<Node> {
    let flags = tape.byte();
    let count = 1 + u64::from(flags & 3) + u64::from(flags & 4) / 2;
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
    let history = History::new(Position::ZERO, voters(count));
    Raft::new(config, history, &stored).ok()
}

impl Execution {
    fn input(&mut self, tape: &mut Tape<'_>) -> AnyInput<Node> {
        let tag = |tape: &mut Tape<'_>| Tag::new(tape.below(3).into());
        match tape.below(24) {
            0 | 1 => self.wake_later(tape),
            2 => self.wake_on_time(),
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
            22 => self.own_snapshot(tape),
            23 => self.stored_chunk(tape),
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
        let (last, commit) = (log.last().index, self.node.commit());
        match kind {
            232..=235 => {
                let (after, written) = (position(log, tape), Term::new(tape.number(current)));
                let (configuration, commit) = (members(tape), index(tape, commit));
                return Message::AppendConfiguration { term, after, written, configuration, commit };
            }
            236..=240 => {
                let at = position(log, tape);
                let valid = tape.flag().then(|| (at, encoded(&members(tape))));
                let configuration = valid.or_else(|| tape.flag().then(|| (at, Bytes::new())));
                let snapshot = SnapshotMeta { at, len: tape.number(3), checksum: 0, configuration };
                return Message::Snapshot {
                    term,
                    chunk: Box::new(Chunk { snapshot, offset: tape.number(0) }),
                };
            }
            241..=244 => {
                return Message::SnapshotStored { term, at: index(tape, commit), stored: tape.number(3) };
            }
            245..=247 => return Message::TimeoutNow { term },
            248..=250 => return Message::Read { term, number: tape.number(1) },
            251..=255 => {
                let index = tape.flag().then(|| index(tape, commit));
                return Message::ReadReply { term, number: tape.number(1), index };
            }
            _ => {}
        }
        match kind % 10 {
            0 => Message::PreVote { term, proposed: proposed(tape), last: position(log, tape) },
            1 => Message::PreVoteReply { term, proposed: proposed(tape), granted: tape.byte() < 192 },
            2 => Message::Vote { term, last: position(log, tape), transfer: tape.flag() },
            3 => Message::VoteReply { term, granted: tape.byte() < 192 },
            4 => Message::Append { term, span: span(log, tape), commit: index(tape, commit) },
            5 => Message::Appended { term, matched: index(tape, last) },
            6 => Message::Conflict { term, refused: index(tape, last), hint: position(log, tape) },
            7 => Message::Heartbeat { term, commit: index(tape, commit), round: tape.number(1) },
            8 => Message::HeartbeatReply { term, round: tape.number(1) },
            _ => Message::Outdated { term },
        }
    }

    /// A message contains nothing beyond the node's own term, log and commit index.
    fn check_sent(&mut self) {
        for sent in &self.effects.send {
            assert_ne!(sent.to, NodeId::new(1), "a node sent a message to itself");
            assert!(sent.message.term() <= self.node.term());
            if let Message::Append { span, commit, .. } = &sent.message {
                let log = self.node.log();
                assert_eq!(log.term_at(span.after.index), Some(span.after.term));
                assert!(span.positions().all(|it| log.term_at(it.index) == Some(it.term)));
                assert!(*commit <= self.node.commit());
            }
        }
    }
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
