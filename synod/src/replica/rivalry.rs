//! Stops one of two clusters that serve the same clients: they have a common origin, or each other's nodes in their lists of peers.
//! `synod/spec/Rivalry.tla` specifies it.
//!
//! They meet when one calls a missing member or a listed peer, and a node of the other answers. The cluster that has been serving for longer goes on.
//! So forgotten old nodes don't stop a restored cluster, and a restore doesn't stop a cluster that is still in use.

use std::sync::Arc;

use futures_util::future::join_all;
use synod_replica::internal::steps::voters;
use synod_tcp::Network;
use tokio::time::{sleep, timeout};

use super::group::DefaultReplica;
use super::reports::Depth;
use crate::base::error::StartError;
use crate::net::rpc::{Probe, Request, Router, Target};
use crate::storage::record::SharedRecord;

/// After this many election timeouts without a leader, a cluster no longer counts as serving.
const LAPSE_TIMEOUTS: u32 = 10;
/// How many election timeouts pass between two calls of the listed peers that aren't members.
const CALL_TIMEOUTS: u32 = 4;

/// Tracks since when the cluster has been serving, and stops this node once it has lost to another cluster.
pub(super) async fn run(
    group: Arc<DefaultReplica>,
    router: Router,
    network: Arc<dyn Network>,
    record: SharedRecord,
) {
    let mut defeats = group.defeat.subscribe();
    let defeat = tokio::select! {
        biased;
        defeat = async { defeats.wait_for(Option::is_some).await.ok()?.clone() } => defeat,
        () = track_tenure(&group) => None,
        () = call_list(&group, &network) => None,
    };
    let Some(defeat) = defeat else { return };
    let why = StartError::OtherCluster(defeat.rivals.first().cloned().unwrap_or_default()).to_string();
    tracing::error!("{why}");
    let rivals = defeat.rivals.clone();
    let tell = async |member| router.request_to(&member, Request::Yield(defeat.rivals.clone())).await;
    let members = group.others().into_iter().filter(|_| defeat.is_of_cluster);
    // A member that misses this has lost a part of its quorum, and may still meet the other cluster itself.
    let (stored, _) = tokio::join!(
        biased;
        timeout(group.changes.health.overdue_after, record.with(move |record| record.set_rivals(&rivals))),
        timeout(group.election_timeout, join_all(members.map(tell))),
    );
    if !matches!(stored, Ok(Ok(()))) {
        tracing::warn!(?stored, "cannot store the members of that cluster, so the next start won't ask them");
    }
    group.end(why).await;
}

async fn track_tenure(group: &DefaultReplica) {
    while group.status.clone().wait_for(|it| it.leader.is_some()).await.is_ok() {
        // Inherit the time from the voters, so that it outlasts a rolling restart. A learner never notices that its leader has gone.
        let now = group.changes.clock.own_micros();
        let known = voters(&group.members()).into_iter().chain(group.status.borrow().leader).collect();
        let reports = group.changes.reports(known, Depth::Patient).await;
        group
            .serving_since
            .send_replace(Some(reports.0.values().filter_map(|it| it.serving_since).fold(now, u64::min)));
        let mut leaderless = 0;
        while leaderless < LAPSE_TIMEOUTS {
            group.ticks.next(group.election_timeout).await;
            leaderless = if group.status.borrow().leader.is_some() { 0 } else { leaderless + 1 };
        }
        group.serving_since.send_replace(None);
    }
}

/// On the leader: looks for a rival among the listed peers that aren't members. Those get no [beacons](super::beacon).
async fn call_list(group: &DefaultReplica, network: &Arc<dyn Network>) {
    let interval = group.election_timeout.saturating_mul(CALL_TIMEOUTS);
    let call = async |peer: Target| {
        let mut probe = Probe::new(network, peer.clone()).expecting(vec![group.identity.cluster]);
        let asked = timeout(interval, probe.request(Request::DESCRIBE)).await;
        if matches!(asked, Ok(Err(unsent)) if unsent.kind == Probe::OTHER_CLUSTER) {
            group.contest(&mut Probe::new(network, peer)).await;
        }
    };
    loop {
        sleep(interval).await;
        if group.require_leader().is_ok() {
            let members = group.advertised();
            let others = group.list.iter().filter(|it| !members.contains(it));
            join_all(Vec::from_iter(others.filter_map(|it| Target::parse(it).ok())).into_iter().map(call))
                .await;
        }
    }
}
