//! Compares the real sequence with its specification, `idgen/spec/Blocks.tla`. Under the bounds of each configuration file, both must
//! reach the same number of states.

use std::collections::BTreeSet;
use std::fs;
use std::num::NonZeroU64;
use std::path::Path;

use synod_idgen::sequence::{Answered, Block, Sequence, SequenceOptions, Ticket};

/// The constants of a configuration file, and the number of states that it expects.
struct Bounds {
    processes: usize,
    size: u64,
    refill: u64,
    end: u64,
    gives: u64,
    crashes: u32,
    loses: u32,
    doubles: u32,
    failures: u32,
    states: usize,
}

impl Bounds {
    fn read(name: &str) -> Self {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("spec/{name}.cfg"));
        let text = fs::read_to_string(path).unwrap();
        // The file has several constants per line, with two spaces in between.
        let value = |name: &str| {
            let (_, rest) = text.split_once(&format!(" {name} = ")).unwrap();
            rest.lines().next().unwrap().split("  ").next().unwrap()
        };
        let (_, states) = text.split_once("expect: states ").unwrap();
        let number = |name: &str| -> u64 { value(name).parse().unwrap() };
        assert_eq!(value("Fault"), "\"none\"");
        Self {
            processes: value("Processes").split(',').count(),
            size: number("Size"),
            refill: number("Refill"),
            end: number("End"),
            gives: number("Gives"),
            crashes: number("Crashes") as u32,
            loses: number("Loses") as u32,
            doubles: number("Doubles") as u32,
            failures: number("Failures") as u32,
            states: states.lines().next().unwrap().parse().unwrap(),
        }
    }
}

