//! A small group of gossiping nodes in virtual time.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_membership::gossip::{Change, Command, Gossip, News, Options, Packet, State};
use synod_transport::ids::{ClusterId, Incarnation, NodeId, Tag};
use synod_transport::machine::{Effects, Event, Input, Machine as _, Message as _};
use synod_transport::rng::Rng;
use synod_transport::time::Instant;
use synod_transport::wire::{Reader, Writer};

use crate::timeline::Timeline;

/// What one node says about another one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Said {
    pub(crate) about: u64,
    pub(crate) incarnation: u64,
    pub(crate) change: u32,
    pub(crate) state: State,
}

#[derive(Default)]
pub(crate) struct Group {
    nodes: BTreeMap<u64, Gossip>,
    wake_at: BTreeMap<u64, Instant>,
    /// How far the monotonic clock of a node is behind, because its host was suspended.
    slept: BTreeMap<u64, Duration>,
    /// How far the wall clock of a node is behind.
    pub(crate) behind: BTreeMap<u64, Duration>,
    time: Timeline<(u64, Input<'static, Packet, Command>)>,
    /// How many messages were sent.
    pub(crate) sent: u64,
    /// Their bytes, if `datagram_bytes` is set.
    pub(crate) sent_bytes: usize,
    /// Links that lose everything, in one direction.
    cut: BTreeSet<(u64, u64)>,
    /// The node that has taken over the address of a crashed one, and how much later the messages for the old id reach it.
    pub(crate) heirs: BTreeMap<u64, (u64, Duration)>,
    /// Longer messages get lost, and are counted in `oversized`.
    pub(crate) datagram_bytes: Option<usize>,
    pub(crate) oversized: u64,
    /// Of the messages that a node sends in one step, only this many arrive.
    pub(crate) burst: usize,
    /// Loses, delays and repeats messages at random.
    pub(crate) trouble: Option<Rng>,
    /// Tests that got lost.
    pub(crate) lost_pings: u64,
    /// What nodes have reported, with the time in seconds.
    pub(crate) news: Vec<(f64, u64, News)>,
}

impl Group {
    /// Nodes 1, 2, 3, …, which already know each other.
    pub(crate) fn new(count: u64) -> Self {
        let mut group = Self { burst: usize::MAX, ..Self::default() };
        group.time.now = Instant::from_millis(1);
        for id in 1..=count {
            group.start(id, 10, |_| {});
        }
        group.run(20);
        group.news.clear();
        group
    }

    /// Starts a node that joins through nodes 1 and 2.
    pub(crate) fn start(&mut self, id: u64, incarnation: u64, change: impl FnOnce(&mut Options)) {
        let port = u16::try_from(id).unwrap_or(u16::MAX);
        let mut options = Options::new(NodeId::new(id), self.wall_clock(id), ([10, 0, 0, 1], port).into());
        (options.incarnation, options.seed) =
            (Incarnation::new(incarnation), id ^ incarnation.rotate_left(32));
        options.seeds = [1, 2].into_iter().filter(|seed| *seed != id).map(NodeId::new).collect();
        options.cluster = ClusterId(7);
        change(&mut options);
        self.nodes.insert(id, Gossip::new(options));
        self.step(id, Input::Wake);
    }

    pub(crate) fn crash(&mut self, id: u64) {
        self.nodes.remove(&id);
        self.wake_at.remove(&id);
    }

    /// Loses all messages from one node to another.
    pub(crate) fn cut(&mut self, from: u64, to: u64) {
        self.cut.insert((from, to));
    }

    /// Loses all messages between two sets of nodes.
    pub(crate) fn divide(&mut self, one: &[u64], other: &[u64]) {
        for (a, b) in one.iter().flat_map(|a| other.iter().map(move |b| (*a, *b))) {
            self.cut.extend([(a, b), (b, a)]);
        }
    }

    pub(crate) fn heal(&mut self) {
        self.cut.clear();
    }

    /// Stops the process of a node for a while. The messages for it get lost, because its buffer is full.
    pub(crate) fn pause(&mut self, id: u64, seconds: u64) {
        let (node, wake_at) = (self.nodes.remove_entry(&id), self.wake_at.remove_entry(&id));
        self.run(seconds);
        self.nodes.extend(node);
        self.wake_at.extend(wake_at);
        self.time.pending.retain(|_, (to, _)| *to != id);
    }

