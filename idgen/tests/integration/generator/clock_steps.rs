//! P5: the clock steps back while ids are made. Runs every policy in simulated time.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use synod_idgen::generator::{Backward, Exhausted, Generator, GeneratorError, Options, Timer};
use synod_idgen::layout::{Id, Position, Twitter};
use synod_idgen::wall::TimeSource;
use synod_transport::time::Instant;

use crate::fakes::{START, node};

type Ids = Id<Twitter>;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const STEPS: [Duration; 4] =
    [MS, Duration::from_millis(5), Duration::from_secs(10), Duration::from_secs(3_600)];

/// Simulated time, and a clock that may be behind it. Only sleeping makes time pass.
#[derive(Default)]
struct Sim {
    passed: Cell<Duration>,
    back: Cell<Duration>,
    frozen: bool,
}

impl Sim {
    fn pass(&self, span: Duration) {
        self.passed.set(self.passed.get() + span);
    }

    fn step_back(&self, by: Duration) {
        self.back.set(self.back.get() + by);
    }
}

impl TimeSource for Sim {
    fn wall(&self) -> Duration {
        let passed = if self.frozen { Duration::ZERO } else { self.passed.get() };
        START + passed - self.back.get()
    }
    fn monotonic(&self) -> Instant {
        Instant::ZERO
    }
}

impl Timer for Sim {
    fn sleep(&self, span: Duration) -> impl Future<Output = ()> {
        self.pass(span);
        std::future::ready(())
    }
}

/// A timer that calls a function in each sleep.
struct Meanwhile<'a, F: Fn(Duration)>(&'a Sim, F);

impl<F: Fn(Duration)> Timer for Meanwhile<'_, F> {
    fn sleep(&self, span: Duration) -> impl Future<Output = ()> {
        self.0.pass(span);
        (self.1)(span);
        std::future::ready(())
    }
}

/// Runs a future whose sleeps are all simulated.
fn run<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("a simulated sleep did not end"),
    }
}

/// Makes an id, and waits if necessary.
type Make<'a> = &'a dyn Fn() -> Result<Ids, GeneratorError>;

