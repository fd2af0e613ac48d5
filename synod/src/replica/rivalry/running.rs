//! Stops a running node for a cluster that has replaced its own, and a sole member for a working cluster that calls it.
//!
//! A node finds the other cluster when its [beacons](crate::replica::safeguards::beacon) to a missing member get a foreign answer.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_transport::ids::NodeId;
use synod_transport::quorum::{NodeSet, Phase, QuorumSystem as _, Verdict};
use tokio::time::{sleep, timeout};

use super::{calling, claims, described, replaces};
use crate::address::is_same;
use crate::base::error::StartError;
use crate::base::message::rivalry::{Hosts, MAX_HOSTS, Side};
use crate::net::rpc::{Beacon, Probe, Request, Response, Target};
use crate::replica::group::DefaultReplica;
use crate::storage::record::{SharedRecord, Stop};
use crate::storage::recovery::are_related;

impl DefaultReplica {
    pub(crate) fn hosts(&self) -> Hosts {
        let cluster = (self.identity.cluster, self.cluster_name.clone());
        Hosts::of(cluster, &self.members(), |it| self.changes.advertised(it))
    }

    pub(crate) fn side(&self) -> Side {
        let (members, configured_at) = (self.members(), self.changes.version().index.get());
        let connected = members.iter().filter(|it| self.changes.peers.reached(it.0).is_some());
        let running = [self.host()].into_iter().chain(connected.map(|it| self.changes.advertised(it.1)));
        let restored_at = self.rivalry.restored_at();
        Side {
            hosts: self.hosts(),
            running: running.collect(),
            works: self.has_quorum(),
            restored_at,
            configured_at,
            declared_lost: self.rivalry.origin.borrow().declared_lost,
            discarded: self.rivalry.stop.filter(|it| configured_at >= it.discarded_at).map(|it| it.cluster),
        }
    }

    /// Whether this node is connected to a leader, or to a quorum that can elect one.
    pub(crate) fn has_quorum(&self) -> bool {
        let (members, leader) = (self.members(), self.status.borrow().leader);
        let is_connected = |id: &NodeId| self.changes.peers.reached(*id).is_some();
        let ids = members.iter().map(|(id, _)| id).filter(|id| *id == self.identity.id || is_connected(id));
        let slots = ids.filter_map(|id| members.ids().slot(id)).fold(NodeSet::EMPTY, NodeSet::with);
        leader.as_ref().is_some_and(is_connected)
            || members.quorum().verdict(Phase::Two, slots, NodeSet::EMPTY) == Verdict::Won
    }

    pub(crate) fn answer_beacon(&self, beacon: Beacon) -> Response {
        if let Some(sender) = beacon.others.first().cloned()
            && beacon.cluster != self.identity.cluster.0
            && is_same(&beacon.member, &self.host())
        {
            self.rivalry.encounter(&sender, Some(beacon));
        }
        Response::Done(Bytes::new())
    }
}

/// Examines the clusters that this node encounters, and stops the node if one of them takes precedence.
pub(crate) async fn watch(group: Arc<DefaultReplica>, record: SharedRecord) {
    let mut encounters = group.rivalry.encounters.subscribe();
    while encounters.wait_for(|it| !it.is_empty()).await.is_ok() {
        for (peer, beacon) in group.rivalry.encounters.send_replace(Vec::new()) {
            // After a failure, the next beacon leads here again.
            let Some(other) = ask(&group, &peer)
                .await
                .or_else(|| Some(calling(&beacon?, group.rivalry.presumed_name.clone())))
            else {
                continue;
            };
            let own = group.side();
            let is_sole_heir =
                own.hosts.members.len() == 1 && (own.restored_at > 0 || group.rivalry.has_founded);
            let is_foreign = other.hosts.cluster != own.hosts.cluster;
            let must_yield =
                async || is_sole_heir && yields(&own, &other) && is_current(&group, &other, &own).await;
            if is_foreign
                && (replaces(&with_empty_members(&group, &other, &own).await, &own) || must_yield().await)
            {
                return stop(&group, &record, (peer, other), &own).await;
            }
        }
        sleep(group.election_timeout / 2).await;
    }
}

/// Whether a sole member must stop, because it has started without a fact, or on one that this working cluster refutes.
fn yields(own: &Side, other: &Side) -> bool {
    let is_successor =
        other.restored_at > own.restored_at && are_related(other.hosts.cluster(), own.hosts.cluster());
    other.works && claims(other, own) && !is_successor && !replaces(own, other)
}

/// Counts this node's members that answer as empty for the other side, if that runs on one of the others. They can't join it while
/// their lists lead to both clusters.
async fn with_empty_members(group: &DefaultReplica, other: &Side, own: &Side) -> Side {
    let mut other = other.clone();
    if own.works || !other.running.iter().any(|it| own.hosts.has(it)) {
        return other;
    }
    let empty = async |host: &String| {
        let mut probe = Probe::new(&group.rivalry.network, Target::parse(host).ok()?);
        let answer = probe.ask(Request::DESCRIBE).await.ok()?;
        (answer.stored_cluster == Some([0; 16])).then(|| (answer.store, host.clone()))
    };
    // Stale DNS records can lead several names to one node, which counts once.
    let found =
        BTreeMap::from_iter(join_all(own.hosts.members.iter().map(empty)).await.into_iter().flatten());
    other.running.extend(found.into_values());
    other
}

/// A node that has just reached its leader may not know yet that the member at this address was removed.
async fn is_current(group: &DefaultReplica, other: &Side, own: &Side) -> bool {
    let sides = join_all(other.running.iter().skip(1).take(MAX_HOSTS).map(|it| ask(group, it))).await;
    let refutes = |it: &Side| {
        it.hosts.cluster == other.hosts.cluster && it.configured_at > other.configured_at && !claims(it, own)
    };
    !sides.iter().flatten().any(refutes)
}

async fn ask(group: &DefaultReplica, peer: &str) -> Option<Side> {
    let mut probe = Probe::new(&group.rivalry.network, Target::parse(peer).ok()?);
    let description = probe.ask(Request::DESCRIBE).await.ok()?;
    described(&probe, &description)
}

async fn stop(group: &DefaultReplica, record: &SharedRecord, (peer, other): (String, Side), own: &Side) {
    let why = StartError::OtherCluster(peer).to_string();
    tracing::error!("{why}");
    // Otherwise the node has no quorum, and may only have missed a change of the members. A restart lets it catch up.
    if own.works || other.declared_lost.is_some() {
        let stop = Stop { cluster: other.hosts.cluster, discarded_at: own.configured_at.saturating_add(1) };
        let store = record.with(move |record| {
            let mut stored = record.rivalry()?;
            (stored.rival, stored.stop) = (Some(other.hosts), Some(stop));
            record.set_rivalry(&stored)
        });
        let stored = timeout(group.changes.health.overdue_after, store).await;
        if !matches!(stored, Ok(Ok(()))) {
            tracing::warn!(
                ?stored,
                "cannot store the members of that cluster, so the next start won't ask them"
            );
        }
    }
    group.end(why).await;
}