    /// Suspends the host of a node for a while. Its clock stands still, and messages for it get lost.
    pub(crate) fn suspend<T>(&mut self, id: u64, meanwhile: impl FnOnce(&mut Self) -> T) -> T {
        let (node, since) = (self.nodes.remove_entry(&id), self.time.now);
        self.wake_at.remove(&id);
        let outcome = meanwhile(self);
        *self.slept.entry(id).or_default() += self.time.now.since(since);
        self.nodes.extend(node);
        self.step(id, Input::Wake);
        outcome
    }

    fn lag(&self, id: u64) -> Duration {
        self.slept.get(&id).copied().unwrap_or_default()
    }

    fn wall_clock(&self, id: u64) -> Duration {
        self.time.now.since(Instant::ZERO) + Duration::from_secs(1_700_000_000)
            - self.behind.get(&id).copied().unwrap_or_default()
    }

    fn clock(&self, id: u64) -> Instant {
        Instant::ZERO.plus(self.time.now.since(Instant::ZERO.plus(self.lag(id))))
    }

    pub(crate) fn run(&mut self, seconds: u64) {
        self.run_for(Duration::from_secs(seconds));
    }

    pub(crate) fn run_for(&mut self, duration: Duration) {
        let end = self.time.now.plus(duration);
        loop {
            let wake = self.wake_at.iter().map(|(id, at)| ((*at).max(self.time.now), *id)).min();
            let timer = wake.map(|(at, id)| (at, (id, Input::Wake)));
            let Some((id, input)) = self.time.advance(end, timer) else { break };
            self.step(id, input);
        }
    }

    /// Gives a node a command, and returns its answer if there is one at once.
    pub(crate) fn command(&mut self, id: u64, command: Command) -> Option<News> {
        self.step(id, Input::Command { tag: Tag::new(1), command })
    }

    /// Deletes a key, and returns the answer.
    pub(crate) fn delete(&mut self, id: u64, key: &str) -> Option<News> {
        self.command(id, Command::Delete(key.to_owned().into()))
    }

    /// Whether a node refuses a command at once.
    pub(crate) fn refuses(&mut self, id: u64, command: Command) -> bool {
        let Some(node) = self.nodes.get_mut(&id) else { return false };
        let mut effects = Effects::default();
        let input = Input::Command { tag: Tag::new(2), command };
        node.step(self.time.now, input, &mut effects).expect("no broken invariant");
        effects.events.iter().any(|it| matches!(it, Event::Refused { tag, .. } if *tag == Tag::new(2)))
    }

    /// Delivers a message with news to a node.
    pub(crate) fn tell(&mut self, from: u64, to: u64, said: &[Said]) {
        self.step(to, Input::message(NodeId::new(from), packet(ClusterId(7), said)));
    }

    /// Delivers a message with this encoded body, and without news.
    pub(crate) fn deliver(&mut self, from: u64, to: u64, body: &[u8]) {
        let bytes = [&7_u128.to_le_bytes()[..], &[0; 8], body, &[0; 4]].concat();
        let packet = Packet::decode(&mut Reader::new(bytes.into())).expect("valid");
        self.step(to, Input::message(NodeId::new(from), packet));
    }

    pub(crate) fn node(&self, id: u64) -> &Gossip {
        &self.nodes[&id]
    }

    /// What a node thinks of another one.
    pub(crate) fn state(&self, observer: u64, about: u64) -> Option<State> {
        self.nodes.get(&observer)?.member(NodeId::new(about)).map(|it| it.state)
    }

    /// Fails unless each running node considers exactly the running nodes alive.
    pub(crate) fn agree(&self) -> Result<(), String> {
        let running: Vec<u64> = self.nodes.keys().copied().collect();
        for (id, node) in &self.nodes {
            let alive = node.members().filter(|it| it.state == State::Alive);
            let alive: Vec<u64> = alive.map(|it| it.id.get()).collect();
            if alive != running {
                return Err(format!("{running:?} are running, but node {id} considers {alive:?} alive"));
            }
        }
        Ok(())
    }