/// A call to the real sequence. Repeating all calls since the last restart recreates its state.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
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

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Seen {
    counter: u64,
    calls: BTreeSet<(usize, u64)>,
    answers: BTreeSet<(usize, u64, u64)>,
    processes: Vec<Process>,
    given: BTreeSet<u64>,
    crashes: u32,
    loses: u32,
    doubles: u32,
    failures: u32,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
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
fn sequence(bounds: &Bounds, steps: &[Step]) -> Sequence {
    let block = NonZeroU64::new(bounds.size).unwrap();
    let sequence = Sequence::new(SequenceOptions { block, refill: bounds.refill, life: 0 });
    for step in steps {
        take_step(bounds, &sequence, step);
    }
    sequence
}

/// Makes a call. Returns the ticket or the number, or zero for an answer that was used. `None` if the call changed nothing.
fn take_step(bounds: &Bounds, sequence: &Sequence, step: &Step) -> Option<u64> {
    let ticket = |serial| Ticket { life: 0, serial };
    match step {
        Step::Ask => sequence.request().map(|request| request.ticket.serial),
        Step::Give => sequence.try_next().ok(),
        Step::Answer(serial, first) => {
            let block = Block::new(*first, first + bounds.size).unwrap();
            (sequence.answer(ticket(*serial), block) == Ok(Answered::Taken)).then_some(0)
        }
        Step::Lose(serial) => (sequence.abandon(ticket(*serial)) == Answered::Taken).then_some(0),
    }
}

/// The state after a call, unless it changed nothing, and the call's result.
fn after(bounds: &Bounds, state: &State, p: usize, step: Step) -> Option<(State, u64)> {
    let sequence = sequence(bounds, &state.steps[p]);
    let result = take_step(bounds, &sequence, &step)?;
    let mut next = state.clone();
    next.steps[p].push(step);
    next.seen.processes[p].held = std::iter::from_fn(|| sequence.try_next().ok()).collect();
    Some((next, result))
}

/// `Next`: all states that one action leads to.
fn successors(state: &State, bounds: &Bounds) -> Vec<State> {
    let mut out = Vec::new();
    for p in 0..bounds.processes {
        process(state, bounds, p, &mut out);
    }
    let seen = &state.seen;
    let has_room = seen.counter + bounds.size <= bounds.end;
    for call in seen.calls.iter().filter(|_| has_room) {
        let reserved = |change: &dyn Fn(&mut Seen)| {
            let mut next = state.clone();
            next.seen.answers.insert((call.0, call.1, seen.counter));
            next.seen.counter += bounds.size;
            change(&mut next.seen);
            next
        };
        out.push(reserved(&|seen| assert!(seen.calls.remove(call))));
        if seen.doubles < bounds.doubles {
            out.push(reserved(&|seen| seen.doubles += 1));
        }
        if seen.failures < bounds.failures {
            out.push(reserved(&|next| {
                next.answers.clone_from(&seen.answers);
                next.calls.remove(call);
                next.failures += 1;
            }));
        }
    }
    if seen.failures < bounds.failures {
        let mut next = state.clone();
        next.seen.failures += 1;
        out.push(next);
    }
    out
}

/// `Ask`, `Take`, `Give`, `Lose`, `Crash`, `Start`.
fn process(state: &State, bounds: &Bounds, p: usize, out: &mut Vec<State>) {
    let (seen, own) = (&state.seen, &state.seen.processes[p]);
    let left = seen.given.len() < bounds.gives as usize;
    if own.is_down {
        let mut next = state.clone();
        next.seen.processes[p] = Process { is_down: false, before: own.tickets, ..own.clone() };
        out.push(next);
        return;
    }
    if left {
        if let Some((mut next, serial)) = after(bounds, state, p, Step::Ask) {
            let own = &mut next.seen.processes[p];
            (own.tickets, own.asked) = (own.before + serial, true);
            let call = (p, own.tickets);
            next.seen.calls.insert(call);
            out.push(next);
        }
        if let Some((mut next, number)) = after(bounds, state, p, Step::Give) {
            assert!(next.seen.given.insert(number), "given twice: {state:?}");
            out.push(next);
        }
    }
    for (_, ticket, first) in seen.answers.iter().filter(|(to, ..)| *to == p) {
        // An answer to an earlier run has a ticket that this run does not accept.
        let serial = ticket.checked_sub(own.before).filter(|serial| *serial > 0).unwrap_or(u64::MAX - 1);
        if let Some((mut next, _)) = after(bounds, state, p, Step::Answer(serial, *first)) {
            next.seen.processes[p].asked = false;
            out.push(next);
        }
    }
    if own.asked && seen.loses < bounds.loses {
        let serial = own.tickets - own.before;
        let (mut next, _) = after(bounds, state, p, Step::Lose(serial)).expect("it is open");
        next.seen.processes[p].asked = false;
        next.seen.loses += 1;
        out.push(next);
    }
    if seen.crashes < bounds.crashes {
        let mut next = state.clone();
        // From the next start on, these tickets belong to earlier runs.
        next.seen.processes[p] = Process { is_down: true, asked: false, held: Vec::new(), ..own.clone() };
        next.steps[p].clear();
        next.seen.crashes += 1;
        out.push(next);
    }
}

fn compare_states(name: &str) {
    let bounds = Bounds::read(name);
    let first = State {
        seen: Seen {
            counter: 0,
            calls: BTreeSet::new(),
            answers: BTreeSet::new(),
            processes: vec![Process::default(); bounds.processes],
            given: BTreeSet::new(),
            crashes: 0,
            loses: 0,
            doubles: 0,
            failures: 0,
        },
        steps: vec![Vec::new(); bounds.processes],
    };
    let mut seen = BTreeSet::from([first.seen.clone()]);
    let mut open = vec![first];
    while let Some(state) = open.pop() {
        for process in &state.seen.processes {
            assert!(process.held.iter().all(|number| !state.seen.given.contains(number)), "{state:?}");
        }
        for next in successors(&state, &bounds) {
            if seen.insert(abstracted(&next.seen)) {
                open.push(next);
            }
        }
    }
    assert_eq!(seen.len(), bounds.states, "{name}: the specification has a different number of states");
}

/// Removes what the specification does not have: where the tickets of a run start.
fn abstracted(seen: &Seen) -> Seen {
    let mut seen = seen.clone();
    seen.processes.iter_mut().for_each(|process| process.before = 0);
    seen
}

#[test]
fn the_sequence_reaches_the_states_of_the_specification() {
    for configuration in ["one", "two", "two-doubled", "end"] {
        compare_states(&format!("blocks-{configuration}"));
    }
}
