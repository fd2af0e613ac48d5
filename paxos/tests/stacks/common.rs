use synod_membership::configuration::{Change, Configuration, History, Member, StoreId};
use synod_transport::ids::{NodeId, Position};
use synod_transport::replication::ReplicatedLog;

pub(super) trait Protocol: ReplicatedLog<History> + Send + 'static {}

impl<L: ReplicatedLog<History> + Send + 'static> Protocol for L {}

pub(super) fn voters(ids: &[u64]) -> Configuration {
    let voter = |id: &u64| (NodeId::new(*id), Member::voter(StoreId(*id), ([127, 0, 0, 1], 1).into()));
    Configuration::new(ids.iter().map(voter)).unwrap()
}

/// The history of a node that joins, unless it is one of the founders.
pub(super) fn history(id: u64, founders: &[u64]) -> History {
    match founders.contains(&id) {
        true => History::new(Position::ZERO, voters(founders)),
        false => History::joining(id.into(), Member::learner(StoreId(id), ([127, 0, 0, 1], 1).into())),
    }
}

pub(super) fn set_voters(ids: &[u64]) -> Change {
    Change::SetVoters { voters: ids.iter().copied().map(NodeId::new).collect(), leaves_itself: true }
}
