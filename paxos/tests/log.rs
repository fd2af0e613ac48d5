//! Single nodes of Multi-Paxos. `paxos/tests/scripts` contains scenarios with clusters, and `xtask/verify` simulates them.
//!
//! Bugs that real systems had:
//!
//! - S11: a new leader compares logs by length or place, not by ballot (OCons 21, neon 295). See
//!   `scripts/new_leader_adopts_the_newest_log.txt`, the fault `adopt-longest`.
//! - S12: a node accepts an entry after a gap, and acknowledges the gap (oxia 1239). See
//!   `scripts/gap_is_not_acknowledged.txt`, the fault `accept-gap`.
//! - S13: the index of what is decided moves back (omnipaxos). See `scripts/decided_index_never_moves_back.txt`.
//! - S14: a node leads without having heard that it was removed (omnipaxos 98). See
//!   `scripts/removed_node_does_not_lead.txt`.
//! - S15: a read returns what only a minority has (ceph 7736). See `scripts/read_ignores_what_a_minority_has.txt`, the
//!   fault `read-alone`.
//! - S16: the log is truncated before its entries are applied (omnipaxos 131). See
//!   `scripts/unapplied_entries_are_not_purged.txt`, the fault `purge-too-much`.
//! - S17: a change of members waits for commands that never come (500lines 35). See `scripts/change_needs_no_commands.txt`.
//! - S19: the quorums before and after a change have no node in common (etcd-io/raft 372). See
//!   `scripts/change_needs_old_and_new_quorums.txt`.
//! - S28: after a partial network failure, no node can lead, or leaders keep replacing each other (OmniPaxos paper). See
//!   `scripts/quorum_loss.txt`, `scripts/constrained_election.txt`, `scripts/chained.txt`,
//!   `clusters_with_broken_links_recover_within_four_election_timeouts`.

use std::net::{Ipv4Addr, SocketAddr};

use proptest::prelude::*;
use synod_membership::configuration::{Configuration, History, Member, StoreId};
use synod_paxos::log::{Body, Kind, Message, MultiPaxos};
use synod_transport::ids::{Ballot, LogIndex, NodeId, Position, Tag, Term, WriteId};
use synod_transport::log::{Runs, Span};
use synod_transport::machine::{Effects, Event, Input, Machine, Message as _};
use synod_transport::quorum::{Members, Static};
use synod_transport::replication::{Command, Config, ConfigError, RestoreError};
use synod_transport::store::{HardState, LogSummary, Receipt, SnapshotMeta, StoredRun};
use synod_transport::time::Instant;
use synod_transport::wire::{Reader, Writer};

const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 7000);

/// S5: a node that has lost its disk has also forgotten its promises. So it is like a new one, and promises nothing.
#[test]
pub(crate) fn a_node_without_its_log_promises_nothing() {
    let id = NodeId::new(2);
    let voter = |id| (NodeId::new(id), Member::voter(StoreId(id), ADDRESS));
    let known = History::new(Position::ZERO, Configuration::new([1, 2, 3].map(voter)).unwrap());
    let lost = History::joining(id, Member::learner(StoreId(4), ADDRESS));
    for (history, answers) in [(known, 1), (lost, 0)] {
        let mut paxos = MultiPaxos::new(Config::new(id), history, &LogSummary::default()).unwrap();
        let from = NodeId::new(1);
        let ballot = Ballot::ZERO.next(from).unwrap();
        let prepare = Message {
            kind: Kind::Prepare,
            ballot,
            at: Position::ZERO,
            decided: LogIndex::ZERO,
            body: Body::Number(0),
        };
        let mut effects = Effects::default();
        paxos.step(Instant::ZERO, Input::message(from, prepare), &mut effects).unwrap();
        assert_eq!(effects.sealed.len(), answers, "the answer waits until the promise is stored");
        let stored = Receipt::attest(WriteId::new(1));
        for answer in effects.sealed {
            assert_eq!(answer.open(&stored).unwrap().message.kind, Kind::Promise);
        }
    }
}

