//! Decides when a started node is ready: once it holds its share of the groups. After that, only a stalled replica of its own makes it unready.
//!
//! The node doesn't wait for a group that can't be repaired: one whose application has panicked or hangs on
//! all replicas, whose move has stalled, that has no node for a new replica, or that has no quorum and no
//! node that is expected back within `groups.replace_after`.

use std::collections::BTreeSet;
use std::convert::Infallible;

use crate::membership::placement::{Placement, State};
use crate::membership::redundancy::{Condition, ReplicaHealth};
use synod_node::{Consistency, ReadError};
use synod_transport::ids::NodeId;
use synod_transport::store::StoreError;
use tokio::time::{sleep, timeout};

use super::controller::{self, Availability};
use super::host::GroupHost;
use crate::base::message::health::DEFAULT_GROUP;
use crate::services::groups::catalog::{Assignment, Catalog, CatalogEntry, Key};
use crate::services::groups::info::ReplicaState;
use crate::services::redundancy::census::{ReplicaStatus, Voters, worst_condition};
use crate::services::redundancy::survey::{Survey, Trouble};
use crate::storage::record::SharedRecord;

/// The name of a record that exists from before a new shared log is registered until the groups are repaired.
const REBUILDING: &str = "rebuilding";

pub(super) const STARTING: &str = "the node hasn't started its replicas of the groups yet";

/// Records durably that the node waits for its groups to be repaired, so that a restart doesn't end the wait.
pub(super) async fn begin_rebuilding(record: &SharedRecord) -> Result<(), StoreError> {
    record.with(|record| record.set(REBUILDING, Some(&true))).await
}

/// Keeps the node's readiness up to date, and returns only on an error. The node must be registered.
pub(super) async fn keep(host: &GroupHost, record: &SharedRecord) -> Result<Infallible, StoreError> {
    await_share(host, record).await?;
    loop {
        host.default.unready.send_replace(own_stall(host).await);
        host.default.ticks.next(host.election_timeout).await;
    }
}

/// Describes a stalled replica of this node, if a node without any stall serves its group. So stalls never
/// make all nodes unready. A wrong replica doesn't count, because it rebuilds itself.
async fn own_stall(host: &GroupHost) -> Option<String> {
    let mut stalled = host.default.changes.health.get().stalled.split_off(&(DEFAULT_GROUP + 1));
    stalled.retain(|id| host.replicas().range(Key::all_of(*id)).any(|it| !it.1.feed.condition().is_wrong()));
    stalled.first()?;
    let survey = host.surveyor.survey().await.ok();
    let can_apply = |group: &u64| survey.as_ref().is_none_or(|it| it.census.can_apply(*group));
    stalled.into_iter().filter(can_apply).find_map(|group| host.stall_of(group))
}

async fn await_share(host: &GroupHost, record: &SharedRecord) -> Result<(), StoreError> {
    let stored = record.with(|record| record.identity.get::<bool>(REBUILDING)).await;
    let is_rebuilding = stored?.is_some();
    // Wait for the join first. Until then, the node may not know which member it replaces, and is assigned replicas only as a learner.
    host.default.joined().await;
    loop {
        if let Ok(survey) = host.surveyor.survey().await {
            let Some(why) = obstacle(host, &survey, is_rebuilding) else { break };
            host.default.unready.send_replace(Some(why));
        }
        sleep(host.election_timeout / 4).await;
    }
    await_restores(host).await;
    host.default.unready.send_replace(own_stall(host).await);
    if let Err(error) = record.with(|record| record.set(REBUILDING, None::<&bool>)).await {
        tracing::warn!(%error, "cannot record that the groups are repaired; the next start will check it again");
    }
    Ok(())
}

/// Waits until each replica has restored its snapshot, and records the stalled ones. A replica answers a read only after the restore, and
/// knows by then whether this program can use its database.
async fn await_restores(host: &GroupHost) {
    let replicas = Vec::from_iter(host.replicas().values().cloned());
    let mut stalled = BTreeSet::new();
    for replica in replicas {
        let handle = &replica.local.handle;
        let mut read = std::pin::pin!(handle.read(Consistency::Stale, |_| ()));
        let is_stalled = loop {
            match timeout(host.election_timeout, &mut read).await {
                Ok(read) => break matches!(read, Err(ReadError::Stalled(_))),
                // An application that hangs never answers.
                Err(_) if handle.status().stalled.is_some() => break true,
                Err(_) => {}
            }
        };
        stalled.extend(is_stalled.then_some(replica.key.group()));
    }
    host.default.changes.health.set_stalled(stalled);
}

