//! `synod-membership`.

use std::time::Duration;

use bytes::Bytes;
use synod_membership::gossip::{Change, Command, Gossip, News, Options, Packet};
use synod_transport::ids::{NodeId, Tag};
use synod_transport::machine::{Effects, Event, Input, Machine as _, Message as _};
use synod_transport::time::Instant;
use synod_transport::wire::{Reader, Writer};

use super::fleet::{Node, Out, Verdict};

/// A node with the default settings, or plain SWIM.
pub struct Ours<const LIFEGUARD: bool> {
    gossip: Gossip,
    effects: Effects<Packet, News>,
    writer: Writer,
    /// The size of its latest message.
    last_bytes: usize,
}

/// The longest message without news, except those that compare everything.
const SHORT_BYTES: usize = 50;

impl<const LIFEGUARD: bool> Ours<LIFEGUARD> {
    fn step(&mut self, now: u64, input: Input<'_, Packet, Command>, out: &mut Out) {
        let result = self.gossip.step(Instant::from_nanos(now), input, &mut self.effects);
        assert!(result.is_ok(), "{result:?}");
        out.wake_at = self.effects.wake_at.as_nanos();
        for message in self.effects.send.drain(..) {
            message.message.encode(&mut self.writer);
            let bytes = self.writer.take();
            self.last_bytes = bytes.len();
            out.send.push((message.to.get(), bytes));
        }
        for event in self.effects.events.drain(..) {
            if let Event::News { news: News::Member(change, member), .. } = event {
                let verdict = match change {
                    Change::Joined | Change::Trusted => Verdict::Up,
                    Change::Suspected => Verdict::Suspect,
                    Change::Failed | Change::Left => Verdict::Down,
                    Change::Restarted | Change::Updated => continue,
                };
                out.verdicts.push((member.id.get(), verdict));
            }
        }
    }

    /// Sets a shared value.
    pub fn set(&mut self, now: u64, key: Bytes, value: Bytes, out: &mut Out) {
        self.step(now, Input::Command { tag: Tag::new(1), command: Command::Set { key, value } }, out);
    }

    /// Whether the node has this shared value.
    pub fn has(&self, value: &[u8]) -> bool {
        self.gossip.values().any(|it| it.value == value)
    }

    /// A node that knows this many members, itself included, and the messages in which it passes that on.
    pub fn with_members(members: u64) -> (Self, Vec<Bytes>) {
        let (mut node, mut out) = (Self::new(1, None, 1, members), Out::default());
        for id in 2..=members + 1 {
            // A new node first asks what the seed knows, and then says hello. Only the last one gets an answer to its question,
            // and comes too late to be added.
            let mut hello = Out::default();
            Self::new(id, Some(1), id, members).wake(0, &mut hello);
            let message = if id > members { hello.send.first() } else { hello.send.last() };
            out.send.clear();
            if let Some((_, bytes)) = message {
                node.receive(0, id, bytes.clone(), &mut out);
            }
        }
        (node, out.send.into_iter().map(|(_, bytes)| bytes).collect())
    }
}

impl<const LIFEGUARD: bool> Node for Ours<LIFEGUARD> {
    fn new(id: u64, seed: Option<u64>, random: u64, _nodes: u64) -> Self {
        let port = u16::try_from(id).unwrap_or(u16::MAX);
        let mut options =
            Options::new(NodeId::new(id), Duration::from_millis(1), ([10, 0, 0, 1], port).into());
        options.seeds = seed.into_iter().map(NodeId::new).collect();
        options.seed = random;
        options.lifeguard = LIFEGUARD;
        options.period = Duration::from_secs(1);
        Self {
            gossip: Gossip::new(options),
            effects: Effects::default(),
            writer: Writer::with_capacity(4096),
            last_bytes: 0,
        }
    }

    fn wake(&mut self, now: u64, out: &mut Out) {
        self.step(now, Input::Wake, out);
    }

    fn receive(&mut self, now: u64, from: u64, bytes: Bytes, out: &mut Out) {
        let mut reader = Reader::new(bytes);
        let packet = Packet::decode(&mut reader);
        assert!(packet.is_ok(), "{packet:?}");
        if let Ok(packet) = packet {
            self.step(now, Input::message(NodeId::new(from), packet), out);
        }
    }

    fn members(&self) -> Vec<u64> {
        self.gossip.members().filter(|it| it.state.is_live()).map(|it| it.id.get()).collect()
    }
    fn has_news(&self) -> bool {
        self.last_bytes > SHORT_BYTES
    }
}
