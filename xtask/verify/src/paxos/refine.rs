//! Checks that Multi-Paxos does only what its specification, `paxos/spec/Log.tla`, allows.
//!
//! The specification has no memory and no crashes, and its nodes copy one entry at a time. So its variables stand for what is durable, and a step of
//! the code is any number of its actions:
//!
//! 1. `trace` follows the nodes through a trace, and finds out when each write becomes durable.
//! 2. `behavior` keeps the state of the specification, and turns each durable write, message and decision into actions.
//! 3. `step` shortens the logs of an action, and lets [`crate::refine`] evaluate the module.
//!
//! A stored ballot is a `Promise` or a `LatePromise`, a sent promise a `SendPromise`, a won election a
//! `Lead`, and a higher commit index a `Learn`. Each entry that a leader appends is a `Propose`. Each entry
//! that a node stores, installs with a snapshot or first acknowledges is an `Accept`, or an `Adopt` while the
//! ballot has no leader. Other steps may only purge the log, and a node must restart with exactly its durable
//! writes. The variable `log` includes purged entries.
//!
//! `paxos/spec/README.md` says what isn't compared.

mod behavior;
mod log;
mod step;
mod trace;

use std::io;

use synod_sim::SharedBuffer;
use synod_transport::trace::{groups, read};

use crate::coverage::Counts;
use crate::paxos::Fault;
use crate::paxos::log_cluster::simulate_traced;
use crate::paxos::run::during;
use crate::refine::{Module, TraceError};

pub use step::specification;
pub use trace::{REAL_PROCESS, STEPS, is_multi_paxos};

/// Checks every step in the trace of a simulation. Returns how often each action and each kind of fault occurred, and the number of [`STEPS`].
///
/// # Errors
/// When a step is not allowed, the trace is invalid, or the specification doesn't cover such a run.
pub fn validate_simulation(module: &Module, lines: impl io::BufRead) -> Result<Counts, TraceError> {
    let groups = groups(read(lines)).collect::<Result<Vec<_>, _>>()?;
    Ok(trace::validate(module, &groups)?)
}

/// Simulates a cluster, perhaps with a fault, and checks every step like [`validate_simulation`].
///
/// # Errors
/// When a step is not allowed, or the trace is invalid.
pub fn simulated(module: &Module, seed: u64, fault: Option<Fault>) -> Result<Counts, TraceError> {
    let trace = SharedBuffer::default();
    during(fault, || simulate_traced(seed, Box::new(trace.clone()))).map_err(TraceError::Write)?;
    validate_simulation(module, trace.take().as_slice())
}
