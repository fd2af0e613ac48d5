//! How a host sends messages with entries, and what it does when the disk stalls or fails.

use std::cell::Cell;
use std::convert::Infallible;
use std::task::{Context, Poll};

use synod_transport::host::{Host, HostError};
use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term, WriteId};
use synod_transport::log::{Entry, Runs, Span};
use synod_transport::machine::{Effects, Fatal, Input, Machine, Message};
use synod_transport::net::Class;
use synod_transport::store::{
    Append, Batch, Body, LogStore, LogSummary, MemLogStore, Receipt, StoreError, Write,
};
use synod_transport::time::Instant;
use synod_transport::wire::{Reader, WireError, Writer};

/// A message that carries entries, and one more field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Move(Span, u8);

impl Message for Move {
    fn class(&self) -> Class {
        Class::Data
    }
    fn span(&self) -> Option<&Span> {
        Some(&self.0)
    }
    fn split(self, keep: u32) -> (Self, Option<Self>) {
        let (head, tail) = self.0.split(keep);
        (Self(head, self.1), (!tail.is_empty()).then_some(Self(tail, self.1)))
    }
    fn encode(&self, out: &mut Writer) {
        self.0.encode(out);
        out.u8(self.1);
    }
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(Self(Span::decode(from, 1 << 20)?, from.u8()?))
    }
}

/// Appends proposed entries and sends the whole log to node 2.
#[derive(Debug, Default)]
struct Sender {
    last: Position,
    writes: WriteId,
}

impl Machine for Sender {
    type Message = Move;
    type Command = ();
    type News = Infallible;

    fn id(&self) -> NodeId {
        NodeId::new(1)
    }

    fn step(
        &mut self,
        _: Instant,
        input: Input<'_, Move, ()>,
        effects: &mut Effects<Move>,
    ) -> Result<(), Fatal> {
        if let Input::Message { from, message, .. } = &input {
            // The reply must wait until the proposed entries are durable.
            effects.send_after(self.writes, *from, *message);
        }
        if let Input::Propose { count, .. } = input {
            let span = Span { after: self.last, runs: Runs::one(Term::new(1), count) };
            self.last = span.last();
            self.writes = self.writes.next();
            effects.write = Some(Write {
                id: self.writes,
                truncate_from: None,
                append: Some(Append { span, body: Body::Proposed }),
                hard_state: None,
                purge_through: None,
            });
            effects.send(
                NodeId::new(2),
                Move(Span { after: Position::ZERO, runs: Runs::one(Term::new(1), count) }, 0),
            );
        }
        Ok(())
    }
}

/// Counts the entries that are read, and can simulate damage.
#[derive(Default)]
struct Watched {
    inner: MemLogStore,
    read: Cell<usize>,
    damaged: Cell<bool>,
}

impl LogStore for Watched {
    fn summary(&self) -> LogSummary {
        self.inner.summary()
    }
    fn has_room(&self) -> bool {
        self.inner.has_room()
    }
    fn submit(&mut self, batch: Batch<'_>) -> Result<(), StoreError> {
        self.inner.submit(batch)
    }
    fn poll_durable(&mut self, cx: &mut Context<'_>) -> Poll<Result<Receipt, StoreError>> {
        self.inner.poll_durable(cx)
    }
    fn read(
        &self,
        first: LogIndex,
        last: LogIndex,
        max_bytes: usize,
        out: &mut Vec<Entry>,
    ) -> Result<(), StoreError> {
        if self.damaged.get() {
            return Err(StoreError::Fatal("entry 5 is damaged".into()));
        }
        let before = out.len();
        self.inner.read(first, last, max_bytes, out)?;
        self.read.set(self.read.get() + out.len() - before);
        Ok(())
    }
}

const ENTRIES: usize = 1000;

/// A host with one message in its outbox: a thousand entries with payloads of this size.
fn host_with_entries_of(bytes: usize) -> Host<Sender, Watched> {
    let mut host = Host::new(Sender::default(), Watched::default(), LogIndex::ZERO);
    let mut payloads = vec![vec![7u8; bytes].into(); ENTRIES];
    host.propose(Instant::ZERO, Tag::new(1), &mut payloads).unwrap();
    host
}

/// Sends everything and returns the length of each frame. Fails unless each entry arrives once and in order.
fn frame_lengths(host: &mut Host<Sender, Watched>, max_bytes: usize) -> Vec<usize> {
    let (mut received, mut lengths) = (Vec::new(), Vec::new());
    host.drain_frames(max_bytes, |to, class, frame| {
        assert_eq!((to, class), (NodeId::new(2), Class::Data));
        lengths.push(frame.len());
        let message: Move = synod_transport::host::decode(frame.join(), &mut received).unwrap();
        assert!(!message.0.is_empty());
    });
    let positions: Vec<u64> = received.iter().map(|entry| entry.position.index.get()).collect();
    assert_eq!(positions, (1..=ENTRIES as u64).collect::<Vec<_>>());
    lengths
}