/// Node 2 answers the poll of node 1. Then a snapshot brings other members, in which node 4 has the slot of node 2.
#[test]
pub(crate) fn answers_to_a_poll_do_not_count_for_other_members() {
    let voters = |ids: [u64; 5]| {
        Configuration::new(ids.map(|id| (NodeId::new(id), Member::voter(StoreId(id), ADDRESS)))).unwrap()
    };
    let history = History::new(Position::ZERO, voters([1, 2, 3, 4, 5]));
    let at = Position::new(1 << 16 | 2, 9);
    let hard_state = Some(HardState::from_array(at.term.get().to_le_bytes()));
    let stored = LogSummary { hard_state, ..LogSummary::default() };
    let mut paxos = MultiPaxos::new(Config::new(NodeId::new(1)), history, &stored).unwrap();
    let mut effects = Effects::default();
    paxos
        .step(Instant::ZERO, Input::Command { tag: Tag::ZERO, command: Command::Campaign }, &mut effects)
        .unwrap();
    let yes = Message { kind: Kind::Polled, ..effects.send.pop().unwrap().message };
    let mut members = Writer::default();
    voters([1, 4, 5, 6, 7]).encode(&mut members);
    let snapshot = SnapshotMeta { at, len: 0, checksum: 0, configuration: Some((at, members.take())) };
    for input in [
        Input::message(NodeId::new(2), yes.clone()),
        Input::Snapshot { snapshot, stored: 0 },
        Input::message(NodeId::new(5), yes),
    ] {
        paxos.step(Instant::ZERO, input, &mut effects).unwrap();
    }
    assert_eq!(paxos.promised(), at.term.into(), "nodes 1 and 5 are no quorum");
}

/// The log had five durable entries. A snapshot replaces it, and nothing of that is durable yet.
#[test]
pub(crate) fn old_receipts_do_not_count_after_a_snapshot() {
    let (id, from) = (NodeId::new(1), NodeId::new(2));
    let members = Static::new(Members::new([id, from, NodeId::new(3)]).unwrap());
    let mut paxos = MultiPaxos::new(Config::new(id), members, &LogSummary::default()).unwrap();
    let old = Ballot::ZERO.next(from).unwrap();
    let new = old.next(from).unwrap();
    let message = |kind, ballot, body| {
        Input::message(from, Message { kind, ballot, at: Position::ZERO, decided: LogIndex::ZERO, body })
    };
    let entries = Body::Entries(Span { after: Position::ZERO, runs: Runs::one(old.into(), 5) });
    let at = Position { term: new.into(), index: LogIndex::new(3) };
    let mut step = |input| {
        paxos.step(Instant::ZERO, input, &mut Effects::default()).unwrap();
        paxos.persisted().get()
    };
    step(message(Kind::Accept, old, entries));
    assert_eq!(step(Input::Persisted(Receipt::attest(WriteId::new(1)))), 5);
    step(message(Kind::Prepare, new, Body::Number(u64::MAX)));
    assert_eq!(
        step(Input::Snapshot { snapshot: SnapshotMeta { at, ..SnapshotMeta::default() }, stored: 0 }),
        0
    );
    assert_eq!(step(Input::Persisted(Receipt::attest(WriteId::new(3)))), 3);
}

/// Node 1 of three, whose writes are durable at once.
struct Node {
    paxos: MultiPaxos,
    stored: LogSummary,
    now: Instant,
    /// How many reads it has confirmed.
    confirmed: usize,
}

impl Node {
    fn start(stored: LogSummary) -> Self {
        let members = Static::new(Members::new([1, 2, 3].map(NodeId::new)).unwrap());
        let config = Config { keep_entries: 0, pre_vote: false, ..Config::new(NodeId::new(1)) };
        let paxos = MultiPaxos::new(config, members, &stored).unwrap();
        Self { paxos, stored, now: Instant::ZERO, confirmed: 0 }
    }

