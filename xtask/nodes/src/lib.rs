#![doc = include_str!("../README.md")]

mod disks;
mod episodes;
mod fault;
mod groups;
mod history;
mod hosts;
mod ledger;
#[allow(warnings, missing_docs, clippy::all, clippy::restriction, reason = "the original is checked")]
mod locks {
    include!(concat!(env!("OUT_DIR"), "/locks.rs"));
}
mod markers;
mod mistakes;
#[allow(warnings, missing_docs, clippy::all, clippy::restriction, reason = "the original is checked")]
mod planted {
    include!(concat!(env!("OUT_DIR"), "/planted.rs"));
    pub(crate) use services::groups::catalog::Key;
}
mod rivalry;
mod shared;
mod simulation;
mod timers;
mod workload;
mod world;

use std::collections::BTreeMap;
use std::ops::Range;

use clap::ValueEnum as _;
use episodes::Episode;
pub use fault::Fault;
pub use simulation::Simulation;
pub use synod_service::Fault as ServiceFault;

/// What a run without a violation has done.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Report {
    /// How often each thing happened.
    pub counters: BTreeMap<&'static str, u64>,
    /// A hash of those events and their times.
    pub digest: u64,
}

/// The counter of each kind of episode. As many seeds in a row begin with all of them.
pub fn episodes() -> impl Iterator<Item = &'static str> {
    Episode::value_variants().iter().map(|episode| episode.name())
}

/// The first of these seeds that reveals a fault, and the violation. To save time, it tries only runs that begin with a promising episode.
pub fn find(fault: Fault, seeds: Range<u64>) -> Option<(u64, String)> {
    let simulation = Simulation::revealing(fault);
    let needs_autopilot = matches!(fault, Fault::UncheckedAutopilot | Fault::ReadyBesideFormerVoter);
    let is_promising = |seed: &u64| match groups::Episode::revealing(fault) {
        Some(episode) => {
            groups::Episode::first_of(*seed) == episode
                && groups::Episode::has_autopilot(*seed) == needs_autopilot
        }
        None => simulation != Simulation::Plain || Episode::first_of(*seed) == Episode::revealing(fault),
    };
    simulation.find(fault::FIRST + fault as u32, seeds.filter(is_promising))
}
