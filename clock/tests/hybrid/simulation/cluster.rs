//! The simulated cluster.

use std::time::Duration;

use synod_clock::hybrid::{HybridClock, HybridError, Keeper, KeeperError, Options, Timestamp};
use synod_transport::rng::Rng;

use crate::disk::{Disk, Failure};
use crate::hybrid::restart::start;
use crate::hybrid::source::{MILLI, NOW, SECOND, TestSource};

/// How far a clock may be ahead of its wall clock, in microseconds.
pub(crate) const MAX_LEAD: u64 = 4 * SECOND;

/// How far wall clocks differ at first in a calm run.
const CALM_SKEW: u64 = 200 * MILLI;

/// Naive ways to use the clock, which the simulation must find.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mistake {
    /// After a restart, the process does not read its persisted bound.
    ForgetsItsBound,
    /// The process uses the bound before it is stored.
    UsesItsBoundFirst,
    /// A received message is stamped like a local event.
    IgnoresMessages,
    /// A message that was only read is not passed to the clock.
    DoesNotObserve,
}

impl Mistake {
    pub(crate) const ALL: [Self; 4] =
        [Self::ForgetsItsBound, Self::UsesItsBoundFirst, Self::IgnoresMessages, Self::DoesNotObserve];
}

/// An event that a node stamped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Event {
    pub(crate) node: usize,
    pub(crate) stamp: Timestamp,
    /// How far the stamp is ahead of the node's wall clock, in microseconds.
    pub(crate) lead: u64,
    /// The largest difference between two wall clocks so far.
    pub(crate) skew: u64,
    /// For each node, the number of its events that happened before this one, itself included.
    past: Vec<u32>,
}

impl Event {
    pub(crate) fn happened_before(&self, other: &Self) -> bool {
        self.past != other.past && self.past[self.node] <= other.past[self.node]
    }
}

/// The number of different situations that a cluster records.
pub(crate) const SITUATIONS: usize = 10;

/// The situations that occurred, each as often as it did.
pub(crate) type Seen = Vec<&'static str>;

struct Node {
    source: TestSource,
    drift_ppm: u64,
    disk: Disk,
    process: Option<Keeper<HybridClock<TestSource>, Disk>>,
    past: Vec<u32>,
}

#[derive(Clone)]
struct Message {
    to: usize,
    stamp: Timestamp,
    past: Vec<u32>,
}

pub(crate) struct Cluster {
    rng: Rng,
    /// No crashes, and wall clocks are not set.
    calm: bool,
    mistake: Option<Mistake>,
    nodes: Vec<Node>,
    messages: Vec<Message>,
    skew: u64,
    pub(crate) events: Vec<Event>,
    pub(crate) seen: Seen,
}

fn options() -> Options {
    Options { max_lead: Duration::from_micros(MAX_LEAD), ..Options::default() }
}

impl Cluster {
    pub(crate) fn new(seed: u64, calm: bool, mistake: Option<Mistake>) -> Self {
        let mut rng = Rng::new(seed);
        let count = rng.between(2, 5) as usize;
        let spread = if calm { CALM_SKEW } else { SECOND };
        let node = |rng: &mut Rng| Node {
            source: TestSource::at(NOW + rng.below(spread)),
            drift_ppm: rng.below(200),
            disk: Disk::default(),
            process: None,
            past: vec![0; count],
        };
        let nodes = (0..count).map(|_| node(&mut rng)).collect();
        let mut cluster = Self {
            rng,
            calm,
            mistake,
            nodes,
            messages: Vec::new(),
            skew: 0,
            events: Vec::new(),
            seen: Seen::default(),
        };
        (0..count).for_each(|node| cluster.start(node));
        cluster
    }

    pub(crate) fn step(&mut self) {
        self.pass();
        let node = self.rng.below(self.nodes.len() as u64) as usize;
        match self.rng.below(100) {
            0..30 => self.stamp(node, None),
            30..55 => self.send(node),
            55..85 => self.deliver(),
            85..92 => self.extend(node),
            _ if self.calm => {}
            92..95 => self.crash(node),
            95..98 => self.start(node),
            _ => self.set_wall(node),
        }
    }

    /// Lets time pass, at each node's own rate.
    fn pass(&mut self) {
        let micros = match self.rng.below(10) {
            0..5 => 0,
            5..9 => self.rng.below(20 * MILLI),
            _ => self.rng.below(SECOND / 2),
        };
        for node in &self.nodes {
            node.source.advance(micros + micros * node.drift_ppm / 1_000_000);
        }
        let walls = || self.nodes.iter().map(|node| node.source.wall_us());
        self.skew = self.skew.max(walls().max().unwrap() - walls().min().unwrap());
    }

