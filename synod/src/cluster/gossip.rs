//! The failure detector among the members of a cluster, on the node's port.

use std::sync::Arc;

use bytes::Bytes;
use synod_gossip::internal::run_on_tcp;
use synod_membership::gossip::Options;
use synod_tcp::{Progress, TcpTransport};

use crate::base::error::StartError;
use crate::net::endpoint::Channel;
use crate::replica::group::launch::StartedReplica;
use crate::replica::members::address_book::point_to;
use crate::replica::members::probe::stay_introduced;
use crate::standalone::members::Members;

/// Starts the failure detector. It probes one peer in each election timeout, and leaves when the node stops.
pub(crate) async fn start(node: &StartedReplica, metadata: Bytes) -> Result<Members, StartError> {
    let group = Arc::clone(&node.group);
    // Gossip stores nothing, so it has no progress to compare.
    let mut tcp = node.tcp.clone();
    tcp.progress = Some(Progress::default());
    let network = TcpTransport::bind_on(node.ports.channel(Channel::Gossip), tcp).await?;
    let (id, peers) = (group.identity.id, network.peers());
    let mut options = Options::new(id, node.environment.wall_clock(), group.address);
    (options.incarnation, options.seed) =
        (group.incarnation, id.get() ^ group.incarnation.get().rotate_left(32));
    (options.cluster, options.metadata, options.period) =
        (group.identity.cluster, metadata, group.election_timeout);
    for (other, member) in group.members().iter().filter(|(other, _)| *other != id) {
        point_to(&peers, other, member.address);
        options.seeds.push(other);
    }
    node.lifecycle.spawn(stay_introduced(peers.clone(), group.election_timeout));
    // Take addresses from the consensus configuration, because gossip can't spread a new address if all nodes have moved.
    let followed = peers.clone();
    node.lifecycle.spawn(async move { group.changes.follow_members(&followed, |_| ()).await });

    let members = run_on_tcp(options, network, peers, node.environment.is_simulated()).await;
    let (own, shutdown) = (members.clone(), node.lifecycle.shutdown.clone());
    node.lifecycle.spawn_graceful(async move {
        shutdown.cancelled().await;
        own.leave().await;
    });
    Ok(members)
}