    /// Fails unless all running nodes know the same about live members, and the same values.
    pub(crate) fn know_the_same(&self) -> Result<(), String> {
        let known = |node: &Gossip| {
            let live: Vec<_> = node.members().filter(|it| it.state.is_live()).cloned().collect();
            (live, node.values().cloned().collect::<Vec<_>>())
        };
        let mut all = self.nodes.values().map(known);
        let first = all.next();
        let other = all.find(|it| Some(it) != first.as_ref());
        other.map_or(Ok(()), |other| Err(format!("some nodes know {first:?}, and others {other:?}")))
    }

    /// The changes of a member that others have reported, with time and observer.
    pub(crate) fn changes(&self, about: u64) -> Vec<(f64, u64, Change)> {
        let change = |(time, observer, news): &(f64, u64, News)| match news {
            News::Member(change, member) if member.id.get() == about => Some((*time, *observer, *change)),
            _ => None,
        };
        self.news.iter().filter_map(change).collect()
    }

    /// Gives a node an input, and returns its answer to a command.
    pub(crate) fn step(&mut self, id: u64, input: Input<'_, Packet, Command>) -> Option<News> {
        let (now, wall_clock, mut effects) = (self.clock(id), self.wall_clock(id), Effects::default());
        let node = self.nodes.get_mut(&id)?;
        node.set_wall_clock(now, wall_clock);
        node.step(now, input, &mut effects).expect("no broken invariant");
        self.carry_out(id, effects)
    }

    fn carry_out(&mut self, id: u64, effects: Effects<Packet, News>) -> Option<News> {
        self.wake_at.insert(id, effects.wake_at.plus(self.lag(id)));
        for message in effects.send.into_iter().take(self.burst) {
            let to = message.to.get();
            let (to, detour) = self.heirs.get(&to).copied().unwrap_or((to, Duration::ZERO));
            let bytes = self.datagram_bytes.map(|_| encoded(&message.message).len());
            self.sent_bytes += bytes.unwrap_or(0);
            if bytes > self.datagram_bytes {
                self.oversized += 1;
            } else if !self.cut.contains(&(id, to)) {
                for delay in self.delays() {
                    self.sent += 1;
                    let input = Input::message(NodeId::new(id), message.message.clone());
                    self.time.schedule(self.time.now.plus(delay + detour), (to, input));
                }
            } else if message.message.name() == "Ping" {
                self.lost_pings += 1;
            }
        }
        let mut answer = None;
        for event in effects.events {
            if let Event::News { answers, news } = event {
                answer = answers.map(|_| news.clone()).or(answer);
                self.news.push((self.time.now.as_nanos() as f64 / 1e9, id, news));
            }
        }
        answer
    }

    /// How long each copy of the next message travels.
    fn delays(&mut self) -> Vec<Duration> {
        let Some(rng) = &mut self.trouble else { return vec![Duration::from_micros(500)] };
        let delay = Duration::from_micros(rng.between(100, 100_000));
        match rng.below(100) {
            0..30 => Vec::new(),
            30..35 => vec![delay, delay * 3],
            35 => vec![delay, delay * 300],
            _ => vec![delay],
        }
    }
}

pub(crate) fn encoded(packet: &Packet) -> Bytes {
    let mut out = Writer::default();
    packet.encode(&mut out);
    out.take()
}

/// A message that contains nothing but these statements.
pub(crate) fn packet(cluster: ClusterId, said: &[Said]) -> Packet {
    let mut out = Writer::default();
    out.u128(cluster.0);
    out.u64(0);
    out.u8(6);
    out.u16(u16::try_from(said.len()).expect("few"));
    for said in said {
        out.u64(said.about);
        out.u64(said.incarnation);
        out.u32(said.change);
        out.u8(said.state as u8);
        out.u8(4);
        out.raw(&[10, 0, 0, 1]);
        out.u16(u16::try_from(said.about).unwrap_or(u16::MAX));
        out.u16(0);
        if said.state == State::Suspect {
            out.u64(99);
        }
    }
    out.u16(0);
    Packet::decode(&mut Reader::new(out.take())).expect("valid")
}
