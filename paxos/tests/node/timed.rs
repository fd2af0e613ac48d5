//! A cluster of registers in virtual time, whose links and disks take their time.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_membership::configuration::{Configuration, History, Member, StoreId};
use synod_paxos::registers::{Change, Command, News, Registers};
use synod_transport::host::{Host, decode, encode};
use synod_transport::ids::{LogIndex, Position, Tag};
use synod_transport::machine::Event;
use synod_transport::store::{LogSummary, MemLogStore};
use synod_transport::time::Instant;
use synod_transport::wire::Writer;

use crate::machines::{Machines, World, id};

/// Nodes are numbered from 0. The first three bootstrap the cluster, and the fourth waits to be added.
pub(crate) type Cluster = Machines<Registers<History>, Conditions>;
pub(crate) type Answer = News<Configuration>;
type Message = synod_paxos::registers::Message;

pub(crate) fn voters(nodes: &[usize]) -> Configuration {
    Configuration::new(nodes.iter().map(|at| (id(*at), member(*at)))).unwrap()
}

fn member(at: usize) -> Member {
    Member::voter(StoreId(at as u64), ([127, 0, 0, 1], 1).into())
}

#[derive(Default)]
pub(crate) struct Conditions {
    /// How long a write takes to become durable on each node.
    pub(crate) disks: [Duration; 4],
    pub(crate) sent_bytes: usize,
    /// Changes each message on its way.
    pub(crate) rewrite: Option<fn(&mut Message)>,
    round_trip: Duration,
    bits_per_second: u64,
    /// Until when each node's link is busy with what it has sent.
    busy_until: [Instant; 4],
    answers: BTreeMap<Tag, Answer>,
    last_tag: Tag,
}

impl<M> World<M> for Conditions {
    type Store = MemLogStore;

    fn arrival(&mut self, now: Instant, from: usize, _to: usize, frame: &mut Bytes) -> Option<Instant> {
        if let Some(rewrite) = self.rewrite {
            let mut message = decode(frame.clone(), &mut Vec::new()).unwrap();
            rewrite(&mut message);
            *frame = encode(&message, &[], &mut Writer::default()).join();
        }
        let time = Duration::from_nanos(frame.len() as u64 * 8_000_000_000 / self.bits_per_second);
        self.busy_until[from] = self.busy_until[from].max(now).plus(time);
        self.sent_bytes += frame.len();
        Some(self.busy_until[from].plus(self.round_trip / 2))
    }

    fn sync(store: &mut MemLogStore) {
        store.sync();
    }

    fn sync_time(&self, at: usize) -> Duration {
        self.disks[at]
    }
}

impl Cluster {
    pub(crate) fn new(round_trip: Duration, bits_per_second: u64, disk: Duration) -> Self {
        let node = |at| {
            let members = match at {
                0..3 => History::new(Position::ZERO, voters(&[0, 1, 2])),
                _ => History::joining(id(at), member(at)),
            };
            let machine = Registers::new(id(at), members, at as u64, &LogSummary::default()).unwrap();
            Host::with_cells(machine, MemLogStore::with_manual_sync(), LogIndex::ZERO)
        };
        let conditions = Conditions { disks: [disk; 4], round_trip, bits_per_second, ..Default::default() };
        Self::of((0..4).map(node).collect(), conditions)
    }

    pub(crate) fn begin(&mut self, at: usize, command: Command<Configuration>) -> Tag {
        let tag = self.world.last_tag.next();
        self.world.last_tag = tag;
        self.act(at, |host, now| host.command(now, tag, command)).unwrap();
        tag
    }

    pub(crate) fn begin_write(&mut self, at: usize, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Tag {
        self.begin(at, Command::Register(key.into(), Change::Write(Some(value.into()))))
    }

    pub(crate) fn read(&mut self, at: usize, key: impl Into<Bytes>) -> Answer {
        let tag = self.begin(at, Command::Register(key.into(), Change::Read));
        self.finish(tag)
    }

    pub(crate) fn answer(&mut self, tag: Tag) -> Option<Answer> {
        for event in self.events.drain(..) {
            if let Event::News { answers: Some(tag), news } = event {
                self.world.answers.insert(tag, news);
            }
        }
        self.world.answers.remove(&tag)
    }

    pub(crate) fn finish(&mut self, tag: Tag) -> Answer {
        loop {
            if let Some(answer) = self.answer(tag) {
                return answer;
            }
            assert!(self.step(Instant::MAX).unwrap(), "the command was refused, or gets no answer");
        }
    }
}
