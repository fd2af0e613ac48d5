//! Transfers the leadership of every group that this node leads, before a clean stop and while its disk is full.
//!
//! The catalog isn't changed, so this needs no quorum of the default group. It may still name this node as the preferred leader, which is why
//! [`reconfiguration`](super::reconfiguration) asks a node before it transfers a leadership there.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};

use futures_util::future::join_all;
use synod_transport::ids::NodeId;
use synod_transport::replication::News;
use tokio::time::timeout;

use super::host::Host;
use super::replica::Replica;
use crate::net::rpc::{Request, Response};
use crate::services::groups::catalog::{Assignment, Catalog, MemberId};
use crate::services::groups::info::ReplicaState;
use crate::services::groups::steps::Goal;

/// Takes at most one election timeout. A group that has no successor keeps its leader, and causes no delay.
///
/// All transfers begin at once, because this node refuses the writes of a group until its transfer is done. The failure of a node causes as many
/// elections at once.
pub(super) async fn hand_over_all(host: Arc<Host>) {
    let led: Vec<_> = host.replicas().values().filter(|it| it.leads()).cloned().collect();
    let all = async {
        let catalog = host.catalog.read(Catalog::clone);
        let candidates: Vec<_> = led.iter().map(|replica| successors(&host, &catalog, replica)).collect();
        let nodes = candidates.iter().flatten().map(|(_, node)| *node).collect();
        let healthy = healthy_nodes(&host, nodes).await;
        let transfers = led.iter().zip(candidates).map(|(replica, candidates)| {
            let members = candidates.into_iter().filter(|(_, node)| healthy.contains(node));
            transfer(replica, members.map(|(member, _)| member).collect())
        });
        join_all(transfers).await;
    };
    if timeout(host.election_timeout, all).await.is_err() {
        tracing::warn!(node = %host.identity.id, "some groups haven't transferred their leadership in time");
    }
    let remaining = led.iter().filter(|it| it.leads()).map(|it| it.key).collect();
    *host.not_handed_over.lock().unwrap_or_else(PoisonError::into_inner) = remaining;
}

/// The active replicas of the same group on other nodes that are up, each with its node, best first: nodes that aren't draining, then the
/// catalog's preferred leader, then by priority. Among equals, the order depends on the group, so that the leaderships spread over the nodes.
pub(super) fn successors(host: &Host, catalog: &Catalog, replica: &Replica) -> Vec<(MemberId, u64)> {
    let group = replica.key.group();
    let Some(record) = catalog.groups.get(&group) else { return Vec::new() };
    let with_node = |it: &Assignment| Some((it.member, catalog.node_of(it)?));
    let active = record.replicas.iter().filter(|it| it.state == ReplicaState::Active).filter_map(with_node);
    let mut others: Vec<_> =
        active.filter(|(_, node)| *node != host.identity.id.get() && host.is_connected(*node)).collect();
    let turn = usize::try_from(group).ok().and_then(|group| group.checked_rem(others.len()));
    others.rotate_left(turn.unwrap_or(0));
    others.sort_by_key(|&(member, node)| {
        let is_draining = catalog.host_of(node).is_some_and(|(_, it)| it.is_draining);
        let candidate =
            host.default.changes.priorities.policy().candidates().find(|(id, _)| id.get() == node);
        (is_draining, member != record.leader, Reverse(candidate.map_or(0, |(_, priority)| priority)))
    });
    others
}

/// The nodes that answer, and have neither a full disk nor a stalled replica. A node that is stopping refuses the request.
async fn healthy_nodes(host: &Host, nodes: BTreeSet<u64>) -> BTreeSet<u64> {
    let ask = async |node: u64| {
        let target = host.default.changes.target(NodeId::new(node))?;
        match timeout(host.election_timeout / 2, host.router.request_to(&target, Request::DESCRIBE)).await {
            Ok(Response::Description(peer)) if !peer.is_full && !peer.is_stalled => Some(node),
            _ => None,
        }
    };
    join_all(nodes.into_iter().map(ask)).await.into_iter().flatten().collect()
}

/// Transfers the leadership to the first of these members that votes and has caught up.
async fn transfer(replica: &Replica, members: Vec<MemberId>) {
    for member in members {
        match replica.control.step(Goal { replicas: Vec::new(), leader: Some(member) }).await {
            // The goal has led to no step, so this member can't take over.
            Ok(News::Members { .. }) => {}
            Ok(_) => return,
            Err(error) => {
                tracing::debug!(group = replica.key.group(), "nobody has taken over the leadership: {error}");
                return;
            }
        }
    }
}
