//! The Raft node that the checkers run: the product, or a copy with a planted fault.

use crate::{UnderTest, on_either};
use synod_membership::configuration::{Configuration, History};
use synod_raft::{Config, Raft, RestoreError, TermLog};
use synod_transport::ids::{LogIndex, NodeId, Position, Term};
use synod_transport::machine::{Fatal, Role};
use synod_transport::quorum::{ConfigurationHistory, Members, NodeSet, Phase, QuorumSystem, Static, Verdict};
use synod_transport::replication::ReplicatedLog;
use synod_transport::store::LogSummary;

use crate::raft::fault::Fault;
use crate::raft::planted;

/// A Raft node under test.
pub type Node<H = Static> = UnderTest<Raft<H>, planted::Raft<H>>;

/// Creates a node of the product, or of the copy if a fault is planted.
///
/// # Errors
/// As [`Raft::new`].
pub fn start<H: ConfigurationHistory>(
    config: Config,
    history: H,
    stored: &LogSummary,
    fault: Option<Fault>,
) -> Result<Node<H>, RestoreError> {
    match fault {
        None => Raft::new(config, history, stored).map(Node::Product),
        Some(fault) => {
            let machine = planted::Raft::new(config, history, stored)?;
            Ok(Node::Copy { machine, fault: Some(fault as u32) })
        }
    }
}

/// What the checkers read from a node of any protocol that replicates a log.
#[derive(Clone, Copy)]
pub struct View<'a> {
    role: Role,
    term: Term,
    commit: LogIndex,
    log: &'a TermLog,
    members: &'a Members,
    quorum: &'a dyn QuorumSystem,
}

impl<'a> View<'a> {
    /// Looks at a node.
    pub fn of<H: ConfigurationHistory + 'a>(node: &'a impl ReplicatedLog<H>) -> Self {
        let (members, quorum) = (node.history().members(), node.history().quorum());
        Self { role: node.role(), term: node.term(), commit: node.commit(), log: node.log(), members, quorum }
    }
}

/// A node that the checkers can look at.
pub trait LogState {
    /// Its state.
    fn view(&self) -> View<'_>;

    /// Checks the node's own invariants.
    ///
    /// # Errors
    /// The first one that is broken.
    fn check_invariants(&self) -> Result<(), Fatal>;

    /// Its role.
    fn role(&self) -> Role {
        self.view().role
    }

    /// Its term or ballot.
    fn term(&self) -> Term {
        self.view().term
    }

    /// The last index that is committed, as far as it knows.
    fn commit(&self) -> LogIndex {
        self.view().commit
    }

    /// Its log.
    fn log(&self) -> &TermLog {
        self.view().log
    }

    /// All members, as far as this node knows.
    fn members(&self) -> &[NodeId] {
        self.view().members.ids()
    }

    /// Whether a node votes in the latest configuration that this one knows.
    fn votes(&self, id: NodeId) -> bool {
        let View { members, quorum, .. } = self.view();
        members.slot(id).is_some_and(|slot| quorum.voters().contains(slot))
    }

    /// Whether the members that fulfil a condition can commit an entry.
    fn is_quorum(&self, is: &dyn Fn(NodeId) -> bool) -> bool {
        let members = self.members().iter().enumerate().filter(|(_, id)| is(**id));
        let yes = members.fold(NodeSet::EMPTY, |yes, (slot, _)| yes.with(slot));
        self.view().quorum.verdict(Phase::Two, yes, NodeSet::EMPTY) == Verdict::Won
    }
}

impl<H: ConfigurationHistory> LogState for Node<H> {
    fn view(&self) -> View<'_> {
        on_either!(self, raft => View::of(raft))
    }

    fn check_invariants(&self) -> Result<(), Fatal> {
        on_either!(self, raft => raft.check_invariants())
    }
}

/// The latest configuration of a node, and the entry that contains it.
pub(crate) fn configuration(node: &Node<History>) -> (Position, &Configuration) {
    on_either!(node, raft => raft.history().latest())
}
