//! What a node stores about itself, outside its log.
//!
//! Each record is a file `identity/NAME.state`. Some exist only once the node has needed them, and stay after they have been cleared.
//!
//! | Record | Contents |
//! |---|---|
//! | `node`, `format-version` | the node's identity with a recently applied index, and the version of the directory's format |
//! | `charter`, `cluster-name` | the nodes from which the cluster was bootstrapped, and the cluster's name |
//! | `lineage`, `outdated` | the progress of this node and its peers, and whether they have refused this directory as an old copy |
//! | `joining`, `restoring`, `rebuilding` | an unfinished join, restore, or repair of the groups' replicas |
//! | `database` | that the default group's database names its owner |
//! | `legacy` | which release has applied the commands of earlier clients, because releases differ in how they read a one-way `rename` |
//! | `outvoted` | the wrong replicas that haven't been rebuilt yet |
//! | `sources` | the replicas whose state is from a snapshot that no comparison has confirmed yet |
//! | `rebuilt`, `replaced-logs` | the differences for which replicas were rebuilt, and how far the node's earlier shared logs had come |
//! | `address`, `names`, `peers`, `versions` | the node's last address, and the members' host names, addresses and programs |
//! | `restoration`, `rivalry` | when this cluster was restored or recovered, and which other cluster must be lost before this node starts |
//!
//! The node can do without the records in the last three rows, so it treats a damaged one as missing.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};
use synod_membership::configuration::StoreId;
use synod_service::internal::Legacy;
use synod_transport::ids::{ClusterId, LogIndex, NodeId};
use synod_transport::store::{StateStore, StoreError};

use super::identity::{Identity, encode};
use crate::base::environment::Environment;
use crate::base::message::rivalry::{Hosts, Restoration};
use crate::net::rpc::InitialCluster;

/// Contains the id of a store that peers have refused as outdated. Recovery chooses a new id.
const OUTDATED: &str = "outdated";
/// The names of records that contain a version and a value in postcard, or nothing.
pub(crate) const JOINING: &str = "joining";
const INITIAL_CLUSTER: &str = "charter";
pub(crate) const PEERS: &str = "peers";
const NAMES: &str = "names";
const ADDRESS: &str = "address";
const RIVALRY: &str = "rivalry";
/// In format version 7, the members of the cluster that has stopped this node.
const RIVALS: &str = "rivals";
const RESTORATION: &str = "restoration";
const DATABASE: &str = "database";
const LEGACY: &str = "legacy";
const CLUSTER_NAME: &str = "cluster-name";
/// The record with the members' versions. Its value is CBOR.
pub(crate) const VERSIONS: &str = "versions";

/// The host names of the members, by data directory. `None` for a member that is known to have no name.
pub(crate) type HostNames = BTreeMap<u64, Option<String>>;

/// Which node of which cluster a data directory belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct NodeIdentity {
    /// The cluster. It has a new id when it is recovered.
    pub cluster: ClusterId,
    /// The node.
    pub id: NodeId,
}

/// A join that isn't finished. It is stored before the cluster hears of the node, so any later start can finish it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Joining {
    pub(crate) seeds: Vec<String>,
    pub(crate) wants_vote: bool,
    /// Whether the node has caught up once.
    pub(crate) has_data: bool,
}

/// What a node knows for the [rule for two clusters](crate::replica::rivalry).
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct RivalryRecord {
    /// The cluster that this one was restored or recovered from, or that has stopped this node, until it is known to be lost.
    pub(crate) rival: Option<Hosts>,
    /// Whether a node of the rival has called or answered.
    pub(crate) is_heard: bool,
    pub(crate) stop: Option<Stop>,
    /// The cluster that an operator has declared lost, so that this one could start.
    pub(crate) declared_lost: Option<[u8; 16]>,
    /// Whether the node has had other members while its settings couldn't create a cluster alone.
    pub(crate) has_safe_settings: bool,
}

/// The last cluster that has stopped this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Stop {
    pub(crate) cluster: [u8; 16],
    /// A configuration at or above this index shows that the operator has kept this node's cluster instead.
    pub(crate) discarded_at: u64,
}

impl RivalryRecord {
    pub(crate) fn has_stopped(&self) -> bool {
        self.stop.is_some() && self.rival.is_some()
    }
}

/// A node's identity and its other small records. All methods block.
pub(crate) struct NodeRecord {
    pub(crate) identity: Identity,
    pub(crate) node_identity: Option<NodeIdentity>,
    /// Everything up to here is committed. While a node runs, this is a few seconds old.
    pub(crate) committed: LogIndex,
    /// A path that exists as long as nobody has deleted or moved the data. `None` without a data directory.
    pub(crate) sentinel: Option<PathBuf>,
}

