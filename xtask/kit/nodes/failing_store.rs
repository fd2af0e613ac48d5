//! A store that survives its processes. Its operations can fail, or make the process crash.
#![allow(dead_code, reason = "each test program uses a part")]

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use synod_transport::rng::Rng;
use synod_transport::store::{MemStateStore, StateStore, StoreError};

/// What goes wrong in an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Failure {
    /// The process crashes before the operation.
    CrashBefore,
    /// The process crashes after the operation.
    CrashAfter,
    /// The operation returns an error and has done nothing.
    ErrorBefore,
    /// The operation returns an error but has done its work.
    ErrorAfter,
}

pub(crate) const FAILURES: [Failure; 4] =
    [Failure::CrashBefore, Failure::CrashAfter, Failure::ErrorBefore, Failure::ErrorAfter];

/// Which operation fails, counted from zero, and how.
pub(crate) type Plan = Option<(u64, Failure)>;

/// Plans a failure of one of the first operations, or none.
pub(crate) fn plan(rng: &mut Rng, operations: u64) -> Plan {
    (rng.below(5) > 0).then(|| (rng.below(operations), FAILURES[rng.below(4) as usize]))
}

/// Each of these failures at each of the first operations, and no failure.
pub(crate) fn every_plan(operations: u64, failures: &[Failure]) -> impl Iterator<Item = Plan> {
    (0..operations).flat_map(move |at| failures.iter().map(move |failure| Some((at, *failure)))).chain([None])
}

/// Makes operations fail as planned. Clones share their plan.
#[derive(Clone, Debug, Default)]
pub(crate) struct Failures(Arc<Mutex<(Plan, State)>>);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum State {
    #[default]
    Running,
    Failed,
    Crashed,
}

impl Failures {
    /// Sets the plan for the next run of the process.
    pub(crate) fn plan(&self, plan: Plan) {
        *self.0.lock().unwrap() = (plan, State::Running);
    }

    pub(crate) fn has_crashed(&self) -> bool {
        self.0.lock().unwrap().1 == State::Crashed
    }

    /// Whether an operation has failed, or the process has crashed.
    pub(crate) fn has_failed(&self) -> bool {
        self.0.lock().unwrap().1 != State::Running
    }

    /// Runs an operation, unless the plan says otherwise. Returns `None` if it fails.
    pub(crate) fn run<T>(&self, operation: impl FnOnce() -> T) -> Option<T> {
        let mut shared = self.0.lock().unwrap();
        let (plan, state) = &mut *shared;
        if *state == State::Crashed {
            return None;
        }
        let failure = match plan {
            Some((0, failure)) => *failure,
            Some((left, _)) => {
                *left -= 1;
                return Some(operation());
            }
            None => return Some(operation()),
        };
        *plan = None;
        let crashes = matches!(failure, Failure::CrashBefore | Failure::CrashAfter);
        *state = if crashes { State::Crashed } else { State::Failed };
        if matches!(failure, Failure::CrashAfter | Failure::ErrorAfter) {
            operation();
        }
        None
    }
}

/// Clones are the same disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    values: Arc<Mutex<MemStateStore>>,
    pub(crate) failures: Failures,
}

impl Disk {
    /// The same disk for another process, which has its own failures.
    pub(crate) fn of(&self, failures: &Failures) -> Self {
        Self { values: Arc::clone(&self.values), failures: failures.clone() }
    }
}

impl StateStore for Disk {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        self.failures.run(|| self.values.lock().unwrap().get(name)).unwrap_or_else(failed)
    }
    fn set(&mut self, name: &str, value: &[u8]) -> Result<(), StoreError> {
        self.failures.run(|| self.values.lock().unwrap().set(name, value)).unwrap_or_else(failed)
    }
}

fn failed<T>() -> Result<T, StoreError> {
    Err(StoreError::Fatal("simulated".into()))
}