/// Makes ids while the clock steps back once, and checks what must be true for every policy.
fn check(sim: &Sim, step: Duration, longest_wait: Duration, make: Make<'_>) -> Result<Outcome, &'static str> {
    let (mut ids, mut outcome) = (Vec::new(), Outcome::default());
    for call in 0..3_000u32 {
        if call == 1_000 {
            sim.step_back(step);
        }
        if call % 3 == 0 {
            sim.pass(MS / 2);
        }
        let before = sim.passed.get();
        match make() {
            Ok(id) => {
                ids.push(id);
                outcome.nodes.insert(id.node().get());
                if call >= 1_000 {
                    outcome.given_after += 1;
                }
            }
            Err(GeneratorError::Backward { by }) => outcome.refused_by = outcome.refused_by.max(by),
            Err(_) => return Err("another error"),
        }
        let waited = sim.passed.get() - before;
        if waited > longest_wait {
            return Err("a wait is too long");
        }
        outcome.waited = outcome.waited.max(waited);
    }
    if ids.iter().collect::<BTreeSet<_>>().len() < ids.len() {
        return Err("an id was given twice");
    }
    let mut last = BTreeMap::new();
    for id in ids {
        if last.insert(id.node(), id) >= Some(id) {
            return Err("ids of a node are out of order");
        }
    }
    Ok(outcome)
}

#[derive(Debug, Default, PartialEq)]
struct Outcome {
    given_after: u32,
    refused_by: Duration,
    waited: Duration,
    nodes: BTreeSet<u32>,
}

/// Runs a policy with each step.
fn under(backward: Backward, longest_wait: Duration) -> [Outcome; 4] {
    STEPS.map(|step| {
        let sim = Sim::default();
        let builder = Generator::builder(node(7)).options(Options { backward, ..Options::default() });
        let builder = if backward == Backward::Spill {
            builder.spare(node(8), Position::ZERO).spare(node(9), Position::ZERO)
        } else {
            builder
        };
        let generator = builder.build(&sim).unwrap();
        check(&sim, step, longest_wait, &|| run(generator.next_async(&sim))).unwrap()
    })
}

#[test]
fn idgen_p05_error_fails_until_the_clock_has_caught_up() {
    let outcomes = under(Backward::Error, Duration::ZERO);
    for (outcome, step) in outcomes.iter().zip(STEPS) {
        // Readings are whole ticks, so the step may seem up to a tick shorter.
        assert!(outcome.refused_by >= step - MS && outcome.refused_by <= step, "{outcome:?}");
        assert_eq!(outcome.waited, Duration::ZERO);
    }
    assert!(outcomes[0].given_after > 1_990 && outcomes[1].given_after > 1_900);
    assert_eq!((outcomes[2].given_after, outcomes[3].given_after), (0, 0));
}

#[test]
fn idgen_p05_wait_waits_for_small_steps_and_fails_after_large_ones() {
    let outcomes = under(Backward::Wait(10 * SECOND), 10 * SECOND);
    for (outcome, step) in outcomes[..3].iter().zip(STEPS) {
        assert_eq!((outcome.given_after, outcome.refused_by), (2_000, Duration::ZERO));
        assert!(outcome.waited > step - MS && outcome.waited <= step, "{outcome:?}");
    }
    assert_eq!((outcomes[3].given_after, outcomes[3].waited), (0, Duration::ZERO));
}

#[test]
fn idgen_p05_borrow_never_waits_and_fails_after_large_steps() {
    let outcomes = under(Backward::Borrow(10 * SECOND), Duration::ZERO);
    for outcome in &outcomes[..3] {
        assert_eq!((outcome.given_after, outcome.refused_by), (2_000, Duration::ZERO));
    }
    assert_eq!(outcomes[3].given_after, 0);
    assert!(outcomes[3].refused_by > 3_599 * SECOND);
}

#[test]
fn idgen_p05_spill_switches_to_another_node_immediately() {
    for (outcome, step) in under(Backward::Spill, Duration::ZERO).iter().zip(STEPS) {
        assert_eq!((outcome.given_after, outcome.refused_by), (2_000, Duration::ZERO), "{step:?}");
        assert_eq!(outcome.nodes, [7, 8].into());
    }
}

#[test]
fn idgen_p05_borrowing_is_limited_and_ends_when_the_clock_has_caught_up() {
    let sim = Sim::default();
    let options = Options { backward: Backward::Borrow(5 * MS), ..Options::default() };
    let generator = Generator::builder(node(7)).options(options).build(&sim).unwrap();
    generator.try_next().unwrap();
    sim.step_back(3 * MS);
    // 4095 ids are left in the old tick, and two more ticks fit before the lead is 5 ms. Then the generator waits.
    for _ in 0..4_095 + 2 * 4_096 {
        generator.try_next().unwrap();
    }
    assert_eq!(generator.try_next(), Err(GeneratorError::NotYet { wait: MS }));
    let id = run(generator.next_async(&sim)).unwrap();
    assert_eq!(id.time(), sim.wall() + 5 * MS);
    sim.pass(SECOND);
    assert_eq!(generator.try_next().unwrap().time(), sim.wall());
}

#[test]
fn idgen_p05_a_wait_survives_a_clock_that_is_set_but_not_one_that_stops() {
    let options = |backward| Options { backward, exhausted: Exhausted::Wait, ..Options::default() };
    // Even if the clock is set back again and again, the wait ends.
    let sim = Sim::default();
    let generator = Generator::builder(node(7)).options(options(Backward::Wait(SECOND))).build(&sim).unwrap();
    generator.try_next().unwrap();
    sim.step_back(SECOND);
    let pushed = Meanwhile(&sim, |span| sim.step_back(span));
    let Err(GeneratorError::Stalled { waited }) = run(generator.next_async(&pushed)) else {
        panic!("it waits forever");
    };
    assert!(waited > 3 * SECOND && waited <= 4 * SECOND);
    // The clock has stopped.
    let frozen = Sim { frozen: true, ..Sim::default() };
    let generator = Generator::builder(node(7)).options(options(Backward::Error)).build(&frozen).unwrap();
    assert_eq!(generator.reserve(4_096).unwrap().count(), 4_096);
    assert!(matches!(run(generator.next_async(&frozen)), Err(GeneratorError::Stalled { .. })));
}

#[test]
fn idgen_p05_a_task_does_not_sleep_in_nanoseconds_forever() {
    // The clock has stopped a nanosecond before the next tick. The task must not sleep 10⁹ times for a nanosecond.
    let frozen = Sim { frozen: true, ..Sim::default() };
    frozen.step_back(Duration::from_nanos(1));
    let generator = Generator::with_clock(node(7), &frozen).unwrap();
    assert_eq!(generator.reserve(4_096).unwrap().count(), 4_096);
    let sleeps = Cell::new(1);
    let counted =
        Meanwhile(&frozen, |_| assert!(sleeps.replace(sleeps.get() + 1) < 1_000, "too many sleeps"));
    let Err(GeneratorError::Stalled { waited }) = run(generator.next_async(&counted)) else {
        panic!("an id from a tick that is used up")
    };
    assert!(waited > SECOND && waited <= 2 * SECOND, "{waited:?}");
}

#[test]
fn a_block_of_a_whole_tick_fails_if_others_take_ids_of_each_tick() {
    let sim = Sim::default();
    let generator = Generator::with_clock(node(7), &sim).unwrap();
    generator.try_next().unwrap();
    // The clock advances, but somebody else always takes the first id of a tick.
    let greedy = Meanwhile(&sim, |_| _ = generator.try_next().unwrap());
    let starved = run(generator.reserve_async(4_096, &greedy)).unwrap_err();
    assert!(matches!(starved, GeneratorError::Stalled { .. }), "{starved:?}");
    assert!(starved.to_string().contains("or other threads were faster"), "{starved}");
    assert!(run(generator.reserve_async(4_095, &greedy)).is_ok());
}

#[test]
fn idgen_p34_a_clock_before_the_epoch_counts_as_a_step_back() {
    for now in [Duration::ZERO, Duration::from_millis(1_288_834_974_656)] {
        let sim = Sim::default();
        let generator = Generator::with_clock(node(7), &sim).unwrap();
        generator.try_next().unwrap();
        assert!(matches!(generator.try_next_at(now), Err(GeneratorError::Backward { .. })));
        assert!(generator.try_next().is_ok());
    }
}

#[test]
fn idgen_p06_a_restart_with_a_clock_that_was_set_back_repeats_nothing() {
    let sim = Sim::default();
    let mut high_water = Position::ZERO;
    for back in STEPS {
        let builder = Generator::builder(node(7)).resume(high_water);
        let generator = builder.build(&sim).unwrap();
        let id = match generator.try_next() {
            Ok(id) => id,
            Err(GeneratorError::Backward { by }) => {
                assert!(by > 10 * SECOND);
                sim.step_back(Duration::ZERO);
                sim.pass(by);
                generator.try_next().unwrap()
            }
            Err(other) => panic!("{other}"),
        };
        assert!(id.position() >= high_water);
        high_water = generator.high_water();
        assert!(high_water > id.position());
        sim.step_back(back);
    }
}

/// Other crates do this, or used to.
#[test]
fn idgen_p05_the_checks_reject_naive_generators() {
    for (step, naive, finds) in [
        (STEPS[1], "follows the clock", "an id was given twice"),
        (STEPS[3], "sleeps until the clock has caught up", "a wait is too long"),
        (STEPS[2], "follows the clock and continues its sequence", "ids of a node are out of order"),
    ] {
        let sim = Sim::default();
        let (last, sequence) = (Cell::new(Duration::ZERO), Cell::new(0));
        let make = || {
            if naive == "sleeps until the clock has caught up" && sim.wall() < last.get() {
                sim.pass(last.get() - sim.wall());
            }
            let tick = Position::<Twitter>::at(sim.wall()).tick();
            let same_tick = tick == Position::<Twitter>::at(last.replace(sim.wall())).tick();
            let goes_on = same_tick || naive == "follows the clock and continues its sequence";
            sequence.set(if goes_on { (sequence.get() + 1) % 4_096 } else { 0 });
            Ok(Id::from_parts(tick, node(7), sequence.get()).unwrap())
        };
        assert_eq!(check(&sim, step, 10 * SECOND, &make), Err(finds), "{naive}");
    }
}