#[test]
fn a_long_message_is_split_and_each_entry_is_read_about_once() {
    let mut host = host_with_entries_of(1024);
    assert!(frame_lengths(&mut host, 10 * 1024).len() >= ENTRIES / 10);
    let read = host.store().read.get();
    assert!(read < 2 * ENTRIES, "{read} entries were read to send {ENTRIES}");
}

#[test]
fn frames_including_the_message_header_stay_within_the_limit() {
    let lengths = frame_lengths(&mut host_with_entries_of(20), 1000);
    assert!(lengths.iter().all(|length| *length <= 1000), "{lengths:?}");
    let (_, full) = lengths.split_last().unwrap();
    assert!(full.iter().all(|length| length + 20 + 5 > 1000), "another entry would have fitted: {lengths:?}");
}

#[test]
fn a_limit_below_one_entry_gives_frames_of_one_entry() {
    assert_eq!(frame_lengths(&mut host_with_entries_of(20), 10).len(), ENTRIES);
}

#[test]
fn only_equal_messages_share_a_frame() {
    // The last limit splits the messages.
    for (payload_bytes, max_bytes, reads) in
        [(20, usize::MAX, Some(2)), (1024, usize::MAX, Some(2)), (20, 1000, None)]
    {
        let mut host = host_with_entries_of(payload_bytes);
        frame_lengths(&mut host, max_bytes);
        let span = Span { after: Position::ZERO, runs: Runs::one(Term::new(1), 100) };
        let peers = [(2, 7), (3, 7), (4, 7), (5, 8)].map(|(id, field)| (NodeId::new(id), field));
        for (peer, field) in peers {
            host.deliver(Instant::ZERO, peer, Move(span, field), &mut Vec::new()).unwrap();
        }
        let mut cx = Context::from_waker(std::task::Waker::noop());
        assert!(matches!(host.poll_durable(Instant::ZERO, &mut cx), Poll::Ready(Ok(()))));
        let mut received = Vec::new();
        host.store().read.set(0);
        host.drain_frames(max_bytes, |to, _, frame| {
            let mut entries = Vec::new();
            let Move(_, field) = synod_transport::host::decode(frame.join(), &mut entries).unwrap();
            received.extend(entries.iter().map(|entry| ((to, field), entry.position, entry.payload.len())));
        });
        let expected = peers.iter().flat_map(|peer| span.positions().map(|at| (*peer, at, payload_bytes)));
        assert_eq!(received, Vec::from_iter(expected));
        assert!(reads.is_none_or(|reads| host.store().read.get() == reads * 100));
    }
}

#[test]
fn damage_found_while_sending_stops_the_host() {
    let mut host = host_with_entries_of(1024);
    host.store().damaged.set(true);
    host.drain_frames(10 * 1024, |_, _, _| panic!("nothing can be sent"));
    assert!(matches!(host.failed(), Some(HostError::Store(StoreError::Fatal(_)))));
    assert!(host.wake(Instant::ZERO).is_err());
    assert!(host.propose(Instant::ZERO, Tag::new(2), &mut vec!["x".into()]).is_err());
}

#[test]
fn replies_do_not_pile_up_while_the_disk_is_stalled() {
    use synod_transport::host::MAX_SEALED;

    let mut host = Host::new(Sender::default(), MemLogStore::default(), LogIndex::ZERO);
    host.propose(Instant::ZERO, Tag::ZERO, &mut vec![vec![1].into()]).unwrap();
    let question = Move(Span { after: Position::ZERO, runs: Runs::none() }, 0);
    for _ in 0..MAX_SEALED {
        assert!(host.has_room());
        host.deliver(Instant::ZERO, NodeId::new(2), question, &mut Vec::new()).unwrap();
    }
    assert!(!host.has_room(), "the driver must notice");
    let mut cx = Context::from_waker(std::task::Waker::noop());
    assert!(matches!(host.poll_durable(Instant::ZERO, &mut cx), Poll::Ready(Ok(()))));
    assert!(host.has_room(), "the receipt releases all replies");
    assert_eq!(host.sealed_count(), 0);
}

#[synod_slow::slow]
#[test]
fn a_machine_that_answers_itself_without_end_is_stopped() {
    let mut host = Host::new(Sender::default(), MemLogStore::new(), LogIndex::ZERO);
    let message = Move(Span { after: Position::ZERO, runs: Runs::one(Term::new(1), 1) }, 0);
    let result = host.deliver(Instant::ZERO, host.machine().id(), message, &mut Vec::new());
    assert!(matches!(result, Err(HostError::Machine(_))), "{result:?}");
}
