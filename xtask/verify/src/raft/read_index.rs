//! The index that a node names for a read includes everything that was committed when the read began.
//!
//! This is stricter than what clients see. They get all that their node has applied, so an index that is too low only harms them if the node is
//! also slow to apply. And they only know of the commits that were acknowledged.

use synod_sim::invariant::{Broken, Invariant};
use synod_sim::simulation::Simulation;
use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::machine::Machine;

use crate::raft::node::LogState;

#[derive(Default)]
pub(crate) struct ReadIndex {
    /// The highest commit index that any node has had.
    committed: LogIndex,
    /// For each operation: `committed` when it began.
    floors: Vec<LogIndex>,
    /// How many reads are checked.
    checked: usize,
}

impl<M: Machine + LogState> Invariant<M> for ReadIndex {
    fn name(&self) -> &'static str {
        "read-freshness"
    }

    fn check(&mut self, simulation: &Simulation<M>, touched: NodeId) -> Result<(), Broken> {
        // No node has made a step between the start of these operations and this one.
        self.floors.resize(simulation.history().len(), self.committed);
        if let Some(node) = simulation.machine(touched) {
            self.committed = self.committed.max(node.commit());
        }
        let reads = simulation.read_indexes().get(self.checked..).unwrap_or_default();
        self.checked += reads.len();
        for (operation, index) in reads {
            let floor = usize::try_from(*operation).ok().and_then(|at| self.floors.get(at));
            if let Some(floor) = floor.filter(|floor| *floor > index) {
                return Err(Broken(format!(
                    "{touched:?} confirms a read at index {index}, but {floor} was committed before it began"
                )));
            }
        }
        Ok(())
    }
}
