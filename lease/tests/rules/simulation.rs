//! Holders and grantors with clocks that run differently, and with everything that can go wrong in between.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

use synod_lease::grantor::{self, Grantor, Renewal};
use synod_lease::holder::{Holder, Options, Reading, State};
use synod_lease::table::{Acquire, Claim, Id, Operation, Refused, Table, Upkeep};
use synod_transport::rng::Rng;
use synod_transport::time::Instant;

use super::{Rule, require};

pub(crate) const RULES: [Rule; 1] = [("two holders are never valid at the same time", never_two_holders)];

const TTL: Duration = Duration::from_secs(2);
const NODES: usize = 3;
const HOLDERS: usize = 4;
const MILLISECOND: u64 = 1_000_000;
/// Clocks run up to 4 % too fast or too slow, so a holder must allow for a difference of 8 %.
const DRIFT: Options = Options { drift_ppm: 80_000, seed: 0 };

const HOUR: u64 = 3_600_000 * MILLISECOND;

/// Two clocks that nobody may trust. Times are in nanoseconds.
#[derive(Clone, Copy)]
struct Clock {
    percent: u64,
    raw: u64,
    uptime: u64,
}

impl Clock {
    fn new(rng: &mut Rng) -> Self {
        let offset = rng.between(1 << 40, 1 << 41);
        Self { percent: rng.between(96, 104), raw: offset, uptime: offset }
    }

    fn read(&self, now: u64) -> Reading {
        let passed = now / 100 * self.percent;
        Reading {
            raw: Instant::from_nanos(self.raw + passed),
            uptime: Instant::from_nanos(self.uptime + passed),
        }
    }
}

/// Somebody who wants the lock.
struct Client {
    clock: Clock,
    rng: Rng,
    attempt: u64,
    claim: Option<Id>,
    holder: Option<Holder>,
}

enum Event {
    /// A client looks at its clock.
    Wake(usize),
    /// A request arrives at a node.
    Request(usize, usize, Sent, Operation),
    Answer(usize, Sent, Result<Claim, Refused>),
    /// Another node leads. The former leader doesn't know it.
    Elect(usize),
    /// A node looks at its timers.
    Poll(usize),
    /// One of the clocks of a node jumps.
    Jump(usize),
    /// A request of a grantor reaches the log, perhaps long after it was sent.
    Upkeep(Upkeep),
}

/// When a request was sent, and for which attempt.
#[derive(Clone, Copy)]
struct Sent(Reading, u64);