impl NodeRecord {
    pub(crate) fn load(
        state: Box<dyn StateStore + Send>,
        sentinel: Option<PathBuf>,
        environment: &Environment,
    ) -> Result<Self, StoreError> {
        let (identity, rest) = Identity::load(state, environment, |from| {
            let committed = from.index()?;
            let node_identity = match from.bool("place")? {
                true => Some(NodeIdentity { cluster: ClusterId(from.u128()?), id: from.node()? }),
                false => None,
            };
            Ok((committed, node_identity))
        })?;
        let (committed, node_identity) = rest.unwrap_or_default();
        Ok(Self { identity, node_identity, committed, sentinel })
    }

    pub(crate) fn save(&mut self) -> Result<(), StoreError> {
        self.identity.save(|out| {
            out.u64(self.committed.get());
            out.bool(self.node_identity.is_some());
            if let Some(NodeIdentity { cluster, id }) = self.node_identity {
                out.u128(cluster.0);
                out.u64(id.get());
            }
        })
    }

    pub(crate) fn store(&self) -> StoreId {
        StoreId(self.identity.store)
    }

    /// Whether nobody has deleted or moved the data.
    pub(crate) fn exists(&self) -> bool {
        self.sentinel.as_ref().is_none_or(|path| path.exists())
    }

    /// Remembers what is committed, for a later recovery.
    pub(crate) fn note_committed(&mut self, committed: LogIndex) -> Result<(), StoreError> {
        if committed <= self.committed {
            return Ok(());
        }
        self.committed = committed;
        self.save()
    }

    /// Remembers that a peer has met a later state of this node, so that it never starts again.
    pub(crate) fn note_outdated(&mut self) -> Result<(), StoreError> {
        self.identity.state.set(OUTDATED, &self.identity.store.to_le_bytes())
    }

    pub(crate) fn is_outdated(&self) -> Result<bool, StoreError> {
        Ok(self
            .identity
            .state
            .get(OUTDATED)?
            .is_some_and(|store| *store == self.identity.store.to_le_bytes()))
    }

    pub(crate) fn joining(&self) -> Result<Option<Joining>, StoreError> {
        self.identity.get(JOINING)
    }

    /// Whether the node was a member, and joins again after a repair. It may have the data of groups.
    pub(crate) fn is_rejoining(&self) -> Result<bool, StoreError> {
        Ok(self.joining()?.is_some() && self.identity.state.get(PEERS)?.is_some())
    }

    /// Forgets the cluster that a new node has asked to join.
    pub(crate) fn abandon_join(&mut self) -> Result<(), StoreError> {
        self.set(CLUSTER_NAME, None::<&String>)?;
        self.set_joining(None)
    }

    pub(crate) fn set_joining(&mut self, joining: Option<&Joining>) -> Result<(), StoreError> {
        self.set(JOINING, joining)
    }

    /// How the cluster was created, if that was from a list of peers.
    pub(crate) fn initial_cluster(&self) -> Result<Option<InitialCluster>, StoreError> {
        let cluster = self.node_identity.map(|node_identity| node_identity.cluster.0.to_be_bytes());
        Ok(self.identity.get(INITIAL_CLUSTER)?.filter(|it: &InitialCluster| Some(it.cluster) == cluster))
    }

    /// Whether the node has had a snapshot from the beginning.
    pub(crate) fn is_founder(&self) -> Result<bool, StoreError> {
        let founders =
            self.initial_cluster()?.map_or(1, |initial_cluster| initial_cluster.founders.len() as u64);
        Ok(self.node_identity.is_some_and(|node_identity| node_identity.id.get() <= founders))
    }

    pub(crate) fn set_initial_cluster(&mut self, initial_cluster: &InitialCluster) -> Result<(), StoreError> {
        self.set(INITIAL_CLUSTER, Some(initial_cluster))
    }

    /// Stores the cluster's name, but replaces none by the empty one. Returns the name that is stored then.
    pub(crate) fn name_cluster(&mut self, name: Option<String>) -> Result<Option<String>, StoreError> {
        let name = name.clone().filter(|it| !it.is_empty()).or(self.identity.get(CLUSTER_NAME)?).or(name);
        self.set(CLUSTER_NAME, name.as_ref()).map(|()| name)
    }

    pub(crate) fn names(&self) -> Result<HostNames, StoreError> {
        self.identity.get(NAMES).map(Option::unwrap_or_default)
    }

    pub(crate) fn set_names(&mut self, mut names: HostNames) -> Result<(), StoreError> {
        // Keep `None` for other members across restarts: an address identifies a member only if the member is known to have no name.
        names.retain(|store, name| name.is_some() || *store != self.identity.store);
        self.set(NAMES, Some(&names).filter(|names| !names.is_empty()))
    }

    /// What the node's own name resolved to at its last start.
    pub(crate) fn address(&self) -> Result<Option<SocketAddr>, StoreError> {
        self.identity.get(ADDRESS)
    }

    pub(crate) fn set_address(&mut self, address: Option<SocketAddr>) -> Result<(), StoreError> {
        self.set(ADDRESS, address.as_ref())
    }

    pub(crate) fn restoration(&self) -> Result<Option<Restoration>, StoreError> {
        self.identity.get(RESTORATION)
    }

