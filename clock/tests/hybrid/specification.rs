//! Explores the real clock within the bounds of `clock/spec/Hybrid.tla`. It must reach as many states as the
//! specification has with the cfgs named below. A tick is a second here.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_clock::hybrid::{HybridClock, Options, Resolution, Timestamp, from_fn};

use crate::hybrid::source::boundless;
use crate::shared::Cfg;

/// A resolution with this many logical bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Seconds<const BITS: u32>;

impl<const BITS: u32> Resolution for Seconds<BITS> {
    const LOGICAL_BITS: u32 = BITS;
    const TICKS_PER_SECOND: u64 = 1;
}

const NODES: usize = 2;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Event {
    node: usize,
    number: usize,
    stamp: u64,
    wall: u64,
    past: Vec<usize>,
}

/// The variables of the specification that matter here.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct State {
    wall: Vec<u64>,
    last: Vec<u64>,
    past: Vec<Vec<usize>>,
    events: BTreeSet<Event>,
    steps: u64,
}

/// Creates a node's clock as it is in this state, and calls it. Returns the result and the clock's last stamp.
fn ask<const BITS: u32, T>(
    state: &State,
    cfg: &Cfg,
    node: usize,
    call: impl Fn(&HybridClock<synod_transport::time::FromFn<&dyn Fn() -> Duration>, Seconds<BITS>>) -> Option<T>,
) -> Option<(T, u64)> {
    let wall: &dyn Fn() -> Duration = &|| Duration::from_secs(state.wall[node]);
    let options = Options {
        max_offset: Duration::from_secs(cfg.number("MaxOffset")),
        max_lead: Duration::from_secs(cfg.number("MaxLead")),
        ..boundless()
    };
    let last = Timestamp::from_u64(state.last[node]);
    let clock = HybridClock::resume(from_fn(wall), options, last, Timestamp::MAX);
    let given = call(&clock)?;
    Some((given, clock.last().as_u64()))
}

fn join(a: &[usize], b: &[usize]) -> Vec<usize> {
    a.iter().zip(b).map(|(a, b)| *a.max(b)).collect()
}

/// The specification's `Next`, action by action.
fn successors<const BITS: u32>(state: &State, cfg: &Cfg) -> Vec<State> {
    let mut out = Vec::new();
    for node in 0..NODES {
        let wall = state.wall[node];
        if wall < cfg.number("MaxWall") && state.wall.iter().all(|other| wall < other + cfg.number("Skew")) {
            let mut next = state.clone();
            next.wall[node] += 1;
            out.push(next);
        }
        for to in (0..wall).filter(|_| state.steps < cfg.number("Steps")) {
            let mut next = state.clone();
            next.wall[node] = to;
            next.steps += 1;
            out.push(next);
        }
        let own = state.past[node].clone();
        stamp(state, cfg, node, &own, ask::<BITS, _>(state, cfg, node, |it| it.now().ok()), &mut out);
        for event in state.events.iter().filter(|event| event.node != node) {
            let remote = Timestamp::from_u64(event.stamp);
            let received = ask::<BITS, _>(state, cfg, node, |it| it.recv(remote).ok());
            stamp(state, cfg, node, &join(&own, &event.past), received, &mut out);
            let observed = ask::<BITS, _>(state, cfg, node, |it| it.observe(remote).ok());
            if let (Some((_, last)), true) = (observed, event.number > own[event.node]) {
                let mut next = state.clone();
                next.last[node] = last;
                next.past[node] = join(&own, &event.past);
                out.push(next);
            }
        }
    }
    out
}

fn stamp<const BITS: u32>(
    state: &State,
    cfg: &Cfg,
    node: usize,
    past: &[usize],
    given: Option<(Timestamp<Seconds<BITS>>, u64)>,
    out: &mut Vec<State>,
) {
    let Some((stamp, last)) = given.filter(|_| state.events.len() < cfg.number("Events") as usize) else {
        return;
    };
    assert_eq!(stamp.as_u64(), last);
    let mut next = state.clone();
    next.last[node] = last;
    next.past[node] = past.to_vec();
    next.past[node][node] += 1;
    let (number, past) = (next.past[node][node], next.past[node].clone());
    next.events.insert(Event { node, number, stamp: last, wall: state.wall[node], past });
    out.push(next);
}

/// The specification's invariant `Causality`.
fn follows_causality(state: &State) -> bool {
    state.events.iter().all(|late| {
        let before = |early: &&Event| *early != late && early.number <= late.past[early.node];
        state.events.iter().filter(before).all(|early| early.stamp < late.stamp)
    })
}

fn explore<const BITS: u32>(name: &str) {
    let cfg = Cfg::read(name);
    // There must be no persisted bound, no crashes and no faults.
    assert_eq!(["Logicals", "Window", "Crashes"].map(|it| cfg.number(it)), [1 << BITS, 0, 0]);
    assert_eq!((cfg.value("Fault"), cfg.value("Nodes")), ("\"none\"", "{1, 2}"));
    let first = State {
        wall: vec![0; NODES],
        last: vec![0; NODES],
        past: vec![vec![0; NODES]; NODES],
        events: BTreeSet::new(),
        steps: 0,
    };
    cfg.explore(first, State::clone, |state| {
        assert!(follows_causality(state), "{state:?}");
        successors::<BITS>(state, &cfg)
    });
}

#[synod_slow::slow]
#[test]
fn the_clock_reaches_exactly_the_states_of_the_specification() {
    explore::<3>("hybrid-paper");
    explore::<1>("hybrid-carry");
    explore::<2>("hybrid-steps");
}
