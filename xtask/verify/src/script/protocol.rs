//! The part of the harness that each protocol provides.

use synod_transport::ids::{NodeId, Term};
use synod_transport::machine::Machine;
use synod_transport::quorum::Members;
use synod_transport::store::{HardState, LogSummary};

/// What scripts need to know about a protocol.
pub trait Scripted {
    /// The state machine of a node.
    type Machine: Machine;

    /// Creates a node.
    ///
    /// # Errors
    /// When it cannot start from its store.
    fn start(settings: Settings, stored: &LogSummary) -> Result<Self::Machine, String>;

    /// The command that starts an election.
    fn campaign() -> <Self::Machine as Machine>::Command;

    /// The command that `ask` describes. `None` if there is none like it.
    fn command(machine: &Self::Machine, words: &[&str]) -> Option<<Self::Machine as Machine>::Command>;

    /// Describes what a node reports. `None` if that is not worth a line.
    fn news(news: &<Self::Machine as Machine>::News) -> Option<String>;

    /// The hard state of a node in this term.
    fn hard_state(term: Term) -> HardState;

    /// Describes a hard state that is written.
    fn describe(state: &HardState) -> String;

    /// The state of a node in one line.
    fn status(machine: &Self::Machine) -> String;
}

/// The settings of a node in a script.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The node.
    pub id: NodeId,
    /// All nodes.
    pub members: Members,
    /// Those that belong to the cluster at first.
    pub voters: Members,
    /// Optional features of the protocol.
    pub features: Features,
    /// The most entries in a message, if the script limits them.
    pub max_batch: Option<u32>,
    /// The random seed.
    pub seed: u64,
}

/// Which optional features of a protocol are on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Features {
    /// Those that are on by default.
    #[default]
    Usual,
    /// None.
    Plain,
    /// Those that are on by default, and leases.
    Lease,
}
