//! How a host sends messages with entries, and what it does when the disk stalls or fails.

use std::cell::Cell;
use std::task::{Context, Poll};

use synod_transport::host::{Host, HostError, decode};
use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term};
use synod_transport::log::{Entry, Runs, Span};
use synod_transport::machine::{Effects, Input, Machine, Message};
use synod_transport::net::Class;
use synod_transport::store::{
    Append, Batch, Body, LogStore, LogSummary, MemLogStore, Receipt, StoreError, Write,
};
use synod_transport::time::Instant;

use crate::puppet::Note::{self, Move};
use crate::puppet::{Cue, Log, Puppet};

/// Appends proposed entries and sends the whole log to node 2.
fn sender(log: &mut Log, input: &Cue<'_>, effects: &mut Effects<Note>) {
    if let Input::Message { from, message, .. } = input {
        // The reply must wait until the proposed entries are durable.
        effects.send_after(log.writes, *from, message.clone());
    }
    if let Input::Propose { count, .. } = *input {
        let span = Span { after: log.last, runs: Runs::one(Term::new(1), count) };
        log.last = span.last();
        log.writes = log.writes.next();
        let append = Some(Append { span, body: Body::Proposed });
        effects.write = Some(Write { append, ..Write::new(log.writes) });
        effects.send(NodeId::new(2), Move(Span { after: Position::ZERO, ..span }, 0));
    }
}

/// Counts the entries that are read, and can simulate damage and slow reads.
#[derive(Default)]
struct Watched {
    inner: MemLogStore,
    read: Cell<usize>,
    damaged: Cell<bool>,
    /// The entries up to this one are being loaded.
    loading: u64,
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
    fn prefetch(&mut self, first: LogIndex, _: LogIndex, _: usize) -> bool {
        first.get() > self.loading
    }
}

const ENTRIES: usize = 1000;

/// A host with one message in its outbox: a thousand entries with payloads of this size.
fn host_with_entries_of(bytes: usize) -> Host<Puppet, Watched> {
    let mut host = Host::new(<Puppet>::new(sender), Watched::default(), LogIndex::ZERO);
    let mut payloads = vec![vec![7u8; bytes].into(); ENTRIES];
    host.propose(Instant::ZERO, Tag::new(1), &mut payloads).unwrap();
    host
}

/// Sends everything and returns the length of each frame. Fails unless each entry arrives once and in order.
fn frame_lengths(host: &mut Host<Puppet, Watched>, max_bytes: usize) -> Vec<usize> {
    let (mut received, mut lengths) = (Vec::new(), Vec::new());
    host.drain_frames(max_bytes, |to, class, frame| {
        assert_eq!((to, class), (NodeId::new(2), Class::Data));
        lengths.push(frame.len());
        let message: Note = decode(frame.join(), &mut received).unwrap();
        assert!(!message.span().unwrap().is_empty());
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
            let Move(_, field) = decode(frame.join(), &mut entries).unwrap() else { panic!("no entries") };
            received.extend(entries.iter().map(|entry| ((to, field), entry.position, entry.payload.len())));
        });
        let expected = peers.iter().flat_map(|peer| span.positions().map(|at| (*peer, at, payload_bytes)));
        assert_eq!(received, Vec::from_iter(expected));
        assert!(reads.is_none_or(|reads| host.store().read.get() == reads * 100));
    }
}

/// Queues a message for each peer and index, with that one entry. Returns what leaves the host then.
fn exchange(host: &mut Host<Puppet, Watched>, messages: &[(u64, u64)]) -> Vec<(u64, u64)> {
    for &(peer, index) in messages {
        let after = Position::new(1, index - 1);
        let message = Move(Span { after, runs: Runs::one(Term::new(1), 1) }, 0);
        host.deliver(Instant::ZERO, NodeId::new(peer), message, &mut Vec::new()).unwrap();
    }
    let _ = host.poll_durable(Instant::ZERO, &mut Context::from_waker(std::task::Waker::noop()));
    let mut sent = Vec::new();
    host.drain_frames(usize::MAX, |to, _, frame| {
        let message: Note = decode(frame.join(), &mut Vec::new()).unwrap();
        sent.push((to.get(), message.span().unwrap().first().get()));
    });
    sent
}

#[test]
fn entries_that_are_being_loaded_delay_only_their_peer_and_keep_their_order() {
    let mut host = host_with_entries_of(20);
    frame_lengths(&mut host, usize::MAX);
    host.store_mut().loading = 10;
    assert_eq!(exchange(&mut host, &[(2, 10), (3, 11), (2, 11), (4, 11)]), [(3, 11), (4, 11)]);
    assert_eq!(exchange(&mut host, &[(2, 12), (3, 12)]), [(3, 12)]);
    assert!(host.has_outgoing());
    host.store_mut().loading = 0;
    assert_eq!(exchange(&mut host, &[(2, 13)]), [(2, 10), (2, 11), (2, 12), (2, 13)]);

    host.store_mut().loading = 10;
    let many = Vec::from_iter((10..1000).map(|index| (2, index)));
    assert_eq!(exchange(&mut host, &many), []);
    host.store_mut().loading = 0;
    assert_eq!(exchange(&mut host, &[]), many[..256], "the rest was dropped");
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

    let mut host = Host::new(<Puppet>::new(sender), MemLogStore::default(), LogIndex::ZERO);
    host.propose(Instant::ZERO, Tag::ZERO, &mut vec![vec![1].into()]).unwrap();
    let question = Move(Span { after: Position::ZERO, runs: Runs::none() }, 0);
    for _ in 0..MAX_SEALED {
        assert!(host.has_room());
        host.deliver(Instant::ZERO, NodeId::new(2), question.clone(), &mut Vec::new()).unwrap();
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
    let mut host = Host::new(<Puppet>::new(sender), MemLogStore::new(), LogIndex::ZERO);
    let message = Move(Span { after: Position::ZERO, runs: Runs::one(Term::new(1), 1) }, 0);
    let result = host.deliver(Instant::ZERO, host.machine().id(), message, &mut Vec::new());
    assert!(matches!(result, Err(HostError::Machine(_))), "{result:?}");
}
