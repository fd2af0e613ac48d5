//! Short-lived workers, and vector clocks that do not grow forever.
//!
//! A hundred workers join, send one message and leave. The registry then forgets their counters. After that, its clock
//! answers "unknown" if the result depends on a forgotten counter, but never gives a wrong answer. New workers join
//! with an id that was never used before.
//!
//! `cargo run -p synod-clock --example pruning`

use synod_clock::Causality;
use synod_clock::vector::{PrunedClock, VectorClock, VectorError};

type Clock = PrunedClock<String>;

/// A process with a unique id.
struct Process {
    id: String,
    clock: Clock,
}

impl Process {
    fn first(id: &str) -> Self {
        Self { id: id.to_owned(), clock: VectorClock::new().into() }
    }

    /// Creates a process that knows everything in another clock, which may have been pruned.
    fn joining(id: &str, known: &Clock) -> Result<Self, VectorError> {
        Ok(Self { id: id.to_owned(), clock: PrunedClock::newcomer(&id.to_owned(), known)? })
    }

    /// Counts an event, and returns the clock that a message or a record carries.
    fn record(&mut self) -> Result<Clock, VectorError> {
        self.clock.tick(&self.id)?;
        Ok(self.clock.clone())
    }

    /// Uses `receive` and not `merge`, so that the process's own counter stays exact.
    fn hear(&mut self, from: &mut Self) -> Result<(), VectorError> {
        let sent = from.record()?;
        self.clock.receive(&self.id, &sent)?;
        Ok(())
    }

    /// Forgets the processes that have left, but never itself.
    fn forget(&mut self, has_left: impl Fn(&str) -> bool) {
        let own = &self.id;
        let clock = std::mem::replace(&mut self.clock, VectorClock::new().into());
        self.clock = clock.prune(|id, _| id == own || !has_left(id));
    }
}

fn show(question: &str, answer: Option<Causality>) {
    println!("  {question}: {}", answer.map_or_else(|| "unknown".to_owned(), |it| it.to_string()));
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut registry = Process::first("registry");
    let mut ann = Process::first("worker-1");
    let report = ann.record()?;
    registry.hear(&mut ann)?;
    let early = registry.record()?;

    // A hundred workers join, send one message and leave.
    for number in 2..=101 {
        let mut worker = Process::joining(&format!("worker-{number}"), &registry.clock)?;
        registry.hear(&mut worker)?;
    }
    let whole = registry.clock.len();
    registry.forget(|id| id != "worker-1");
    println!("the registry knew {whole} processes; it keeps {}", registry.clock.len());
    assert_eq!((whole, registry.clock.len()), (102, 2));
    let late = registry.record()?;

    println!("comparing clocks:");
    // The pruned clock still has all counters of the first report.
    show("the first report and the late record", report.compare(&late));
    println!("  the early record is within the late one: {:?}", early.is_within(&late));
    assert_eq!(early.is_within(&late), Some(true));
    // The late record may have known an unrelated process and forgotten it.
    let aside = Process::first("unrelated").record()?;
    show("an unrelated record and the late one", aside.compare(&late));
    assert_eq!(aside.compare(&late), None);
    // A counter that is larger than all forgotten ones is certainly new.
    let mut unrelated = Process::first("unrelated");
    let mut busy = unrelated.record()?;
    while busy.compare(&late).is_none() {
        busy = unrelated.record()?;
    }
    let events = *busy.bounds(&unrelated.id).end();
    show(&format!("the same after {events} unrelated events"), busy.compare(&late));
    assert_eq!(busy.compare(&late), Some(Causality::Concurrent));

    println!("joining:");
    // A copy of a pruned clock does not tell whether a process has counted before.
    let copy = registry.clock.clone().tick(&"worker-102".to_owned());
    assert_eq!(copy, Err(VectorError::OwnCounterPruned));
    println!("  with a copy of the registry's clock: {}", VectorError::OwnCounterPruned);
    let mut last = Process::joining("worker-102", &registry.clock)?;
    let joined = last.record()?;
    println!("  as a newcomer: event {}", joined.bounds(&last.id).end());
    assert_eq!(late.bounds(&last.id), 0..=2, "the late record does not know this counter");
    assert_eq!(joined.bounds(&last.id), 2..=2);
    // An id that is still in the clock cannot be used for a newcomer.
    let again = Process::joining("worker-1", &registry.clock).map(|process| process.id);
    assert_eq!(again, Err(VectorError::NotNew));
    Ok(())
}

#[test]
fn clock_example_pruning() -> Result<(), Box<dyn std::error::Error>> {
    main()
}
