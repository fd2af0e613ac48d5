//! Decoders for messages, frames and Raft's stored term and vote. A decoder accepts only what its encoder produces, so
//! everything it accepts must encode to the same bytes.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use synod_membership::configuration::{Configuration, Member, Seat, StoreId};
use synod_membership::gossip::{Command, Gossip, Options, Packet};
use synod_raft::Ballot;
use synod_transport::host;
use synod_transport::identity::{Header, Identity};
use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term};
use synod_transport::log::{Entry, EntryKind, Runs, Span};
use synod_transport::machine::{self, Effects, Input, Machine as _, Message as _};
use synod_transport::store::snapshot::Chunk;
use synod_transport::store::{HardState, SnapshotMeta};
use synod_transport::time::Instant;
use synod_transport::wire::{Reader, WireError, Writer};

use crate::tape::Tape;

type Message = synod_raft::Message<Configuration>;

/// Reads fields in an order that the input chooses. Each field either has the expected length and encodes to the same
/// bytes, or the error says correctly what is missing.
pub fn wire_reader(data: &[u8]) {
    let mut tape = Tape::new(data);
    let plan = tape.bytes(data.len().min(16));
    let body = tape.rest();
    let mut reader = Reader::new(Bytes::copy_from_slice(body));
    let mut read = 0usize;
    for step in plan {
        let before = reader.remaining();
        assert_eq!(before, body.len() - read);
        let mut writer = Writer::default();
        let (needed, result) = read_field(*step, &mut reader, &mut writer);
        match result {
            Ok(()) => {
                let taken = before - reader.remaining();
                assert_eq!(taken, needed);
                assert_eq!(writer.take(), body[read..read + taken], "a field has two encodings");
                read += taken;
            }
            Err(WireError::Truncated { needed, have }) => {
                assert!(have < needed && have <= before);
                return;
            }
            Err(WireError::Undefined { value, .. }) => {
                assert!(step % 8 == 5 && value > 1, "only a flag can be undefined");
                return;
            }
            Err(WireError::OverLimit { value, limit, .. }) => {
                assert!(step % 8 == 7 && value > limit);
                return;
            }
            Err(error) => panic!("unexpected error: {error}"),
        }
    }
    let left = reader.remaining();
    assert_eq!(reader.finish().is_ok(), left == 0);
}

/// Reads one field and writes it again. Returns its length in bytes.
fn read_field(step: u8, from: &mut Reader, out: &mut Writer) -> (usize, Result<(), WireError>) {
    match step % 8 {
        0 => (1, from.u8().map(|value| out.u8(value))),
        1 => (2, from.u16().map(|value| out.u16(value))),
        2 => (4, from.u32().map(|value| out.u32(value))),
        3 => (8, from.u64().map(|value| out.u64(value))),
        4 => (16, from.u128().map(|value| out.u128(value))),
        5 => (1, from.bool("flag").map(|value| out.bool(value))),
        6 => {
            let len = usize::from(step / 8);
            (len, from.bytes(len).map(|value| out.raw(&value)))
        }
        _ => (4, from.count("count", u32::from(step) << 8).map(|value| out.u32(value))),
    }
}

/// Orders with every kind of field, each followed by enough bytes.
pub fn wire_reader_seeds() -> Vec<Vec<u8>> {
    let body: Vec<u8> = (0..120).map(|at| at % 7).collect();
    (0..8u8).map(|first| (0..16u8).map(|at| first + at * 3).chain(body.iter().copied()).collect()).collect()
}

/// A Raft message without payloads has one encoding, and the terms of its entries rise.
pub fn raft_message(data: &[u8]) {
    let Some((message, bytes)) = decoded::<Message>(data) else { return };
    assert_eq!(encoded(&message), bytes, "a message has two encodings");
    if let Some(span) = message.span() {
        let rising = span.runs.as_slice().windows(2).all(|pair| pair[0].term < pair[1].term);
        assert!(rising && span.runs.as_slice().iter().all(|run| run.count > 0));
        assert_eq!(span.last().index.since(span.after.index), u64::from(span.runs.count()));
    }
}

