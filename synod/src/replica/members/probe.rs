//! What a running node finds out about its peers outside the log: their names, their versions, their clocks, and whether it can reach them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use metrics::gauge;
use synod_tcp::Peers;
use synod_transport::ids::NodeId;
use tokio::time::{Instant, sleep, timeout};

use crate::net::rpc::{Request, Response, Router};
use crate::replica::group::DefaultReplica;

/// How many election timeouts pass between two probes.
const PROBE_TIMEOUTS: u32 = 5;
/// For how many election timeouts a peer may be unreachable without a warning.
const UNREACHABLE_TIMEOUTS: u32 = 3;
/// How often the warning is repeated for each peer.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

const SKEW: &str = "synod_peer_clock_skew_seconds";
const UP: &str = "synod_peer_up";
const FAILURES: &str = "synod_peer_failures_total";
const ROUND_TRIP: &str = "synod_peer_round_trip_seconds";

/// Exchanges names with all members. A node that has just joined lacks their names, and their addresses may not lead to them. So it also
/// asks its seeds, and the members that those have named.
pub(crate) async fn round(group: &DefaultReplica, router: &Router) {
    group.changes.clock.follow(&group.members());
    let mut targets = group.others();
    if targets.is_empty() || group.members().iter().any(|(_, it)| !group.changes.names.knows(it.store)) {
        let further: Vec<_> = router.all().into_iter().filter(|it| !targets.contains(it)).collect();
        targets.extend(further);
    }
    let request = Request::Describe {
        store: group.store.0,
        name: group.changes.names.of(group.store),
        is_confirming: false,
    };
    let moves = join_all(targets.iter().map(async |target| {
        let sent = Instant::now();
        let response = router.request_to(target, request.clone()).await;
        group.versions.learn(&group.changes, &response);
        let Response::Description(peer) = response else { return None };
        group.rivalry.learn(&peer);
        let members = group.members();
        if let Some((id, _)) =
            members.iter().find(|(_, it)| it.store.0 == peer.store && it.store != group.store)
        {
            let skew = (peer.time as f64 - group.changes.clock.own_micros() as f64) / 1e6
                + sent.elapsed().as_secs_f64() / 2.0;
            report(SKEW, group.identity.id, id, skew);
            metrics::histogram!(ROUND_TRIP, &labels(group.identity.id, id)).record(sent.elapsed());
            group.space.note(peer.store, peer.is_full);
        }
        // A new node must answer the leader before it receives the configuration, so register the names of peers that it doesn't know as members yet.
        let unknown =
            peer.id.map(NodeId::new).filter(|id| members.get(*id).is_none() && group.others().is_empty());
        if let Some((id, Some(name))) = unknown.zip(peer.names.get(&peer.store))
            && let Err(error) = group.changes.peers.set_name(id, name)
        {
            tracing::warn!("member {id} can't be reached by its name: {error}");
        }
        group.changes.names.learn(peer.store, peer.names, &members);
        peer.caller_moved_to
    }))
    .await;
    let stale = moves.into_iter().flatten().find(|it| *it != group.address).map(|new| {
        format!(
            "the advertised address {} is stale, and peers reach the node at {new}; correct `bootstrap` or \
             `advertise`, and restart the node",
            group.address
        )
    });
    if group.stale_address.send_replace(stale.clone()) != stale {
        stale.inspect(|problem| tracing::warn!(node = %group.identity.id, "{problem}"));
    }
}

/// Dials the advertised IP address of each member that is connected at another one.
async fn verify_addresses(group: &DefaultReplica, router: &Router) {
    let (changes, members) = (&group.changes, group.members());
    let verify = async |id: NodeId| {
        let member = *members.get(id).filter(|it| changes.names.of(it.store).is_none())?;
        let connected = changes.peers.reached(id).filter(|it| *it != member.address)?;
        let answers_at = async |address| {
            let response = router.request_at(address, Request::DESCRIBE).await;
            matches!(response, Response::Description(it) if it.store == member.store.0)
        };
        answers_at(connected).await.then_some(())?;
        Some((member.store.0, (connected, !answers_at(member.address).await)))
    };
    let found = join_all(members.ids().ids().to_vec().into_iter().map(verify)).await;
    changes.names.second_addresses.send_replace(found.into_iter().flatten().collect());
}