    /// Returns the messages for node 3.
    fn step(&mut self, input: Input<'_, Message, Command>) -> Vec<Message> {
        let (mut effects, mut sent) = (Effects::default(), Vec::new());
        self.paxos.step(self.now, input, &mut effects).unwrap();
        self.confirmed += effects.events.iter().filter(|it| matches!(it, Event::ReadReady { .. })).count();
        if let Some(write) = effects.write {
            self.stored.hard_state = write.hard_state.or(self.stored.hard_state);
            sent = self.step(Input::Persisted(Receipt::attest(write.id)));
        }
        let all = Receipt::attest(WriteId::new(u64::MAX));
        for it in effects.send.into_iter().chain(effects.sealed.into_iter().map(|it| it.open(&all).unwrap()))
        {
            match it.to.get() {
                1 => sent.extend(self.step(Input::message(it.to, it.message))),
                3 => sent.push(it.message),
                _ => {}
            }
        }
        sent
    }

    fn hear(&mut self, from: u64, kind: Kind, number: u64, at: Position) -> Vec<Message> {
        let (ballot, decided, body) = (self.paxos.promised(), LogIndex::ZERO, Body::Number(number));
        self.step(Input::message(NodeId::new(from), Message { kind, ballot, at, decided, body }))
    }

    fn campaign() -> Self {
        let mut node = Self::start(LogSummary::default());
        node.step(Input::Command { tag: Tag::ZERO, command: Command::Campaign });
        node
    }
}

/// Each start has the same seed, the same clock and the same inputs.
#[test]
fn an_answer_from_before_a_restart_confirms_no_read() {
    let (mut stored, mut old) = (LogSummary::default(), Vec::new());
    for _ in 0..4 {
        let mut node = Node::start(stored);
        let number = node.step(Input::Read { tag: Tag::ZERO })[0].number();
        for old in &old {
            node.hear(3, Kind::Alive, *old, Position::ZERO);
        }
        assert_eq!(node.confirmed, 0);
        node.hear(3, Kind::Alive, number, Position::ZERO);
        assert_eq!(node.confirmed, 1);
        old.push(number);
        stored = node.stored;
    }
}

/// A coarse clock shows the same time for the candidate's last heartbeat and for the leader's first read.
#[test]
fn an_answer_to_a_candidates_heartbeat_confirms_no_read() {
    let mut node = Node::campaign();
    let (ballot, end) = (node.paxos.promised(), Position::new(1, 1));
    node.hear(3, Kind::Promise, 0, end);
    node.now = Instant::from_millis(100);
    let early = node.step(Input::Wake).into_iter().find(|it| it.kind == Kind::Heartbeat).unwrap().number();
    let body = Body::Entries(Span { after: Position::ZERO, runs: Runs::one(end.term, 1) });
    let entry = Message { kind: Kind::Accept, ballot, at: Position::ZERO, decided: LogIndex::ZERO, body };
    node.step(Input::message(NodeId::new(3), entry));
    node.hear(3, Kind::Accepted, 2, Position::ZERO);
    let round = node.step(Input::Read { tag: Tag::ZERO })[0].number();
    node.hear(3, Kind::Alive, early, end);
    assert_eq!(node.confirmed, 0);
    node.hear(3, Kind::Alive, round, end);
    assert_eq!(node.confirmed, 1);
}

