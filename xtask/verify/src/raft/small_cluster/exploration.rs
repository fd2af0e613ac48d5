//! Runs an exploration.

use anyhow::Result;
use synod_raft::Config;
use synod_sim::explorer::cluster::{self, Action, BoundsError, State, Violation};
use synod_sim::explorer::{Explorer, Path, Progress, Report};
use synod_transport::ids::NodeId;
use synod_transport::store::LogSummary;

use super::figure3::Figure3;
use super::setup::Setup;
use crate::raft::node::{self, Node};
use crate::raft::setup::{explored_config, fixed};

/// A small cluster of Raft nodes, as a model to explore.
pub type Cluster = cluster::Cluster<Node, Figure3>;

/// The result of an exploration.
#[derive(Debug)]
pub struct Explored {
    /// The numbers of states and steps, the verdict, and the shortest counterexample if there is one.
    pub report: Report<State, Action>,
    /// The cluster, which can describe states and steps.
    pub cluster: Cluster,
}

impl Explored {
    /// The shortest execution that violates a property, if there is one.
    pub fn counterexample(&self) -> Option<&Path<State, Action>> {
        self.report.broken()?.path.as_ref()
    }

    /// The property that the counterexample violates.
    pub fn broken(&self) -> Option<Violation> {
        self.cluster.check(self.counterexample()?.last()).err()
    }

    /// The events that never occurred.
    pub fn unseen(&self) -> Vec<&'static str> {
        self.cluster.coverage().filter(|(_, seen)| !seen).map(|(name, _)| name).collect()
    }

    /// The number of steps of the counterexample, and the property that it violates.
    pub fn found(&self) -> Option<(usize, Violation)> {
        Some((self.counterexample()?.steps.len(), self.broken()?))
    }
}

/// The name of all properties of [`Figure3`] together in a report.
pub(super) const SAFETY: &str = "figure 3";

/// Visits all states within the bounds of the setup. Stops at the first violation.
///
/// # Errors
/// When the bounds are invalid or the explorer fails.
pub fn explore(setup: &Setup, threads: usize, progress: impl Fn(&Progress) + Sync) -> Result<Explored> {
    let cluster = cluster(setup)?;
    let report = {
        let explorer = Explorer::new(&cluster)
            .threads(threads)
            .max_states(setup.max_states)
            .always(SAFETY, |state| cluster.check(state).map_err(|violation| violation.to_string()))
            .on_progress(progress);
        if setup.symmetric { explorer.symmetric() } else { explorer }.run()?
    };
    Ok(Explored { report, cluster })
}

/// The cluster of a setup.
///
/// # Errors
/// When the bounds are invalid.
pub fn cluster(setup: &Setup) -> Result<Cluster, BoundsError> {
    let setup = *setup;
    Cluster::new(setup.bounds, Box::new(move |id, stored| start(&setup, id, stored)), Figure3::default())
}

fn start(setup: &Setup, id: NodeId, stored: &LogSummary) -> Result<Node, String> {
    let Setup { pre_vote, max_batch, window, bounds, fault, .. } = *setup;
    let config = Config { pre_vote, max_batch, max_messages_in_flight: window, ..explored_config(id) };
    node::start(config, fixed(bounds.nodes as u64)?, stored, fault).map_err(|error| error.to_string())
}