/// The message with which the data starts, and its bytes. It must mean the same after it was encoded again.
pub(crate) fn decoded<M: machine::Message + PartialEq>(data: &[u8]) -> Option<(M, &[u8])> {
    let mut reader = Reader::new(Bytes::copy_from_slice(data));
    let message = M::decode(&mut reader).ok()?;
    let mut again = Reader::new(encoded(&message));
    assert_eq!(M::decode(&mut again).as_ref(), Ok(&message));
    assert_eq!(again.remaining(), 0);
    Some((message, &data[..data.len() - reader.remaining()]))
}

pub(crate) fn encoded<M: machine::Message>(message: &M) -> Bytes {
    let mut writer = Writer::default();
    message.encode(&mut writer);
    writer.take()
}

/// One message of each kind.
pub fn some_messages() -> Vec<Message> {
    let (term, proposed, last) = (Term::new(7), Term::new(8), Position::new(6, 40));
    let mut runs = Runs::one(Term::new(6), 2);
    runs.push(term, 3);
    let span = Span { after: last, runs };
    let (commit, matched, round) = (LogIndex::new(39), LogIndex::new(45), 3);
    let address = "10.0.0.1:7000".parse().expect("valid");
    let configuration =
        Configuration::new([(NodeId::new(1), Member::voter(StoreId(1), address))]).expect("valid");
    let members = Some((last, encoded(&configuration)));
    let snapshot = SnapshotMeta { at: last, len: 9, checksum: 3, configuration: members };
    vec![
        Message::PreVote { term, proposed, last },
        Message::PreVoteReply { term, proposed, granted: true },
        Message::Vote { term, last, transfer: true },
        Message::VoteReply { term, granted: false },
        Message::Append { term, span, commit },
        Message::Append { term, span: Span { after: last, runs: Runs::none() }, commit },
        Message::Appended { term, matched },
        Message::Conflict { term, refused: matched, hint: last },
        Message::Heartbeat { term, commit, round },
        Message::HeartbeatReply { term, round },
        Message::Outdated { term },
        Message::AppendConfiguration { term, after: last, written: term, configuration, commit },
        Message::Snapshot { term, chunk: Box::new(Chunk { snapshot, offset: 4 }) },
        Message::SnapshotStored { term, at: commit, stored: 4 },
        Message::TimeoutNow { term },
        Message::Read { term, number: 5 },
        Message::ReadReply { term, number: 5, index: Some(commit) },
    ]
}

/// The encodings of [`some_messages`].
pub fn raft_message_seeds() -> Vec<Vec<u8>> {
    some_messages().iter().map(|message| encoded(message).to_vec()).collect()
}

/// A whole frame: a Raft message and the payloads of its entries. It has one encoding, and splitting the message, as a
/// driver does, loses nothing.
pub fn host_frame(data: &[u8]) {
    let mut entries = Vec::new();
    let Ok(message) = host::decode::<Message>(Bytes::copy_from_slice(data), &mut entries) else { return };
    let mut writer = Writer::default();
    let frame = host::encode(&message, &entries, &mut writer);
    assert_eq!(frame.join(), without_identity(data), "a frame has two encodings");
    let positions: Vec<Position> = entries.iter().map(|entry| entry.position).collect();
    let Some(span) = message.span().copied() else {
        assert!(
            entries.is_empty() || matches!(message, Message::AppendConfiguration { .. }),
            "only an append can carry entries"
        );
        return;
    };
    assert_eq!(positions, span.positions().collect::<Vec<_>>());
    let keep = 1 + u32::from(data.last().copied().unwrap_or(0)) % span.runs.count().max(1);
    let (head, rest) = message.split(keep);
    let mut both: Vec<Position> = Vec::new();
    for part in [Some(head), rest].into_iter().flatten() {
        both.extend(part.span().expect("both parts are appends").positions());
    }
    assert_eq!(both, positions, "splitting changed the entries");
}

/// A frame without the cluster's identity that may precede its message.
pub(crate) fn without_identity(frame: &[u8]) -> Bytes {
    let mut frame = Bytes::copy_from_slice(frame);
    Header::take(&mut frame).expect("the frame was decoded");
    frame
}

