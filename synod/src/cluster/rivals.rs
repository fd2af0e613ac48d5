//! Keeps a node that is the only member of its cluster from starting next to another cluster. `synod/spec/BootstrapRestore.tla` specifies it.
//!
//! A restore or a recovery makes such a node, which needs nobody's vote. So one backup on three hosts would give three clusters. The node first
//! announces in its [`BootstrapResponder`] that it is about to start, and then probes its peers. Of two such nodes, at least one therefore sees the other.
//! A peer that refuses the connection doesn't run, and will see this node when it starts. A second round finds a peer that has joined another
//! cluster during the first one.

use std::io::ErrorKind;
use std::time::Duration;

use futures_util::future::join_all;
use synod_tcp::split_addresses;
use synod_transport::ids::ClusterId;
use tokio::time::{Instant, sleep};

use super::progress::Progress;
use super::responder::BootstrapResponder;
use crate::base::error::StartError;
use crate::net::rpc::{Contender, Probe, Request, Response, Stage, Target};
use crate::replica::launch::BoundNode;
use crate::replica::peers::{PEERS, StoredPeers};
use crate::storage::directory::Directory;

/// The pause between two rounds.
const PAUSE: Duration = Duration::from_millis(100);
/// For how long a peer may close connections before it counts as silent. A starting node closes them while it opens its stores.
const STARTING_TIMEOUT: Duration = Duration::from_secs(10);
/// A node that is still waiting after this time logs a warning, and repeats it at six times this interval.
const WARNING_DELAY: Duration = Duration::from_secs(2);

/// The peers that may run another cluster.
pub(super) struct Rivals {
    /// The clusters that don't count as rivals: this node's own, and possibly the one from which it was recovered.
    clusters: Vec<ClusterId>,
    /// Of several contenders, the one with the lowest rank starts. The id of the data directory breaks ties.
    /// `None` for a node with other members, which gives way to all.
    rank: Option<(Contender, u64)>,
    peers: Vec<String>,
    /// Whether the node waits for a silent peer. It does so only at its first start, and only for a list that the operator can change.
    needs_all: bool,
    /// The listed peers that have run another cluster before. At its first start, the node waits until they answer.
    known: Vec<String>,
}

/// What a probe finds.
enum Found {
    Nothing,
    Rival,
    /// A contender that gives way once it sees this node, unless it has already decided to start.
    Contender,
    /// The peer accepts connections and closes them, or answers with a temporary error.
    Starting(String),
    Silence(String),
}

impl Rivals {
    /// `None` unless the node is the only member of its cluster, or has [lost](crate::replica::rivalry) to another cluster.
    /// `list` is that for `bootstrap`, and `seeds` are from `Start::Join`. This blocks.
    pub(super) fn of(
        directory: &mut Directory,
        list: Option<Vec<String>>,
        seeds: Vec<String>,
    ) -> Result<Option<Self>, StartError> {
        let Some(identity) = directory.record.node_identity else { return Ok(None) };
        let latest = directory.configurations()?.into_iter().max_by_key(|(at, _)| at.index);
        let is_alone = latest.is_some_and(|(_, it)| it.ids().ids() == [identity.id]);
        let record = &directory.record;
        // Also skip the check if the cluster has shrunk to one node. Its list may still name former hosts, whatever those run today.
        if !is_alone
            || record.initial_cluster()?.is_some_and(|initial_cluster| initial_cluster.founders.len() > 1)
        {
            return Ok(Self::after_defeat(identity.cluster, record.rivals()?, &list.unwrap_or_default()));
        }
        let is_first = StoredPeers::load(record)?.is_none();
        let (needs_all, mut clusters) = (is_first && list.is_some(), vec![identity.cluster]);
        let mut peers = match list {
            Some(list) => list,
            // A recovered node still knows its old cluster. Without a list, it may be a copy that is meant to run next to that one.
            None if is_first => {
                let old = record.identity.get::<StoredPeers>(PEERS)?;
                clusters.extend(old.as_ref().map(|it| ClusterId(it.cluster)));
                [old.unwrap_or_default().others, split_addresses(seeds)].concat()
            }
            None => Vec::new(),
        };
        let mut known = record.rivals()?;
        // Leaving a peer out of the list is how an operator says that it is gone.
        known.retain(|it| !needs_all || peers.contains(it));
        peers.extend(known.iter().cloned());
        let contender = if is_first { Contender::Restored } else { Contender::Restarting };
        Ok(Some(Self { clusters, rank: Some((contender, record.store().0)), peers, needs_all, known }))
    }

