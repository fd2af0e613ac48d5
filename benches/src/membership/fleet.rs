//! A simulated network for protocols that detect failures.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use bytes::Bytes;
use synod_transport::rng::Rng;

/// One millisecond, in nanoseconds.
pub const MILLISECOND: u64 = 1_000_000;
/// One second, in nanoseconds.
pub const SECOND: u64 = 1000 * MILLISECOND;

/// What a node has found out about another one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Verdict {
    /// It is alive.
    Up,
    /// It doesn't answer.
    Suspect,
    /// It is dead, or has left.
    Down,
}

/// What a node wants.
#[derive(Debug, Default)]
pub struct Out {
    /// Messages and their receivers.
    pub send: Vec<(u64, Bytes)>,
    /// The latest time for the next wake-up.
    pub wake_at: u64,
    /// News about other nodes.
    pub verdicts: Vec<(u64, Verdict)>,
}

/// A node of some implementation. Ids begin at 1.
pub trait Node: Sized {
    /// Creates a node. `seed` is the node that it joins through, if any.
    fn new(id: u64, seed: Option<u64>, random: u64, nodes: u64) -> Self;
    /// Time has passed. Also the first call.
    fn wake(&mut self, now: u64, out: &mut Out);
    /// A message has arrived.
    fn receive(&mut self, now: u64, from: u64, bytes: Bytes, out: &mut Out);
    /// The members that it considers alive, itself included, in order.
    fn members(&self) -> Vec<u64>;
    /// Whether it still has something to tell the others.
    fn has_news(&self) -> bool;
}

struct Slot<N> {
    node: Option<N>,
    wake_at: u64,
    /// Messages to and from this node wait until then.
    slow_until: u64,
    /// When everything that it has sent so far has left.
    link_free_at: u64,
    /// Bytes sent and received.
    traffic: u64,
}

/// The speed of each node's link: 1 Gbit/s.
const BYTES_PER_MICROSECOND: u64 = 125;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Wake,
    Frame { from: u64, bytes: Bytes },
}

/// A group of nodes of one implementation.
pub struct Fleet<N> {
    slots: Vec<Slot<N>>,
    /// Time, number, node, event.
    queue: BinaryHeap<Reverse<(u64, u64, u64, Event)>>,
    now: u64,
    events: u64,
    rng: Rng,
    out: Out,
    /// Messages sent so far.
    pub messages: u64,
    /// Bytes sent so far.
    pub bytes: u64,
    /// Time, observer, subject and verdict.
    pub verdicts: Vec<(u64, u64, u64, Verdict)>,
}

impl<N: Node> Fleet<N> {
    /// Starts `count` nodes at time zero. All join through node 1.
    pub fn start(count: u64, seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let node = |id| N::new(id, (id > 1).then_some(1), rng.next_u64(), count);
        let nodes: Vec<N> = (1..=count).map(node).collect();
        let slots = nodes
            .into_iter()
            .map(|node| Slot { node: Some(node), wake_at: 0, slow_until: 0, link_free_at: 0, traffic: 0 })
            .collect();
        let mut fleet = Self {
            slots,
            queue: BinaryHeap::new(),
            now: 0,
            events: 0,
            rng,
            out: Out::default(),
            messages: 0,
            bytes: 0,
            verdicts: Vec::new(),
        };
        for id in 1..=count {
            fleet.push(0, id, Event::Wake);
        }
        fleet
    }

    /// Virtual time in nanoseconds.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// The nodes that are running, with their ids.
    pub fn nodes(&self) -> impl Iterator<Item = (u64, &N)> {
        (1..).zip(&self.slots).filter_map(|(id, slot)| Some((id, slot.node.as_ref()?)))
    }

    /// Whether every running node considers exactly the running nodes alive.
    pub fn agrees(&self) -> bool {
        let running: Vec<u64> = self.nodes().map(|(id, _)| id).collect();
        self.nodes().all(|(_, node)| node.members() == running)
    }