/// Frames with and without payloads, some of them long.
pub fn host_frame_seeds() -> Vec<Vec<u8>> {
    let frame = |message: &Message| {
        let positions = message.span().map_or_default(|span| span.positions().collect::<Vec<_>>());
        let entry = |(position, at): (Position, usize)| {
            let kind = if at == 0 { EntryKind::Blank } else { EntryKind::Command };
            Entry { position, kind, payload: vec![b'x'; at * 200].into() }
        };
        let entries: Vec<Entry> = positions.into_iter().zip(0..).map(entry).collect();
        host::encode(message, &entries, &mut Writer::default()).join().to_vec()
    };
    some_messages().iter().map(frame).collect()
}

/// Raft's term and vote, as a store keeps them, have one encoding. Only a counter of starts and the cluster's
/// identity may follow it.
pub fn raft_ballot(data: &[u8]) {
    let Some(state) = HardState::new(data) else {
        assert!(data.len() > HardState::MAX);
        return;
    };
    assert_eq!(state.as_bytes(), data);
    if let Some(ballot) = Ballot::decode(&state) {
        let (state, _) = Identity::split(state);
        let rest = state.as_bytes().strip_prefix(ballot.encode().as_bytes());
        assert!(
            matches!(rest, Some([] | [_, _, _, _, _, _, _, _, b'q', b'1'])),
            "a ballot has two encodings"
        );
    }
}

/// Ballots with and without a vote.
pub fn raft_ballot_seeds() -> Vec<Vec<u8>> {
    let votes = [None, Some(NodeId::new(3)), Some(NodeId::ZERO)];
    votes.map(|vote| Ballot { term: Term::new(9), vote }.encode().as_bytes().to_vec()).into()
}

/// A message between gossiping nodes has one encoding.
pub fn gossip_message(data: &[u8]) {
    let Some((packet, bytes)) = decoded::<Packet>(data) else { return };
    assert_eq!(encoded(&packet), bytes, "a message has two encodings");
}

/// What two nodes say to each other until each knows the other one and its value.
pub fn gossip_message_seeds() -> Vec<Vec<u8>> {
    let ids = [1, 2].map(NodeId::new);
    let mut nodes = ids.map(|id| {
        let mut options = Options::new(id, Duration::from_millis(5), "[::1]:7000".parse().expect("valid"));
        options.seeds = ids.into_iter().filter(|seed| *seed != id).collect();
        Gossip::new(options)
    });
    let (mut seeds, mut waiting) = (Vec::new(), VecDeque::new());
    for second in 0..8 {
        let now = Instant::from_millis(second * 1000);
        let set = Command::Set { key: "key".into(), value: second.to_string().into() };
        for id in ids {
            waiting.push_back((id, Input::Wake));
            waiting.push_back((id, Input::Command { tag: Tag::ZERO, command: set.clone() }));
        }
        while let Some((to, input)) = waiting.pop_front() {
            let node = nodes.iter_mut().find(|it| it.id() == to).expect("one of the two");
            let mut effects = Effects::default();
            node.step(now, input, &mut effects).expect("no broken invariant");
            for sent in effects.send {
                seeds.push(encoded(&sent.message).to_vec());
                waiting.push_back((sent.to, Input::message(to, sent.message)));
            }
        }
    }
    seeds
}

/// A cluster's configuration, as logs and snapshots contain it. The decoder accepts only what it can encode again.
pub fn configuration(data: &[u8]) {
    decoded::<Configuration>(data);
}

/// A configuration with both kinds of addresses, and a joint one.
pub fn configuration_seeds() -> Vec<Vec<u8>> {
    let addresses = ["10.0.0.1:7000", "[fe80::1%3]:7000", "10.0.0.3:7000", "10.0.0.4:7000"];
    let with = |seats: [Seat; 4]| {
        let members = (1..).zip(seats).zip(addresses).map(|((id, seat), address)| {
            let address = address.parse().expect("valid");
            (NodeId::new(id), Member { store: StoreId(id), address, seat })
        });
        encoded(&Configuration::new(members).expect("valid")).to_vec()
    };
    let simple = [Seat::Voter, Seat::Voter, Seat::Voter, Seat::Learner];
    vec![with(simple), with([Seat::Voter, Seat::Voter, Seat::Incoming, Seat::Outgoing])]
}