#[test]
fn old_and_repeated_answers_send_no_part_of_a_snapshot() {
    let mut node = Node::campaign();
    node.hear(2, Kind::Promise, 0, Position::ZERO);
    node.hear(2, Kind::Accepted, 1, Position::ZERO);
    let at = Position { term: node.paxos.promised().into(), index: LogIndex::new(1) };
    node.step(Input::Snapshot { snapshot: SnapshotMeta { at, len: 10, ..Default::default() }, stored: 10 });
    let offsets = |sent: Vec<Message>| sent.iter().filter_map(|it| Some(it.chunk()?.offset)).collect();
    let first = (1..5).map(|heartbeat| -> Vec<u64> {
        node.now = Instant::from_millis(100 * heartbeat);
        offsets(node.step(Input::Wake))
    });
    assert_eq!(first.flatten().next(), Some(0));
    assert_eq!(offsets(node.hear(3, Kind::Stored, 4, at)), [4]);
    assert_eq!(offsets(node.hear(3, Kind::Stored, 8, at)), [8]);
    for (kind, number, at) in [
        (Kind::Stored, 4, at),
        (Kind::Stored, 8, at),
        (Kind::Stored, 9, Position::ZERO),
        (Kind::Accepted, 0, Position::ZERO),
        (Kind::Promise, 0, Position::ZERO),
    ] {
        assert_eq!(node.hear(3, kind, number, at), [], "{kind:?} {number}");
    }
}

#[test]
fn a_repeated_promise_sends_no_entries() {
    let mut node = Node::campaign();
    node.hear(2, Kind::Promise, 0, Position::ZERO);
    node.hear(3, Kind::Promise, 0, Position::new(1, 1));
    assert_eq!(node.hear(3, Kind::Promise, 0, Position::new(1, 1)), []);
}

/// A candidate asks for a log with four entries of this length at every heartbeat. Returns at which milliseconds it gets an answer.
fn answers_to_repeated_requests(entry_bytes: u32) -> Vec<u64> {
    let (id, from) = (NodeId::new(1), NodeId::new(2));
    let members = Static::new(Members::new([id, from, NodeId::new(3)]).unwrap());
    let old = Ballot::ZERO.next(NodeId::new(3)).unwrap();
    let stored = LogSummary {
        runs: vec![StoredRun { term: old.into(), count: 4, bytes: 4 * entry_bytes }],
        hard_state: Some(HardState::from_array(Term::from(old).get().to_le_bytes())),
        ..LogSummary::default()
    };
    let config = Config { auto_campaign: false, ..Config::new(id) };
    let mut paxos = MultiPaxos::new(config, members, &stored).unwrap();
    let (ballot, at, decided) = (old.next(from).unwrap(), Position::ZERO, LogIndex::ZERO);
    let fetch = Message { kind: Kind::Fetch, ballot, at, decided, body: Body::Number(0) };
    let is_answered = |millis: &u64| {
        let mut effects = Effects::default();
        paxos.step(Instant::from_millis(*millis), Input::message(from, fetch.clone()), &mut effects).unwrap();
        effects.send.iter().any(|it| it.message.kind == Kind::Accept)
    };
    (0..4000).step_by(100).filter(is_answered).collect()
}

#[test]
fn a_long_answer_to_a_candidate_is_not_repeated_at_every_heartbeat() {
    assert_eq!(answers_to_repeated_requests(64 << 10), [0, 500, 1500, 3500]);
    assert_eq!(answers_to_repeated_requests(8 << 10)[..3], [0, 200, 400]);
    assert_eq!(answers_to_repeated_requests(1 << 10).len(), 40);
}

#[test]
fn ids_must_fit_into_ballots() {
    let id = NodeId::new(1 << 16);
    let new = MultiPaxos::new(Config::new(id), Static::new(Members::one(id)), &LogSummary::default());
    assert_eq!(new.unwrap_err(), RestoreError::Config(ConfigError::IdTooLarge(id)));
}

proptest! {
    #[test]
    fn whatever_can_be_decoded_is_encoded_in_the_same_way(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let mut reader = Reader::new(bytes.clone().into());
        if let Ok(message) = Message::<std::convert::Infallible>::decode(&mut reader) {
            let mut writer = Writer::default();
            message.encode(&mut writer);
            let length = bytes.len() - reader.remaining();
            prop_assert_eq!(Some(&writer.take()[..]), bytes.get(..length));
        }
    }
}