    /// Whether no node has anything to tell the others.
    pub fn is_quiet(&self) -> bool {
        !self.nodes().any(|(_, node)| node.has_news())
    }

    /// Bytes that a node has sent and received.
    pub fn traffic(&self, id: u64) -> u64 {
        let slot = usize::try_from(id).ok().and_then(|id| self.slots.get(id.checked_sub(1)?));
        slot.map_or(0, |slot| slot.traffic)
    }

    /// Stops a node without a goodbye.
    pub fn crash(&mut self, id: u64) {
        if let Some(slot) = self.slot(id) {
            slot.node = None;
        }
    }

    /// Holds back all messages to and from a node for a while.
    pub fn slow_down(&mut self, id: u64, duration: u64) {
        let until = self.now + duration;
        if let Some(slot) = self.slot(id) {
            slot.slow_until = until;
        }
    }

    /// Runs until a point in virtual time.
    pub fn run_until(&mut self, end: u64) {
        while self.queue.peek().is_some_and(|Reverse((time, ..))| *time <= end) {
            let Some(Reverse((time, _, id, event))) = self.queue.pop() else { break };
            self.now = time;
            self.handle(id, event);
        }
        self.now = end;
    }

    fn handle(&mut self, id: u64, event: Event) {
        let now = self.now;
        let Some(slot) = usize::try_from(id).ok().and_then(|id| self.slots.get_mut(id - 1)) else { return };
        let Some(node) = &mut slot.node else { return };
        match event {
            Event::Wake if now < slot.wake_at => return,
            Event::Wake => node.wake(now, &mut self.out),
            Event::Frame { .. } if now < slot.slow_until => {
                let later = slot.slow_until;
                return self.push(later, id, event);
            }
            Event::Frame { from, bytes } => node.receive(now, from, bytes, &mut self.out),
        }
        self.carry_out(id);
    }

    /// Calls a running node now.
    pub fn call(&mut self, id: u64, call: impl FnOnce(&mut N, u64, &mut Out)) {
        let (now, mut out) = (self.now, std::mem::take(&mut self.out));
        if let Some(node) = self.slot(id).and_then(|slot| slot.node.as_mut()) {
            call(node, now, &mut out);
            self.out = out;
            self.carry_out(id);
        }
    }

    fn carry_out(&mut self, id: u64) {
        let now = self.now;
        let wake_at = self.out.wake_at.max(now + 1);
        if self.slot(id).is_some_and(|slot| std::mem::replace(&mut slot.wake_at, wake_at) != wake_at) {
            self.push(wake_at, id, Event::Wake);
        }
        self.send(id);
        self.verdicts.extend(self.out.verdicts.drain(..).map(|(about, verdict)| (now, id, about, verdict)));
    }

    /// Sends what a node has written. One message leaves after the other.
    fn send(&mut self, id: u64) {
        let now = self.now;
        let mut messages = std::mem::take(&mut self.out.send);
        for (to, bytes) in messages.drain(..) {
            let size = bytes.len() as u64;
            self.messages += 1;
            self.bytes += size;
            if let Some(receiver) = self.slot(to) {
                receiver.traffic += size;
            }
            let Some(sender) = self.slot(id) else { continue };
            sender.traffic += size;
            let begins = sender.link_free_at.max(now).max(sender.slow_until);
            let left = begins + size * 1000 / BYTES_PER_MICROSECOND;
            sender.link_free_at = left;
            // A local network: 0.1 to 1 ms.
            let arrives = left + self.rng.between(MILLISECOND / 10, MILLISECOND);
            self.push(arrives, to, Event::Frame { from: id, bytes });
        }
        self.out.send = messages;
    }

    fn push(&mut self, time: u64, node: u64, event: Event) {
        self.events += 1;
        self.queue.push(Reverse((time, self.events, node, event)));
    }

    fn slot(&mut self, id: u64) -> Option<&mut Slot<N>> {
        self.slots.get_mut(usize::try_from(id).ok()?.checked_sub(1)?)
    }
}
