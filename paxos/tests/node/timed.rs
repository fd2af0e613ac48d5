//! A cluster of registers in virtual time, whose links and disks take their time.

use std::collections::BTreeMap;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use synod_membership::configuration::{Configuration, History, Member, StoreId};
use synod_paxos::registers::{Change, Command, News, Registers};
use synod_transport::host::Host;
use synod_transport::ids::{LogIndex, NodeId, Position, Tag};
use synod_transport::machine::{Event, Message as _, Outgoing};
use synod_transport::store::{LogSummary, MemLogStore};
use synod_transport::time::Instant;
use synod_transport::wire::Writer;

pub(crate) type Answer = News<Configuration>;
type Message = synod_paxos::registers::Message;

pub(crate) fn voters(nodes: &[usize]) -> Configuration {
    Configuration::new(nodes.iter().map(|at| (id(*at), member(*at)))).unwrap()
}

fn id(at: usize) -> NodeId {
    NodeId::new(at as u64 + 1)
}

fn member(at: usize) -> Member {
    Member::voter(StoreId(at as u64), ([127, 0, 0, 1], 1).into())
}

pub(crate) struct Node {
    pub(crate) host: Host<Registers<History>, MemLogStore>,
    pub(crate) is_down: bool,
    /// How long a write takes to become durable.
    pub(crate) disk: Duration,
    synced_at: Instant,
    /// Until when its link is busy with what it has sent.
    busy_until: Instant,
}

/// Nodes are numbered from 0. The first three bootstrap the cluster, and the fourth waits to be added.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) now: Instant,
    pub(crate) sent_bytes: usize,
    /// Changes each message on its way.
    pub(crate) rewrite: fn(&mut Message),
    round_trip: Duration,
    bits_per_second: u64,
    /// By their time of arrival and their number.
    flying: BTreeMap<(Instant, usize), (usize, Outgoing<Message>)>,
    answers: BTreeMap<Tag, Answer>,
    last_tag: Tag,
}

impl Cluster {
    pub(crate) fn new(round_trip: Duration, bits_per_second: u64, disk: Duration) -> Self {
        let node = |at| {
            let members = match at {
                0..3 => History::new(Position::ZERO, voters(&[0, 1, 2])),
                _ => History::joining(id(at), member(at)),
            };
            let machine = Registers::new(id(at), members, at as u64, &LogSummary::default()).unwrap();
            let host = Host::with_cells(machine, MemLogStore::with_manual_sync(), LogIndex::ZERO);
            Node { host, is_down: false, disk, synced_at: Instant::MAX, busy_until: Instant::ZERO }
        };
        Self {
            nodes: (0..4).map(node).collect(),
            now: Instant::ZERO,
            sent_bytes: 0,
            rewrite: |_| (),
            round_trip,
            bits_per_second,
            flying: BTreeMap::new(),
            answers: BTreeMap::new(),
            last_tag: Tag::ZERO,
        }
    }

    pub(crate) fn begin(&mut self, at: usize, command: Command<Configuration>) -> Tag {
        self.last_tag = self.last_tag.next();
        self.nodes[at].host.command(self.now, self.last_tag, command).unwrap();
        self.collect(at);
        self.last_tag
    }

    pub(crate) fn begin_write(&mut self, at: usize, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Tag {
        self.begin(at, Command::Register(key.into(), Change::Write(Some(value.into()))))
    }

    pub(crate) fn read(&mut self, at: usize, key: impl Into<Bytes>) -> Answer {
        let tag = self.begin(at, Command::Register(key.into(), Change::Read));
        self.finish(tag)
    }

    pub(crate) fn answer(&mut self, tag: Tag) -> Option<Answer> {
        self.answers.remove(&tag)
    }

    pub(crate) fn finish(&mut self, tag: Tag) -> Answer {
        loop {
            if let Some(answer) = self.answer(tag) {
                return answer;
            }
            assert!(self.step(Instant::MAX), "the command was refused, or gets no answer");
        }
    }

    pub(crate) fn pass(&mut self, time: Duration) {
        let end = self.now.plus(time);
        while self.step(end) {}
        self.now = end;
    }

    /// Handles the next event, if it comes before `end`.
    fn step(&mut self, end: Instant) -> bool {
        let timers = self.nodes.iter().enumerate().filter(|(_, node)| !node.is_down);
        let (due, at) = timers.map(|(at, node)| (node.synced_at.min(node.host.wake_at()), at)).min().unwrap();
        let arrival = self.flying.keys().next().map_or(Instant::MAX, |(time, _)| *time);
        if due.min(arrival) >= end {
            return false;
        }
        self.now = self.now.max(due.min(arrival));
        if arrival < due {
            let (from, Outgoing { to, message }) = self.flying.pop_first().unwrap().1;
            let at = usize::try_from(to.get()).unwrap() - 1;
            if !self.nodes[at].is_down {
                self.nodes[at].host.deliver(self.now, id(from), message, &mut Vec::new()).unwrap();
                self.collect(at);
            }
            return true;
        }
        let node = &mut self.nodes[at];
        if node.synced_at == due {
            node.synced_at = Instant::MAX;
            node.host.store_mut().sync();
            while node.host.poll_durable(self.now, &mut Context::from_waker(Waker::noop())).is_ready() {}
        } else {
            node.host.wake(self.now).unwrap();
        }
        self.collect(at);
        true
    }

    fn collect(&mut self, at: usize) {
        let (node, mut sent, mut events) = (&mut self.nodes[at], Vec::new(), Vec::new());
        if node.host.sealed_count() > 0 {
            node.synced_at = node.synced_at.min(self.now.plus(node.disk));
        }
        node.host.take_outgoing(&mut sent);
        for mut outgoing in sent {
            (self.rewrite)(&mut outgoing.message);
            let mut encoded = Writer::default();
            outgoing.message.encode(&mut encoded);
            let time = Duration::from_nanos(encoded.len() as u64 * 8_000_000_000 / self.bits_per_second);
            node.busy_until = node.busy_until.max(self.now).plus(time);
            self.sent_bytes += encoded.len();
            self.flying.insert((node.busy_until.plus(self.round_trip / 2), self.sent_bytes), (at, outgoing));
        }
        node.host.take_events(&mut events);
        for event in events {
            if let Event::News { answers: Some(tag), news } = event {
                self.answers.insert(tag, news);
            }
        }
    }
}
