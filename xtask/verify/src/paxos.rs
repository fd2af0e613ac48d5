//! Planted faults in `synod-paxos`, and what must find them: the tests of `paxos/tests/paper.rs`, and an exploration of everything that can
//! happen in a small cluster.

pub mod claims;
pub mod connectivity;
#[allow(clippy::indexing_slicing, clippy::expect_used, reason = "a tool")]
pub mod explore;
#[allow(clippy::indexing_slicing, clippy::expect_used, reason = "a tool")]
pub mod explore_log;
mod fault;
pub mod log_cluster;
pub mod refine;
#[allow(clippy::indexing_slicing, clippy::expect_used, reason = "a tool")]
pub mod register_states;
mod run;
pub mod script;
pub mod simulate;
#[allow(warnings, missing_docs, clippy::all, clippy::restriction, reason = "the original is checked")]
pub mod planted {
    include!(concat!(env!("OUT_DIR"), "/paxos.rs"));
}

use crate::coverage::{Counts, add_counts};
pub use fault::Fault;
pub use planted::*;

/// Simulates registers and logs with all of these seeds, perhaps with a fault. Returns how often everything happened.
///
/// # Errors
/// The first violation.
pub fn simulate_all(seeds: std::ops::Range<u64>, fault: Option<&Fault>) -> Result<Counts, String> {
    let mut seen = simulate::simulate_all(seeds.clone(), fault)?;
    if fault.is_none() {
        seen.extend(connectivity::simulate_all(seeds.clone())?);
    }
    add_counts(&mut seen, log_cluster::simulate_all(seeds.clone(), fault)?);
    add_counts(&mut seen, simulate::simulate_all_with_repeats(seeds.clone(), fault)?);
    add_counts(&mut seen, log_cluster::simulate_all_with_repeats(seeds.clone(), fault)?);
    add_counts(&mut seen, log_cluster::simulate_all_with_churn(seeds, fault)?);
    Ok(seen)
}