/// Runs a probe round periodically, and whenever the members change.
pub(crate) async fn keep(group: Arc<DefaultReplica>, router: Arc<Router>) {
    loop {
        let version = group.changes.version();
        round(&group, &router).await;
        verify_addresses(&group, &router).await;
        // A new node probes more often, because the leader may not be able to reach it before learning its name.
        let is_new = group.others().is_empty() && !group.members().votes(group.identity.id);
        let pause = if is_new { group.election_timeout / 2 } else { group.election_timeout * PROBE_TIMEOUTS };
        if timeout(pause, group.changes.changed(version)).await == Ok(None) {
            return;
        }
    }
}

/// Repeats the introduction of a secondary transport (groups or gossip) whenever peers refuse it. If two processes run as the same node, the
/// consensus transport decides which one stops. Until the duplicate has stopped, peers may refuse the survivor's other transports.
pub(crate) async fn stay_introduced(peers: Peers, period: Duration) {
    loop {
        if let Err(verdict) = peers.introduce(&[]).await {
            tracing::debug!("peers don't accept this node yet: {verdict}");
        }
        sleep(period).await;
        while peers.superseded().is_none() {
            sleep(period).await;
        }
    }
}

/// How many status changes `log_leaders` handles between pauses. Each request changes the status, so a busy node only samples it, and an idle
/// node rarely needs a timer.
const CHANGES_PER_PAUSE: u32 = 16;

/// Logs who leads.
pub(in crate::replica) async fn log_leaders(group: Arc<DefaultReplica>) {
    let (mut known, own, mut status) = (None, group.identity.id, group.status.clone());
    for turn in (0..CHANGES_PER_PAUSE).cycle() {
        let current = status.borrow_and_update().clone();
        if let Some(leader) = current.leader.filter(|leader| known != Some((*leader, current.term))) {
            tracing::info!(node = %own, term = %current.term, "node {leader} is the leader");
            known = Some((leader, current.term));
        }
        let Ok(()) = status.changed().await else { return };
        if turn == 0 {
            sleep(group.election_timeout / 20).await;
        }
    }
}

/// Warns of peers to which there is no connection.
pub(in crate::replica) async fn watch_peers(group: Arc<DefaultReplica>) {
    let mut due = Watched { own: group.identity.id, peers: BTreeMap::new() };
    loop {
        group.ticks.next(group.election_timeout).await;
        let (members, peers, now) = (group.members(), &group.changes.peers, Instant::now());
        due.retain(|id| members.get(id).is_some());
        for (id, member) in members.iter().filter(|(id, _)| *id != group.identity.id) {
            let (is_up, later) =
                (peers.reached(id).is_some(), now + group.election_timeout * UNREACHABLE_TIMEOUTS);
            report(UP, group.identity.id, id, f64::from(is_up));
            metrics::counter!(FAILURES, &labels(group.identity.id, id)).increment(u64::from(!is_up));
            let due = due.peers.entry(id).or_insert(later);
            if is_up {
                *due = later.max(*due);
            } else if *due <= now {
                *due = now + WARNING_INTERVAL;
                let at = group.changes.advertised(member);
                let why = peers.last_error(id).map_or_else(|| "no response".to_owned(), |it| it.to_string());
                tracing::warn!(node = %group.identity.id, "member {id} at {at} is unreachable: {why}");
            }
        }
    }
}

/// When each peer is due for a warning. The gauges of a peer that is no longer watched are set to NaN.
struct Watched {
    own: NodeId,
    peers: BTreeMap<NodeId, Instant>,
}

impl Watched {
    fn retain(&mut self, keep: impl Fn(NodeId) -> bool) {
        for id in self.peers.keys().filter(|id| !keep(**id)) {
            [UP, SKEW].into_iter().for_each(|name| report(name, self.own, *id, f64::NAN));
        }
        self.peers.retain(|id, _| keep(*id));
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.retain(|_| false);
    }
}

fn report(name: &'static str, own: NodeId, peer: NodeId, value: f64) {
    gauge!(name, &labels(own, peer)).set(value);
}

fn labels(own: NodeId, peer: NodeId) -> [(&'static str, String); 2] {
    [("node", own.get().to_string()), ("peer", peer.get().to_string())]
}
