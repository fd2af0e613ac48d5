//! Keeps the network up to date when the members change.

use std::net::SocketAddr;
use std::time::Duration;

use synod_membership::configuration::{Configuration, Member, StoreId};
use synod_node::Status;
use synod_paxos::registers::News;
use synod_tcp::{ConnectionError, Peers, Refusal, Superseded};
use synod_transport::ids::NodeId;
use tokio::sync::broadcast::{Receiver, error::RecvError};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::directory::RegistersDirectory;
use super::error::RegistersError;
use crate::storage::copies::Tracker;

/// How often a node looks for peers that it has never seen.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How long a removed node stays connected, so that it hears of its removal.
const GRACE: Duration = Duration::from_secs(10);

/// A member whose data directory isn't known yet. The node id stands in for the directory's id.
pub(super) fn member(id: NodeId, address: SocketAddr) -> Member {
    Member::voter(StoreId(id.get()), address)
}

/// Whether a peer knows this node with another directory, or with a later state of this one.
pub(super) fn is_refused_as_lost(peers: &Peers) -> bool {
    let mut errors = peers.list().into_keys().filter_map(|peer| peers.last_error(peer));
    errors.any(|error| matches!(error, ConnectionError::RefusedByPeer(Refusal::Store | Refusal::Incarnation)))
}

/// What a peer's refusal of this node proves.
pub(super) enum Refused {
    /// This directory lacks what the node has promised.
    AsLost,
    /// A peer that has accepted this directory before now expects another. So it is the peer that runs on the wrong directory, as when all nodes
    /// were started without their disks.
    ByImpostor(NodeId),
    /// The same node runs at this address.
    AsCopy(SocketAddr),
}

impl From<Superseded> for Refused {
    fn from(verdict: Superseded) -> Self {
        if let Superseded::Running(original) = verdict { Self::AsCopy(original) } else { Self::AsLost }
    }
}

impl Refused {
    pub(super) fn by(peers: &Peers, directory: &RegistersDirectory) -> Option<Self> {
        if let Some(verdict) = peers.superseded() {
            return Some(verdict.into());
        }
        let mut refused = None;
        for peer in peers.list().into_keys() {
            match peers.last_error(peer) {
                Some(ConnectionError::RefusedByPeer(Refusal::Store)) if directory.has_met_before(peer) => {
                    refused = Some(Self::ByImpostor(peer));
                }
                Some(ConnectionError::RefusedByPeer(Refusal::Store | Refusal::Incarnation)) => {
                    return Some(Self::AsLost);
                }
                _ => {}
            }
        }
        refused
    }

    /// Records the verdict, if there is one, and returns the error to report.
    pub(super) async fn record(self, directory: RegistersDirectory) -> RegistersError {
        let peer = match self {
            Self::AsLost => return directory.mark_lost().await,
            Self::AsCopy(original) => return directory.mark_copy(original).await,
            Self::ByImpostor(peer) => peer,
        };
        tracing::error!(
            "node {peer} seems to run on the wrong data directory; stop it, and start this node again"
        );
        RegistersError::Lost
    }
}

/// Connects to new members and disconnects from removed ones. Also remembers the data directory of every peer, so that this node notices if a peer
/// has lost it. Ends when the driver has stopped, or with an error if this node has lost its own data.
pub(super) async fn follow(
    mut directory: RegistersDirectory,
    peers: Peers,
    mut news: Receiver<News<Configuration>>,
    status: watch::Receiver<Status>,
    own: NodeId,
    first_added: NodeId,
) -> Option<RegistersError> {
    let (mut removed, mut changed_at) = (Vec::new(), Instant::now());
    let mut tracker = Tracker::new(directory.lineage.clone());
    loop {
        let next = timeout(LOOK_EVERY, news.recv()).await;
        if let Some(refused @ (Refused::AsLost | Refused::AsCopy(_))) = Refused::by(&peers, &directory) {
            return Some(refused.record(directory).await);
        }
        let has_stopped = matches!(next, Ok(Err(RecvError::Closed)));
        let update = tracker.begin(&peers, &status.borrow(), has_stopped);
        if let Some(update) = update {
            let saved;
            (directory, saved) = directory.save_lineage(update.lineage.clone()).await;
            tracker.finish(&peers, update, saved).await;
        }
        match next {
            Ok(Ok(News::Members { current, target, highest, .. })) => {
                match &target {
                    Some(target) => tracing::info!(from = %current, to = %target, "copying all registers"),
                    None => tracing::info!(members = %current, "the members are settled"),
                }
                let members = || current.iter().chain(target.iter().flat_map(Configuration::iter));
                if members().any(|(id, it)| id == own && ![id.get(), directory.store()].contains(&it.store.0))
                {
                    return Some(directory.mark_lost().await);
                }
                for (id, member) in members().filter(|(id, _)| *id != own) {
                    // Initial members keep their addresses from the list, so that an operator can change them there.
                    if let Some(Err(error)) = (id >= first_added).then(|| peers.set(id, member.address)) {
                        tracing::warn!(%error, %id, "cannot connect to a member");
                    }
                    if member.store.0 != id.get() {
                        peers.expect_store(id, member.store.0);
                    }
                }
                directory.check(&peers);
                let is_removed = |id: &NodeId| *id <= highest && members().all(|(member, _)| member != *id);
                (removed, changed_at) =
                    (peers.list().into_keys().filter(is_removed).collect(), Instant::now());
            }
            _ if changed_at.elapsed() >= GRACE => removed.drain(..).for_each(|id| peers.remove(id)),
            _ => {}
        }
        let seen = peers.stores();
        if directory.is_new(&seen) {
            let learned;
            (directory, learned) = directory.write(move |it| it.learn(&seen)).await;
            if let Err(error) = learned {
                tracing::warn!(%error, "cannot remember a peer");
            }
        }
        if has_stopped {
            return None;
        }
    }
}
