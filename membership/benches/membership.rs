//! `cargo bench -p synod-membership`. `cargo xtask bench membership` compares gossip with another crate.
#![allow(
    missing_docs,
    clippy::unwrap_used,
    reason = "criterion's macros generate no docs and take no errors"
)]

use std::cell::{LazyCell, RefCell};
use std::collections::VecDeque;
use std::hint::black_box;
use std::time::Duration;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use synod_membership::detector::{Accrual, Detector as _};
use synod_membership::gossip::{Command, Gossip, News, Options, Packet};
use synod_membership::quorum::{Flexible, Joint};
use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::machine::{Effects, Input, Machine as _};
use synod_transport::quorum::{Majority, NodeSet, Phase, QuorumSystem};
use synod_transport::time::Instant;

const PERIOD: Duration = Duration::from_secs(1);

/// Members in virtual time. Packets arrive at once, and are not encoded.
struct Group {
    /// Node `n` is at index `n - 1`, with its next timer.
    nodes: Vec<(Gossip, Instant)>,
    packets: VecDeque<(NodeId, NodeId, Packet)>,
    effects: Effects<Packet, News>,
    now: Instant,
}

impl Group {
    fn converged(size: u16) -> Self {
        let node = |port: u16| {
            let id = NodeId::new(port.into());
            let mut options = Options::new(id, Duration::from_millis(1), ([127, 0, 0, 1], port).into());
            options.seeds = (port > 1).then_some(NodeId::new(1)).into_iter().collect();
            (options.seed, options.period) = (port.into(), PERIOD);
            (Gossip::new(options), Instant::ZERO)
        };
        let nodes = (1..=size).map(node).collect();
        let mut group =
            Self { nodes, packets: VecDeque::new(), effects: Effects::default(), now: Instant::ZERO };
        (0..120).for_each(|_| group.run_period());
        group.assert_complete();
        group
    }

    fn assert_complete(&self) {
        for (node, _) in &self.nodes {
            assert_eq!(node.members().filter(|member| member.state.is_live()).count(), self.nodes.len());
        }
    }

    /// Timers fire up to a twentieth of a period late.
    fn run_period(&mut self) {
        for _ in 0..20 {
            self.now = self.now.plus(PERIOD / 20);
            for id in (1..=self.nodes.len() as u64).map(NodeId::new) {
                self.step(id, Input::Wake);
                while let Some((from, to, packet)) = self.packets.pop_front() {
                    self.step(to, Input::message(from, packet));
                }
            }
        }
    }

    fn step(&mut self, id: NodeId, input: Input<'_, Packet, Command>) {
        let (node, wake_at) = self.nodes.get_mut(usize::try_from(id.get() - 1).unwrap()).unwrap();
        if matches!(input, Input::Wake) && self.now < *wake_at {
            return;
        }
        node.step(self.now, input, &mut self.effects).unwrap();
        *wake_at = self.effects.wake_at;
        self.packets.extend(self.effects.send.drain(..).map(|sent| (id, sent.to, sent.message)));
        self.effects.events.clear();
    }
}

fn gossip(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("gossip");
    for size in [10, 100, 300] {
        // Only built if the filter selects this benchmark.
        let members = LazyCell::new(|| RefCell::new(Group::converged(size)));
        group.throughput(Throughput::Elements(size.into()));
        group.bench_function(BenchmarkId::new("quiet period", size), |b| {
            let mut members = members.borrow_mut();
            b.iter(|| members.run_period());
            members.assert_complete();
        });
    }
}

fn quorums(criterion: &mut Criterion) {
    let rows = [[0, 1, 2], [3, 4, 5], [6, 7, 8]];
    quorum(criterion, "majority", &Majority::new(NodeSet::first(9)));
    quorum(criterion, "joint", &Joint::new(NodeSet::first(9), NodeSet::first(5)));
    quorum(criterion, "zones", &Flexible::zones(rows).unwrap());
    quorum(criterion, "grid", &Flexible::grid(rows).unwrap());
}

fn quorum(criterion: &mut Criterion, name: &str, system: &impl QuorumSystem) {
    let mut group = criterion.benchmark_group(format!("quorum/{name}"));
    let reached = [9, 4, 7, 1, 8, 3, 6, 2, 5].map(LogIndex::new);
    group.bench_function("verdict", |b| {
        b.iter(|| black_box(system).verdict(Phase::One, black_box(NodeSet::first(5)), NodeSet::EMPTY));
    });
    group.bench_function("commit index", |b| b.iter(|| black_box(system).committed(black_box(&reached))));
}

fn accrual(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("phi accrual");
    let (mut detector, mut now) = (Accrual::new(8.0, PERIOD), Instant::ZERO);
    let mut heartbeat = |detector: &mut Accrual| {
        now = now.plus(PERIOD);
        detector.heard(now);
        now
    };
    let last = (0..100).map(|_| heartbeat(&mut detector)).max().unwrap();
    group.bench_function("phi", |b| b.iter(|| detector.phi(black_box(last.plus(2 * PERIOD)))));
    group.bench_function("heartbeat", |b| b.iter(|| heartbeat(black_box(&mut detector))));
}

criterion_group!(benches, gossip, quorums, accrual);
criterion_main!(benches);
