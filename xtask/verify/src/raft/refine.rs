//! Checks that the code does only what its specification, `raft/spec/Raft.tla`, allows.
//!
//! [`edges`](edges()) explores the real code and checks every step against the module, within the same bounds.
//! [`validate_simulation`] and [`validate_processes`] do the same for every step in the traces of simulated and real runs.

mod cfg;
mod edges;
mod electorate;
mod incarnation;
mod log;
mod message;
mod spec;
mod state;
mod trace;
mod window;

pub use cfg::{expected_states, setup_of};
pub use edges::{Refined, edges};
pub use spec::specification;
pub use trace::{rejected, simulated, validate_processes, validate_simulation};
