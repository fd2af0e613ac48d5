//! A node of Multi-Paxos that receives any input that a decoder accepts, from its peers, its callers and its disk.

use bytes::Bytes;
use synod_membership::configuration::History;
use synod_paxos::log::{Body, Kind, MultiPaxos};
use synod_transport::ids::{Ballot, LogIndex, NodeId, Position, Tag, Term, WriteId};
use synod_transport::log::{Runs, Span};
use synod_transport::machine::Input;
use synod_transport::replication::{Command, Config, ReplicatedLog as _};
use synod_transport::store::snapshot::Chunk;
use synod_transport::store::{HardState, LogSummary, Receipt, SnapshotMeta};

use crate::driver::{AnyInput, Driver, change, members, position, span, voters};
use crate::messages::encoded;
use crate::paxos_messages::{LogMessage as Message, NUMBERED};
use crate::tape::Tape;

const OWN: NodeId = NodeId::new(1);

type Node = MultiPaxos<History>;
type Execution = Driver<Node>;

/// The input contains a node's settings, the content of its disk, and then everything that happens to it. The node never
/// panics. It either keeps its invariants, or notices that one is broken and returns the same error from then on.
pub fn paxos_machine(data: &[u8]) {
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
    let mut config = Config::new(OWN);
    config.pre_vote = flags & 8 != 0;
    config.check_quorum = flags & 16 != 0;
    config.lease_drift_ppm = (config.check_quorum && flags & 4 != 0).then_some(1000);
    if flags & 32 != 0 {
        config.max_batch = 1 + u32::from(tape.below(4));
        config.max_messages_in_flight = 1 + u32::from(tape.below(3));
        config.max_pending_reads = tape.below(4).into();
        config.keep_entries = tape.below(3).into();
    }
    let mut stored = LogSummary::default();
    if flags & 64 != 0 {
        let mut last = ballot(tape, Ballot::ZERO);
        stored.base = Position::new(Term::from(last).get(), tape.number(5));
        for _ in 0..tape.below(6) {
            last = last.max(ballot(tape, last));
            stored.push(last.into());
        }
        let promised = Term::from(ballot(tape, last)).get().to_le_bytes();
        stored.hard_state = tape.flag().then(|| HardState::from_array(promised));
    }
    let history = History::new(Position::ZERO, voters(1 + u64::from(flags & 3)));
    MultiPaxos::new(config, history, &stored).ok()
}

/// Usually this ballot, or the next one of some node.
pub(crate) fn ballot(tape: &mut Tape<'_>, near: Ballot) -> Ballot {
    match tape.byte() {
        0..=159 => near,
        node @ 160..=239 => near.next(NodeId::new(1 + u64::from(node % 4))).unwrap_or(near),
        _ => Term::new(tape.number(Term::from(near).get())).into(),
    }
}

impl Execution {
    fn input(&mut self, tape: &mut Tape<'_>) -> AnyInput<Node> {
        let tag = Tag::ZERO;
        match tape.below(24) {
            0 => self.wake_later(tape),
            1 => self.wake_on_time(),
            2 => Input::Propose { tag, count: tape.below(6).into(), bytes: 9 },
            3 => Input::Propose { tag, count: tape.u32(), bytes: u64::MAX },
            4 => Input::Read { tag },
            5 => Input::Command { tag, command: Command::Campaign },
            6 | 7 => Input::Persisted(Receipt::attest(self.written)),
            8 => Input::Persisted(Receipt::attest(WriteId::new(tape.number(self.written.get())))),
            9 => {
                let to = tape.flag().then(|| NodeId::new(tape.number(2)));
                Input::Command { tag, command: Command::Transfer(to) }
            }
            10 => Input::Command { tag, command: Command::Change(change(self.node.history(), tape)) },
            11 => self.own_snapshot(tape),
            12 => self.stored_chunk(tape),
            // A node also sends to itself.
            _ => Input::message(NodeId::new(1 + u64::from(tape.below(5))), self.message(tape)),
        }
    }

