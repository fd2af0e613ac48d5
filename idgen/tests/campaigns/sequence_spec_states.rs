//! Compares the real sequence with its specification, `idgen/spec/Blocks.tla`. Under the bounds of each configuration file, both must
//! reach the same number of states.

use std::collections::BTreeSet;
use std::num::NonZeroU64;

use synod_idgen::sequence::{Answered, Block, Sequence, SequenceOptions, Ticket};

use crate::shared::Cfg;

/// A call to the real sequence. Repeating all calls since the last restart recreates its state.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Step {
    Ask,
    Answer(u64, u64),
    Give,
    Lose(u64),
}

/// The variables of the specification, and the calls that led there.
#[derive(Clone, Debug)]
struct State {
    seen: Seen,
    steps: Vec<Vec<Step>>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Seen {
    counter: u64,
    calls: BTreeSet<(usize, u64)>,
    answers: BTreeSet<(usize, u64, u64)>,
    processes: Vec<Process>,
    given: BTreeSet<u64>,
    crashes: u64,
    loses: u64,
    doubles: u64,
    failures: u64,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Process {
    is_down: bool,
    /// Tickets of all runs of the process, and of those before the current run.
    tickets: u64,
    before: u64,
    asked: bool,
    /// The numbers that the real sequence still has.
    held: Vec<u64>,
}

/// Recreates the sequence of a process from its calls.
fn sequence(cfg: &Cfg, steps: &[Step]) -> Sequence {
    let block = NonZeroU64::new(cfg.number("Size")).unwrap();
    let sequence = Sequence::new(SequenceOptions { block, refill: cfg.number("Refill"), life: 0 });
    for step in steps {
        take_step(cfg, &sequence, step);
    }
    sequence
}

/// Makes a call. Returns the ticket or the number, or zero for an answer that was used. `None` if the call changed nothing.
fn take_step(cfg: &Cfg, sequence: &Sequence, step: &Step) -> Option<u64> {
    let ticket = |serial| Ticket { life: 0, serial };
    match step {
        Step::Ask => sequence.request().map(|request| request.ticket.serial),
        Step::Give => sequence.try_next().ok(),
        Step::Answer(serial, first) => {
            let block = Block::new(*first, first + cfg.number("Size")).unwrap();
            (sequence.answer(ticket(*serial), block) == Ok(Answered::Taken)).then_some(0)
        }
        Step::Lose(serial) => (sequence.abandon(ticket(*serial)) == Answered::Taken).then_some(0),
    }
}

/// The state after a call, unless it changed nothing, and the call's result.
fn after(cfg: &Cfg, state: &State, p: usize, step: Step) -> Option<(State, u64)> {
    let sequence = sequence(cfg, &state.steps[p]);
    let result = take_step(cfg, &sequence, &step)?;
    let mut next = state.clone();
    next.steps[p].push(step);
    next.seen.processes[p].held = std::iter::from_fn(|| sequence.try_next().ok()).collect();
    Some((next, result))
}

/// `Next`: all states that one action leads to.
fn successors(state: &State, cfg: &Cfg) -> Vec<State> {
    let mut out = Vec::new();
    for p in 0..state.steps.len() {
        process(state, cfg, p, &mut out);
    }
    let seen = &state.seen;
    let has_room = seen.counter + cfg.number("Size") <= cfg.number("End");
    for call in seen.calls.iter().filter(|_| has_room) {
        let reserved = |change: &dyn Fn(&mut Seen)| {
            let mut next = state.clone();
            next.seen.answers.insert((call.0, call.1, seen.counter));
            next.seen.counter += cfg.number("Size");
            change(&mut next.seen);
            next
        };
        out.push(reserved(&|seen| assert!(seen.calls.remove(call))));
        if seen.doubles < cfg.number("Doubles") {
            out.push(reserved(&|seen| seen.doubles += 1));
        }
        if seen.failures < cfg.number("Failures") {
            out.push(reserved(&|next| {
                next.answers.clone_from(&seen.answers);
                next.calls.remove(call);
                next.failures += 1;
            }));
        }
    }
    if seen.failures < cfg.number("Failures") {
        let mut next = state.clone();
        next.seen.failures += 1;
        out.push(next);
    }
    out
}

/// `Ask`, `Take`, `Give`, `Lose`, `Crash`, `Start`.
fn process(state: &State, cfg: &Cfg, p: usize, out: &mut Vec<State>) {
    let (seen, own) = (&state.seen, &state.seen.processes[p]);
    let left = seen.given.len() < cfg.number("Gives") as usize;
    if own.is_down {
        let mut next = state.clone();
        next.seen.processes[p] = Process { is_down: false, before: own.tickets, ..own.clone() };
        out.push(next);
        return;
    }
    if left {
        if let Some((mut next, serial)) = after(cfg, state, p, Step::Ask) {
            let own = &mut next.seen.processes[p];
            (own.tickets, own.asked) = (own.before + serial, true);
            let call = (p, own.tickets);
            next.seen.calls.insert(call);
            out.push(next);
        }
        if let Some((mut next, number)) = after(cfg, state, p, Step::Give) {
            assert!(next.seen.given.insert(number), "given twice: {state:?}");
            out.push(next);
        }
    }
    for (_, ticket, first) in seen.answers.iter().filter(|(to, ..)| *to == p) {
        // An answer to an earlier run has a ticket that this run does not accept.
        let serial = ticket.checked_sub(own.before).filter(|serial| *serial > 0).unwrap_or(u64::MAX - 1);
        if let Some((mut next, _)) = after(cfg, state, p, Step::Answer(serial, *first)) {
            next.seen.processes[p].asked = false;
            out.push(next);
        }
    }
    if own.asked && seen.loses < cfg.number("Loses") {
        let serial = own.tickets - own.before;
        let (mut next, _) = after(cfg, state, p, Step::Lose(serial)).expect("it is open");
        next.seen.processes[p].asked = false;
        next.seen.loses += 1;
        out.push(next);
    }
    if seen.crashes < cfg.number("Crashes") {
        let mut next = state.clone();
        // From the next start on, these tickets belong to earlier runs.
        next.seen.processes[p] = Process { is_down: true, asked: false, held: Vec::new(), ..own.clone() };
        next.steps[p].clear();
        next.seen.crashes += 1;
        out.push(next);
    }
}

fn compare_states(name: &str) {
    let cfg = Cfg::read(name);
    assert_eq!(cfg.value("Fault"), "\"none\"");
    let processes = cfg.value("Processes").split(',').count();
    let first = State {
        seen: Seen { processes: vec![Process::default(); processes], ..Seen::default() },
        steps: vec![Vec::new(); processes],
    };
    cfg.explore(first, abstracted, |state| {
        for process in &state.seen.processes {
            assert!(process.held.iter().all(|number| !state.seen.given.contains(number)), "{state:?}");
        }
        successors(state, &cfg)
    });
}

/// Removes what the specification does not have: where the tickets of a run start.
fn abstracted(state: &State) -> Seen {
    let mut seen = state.seen.clone();
    seen.processes.iter_mut().for_each(|process| process.before = 0);
    seen
}

#[test]
fn the_sequence_reaches_the_states_of_the_specification() {
    for configuration in ["one", "two", "two-doubled", "end"] {
        compare_states(&format!("blocks-{configuration}"));
    }
}