struct World {
    now: u64,
    rng: Rng,
    events: BinaryHeap<Reverse<(u64, usize)>>,
    details: BTreeMap<usize, Event>,
    clocks: [Clock; NODES],
    /// What the nodes make of them.
    steady: [grantor::Clock; NODES],
    grantors: [Option<Grantor>; NODES],
    leader: usize,
    elections: u64,
    table: Table,
    index: u64,
    clients: Vec<Client>,
    /// How often something happened that makes a run interesting.
    seen: BTreeMap<&'static str, u64>,
    latest_token: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let client = |rng: &mut Rng| Client {
            clock: Clock::new(rng),
            rng: rng.fork(1),
            attempt: 0,
            claim: None,
            holder: None,
        };
        let clients = (0..HOLDERS).map(|_| client(&mut rng)).collect();
        let clocks = [(); NODES].map(|()| Clock::new(&mut rng));
        let mut world = Self {
            now: 0,
            clocks,
            steady: clocks.map(|clock| grantor::Clock::new(clock.read(0))),
            rng,
            events: BinaryHeap::new(),
            details: BTreeMap::new(),
            grantors: [const { None }; NODES],
            leader: 0,
            elections: 0,
            table: Table::default(),
            index: 0,
            clients,
            seen: BTreeMap::new(),
            latest_token: 0,
        };
        world.after(0, Event::Elect(0));
        (0..HOLDERS).for_each(|client| world.after(1, Event::Wake(client)));
        (0..NODES).for_each(|node| world.after(2, Event::Poll(node)));
        (0..NODES).for_each(|node| world.after(5000, Event::Jump(node)));
        world
    }

    fn after(&mut self, ms: u64, event: Event) {
        let number = self.details.last_key_value().map_or(0, |(last, _)| last + 1);
        self.details.insert(number, event);
        self.events.push(Reverse((self.now + ms * MILLISECOND, number)));
    }

    /// Most messages take a few milliseconds, and some take as long as a lease.
    fn delay(&mut self) -> u64 {
        if self.rng.below(20) == 0 { self.rng.below(3000) } else { self.rng.between(1, 20) }
    }

    fn node_time(&mut self, node: usize) -> Instant {
        self.steady[node].advance(self.clocks[node].read(self.now))
    }

    fn count(&mut self, what: &'static str) {
        *self.seen.entry(what).or_default() += 1;
    }

    fn run(&mut self, seconds: u64) -> Result<(), String> {
        while let Some(Reverse((now, number))) = self.events.pop() {
            if now > seconds * 1000 * MILLISECOND {
                break;
            }
            self.now = now;
            let Some(event) = self.details.remove(&number) else { continue };
            self.handle(event)?;
            let valid = |client: &&Client| {
                let state = client.holder.as_ref().map(|holder| holder.state(client.clock.read(now)));
                state.is_some_and(|state| state != State::Lost)
            };
            let holders = self.clients.iter().filter(valid).count();
            require(holders <= 1, || format!("{holders} holders at {} ms", now / MILLISECOND))?;
        }
        Ok(())
    }

    fn handle(&mut self, event: Event) -> Result<(), String> {
        match event {
            Event::Wake(client) => self.wake(client),
            Event::Request(node, client, sent, operation) => self.request(node, client, sent, operation),
            Event::Answer(client, sent, answer) => return self.answer(client, sent, answer),
            Event::Elect(node) => {
                self.count("elections");
                self.leader = node;
                self.elections += 1;
                self.index += 1;
                let grantor = self.elections;
                self.table.maintain(self.index, &Upkeep::Lead { grantor }, &mut Vec::new());
                self.grantors[node] = Some(Grantor::new(grantor, self.node_time(node)));
                let (next, pause) = (self.rng.below(NODES as u64), self.rng.between(200, 8000));
                self.after(pause, Event::Elect(usize::try_from(next).unwrap()));
            }
            Event::Poll(node) => {
                let now = self.node_time(node);
                let upkeep = self.grantors[node].as_mut().and_then(|grantor| grantor.poll(now, &self.table));
                if let Some(upkeep) = upkeep {
                    let delay = self.delay();
                    self.after(delay, Event::Upkeep(upkeep));
                }
                let pause = self.rng.between(1, 50);
                self.after(pause, Event::Poll(node));
            }
            Event::Jump(node) => {
                self.count("jumps of a node's clock");
                let clock = &mut self.clocks[node];
                *(if self.rng.below(2) == 0 { &mut clock.raw } else { &mut clock.uptime }) += HOUR;
                // Not both at the same time.
                let pause = self.rng.between(3000, 20_000);
                self.after(pause, Event::Jump(node));
            }
            Event::Upkeep(upkeep) => {
                self.index += 1;
                let (before, mut changed) = (self.table.len(), Vec::new());
                self.table.maintain(self.index, &upkeep, &mut changed);
                if self.table.len() < before {
                    self.count("expirations");
                }
                self.started(&mut changed);
            }
        }
        Ok(())
    }

    /// Only the leader learns what has changed.
    fn started(&mut self, changed: &mut Vec<u32>) {
        let now = self.node_time(self.leader);
        if let Some(grantor) = &mut self.grantors[self.leader] {
            grantor.started(now, &self.table, changed);
        }
    }

    fn wake(&mut self, at: usize) {
        let now = self.clients[at].clock.read(self.now);
        let client = &mut self.clients[at];
        let mut pause = client.rng.between(20, 60);
        let mut operation = None;
        match &mut client.holder {
            Some(holder) if holder.state(now) == State::Lost => {
                (client.holder, client.claim) = (None, None);
                client.attempt += 1;
                self.count("losses");
            }
            Some(holder) if client.rng.below(200) == 0 => {
                holder.lost();
                operation = client.claim.map(Operation::Release);
                self.count("releases");
            }
            // The computer sleeps, or only this process does.
            Some(_) if client.rng.below(100) == 0 => {
                pause = client.rng.between(1000, 5000);
                if client.rng.below(2) == 0 {
                    client.clock.raw -= pause * MILLISECOND / 2;
                }
                self.count("pauses");
            }
            Some(_) if client.rng.below(300) == 0 => {
                client.clock.uptime += HOUR;
                self.count("jumps of a holder's clock");
            }
            Some(holder) if holder.due_in(now).is_zero() => {
                holder.sent(now);
                operation = client.claim.map(Operation::Renew);
            }
            Some(_) => {}
            None => {
                // Retries have the same owner, and each attempt to hold the lock has a new one.
                let owner = format!("client {at}, attempt {}", client.attempt);
                operation = Some(Operation::Acquire(Acquire { wait: true, ..Acquire::new("a", owner, TTL) }));
            }
        }
        if let Some(operation) = operation {
            let sent = Sent(now, self.clients[at].attempt);
            for node in 0..NODES {
                let delay = self.delay();
                if self.rng.below(10) > 0 {
                    self.after(delay, Event::Request(node, at, sent, operation.clone()));
                } else {
                    self.count("lost requests");
                }
            }
        }
        self.after(pause, Event::Wake(at));
    }

    fn request(&mut self, node: usize, client: usize, sent: Sent, operation: Operation) {
        // A node asks a quorum whether it still leads.
        if node != self.leader {
            return;
        }
        let now = self.node_time(node);
        let renewal = match (&operation, &mut self.grantors[node]) {
            (Operation::Renew(id), Some(grantor)) => grantor.renew(now, &self.table, *id),
            _ => Ok(Renewal::Ask(operation)),
        };
        let answer = match renewal {
            Ok(Renewal::Renewed(claim)) => {
                self.count("renewals");
                Ok(claim)
            }
            Ok(Renewal::Ask(operation)) => {
                self.index += 1;
                let mut changed = Vec::new();
                let answer = self.table.apply(self.index, &operation, &mut changed);
                self.started(&mut changed);
                answer
            }
            Err(refused) => Err(refused),
        };
        let delay = self.delay();
        self.after(delay, Event::Answer(client, sent, answer));
    }

    fn answer(&mut self, at: usize, sent: Sent, answer: Result<Claim, Refused>) -> Result<(), String> {
        let client = &mut self.clients[at];
        let now = client.clock.read(self.now);
        if sent.1 != client.attempt {
            return Ok(());
        }
        match (answer, &mut client.holder) {
            (Ok(claim), Some(holder)) => holder.renewed(sent.0, now, claim.ttl),
            (Ok(claim), None) => {
                client.claim = Some(claim.id);
                let Some(token) = claim.token else { return Ok(()) };
                let seed = client.rng.next_u64();
                client.holder = Some(Holder::new(sent.0, claim.ttl, Options { seed, ..DRIFT }));
                let latest = self.latest_token;
                self.latest_token = latest.max(token);
                let is_valid = client.holder.as_ref().is_some_and(|holder| !holder.left(now).is_zero());
                require(token > latest || !is_valid, || format!("token {token} after {latest}"))?;
                self.count("grants");
            }
            (Err(_), Some(holder)) => holder.lost(),
            (Err(_), None) => client.attempt += 1,
        }
        Ok(())
    }
}

/// Everything that makes a simulation worth running.
const EVENTS: [&str; 10] = [
    "elections",
    "expirations",
    "grants",
    "jumps of a holder's clock",
    "jumps of a node's clock",
    "losses",
    "lost requests",
    "pauses",
    "releases",
    "renewals",
];

/// Simulates a minute with each of these seeds, and returns how often everything happened. Or the first seed that breaks the rule.
pub(crate) fn simulate(seeds: std::ops::Range<u64>) -> Result<BTreeMap<&'static str, u64>, String> {
    let mut seen = BTreeMap::from(EVENTS.map(|event| (event, 0)));
    for seed in seeds {
        let mut world = World::new(seed);
        world.run(60).map_err(|error| format!("seed {seed}: {error}"))?;
        for (event, count) in world.seen {
            *seen.entry(event).or_default() += count;
        }
    }
    Ok(seen)
}

fn never_two_holders() -> Result<(), String> {
    let seen = simulate(0..60)?;
    require(seen.values().all(|count| *count > 100), || format!("{seen:?}"))
}