/// Why the node isn't ready. A node that has kept its disk waits only for its own replicas.
fn obstacle(host: &GroupHost, survey: &Survey, is_rebuilding: bool) -> Option<String> {
    let (census, catalog) = (&survey.census, &survey.census.catalog);
    let mut nodes = controller::nodes(host, catalog);
    let is_expected = |node: NodeId| {
        let found = catalog.host_of(node.get()).and_then(|(id, _)| nodes.iter().find(|it| it.id.get() == id));
        found.is_some_and(|it| it.state != State::Lost)
    };
    let judge = |node, status| match status {
        ReplicaStatus::Serving | ReplicaStatus::Starting => ReplicaHealth::Serving,
        ReplicaStatus::Silent if is_expected(node) => ReplicaHealth::Serving,
        _ => ReplicaHealth::Lost,
    };
    let (mut moving, mut unplanned) = (0, Vec::new());
    for (id, trouble, record) in troubled(survey, catalog) {
        let own =
            || record.replicas.iter().filter(|it| it.host == host.id).map(|it| (it, census.status(id, it).1));
        // Placement doesn't know of damage before the catalog does.
        let is_unreported = |it: &Assignment| it.stays() && it.state != ReplicaState::Damaged;
        if own().any(|(it, status)| {
            status == ReplicaStatus::Starting || (status == ReplicaStatus::Lost && is_unreported(it))
        }) {
            return Some(STARTING.to_owned());
        }
        let voters = census.voters(id, record);
        let is_missing = |&(node, status): &(NodeId, ReplicaStatus)| {
            status != ReplicaStatus::Failed && judge(node, status) == ReplicaHealth::Lost
        };
        let needs_repair = voters
            .iter()
            .any(|set| !is_spread(set, record.definition.replicas.into()) || set.iter().any(is_missing));
        let is_concerned = is_rebuilding || own().any(|(_, status)| status == ReplicaStatus::Lost);
        if is_concerned && needs_repair && worst_condition(&voters, judge) == Condition::Available {
            // A move that lacks a quorum only waits for a node that is expected back.
            let is_active =
                trouble.condition != Condition::Available || !controller::is_overdue(host, trouble);
            moving += usize::from(record.is_moving() && is_active);
            unplanned.extend((!record.is_moving()).then_some((id, record, Some(Availability::HasQuorum))));
        }
    }
    // Only placement knows whether there is a node for a new replica.
    nodes.iter_mut().filter(|it| it.state == State::Down).for_each(|it| it.state = State::Up);
    let groups = controller::describe_all(unplanned, &nodes);
    let max_moves = if host.options.max_moves == 0 { 0 } else { usize::MAX };
    let count = moving + Placement::new(nodes).plan(&groups, max_moves, 0).len();
    (count > 0).then(|| format!("groups that still wait for a new replica: {count}"))
}

/// Whether there are enough voters, each on its own node. A repair that interrupts a move can put two on one node for a while.
fn is_spread(voters: &Voters, wanted: usize) -> bool {
    let nodes: BTreeSet<_> = voters.iter().map(|(node, _)| node).collect();
    nodes.len() == voters.len() && voters.len() >= wanted
}

fn troubled<'a>(
    survey: &'a Survey,
    catalog: &'a Catalog,
) -> impl Iterator<Item = (u64, &'a Trouble, &'a CatalogEntry)> {
    survey.troubled.iter().filter_map(|(id, trouble)| Some((*id, trouble, catalog.groups.get(id)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_with_two_voters_on_one_node_is_not_repaired() {
        let is_spread_over = |nodes: &[u64]| {
            is_spread(&nodes.iter().map(|it| (NodeId::new(*it), ReplicaStatus::Serving)).collect(), 3)
        };
        assert!(is_spread_over(&[3, 4, 5]));
        assert!(is_spread_over(&[2, 3, 4, 5]));
        assert!(!is_spread_over(&[3, 4]));
        assert!(!is_spread_over(&[3, 4, 3]));
        assert!(!is_spread_over(&[3, 4, 5, 3]));
    }
}