    fn message(&self, tape: &mut Tape<'_>) -> Message {
        let (log, choice) = (self.node.log(), tape.below(20));
        let ballot = ballot(tape, self.node.promised());
        let (at, decided) = (position(log, tape), LogIndex::new(tape.number(self.node.commit().get())));
        let kind = NUMBERED.get(usize::from(choice)).copied().unwrap_or(Kind::Accept);
        let body = match kind {
            Kind::Polled | Kind::Alive => Body::Number(tape.number(self.question)),
            Kind::Accept => match choice {
                12 | 13 if at.index.get() < u64::MAX => Body::Configuration(
                    Span { after: at, runs: Runs::one(at.term.max(ballot.into()), 1) },
                    members(tape),
                ),
                14 | 15 => {
                    let at = position(log, tape);
                    let bytes = if tape.byte() < 240 { encoded(&members(tape)) } else { Bytes::new() };
                    let configuration = tape.flag().then_some((at, bytes));
                    let snapshot = SnapshotMeta { at, len: tape.number(3), checksum: 0, configuration };
                    Body::Snapshot(Box::new(Chunk { snapshot, offset: tape.number(0) }))
                }
                16 if at.index.get() < u64::MAX => {
                    Body::Entries(Span { after: at, runs: Runs::one(at.term.max(ballot.into()), 1) })
                }
                _ => Body::Entries(span(log, tape)),
            },
            _ => Body::Number(tape.number(log.last().index.get())),
        };
        Message { kind, ballot, at, decided, body }
    }

    /// A message contains nothing beyond the node's own ballot, log and commit index.
    fn check_sent(&mut self) {
        let Self { node, effects, written, question, .. } = self;
        let all = Receipt::attest(*written);
        let opened = effects.sealed.drain(..).map(|it| it.open(&all).expect("it waits for a real write"));
        for message in effects.send.drain(..).chain(opened).map(|sent| sent.message) {
            assert!(message.ballot <= node.promised() && message.decided <= node.commit());
            if let Body::Entries(span) | Body::Configuration(span, _) = &message.body {
                assert!(
                    node.log().contains(span.after) && span.positions().all(|it| node.log().contains(it))
                );
            }
            if matches!(message.kind, Kind::Poll | Kind::Ask | Kind::Heartbeat) {
                *question = message.number();
            }
        }
    }
}

/// Inputs in which a node becomes leader and decides on entries, and one in which it follows and reads.
pub fn paxos_machine_seeds() -> Vec<Vec<u8>> {
    let (same, next_of_2, near) = (0, 161, 128);
    // The sender, the place in `NUMBERED`, and the ballot. The message is about the end of the log.
    let from = |node: u8, kind: u8, ballot: u8| vec![13, node - 1, kind, ballot, near, 0, near];
    let numbered = |node, kind| [from(node, kind, same), vec![near]].concat();
    // One of three nodes, without a poll, gets its own promise and that of node 2, which also accepts the first entry.
    let lead = [vec![0b10, 5, 6], numbered(1, 3), numbered(2, 3), vec![6], numbered(2, 5)].concat();
    let whole: Vec<u8> = (0..=255).collect();
    vec![
        [lead.clone(), vec![2, 3, 6], numbered(2, 5), vec![4], numbered(2, 10), vec![11, near, 5]].concat(),
        [lead, vec![10, 3, 2, 6], numbered(2, 5), vec![9, 0, 1, 1]].concat(),
        [vec![0b1_1010], from(2, 16, next_of_2), vec![6, 4], from(2, 12, same), vec![1], numbered(2, 10)]
            .concat(),
        whole.iter().rev().copied().collect(),
        whole,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_transport::machine::Role;
    use synod_transport::quorum::ConfigurationHistory as _;

    #[test]
    fn seeds_contain_leaders_that_decide_and_followers() {
        let ends: Vec<Node> = paxos_machine_seeds().iter().filter_map(|seed| run(seed)).collect();
        assert!(ends.iter().any(|node| node.role() == Role::Leader && node.commit() > LogIndex::new(1)));
        assert!(ends.iter().any(|node| node.role() == Role::Follower && node.history().members().len() == 2));
    }
}
