//! Lets a replaced node find a cluster that has outgrown its list of peers. `synod/spec/BootstrapBeacon.tla` specifies it.
//!
//! An empty node whose list names only itself has nobody to ask, and would create a second cluster. Only the other members know better. So they
//! send beacons to each member that they can't reach, and an empty node listens for [`QUIET`] before it creates a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use synod_membership::configuration::Member;
use synod_tcp::Network;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::group::Group;
use crate::base::error::StartError;
use crate::net::rpc::{Beacon, Probe, Request, Target};
use crate::storage::record::SharedRecord;

const INTERVAL: Duration = Duration::from_millis(250);
/// How long an empty node waits for a beacon: two intervals, and some time to connect.
pub(crate) const QUIET: Duration = Duration::from_millis(600);

/// Sends beacons to the members to which this node has no connection.
pub(super) async fn send(group: Arc<Group>, network: Arc<dyn Network>) {
    let (mut probes, mut ticks) = (BTreeMap::<String, Probe>::new(), interval(INTERVAL));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let advertised = |it: &Member| group.changes.names.of(it.store).unwrap_or_else(|| it.address.to_string());
    loop {
        ticks.tick().await;
        let (members, own) = (group.members(), group.place.id);
        let missing =
            members.iter().filter(|(id, _)| *id != own && group.changes.peers.reached(*id).is_none());
        let probe = |member: String| {
            let new = || Some(Probe::new(&network, Target::parse(&member).ok()?));
            let probe = probes.remove(&member).or_else(new)?;
            Some((member, probe))
        };
        probes = missing.map(|(_, it)| advertised(it)).filter_map(probe).collect();
        join_all(probes.iter_mut().map(async |(member, probe)| {
            let others = members.iter().filter(|(id, _)| *id != own).map(|(_, it)| it);
            let others = members.get(own).into_iter().chain(others).map(advertised).filter(|it| it != member);
            let beacon =
                Beacon { cluster: group.place.cluster.0, member: member.clone(), others: others.collect() };
            // Most beacons reach nobody, and `watch_peers` warns of that. A slow connection is ready for the next one.
            drop(timeout(INTERVAL, probe.request(Request::Beacon(Box::new(beacon)))).await);
        }))
        .await;
    }
}

/// Stops a node that has created a cluster from a list of only itself, and is still alone in it, if a beacon shows that there was a cluster
/// already. That happens if the members were down or cut off while the node listened.
pub(super) async fn stop_if_second(group: Arc<Group>, record: SharedRecord) {
    let founders = group.charter.as_ref().map(|charter| charter.founders.as_slice());
    if !matches!(founders, Some([(store, ..)]) if *store == group.store.0) {
        return;
    }
    let name = group.changes.names.of(group.store);
    let is_proof = |it: &Beacon| {
        it.cluster != group.place.cluster.0
            && it.is_for(name.as_deref(), group.address)
            && group.members().ids().ids() == [group.place.id]
    };
    let mut beacons = group.beacon.subscribe();
    let heard = beacons.wait_for(|it| it.as_deref().is_some_and(is_proof)).await.map(|it| it.clone());
    let Ok(Some(beacon)) = heard else { return };
    let why = StartError::OtherCluster(beacon.others.first().cloned().unwrap_or_default()).to_string();
    tracing::error!("{why}");
    if let Err(error) = record.with(move |record| record.set_rivals(&beacon.others)).await {
        tracing::warn!(%error, "cannot store the members of that cluster, so the next start won't ask them");
    }
    group.end(why).await;
}