    fn set_wall(&mut self, node: usize) {
        let by = self.rng.below(12 * SECOND) as i64 - 6 * SECOND as i64;
        self.seen.extend((by < 0).then_some("set back"));
        let source = &self.nodes[node].source;
        source.set(source.wall_us().checked_add_signed(by).unwrap());
    }

    /// Stamps a local event or a received message.
    fn stamp(&mut self, at: usize, message: Option<&Message>) {
        let ignores = self.mistake == Some(Mistake::IgnoresMessages);
        let node = &mut self.nodes[at];
        let Some(keeper) = &node.process else { return };
        let result = match message {
            Some(message) if !ignores => keeper.shared().recv(message.stamp),
            _ => keeper.shared().now(),
        };
        let stamp = match result {
            Ok(stamp) => stamp,
            Err(error) => return self.count(error),
        };
        if let Some(message) = message {
            self.seen.push("received");
            join(&mut node.past, &message.past);
        }
        node.past[at] += 1;
        let lead = stamp.physical().saturating_sub(node.source.wall_us());
        let past = node.past.clone();
        self.events.push(Event { node: at, stamp, lead, skew: self.skew, past });
    }

    fn count(&mut self, error: HybridError) {
        match error {
            HybridError::Offset { .. } => self.seen.push("rejected"),
            HybridError::UpperBound => self.seen.push("at the bound"),
            HybridError::Lead { .. } => self.seen.push("at the lead"),
            other => panic!("{other}"),
        }
    }

    fn send(&mut self, at: usize) {
        let before = self.events.len();
        self.stamp(at, None);
        if let Some(event) = self.events.get(before) {
            let to = self.rng.below(self.nodes.len() as u64) as usize;
            self.messages.push(Message { to, stamp: event.stamp, past: event.past.clone() });
        }
    }

    /// Delivers any message, however old. One in four is delivered again later.
    fn deliver(&mut self) {
        if self.messages.is_empty() {
            return;
        }
        let at = self.rng.below(self.messages.len() as u64) as usize;
        let message =
            if self.rng.below(4) == 0 { self.messages[at].clone() } else { self.messages.swap_remove(at) };
        match self.rng.below(4) {
            0 => self.observe(&message),
            _ => self.stamp(message.to, Some(&message)),
        }
    }

    fn observe(&mut self, message: &Message) {
        let node = &mut self.nodes[message.to];
        let Some(keeper) = &node.process else { return };
        let result = match self.mistake {
            Some(Mistake::DoesNotObserve) => Ok(()),
            _ => keeper.shared().observe(message.stamp).map(drop),
        };
        match result {
            Ok(()) => {
                join(&mut node.past, &message.past);
                self.seen.push("observed");
            }
            Err(error) => self.count(error),
        }
    }

    /// Extends a node's bound. One in three processes crashes while it does.
    fn extend(&mut self, at: usize) {
        let crash = match self.rng.below(6) {
            _ if self.calm => None,
            0 => Some(Failure::CrashBefore),
            1 => Some(Failure::CrashAfter),
            _ => None,
        };
        let node = &mut self.nodes[at];
        let Some(keeper) = &mut node.process else { return };
        // The keeper reads once before it writes.
        node.disk.failures.plan(crash.map(|crash| (1, crash)));
        let extended = keeper.extend();
        node.disk.failures.plan(None);
        if let (Err(KeeperError::Store(_)), Some(crash)) = (extended, crash) {
            self.seen.push(if crash == Failure::CrashBefore { "crashes before" } else { "crashes after" });
            node.process = None;
        }
    }

    fn crash(&mut self, at: usize) {
        self.nodes[at].process = None;
    }

    fn start(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if node.process.is_some() {
            return;
        }
        let disk = match self.mistake {
            Some(Mistake::ForgetsItsBound) => Disk::default(),
            _ => node.disk.clone(),
        };
        match start(&node.source, &disk, options()) {
            Ok(keeper) => {
                if self.mistake == Some(Mistake::UsesItsBoundFirst) {
                    keeper.shared().raise_bound(Timestamp::MAX);
                }
                self.seen.extend((!self.events.is_empty()).then_some("restarts"));
                node.process = Some(keeper);
            }
            Err(KeeperError::Future { .. }) => self.seen.push("unable to start"),
            Err(other) => panic!("{other}"),
        }
    }
}

fn join(past: &mut [u32], other: &[u32]) {
    for (own, other) in past.iter_mut().zip(other) {
        *own = (*own).max(*other);
    }
}
