#![doc = include_str!("../README.md")]

mod accidents;
mod disks;
mod episodes;
mod fault;
mod groups;
mod history;
mod ledger;
#[allow(warnings, missing_docs, clippy::all, clippy::restriction, reason = "the original is checked")]
mod planted {
    include!(concat!(env!("OUT_DIR"), "/planted.rs"));
    pub(crate) use services::groups::catalog::Key;
}
mod timers;
mod workload;
mod world;

use std::collections::BTreeMap;

use episodes::Episode;
pub use fault::Fault;
pub use groups::run_with_preference;
pub use synod_service::Fault as ServiceFault;

/// The faults of `synod-service` that the simulation with timers must find.
pub const TIMER_FAULTS: [ServiceFault; 4] =
    [ServiceFault::EarlyTimer, ServiceFault::DoubleTimer, ServiceFault::ErrorAsReply, ServiceFault::NoRedo];

/// What a run without a violation has done.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Report {
    /// How often each thing happened.
    pub counters: BTreeMap<&'static str, u64>,
    /// A hash of those events and their times.
    pub digest: u64,
}

/// Runs one simulation.
///
/// # Errors
/// The first violation.
pub fn run(seed: u64, fault: Option<Fault>) -> Result<Report, String> {
    block_on(seed, fault.map(number), episodes::simulate(seed))
}

/// Runs one simulation with groups.
///
/// # Errors
/// The first violation.
pub fn run_groups(seed: u64, fault: Option<Fault>) -> Result<Report, String> {
    with_groups(seed, 0, fault)
}

fn with_groups(seed: u64, preferred_hosts: usize, fault: Option<Fault>) -> Result<Report, String> {
    let gauges = groups::Gauges::default();
    let simulation = groups::simulate(seed, preferred_hosts, gauges.clone());
    metrics::with_local_recorder(&gauges, || block_on(seed, fault.map(number), simulation))
}

/// Runs one simulation with timers and local errors.
///
/// # Errors
/// The first violation.
pub fn run_timers(seed: u64, fault: Option<ServiceFault>) -> Result<Report, String> {
    block_on(seed, fault.map(|fault| fault as u32), timers::simulate(seed))
}

/// Like [`find`], in the simulation with timers.
pub fn find_with_timers(fault: ServiceFault, mut seeds: std::ops::Range<u64>) -> Option<(u64, String)> {
    seeds.find_map(|seed| Some((seed, run_timers(seed, Some(fault)).err()?)))
}

fn number(fault: Fault) -> u32 {
    fault::FIRST + fault as u32
}

fn block_on(
    seed: u64,
    fault: Option<u32>,
    simulation: impl Future<Output = Result<Report, String>>,
) -> Result<Report, String> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true);
    #[cfg(tokio_unstable)]
    runtime.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    let runtime = runtime.build().map_err(|error| error.to_string())?;
    synod_plant::with(fault, || runtime.block_on(simulation))
}

/// The counter of each kind of episode. As many seeds in a row begin with all of them.
pub fn episodes() -> impl Iterator<Item = &'static str> {
    Episode::ALL.into_iter().map(Episode::name)
}

/// Whether only the simulation with groups can find this fault.
pub fn needs_groups(fault: Fault) -> bool {
    groups::Episode::revealing(fault).is_some()
}

/// The first of these seeds that reveals a fault, and the violation. To save time, it tries only runs that begin with a promising episode.
pub fn find(fault: Fault, seeds: std::ops::Range<u64>) -> Option<(u64, String)> {
    if fault == Fault::ForeignDatabase {
        let run = |seed| block_on(seed, Some(number(fault)), timers::simulate(seed));
        return seeds.into_iter().find_map(|seed| Some((seed, run(seed).err()?)));
    }
    if let Some(episode) = groups::Episode::revealing(fault) {
        let needs_autopilot = matches!(fault, Fault::UncheckedAutopilot | Fault::ReadyBesideFormerVoter);
        let mut seeds = seeds.filter(|seed| {
            groups::Episode::first_of(*seed) == episode
                && groups::Episode::has_autopilot(*seed) == needs_autopilot
        });
        return seeds.find_map(|seed| Some((seed, run_groups(seed, Some(fault)).err()?)));
    }
    let episode = Episode::revealing(fault);
    let mut seeds = seeds.filter(|seed| Episode::first_of(*seed) == episode);
    seeds.find_map(|seed| Some((seed, run(seed, Some(fault)).err()?)))
}
