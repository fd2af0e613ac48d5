//! A small cluster whose members change while everything else happens.

use synod_membership::configuration::{Change, Request, StoreId};
use synod_raft::Command;
use synod_sim::explorer::cluster::{Action, Bounds, Cluster, State};
use synod_sim::explorer::{Explorer, Progress, Report};
use synod_transport::ids::NodeId;
use synod_transport::machine::Machine as _;

use super::exploration::SAFETY;
use super::figure3::Figure3;
use crate::raft::fault::Fault;
use crate::raft::managed::Managed;
use crate::raft::node;
use crate::raft::setup::explored_config;
use crate::script::{ADDRESS, first_members};

/// Two voters and a node that may join them: 1 258 856 states.
pub const fn bounds() -> Bounds {
    Bounds { operations: 3, crashes: 1, proposals: 0, max_log: 10, ..super::setup::SMALL }
}

/// Visits all states. Returns the report, and the property that is violated, if any.
///
/// # Errors
/// When the explorer fails.
pub fn explore_members(
    bounds: Bounds,
    fault: Option<Fault>,
    threads: usize,
    progress: impl Fn(&Progress) + Sync,
) -> anyhow::Result<(Report<State, Action>, Option<String>)> {
    let start = move |id: NodeId, stored: &_| {
        let history = first_members(&[1, 2].map(NodeId::new), id)?;
        node::start(explored_config(id), history, stored, fault).map_err(|error| error.to_string())
    };
    let cluster = Cluster::new(bounds, Box::new(start), Figure3 { members_change: true })?
        .with_operations(Box::new(operations));
    let report = Explorer::new(&cluster)
        .threads(threads)
        .always(SAFETY, |state| cluster.check(state).map_err(|violation| violation.to_string()))
        .on_progress(progress)
        .run()?;
    let broken = report.broken().and_then(|broken| broken.path.as_ref()).map(|path| cluster.describe(path));
    Ok((report, broken))
}

/// Adds node 3, changes votes, removes learners, and moves the leadership.
fn operations(node: &Managed) -> Vec<Command<Request>> {
    let (based_on, members) = node::configuration(node);
    let others = members.iter().map(|(id, _)| id).filter(|id| *id != node.id());
    let mut all = Vec::new();
    for id in others {
        if members.votes(id) {
            all.push(Command::Transfer(Some(id)));
            all.push(Command::Change(Request { based_on, change: Change::Demote(id) }));
        } else {
            all.push(Command::Change(Request { based_on, change: Change::Promote(id) }));
            all.push(Command::Change(Request { based_on, change: Change::RemoveLearner(id) }));
        }
    }
    if members.next_id() == NodeId::new(3) {
        let change = Change::AddLearner { id: NodeId::new(3), store: StoreId(3), address: ADDRESS };
        all.push(Command::Change(Request { based_on, change }));
    }
    all
}
