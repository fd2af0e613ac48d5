//! What a node stores in order to find its cluster without its log, its snapshot or its identity.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod_transport::store::StoreError;
use tokio::time::sleep;

use crate::replica::group::DefaultReplica;
pub(crate) use crate::storage::record::PEERS;
use crate::storage::record::{NodeRecord, SharedRecord};

/// The pause after a write has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The last known members of this node's cluster. The record may lag behind the log, so safety must never depend on it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct StoredPeers {
    /// The cluster's id.
    pub(crate) cluster: u128,
    /// The id of the data directory.
    pub(crate) store: u64,
    /// The node's id, and those that it had before a repair.
    pub(crate) ids: Vec<u64>,
    /// The `host:port` of each other member.
    pub(crate) others: Vec<String>,
    pub(crate) is_only_voter: bool,
}

impl StoredPeers {
    /// `None` if nothing is stored, or if the record belongs to the cluster from before a recovery.
    pub(crate) fn load(record: &NodeRecord) -> Result<Option<Self>, StoreError> {
        Ok(record
            .identity
            .get(PEERS)?
            .filter(|it: &Self| record.node_identity.is_none_or(|own| own.cluster.0 == it.cluster)))
    }

    pub(crate) fn save(&self, record: &mut NodeRecord) -> Result<(), StoreError> {
        record.set(PEERS, Some(self))
    }
}

/// Stores the peers, their names, and the cluster's origin whenever they change.
pub(crate) async fn store(group: Arc<DefaultReplica>, record: SharedRecord) {
    let (mut host_names, identity, store) = (group.changes.names.host_names(), group.identity, group.store.0);
    let mut origins = group.rivalry.origin.subscribe();
    loop {
        let origin = origins.borrow_and_update().clone();
        let names = host_names.borrow_and_update().clone();
        let (version, members) = (group.changes.version(), group.members());
        let others: Vec<_> = group.others().iter().map(ToString::to_string).collect();
        let is_only_voter = members.iter().all(|(id, _)| members.votes(id) == (id == identity.id))
            && members.votes(identity.id);
        let (has_peers, is_lone_founder) = (!others.is_empty(), group.rivalry.is_lone_founder);
        let stored = record.with(move |record| {
            // This comes first, because the peers' record ends a restored node's first start.
            origin.save(record, has_peers, is_lone_founder)?;
            record.set_names(names)?;
            let mut peers = StoredPeers::load(record)?.unwrap_or_default();
            peers.ids.retain(|id| *id != identity.id.get());
            peers.ids.push(identity.id.get());
            // A node that has just joined knows only itself.
            if is_only_voter || !others.is_empty() {
                peers.others = others;
            }
            StoredPeers { cluster: identity.cluster.0, store, is_only_voter, ..peers }.save(record)
        });
        if let Err(error) = stored.await {
            tracing::warn!(%error, "cannot store the addresses of the members");
            sleep(RETRY_INTERVAL).await;
            continue;
        }
        tokio::select! {
            biased;
            changed = group.changes.changed(version) => if changed.is_none() { return },
            _ = host_names.changed() => {}
            _ = origins.changed() => {}
        }
    }
}
