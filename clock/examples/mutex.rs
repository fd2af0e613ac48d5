//! A lock without a server: the problem that Lamport clocks were invented for.
//!
//! Every process keeps the same queue of requests, sorted by their stamps. The five rules are from Lamport, *Time,
//! Clocks, and the Ordering of Events in a Distributed System* (1978). They assume that messages between two processes
//! arrive in order and that nobody crashes. For locks that survive crashes, see `synod-lease`.
//!
//! `cargo run -p synod-clock --example mutex`
#![allow(clippy::indexing_slicing, reason = "all indexes are below `PROCESSES`")]

use std::collections::{BTreeSet, VecDeque};

use synod_clock::{LamportClock, LamportStamp};
use synod_transport::rng::Rng;

const PROCESSES: usize = 3;
const GRANTS: usize = 10;

type Stamp = LamportStamp<usize>;
type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

#[derive(Clone, Copy)]
enum Message {
    Request,
    Acknowledge,
    Release,
}

#[derive(Default)]
struct Process {
    id: usize,
    clock: LamportClock,
    queue: BTreeSet<Stamp>,
    /// The stamp of the latest message from each process.
    heard: [Option<Stamp>; PROCESSES],
    /// The messages on their way to each process.
    outgoing: [VecDeque<(Stamp, Message)>; PROCESSES],
}

impl Process {
    /// Rules 1 and 3: tell everybody about a request or a release, including ourselves.
    fn broadcast(&mut self, message: Message) -> Outcome<()> {
        let stamp = self.stamp()?;
        for peer in (0..PROCESSES).filter(|peer| *peer != self.id) {
            self.outgoing[peer].push_back((stamp, message));
        }
        self.receive(stamp, message)
    }

    /// Rules 2 and 4: queue and acknowledge a request, and remove it when it is released.
    fn receive(&mut self, stamp: Stamp, message: Message) -> Outcome<()> {
        self.clock.receive(stamp.time)?;
        self.heard[stamp.node] = Some(stamp);
        match message {
            Message::Request => {
                self.queue.insert(stamp);
                let reply = (self.stamp()?, Message::Acknowledge);
                self.outgoing[stamp.node].push_back(reply);
            }
            Message::Acknowledge => {}
            Message::Release => self.queue.retain(|request| request.node != stamp.node),
        }
        Ok(())
    }

    /// Rule 5 (i): our request, if it is the oldest one that we know.
    fn first_in_line(&self) -> Option<Stamp> {
        self.queue.first().copied().filter(|request| request.node == self.id)
    }

    /// Rule 5 (ii): all others have sent something later, so no older request can still arrive.
    fn granted(&self) -> Option<Stamp> {
        let request = self.first_in_line()?;
        (0..PROCESSES).all(|peer| peer == self.id || self.heard[peer] > Some(request)).then_some(request)
    }

    fn stamp(&self) -> Outcome<Stamp> {
        Ok(Stamp { time: self.clock.send()?, node: self.id })
    }
}

/// Lets the processes compete with random delays. Returns the requests in the order in which they held the lock.
fn simulate(seed: u64, holds: fn(&Process) -> Option<Stamp>) -> Outcome<Vec<Stamp>> {
    let mut rng = Rng::new(seed);
    let mut pick = || usize::try_from(rng.below(PROCESSES as u64));
    let mut processes: Vec<_> = (0..PROCESSES).map(|id| Process { id, ..Process::default() }).collect();
    let mut served = Vec::new();
    for _ in 0..10_000 {
        let (process, to) = (&mut processes[pick()?], pick()?);
        if let Some((stamp, message)) = process.outgoing[to].pop_front() {
            processes[to].receive(stamp, message)?;
        } else if let Some(request) = holds(process) {
            served.push(request);
            process.broadcast(Message::Release)?;
        } else if process.queue.iter().all(|request| request.node != process.id) {
            process.broadcast(Message::Request)?;
        }
        if processes.iter().filter_map(holds).count() > 1 {
            return Err("two processes hold the lock".into());
        }
        if served.len() == GRANTS {
            return Ok(served);
        }
    }
    Err("nobody gets the lock".into())
}

fn main() -> Outcome<()> {
    for Stamp { time, node } in simulate(1978, Process::granted)? {
        println!("process {node} gets the lock, which it requested at time {time}");
    }
    Ok(())
}

#[test]
fn the_lock_is_exclusive_and_granted_in_the_order_of_requests() -> Outcome<()> {
    for seed in 0..200 {
        assert!(simulate(seed, Process::granted)?.is_sorted(), "seed {seed}");
    }
    main()
}

#[test]
fn without_waiting_for_the_others_two_processes_hold_the_lock() {
    let mut errors = (0..200).filter_map(|seed| simulate(seed, Process::first_in_line).err());
    assert!(errors.any(|error| error.to_string() == "two processes hold the lock"));
}