    /// The node waits for the listed rivals. Otherwise its cluster would take over whenever the other one restarts.
    fn after_defeat(cluster: ClusterId, peers: Vec<String>, list: &[String]) -> Option<Self> {
        let known = Vec::from_iter(peers.iter().filter(|it| list.contains(it)).cloned());
        (!peers.is_empty()).then(|| Self {
            clusters: vec![cluster],
            rank: None,
            peers,
            needs_all: false,
            known,
        })
    }

    /// Returns once the node may start. After the responder is dropped, the node must close connections or answer as a member.
    pub(super) async fn exclude(
        &self,
        bound: &BoundNode,
        responder: &BootstrapResponder,
        progress: &Progress,
    ) -> Result<(), StartError> {
        if let Some((contender, _)) = self.rank {
            responder.contend(contender);
        }
        progress.report("making sure that no peer runs another cluster");
        let is_own = |peer: &String| Some(peer) == bound.name.as_ref() || *peer == bound.address.to_string();
        let peers: Vec<_> = self.peers.iter().filter(|peer| !is_own(peer)).collect();
        let (begun, mut warn_at) = (Instant::now(), Instant::now() + WARNING_DELAY);
        let mut is_confirming = false;
        loop {
            let found = join_all(peers.iter().map(|peer| self.probe(bound, peer))).await;
            let mut obstacles = Vec::new();
            for (&peer, found) in peers.iter().zip(found) {
                obstacles.push(match found {
                    Found::Rival => return Err(StartError::OtherCluster(peer.clone())),
                    Found::Contender => format!("{peer} is about to start a cluster too"),
                    Found::Starting(why) if begun.elapsed() < STARTING_TIMEOUT => why,
                    Found::Starting(why) | Found::Silence(why)
                        if self.needs_all || self.has_lost_to(peer) =>
                    {
                        why
                    }
                    _ => continue,
                });
            }
            match (std::mem::replace(&mut is_confirming, obstacles.is_empty()), is_confirming) {
                (true, true) => return Ok(()),
                (false, true) => continue,
                (_, false) => {}
            }
            let step = format!(
                "this node waits until it knows that no peer runs another cluster: {}. If those hosts are gone, start it once without them in `bootstrap`",
                obstacles.join("; ")
            );
            progress.report(&step);
            if Instant::now() >= warn_at {
                warn_at = Instant::now() + WARNING_DELAY * 6;
                tracing::warn!("{step}");
            }
            sleep(PAUSE).await;
        }
    }

    fn has_lost_to(&self, peer: &str) -> bool {
        self.rank.is_none() && self.known.iter().any(|it| it == peer)
    }

    async fn probe(&self, bound: &BoundNode, peer: &str) -> Found {
        use ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, NotConnected, UnexpectedEof};
        // A malformed seed leads to no node.
        let Ok(target) = Target::parse(peer) else { return Found::Nothing };
        let mut probe = Probe::new(&bound.endpoint.ports().network, target).expecting(self.clusters.clone());
        match probe.request(Request::DESCRIBE).await {
            Ok(Response::Description(it)) => match it.contender.map(|contender| (contender, it.store)) {
                Some(rank) if self.rank.is_none_or(|own| rank < own) => Found::Rival,
                Some(rank) if Some(rank) > self.rank => Found::Contender,
                None if it.stage == Stage::Starting && self.has_lost_to(peer) => {
                    Found::Silence(format!("{peer} has run another cluster, and is starting"))
                }
                _ => Found::Nothing,
            },
            Ok(response) if response.is_temporary() => Found::Starting(format!("{peer}: {response}")),
            Ok(response) => Found::Silence(format!("{peer}: {response}")),
            Err(unsent) => match unsent.kind {
                Probe::OTHER_CLUSTER => Found::Rival,
                ConnectionRefused if self.known.iter().any(|it| it == peer) => {
                    Found::Silence(format!("{peer} has run another cluster, and is down"))
                }
                ConnectionRefused => Found::Nothing,
                BrokenPipe | ConnectionReset | NotConnected | UnexpectedEof => Found::Starting(unsent.why),
                _ => Found::Silence(unsent.why),
            },
        }
    }
}
