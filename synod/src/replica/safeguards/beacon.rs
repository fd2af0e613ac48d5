//! Lets a replaced node find a cluster that has outgrown its list of peers. `synod/spec/BootstrapBeacon.tla` specifies it.
//!
//! An empty node whose list names only itself has nobody to ask, and would create a second cluster. Only the other members know better. So they
//! send beacons to each member that they can't reach, and an empty node listens for [`QUIET`] before it creates a cluster.
//!
//! A beacon also makes two clusters meet, so that the [rule for two clusters](crate::replica::rivalry) applies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use synod_membership::configuration::Member;
use synod_tcp::Network;
use synod_transport::ids::NodeId;
use tokio::time::timeout;

use crate::address::includes;
use crate::base::message::health::Cause;
use crate::net::rpc::{Beacon, InitialCluster, Probe, Request, Target};
use crate::replica::group::DefaultReplica;
use crate::storage::recovery::is_recovered;

const INTERVAL: Duration = Duration::from_millis(250);
/// After this many beacons without a response, the connection is opened again.
const MAX_SILENT: u32 = 8;
/// How long an empty node waits for a beacon: two intervals, and some time to connect.
pub(crate) const QUIET: Duration = Duration::from_millis(600);

/// Sends beacons to the peers that may be empty.
pub(in crate::replica) async fn send(group: Arc<DefaultReplica>, network: Arc<dyn Network>) {
    let (mut probes, mut ticks) = (BTreeMap::<String, (Probe, u32)>::new(), group.ticks.every(INTERVAL));
    loop {
        ticks.tick().await;
        let (receivers, all) = receivers(&group, &group.list);
        // Beacons don't help if this node boots first after a power cut.
        let has_outgrown_list = group.rivalry.is_lone_founder && group.members().ids().len() > 1;
        group.changes.health.set(Cause::MayCreateCluster, has_outgrown_list);
        let probe = |member: String| {
            let new = || Some((Probe::new(&network, Target::parse(&member).ok()?), 0));
            let probe = probes.remove(&member).filter(|(_, silent)| *silent < MAX_SILENT).or_else(new)?;
            Some((member, probe))
        };
        probes = receivers.into_iter().filter_map(probe).collect();
        let works = !probes.is_empty() && group.has_quorum();
        join_all(probes.iter_mut().map(async |(member, (probe, silent))| {
            let others = all.iter().filter(|it| *it != member).cloned().collect();
            let beacon = Beacon { cluster: group.identity.cluster.0, member: member.clone(), others, works };
            // Ignore failures: most beacons reach nobody, and `watch_peers` warns of that. A slow connection is kept for the next beacon.
            let sent = timeout(INTERVAL, probe.request(Request::Beacon(Box::new(beacon)))).await;
            *silent = if sent.is_ok() { 0 } else { *silent + 1 };
            if matches!(sent, Ok(Ok(_))) && probe.cluster().is_some_and(|it| it.0 != group.identity.cluster) {
                group.rivalry.encounter(member, None);
            }
        }))
        .await;
    }
}

/// Who gets a beacon, and all nodes of the cluster with this one first.
fn receivers(group: &DefaultReplica, list: &[String]) -> (Vec<String>, Vec<String>) {
    let (members, own) = (group.members(), group.identity.id);
    let advertised = |it: &Member| group.changes.advertised(it);
    let others = || members.iter().filter(|(id, _)| *id != own);
    let mut all = Vec::from_iter(members.get(own).into_iter().chain(others().map(|it| it.1)).map(advertised));
    // A restored or recovered node has no members yet, and may be missing from the lists of its peers.
    if others().next().is_none() && members.votes(own) && is_recovered(group.identity.cluster) {
        let peers = Vec::from_iter(list.iter().filter(|it| !includes(&all, it)).cloned());
        all.extend(peers.iter().cloned());
        return (peers, all);
    }
    // A node that bootstrapped the cluster alone gets beacons even while it seems connected: idle connections outlive a host that has lost power.
    let founder = group.initial_cluster.as_ref().and_then(InitialCluster::lone_founder);
    let may_be_empty = |(id, it): &(NodeId, &Member)| {
        group.changes.peers.reached(*id).is_none() || founder == Some(advertised(it))
    };
    (others().filter(may_be_empty).map(|(_, it)| advertised(it)).collect(), all)
}
