//! The simulations, and which faults each one finds.

use std::ops::Range;

use crate::hosts::block_on;
use crate::{Fault, Report, ServiceFault, episodes, groups, markers, mistakes, rivalry, timers};

/// What a run simulates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Simulation {
    /// Only the default group, with locks, watches and registers.
    Plain,
    /// Many groups, and an operator.
    Groups,
    /// The same, with two nodes that are preferred as leaders.
    Preference,
    /// Timers and local errors.
    Timers,
    /// An operator who makes mistakes.
    Mistakes,
    /// An emptied, restored or recovered member, beside crashes and failing links.
    Rivalry,
    /// Databases that are their own snapshots, and power failures.
    Markers,
}

impl Simulation {
    /// Runs one seed.
    ///
    /// # Errors
    /// The first violation.
    pub fn run(self, seed: u64) -> Result<Report, String> {
        let outcome = match self {
            Self::Plain => block_on(seed, episodes::simulate),
            Self::Timers => block_on(seed, timers::simulate),
            Self::Mistakes => block_on(seed, mistakes::simulate),
            Self::Rivalry => block_on(seed, rivalry::simulate),
            Self::Markers => block_on(seed, markers::simulate),
            Self::Groups | Self::Preference => {
                let (gauges, preferred_hosts) =
                    (groups::Gauges::default(), if self == Self::Groups { 0 } else { 2 });
                let simulate = |seed| groups::simulate(seed, preferred_hosts, gauges.clone());
                metrics::with_local_recorder(&gauges, || block_on(seed, simulate))
            }
        };
        outcome.map_err(|violation| format!("{violation:#}"))
    }

    /// The simulation that can find this fault.
    pub fn revealing(fault: Fault) -> Self {
        match groups::Episode::revealing(fault) {
            Some(_) => Self::Groups,
            None if fault == Fault::ForeignDatabase => Self::Timers,
            None if mistakes::REVEALED.contains(&fault) => Self::Mistakes,
            None if rivalry::REVEALED.contains(&fault) => Self::Rivalry,
            None if matches!(fault, Fault::RecoverFromMarker | Fault::AcceptOldDatabase) => Self::Markers,
            None => Self::Plain,
        }
    }

    /// The faults of `synod-service` that it must find.
    pub fn service_faults(self) -> &'static [ServiceFault] {
        use ServiceFault as F;
        match self {
            Self::Timers => &[F::EarlyTimer, F::DoubleTimer, F::ErrorAsReply, F::NoRedo],
            Self::Markers => &[F::IdleSync, F::MarkDeferredNotes, F::MarkUnsyncedRestore],
            _ => &[],
        }
    }

    /// Plants one of those faults, and returns the first of these seeds that finds it, with the violation.
    pub fn find_in_service(self, fault: ServiceFault, seeds: Range<u64>) -> Option<(u64, String)> {
        self.find(fault as u32, seeds)
    }

    pub(crate) fn find(self, fault: u32, mut seeds: impl Iterator<Item = u64>) -> Option<(u64, String)> {
        synod_plant::with(Some(fault), || seeds.find_map(|seed| Some((seed, self.run(seed).err()?))))
    }
}