    pub(crate) fn set_restoration(&mut self, restoration: Option<&Restoration>) -> Result<(), StoreError> {
        self.set(RESTORATION, restoration)
    }

    pub(crate) fn rivalry(&self) -> Result<RivalryRecord, StoreError> {
        if let Some((cluster, record)) = self.identity.get::<(u128, RivalryRecord)>(RIVALRY)? {
            return Ok(if self.node_identity.is_some_and(|it| it.cluster.0 == cluster) {
                record
            } else {
                Default::default()
            });
        }
        let rival = self.identity.get(RIVALS)?.map(|members| Hosts::of_voters(ClusterId(0), None, members));
        let stop = rival.is_some().then_some(Stop { cluster: [0; 16], discarded_at: u64::MAX });
        Ok(RivalryRecord { rival, stop, ..RivalryRecord::default() })
    }

    pub(crate) fn set_rivalry(&mut self, record: &RivalryRecord) -> Result<(), StoreError> {
        match self.node_identity {
            Some(NodeIdentity { cluster, .. }) if self.rivalry()? != *record => {
                self.set(RIVALRY, Some(&(cluster.0, record)))
            }
            _ => Ok(()),
        }
    }

    /// Stores the rival of a restored or recovered cluster, before the node takes that cluster's id.
    pub(crate) fn set_first_rival(&mut self, own: ClusterId, rival: Option<Hosts>) -> Result<(), StoreError> {
        self.set(RIVALRY, Some(&(own.0, RivalryRecord { rival, ..RivalryRecord::default() })))
    }

    /// Whether the default group's database must name its owner. The record contains the current incarnation. An earlier release may drop the
    /// owner, but it also begins an incarnation without renewing the record, which lifts the requirement.
    pub(crate) fn is_database_marked(&self) -> Result<bool, StoreError> {
        Ok(self.identity.get(DATABASE)? == Some(self.identity.incarnation.get()))
    }

    pub(crate) fn set_database_marked(&mut self) -> Result<(), StoreError> {
        self.set(DATABASE, Some(&self.identity.incarnation.get()))
    }

    /// The same, but a full disk only lifts the requirement until the next start. The record grows with the
    /// incarnation, so it can't always be overwritten.
    pub(crate) fn renew_database_mark(&mut self) -> Result<(), StoreError> {
        match self.set_database_marked() {
            Err(StoreError::Full) => tracing::warn!("no space to record that the database names its owner"),
            done => done?,
        }
        Ok(())
    }

    /// Which release has applied the commands of earlier clients. `None` until this release has run an application here.
    pub(crate) fn legacy(&self) -> Result<Option<Legacy>, StoreError> {
        self.identity.get(LEGACY)
    }

    pub(crate) fn set_legacy(&mut self, legacy: Legacy) -> Result<(), StoreError> {
        self.set(LEGACY, Some(&legacy))
    }

    /// Whether there is a record that d5204a4 doesn't write. Release 2078c7b4 writes one as soon as it meets a member, or marks a database.
    pub(super) fn has_run_after_d5204a4(&self) -> Result<bool, StoreError> {
        Ok(self.identity.state.get(VERSIONS)?.is_some() || self.identity.state.get(DATABASE)?.is_some())
    }

    /// Saves the incarnation that [`load`](Self::load) has begun.
    pub(super) fn begin(&mut self) -> Result<(), StoreError> {
        let was_marked =
            self.identity.get(DATABASE)? == Some(self.identity.incarnation.get().wrapping_sub(1));
        self.save()?;
        if was_marked { self.renew_database_mark() } else { Ok(()) }
    }

    /// Sets or clears a record. Writes nothing if the value is unchanged.
    pub(crate) fn set(&mut self, key: &str, value: Option<&impl Serialize>) -> Result<(), StoreError> {
        let encoded = value.map(encode).transpose()?.unwrap_or_default();
        if self.identity.state.get(key)?.unwrap_or_default() == encoded {
            return Ok(());
        }
        self.identity.state.set(key, &encoded)
    }
}

/// The record of a running node, for all its tasks.
#[derive(Clone)]
pub(crate) struct SharedRecord {
    record: Arc<Mutex<Option<NodeRecord>>>,
    environment: Environment,
}

impl SharedRecord {
    pub(crate) fn new(record: NodeRecord, environment: Environment) -> Self {
        Self { record: Arc::new(Mutex::new(Some(record))), environment }
    }

    /// Uses the record on a blocking thread.
    pub(crate) async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut NodeRecord) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let record = Arc::clone(&self.record);
        let work = move || {
            let mut record = record.lock().unwrap_or_else(PoisonError::into_inner);
            work(record.as_mut().ok_or(StoreError::Misuse("the node has stopped"))?)
        };
        self.environment.blocking(work).await
    }

    /// Unlocks the data directory.
    pub(crate) async fn close(&self) {
        let record = Arc::clone(&self.record);
        self.environment
            .blocking(move || drop(record.lock().unwrap_or_else(PoisonError::into_inner).take()))
            .await;
    }
}
