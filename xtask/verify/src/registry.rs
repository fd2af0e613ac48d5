//! Which checkers must find which planted fault.
//!
//! Every protocol has a list of [`Entry`]. `cargo xtask plant --all` checks that each checker finds its faults, and that the
//! right invariant breaks.

use synod_plant::PlantedFault;
use synod_sim::options::DriverFault;

/// A fault that can be planted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Plant<F> {
    /// In the protocol.
    Core(F),
    /// In the simulated driver or its disks.
    Driver(DriverFault),
}

impl<F: PlantedFault> Plant<F> {
    /// Every fault that can be planted.
    pub fn all() -> impl Iterator<Item = Self> {
        let core = F::ALL.iter().copied().map(Self::Core);
        core.chain(DriverFault::ALL.iter().copied().map(Self::Driver))
    }

    /// Its name on a command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Core(fault) => fault.name(),
            Self::Driver(fault) => fault.name(),
        }
    }

    /// What the code does wrong, in a sentence.
    pub fn about(self) -> &'static str {
        match self {
            Self::Core(fault) => fault.about(),
            Self::Driver(fault) => fault.about(),
        }
    }

    /// The fault with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::all().find(|plant| plant.name() == name)
    }
}

/// A checker that must find a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Checker {
    /// Simulations.
    Simulation {
        /// The most seeds that it may need.
        seeds: u64,
        /// The sizes or kinds of clusters, in this order for each seed.
        clusters: &'static [u64],
    },
    /// Reading from a leader whose lease is about to end.
    Leases {
        /// The most seeds that it may need.
        seeds: u64,
    },
    /// Visiting every state of a small cluster.
    Exploration,
    /// Comparing the traces of simulations with the specification.
    Traces {
        /// The most seeds that it may need.
        seeds: u64,
    },
}

/// What a planted fault breaks, and who must find it.
#[derive(Clone, Copy, Debug)]
pub struct Entry<F> {
    /// The fault.
    pub plant: Plant<F>,
    /// Where it comes from: the id of a scenario, or a section of a paper.
    pub scenario: &'static str,
    /// The invariant that it breaks.
    pub breaks: &'static str,
    /// Other invariants that may break first.
    pub or: &'static [&'static str],
    /// Why they may break first; empty if there are none.
    pub because: &'static str,
    /// Each of these checkers must find the fault on its own.
    pub checkers: &'static [Checker],
    /// The seed that tests simulate first. It saves time if few seeds find the fault.
    pub seed: u64,
}

impl<F> Entry<F> {
    /// Whether the fault may break this invariant first.
    pub fn expects(&self, invariant: &str) -> bool {
        invariant == REJECTED
            || core::iter::once(&self.breaks).chain(self.or).any(|it| is_same(it, invariant))
    }
}

/// The invariant that counts as broken when the specification doesn't allow a step.
pub const REJECTED: &str = "the specification";

/// Compares the names of invariants. Some are written with hyphens and some with spaces.
pub fn is_same(one: &str, other: &str) -> bool {
    one.replace('-', " ") == other.replace('-', " ")
}
