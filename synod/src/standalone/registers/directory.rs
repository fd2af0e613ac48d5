//! What a node knows about itself and the others after a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use synod_tcp::Peers;
use synod_transport::ids::{Incarnation, NodeId};
use synod_transport::store::{StateStore, StoreError};
use synod_transport::wire::{Reader, WireError};
use synod_wal::{FileStateStore, WalError};

use super::error::RegistersError;
use crate::base::environment::Environment;
use crate::storage::chown::Chown;
use crate::storage::copies::Lineage;
use crate::storage::identity::{Identity, VERSION, absolute};

/// The name of a record that exists once the cluster has shown that this directory lacks what the node has promised.
const LOST: &str = "lost";
const DATABASE: &str = "registers.redb";

/// The directory of a node. While it is open, no other process can use it.
pub(super) struct RegistersDirectory {
    path: PathBuf,
    /// Declared before `identity`, so that ownership is restored while the directory is still locked.
    _chown: Chown,
    identity: Identity,
    known: Known,
    /// The lineage as it was when the node began to run.
    pub(super) lineage: Lineage,
    /// The peers that this directory had met before it was opened.
    met_before: BTreeSet<NodeId>,
}

struct Known {
    id: NodeId,
    /// How many nodes bootstrapped the cluster.
    nodes: usize,
    /// The id of each peer's data directory.
    peers: BTreeMap<NodeId, u64>,
}

impl RegistersDirectory {
    /// Opens and locks the directory. Call [`save`](Self::save) once the database exists, and before the node connects to others.
    pub(super) fn open(
        path: &Path,
        id: NodeId,
        nodes: usize,
        may_create: bool,
    ) -> Result<Self, RegistersError> {
        let path = absolute(path)?;
        let chown = Chown::new(&path, &["identity", DATABASE]);
        let state = Records::open(&path).map_err(|error| StoreError::Fatal(error.to_string()))?;
        if state.get(LOST)?.is_some() {
            return Err(RegistersError::Lost);
        }
        let (identity, known) = Identity::load(Box::new(state), &Environment::default(), Known::decode)?;
        let known = match known {
            None if may_create => Known { id, nodes, peers: BTreeMap::new() },
            // An empty database file counts as lost, because opening it would create a new database.
            Some(known) if path.join(DATABASE).metadata().is_ok_and(|file| file.len() > 0) => known,
            _ => return Err(RegistersError::Lost),
        };
        if known.nodes != nodes {
            return Err(RegistersError::Length(known.nodes));
        }
        if known.id != id {
            return Err(RegistersError::OtherNode(known.id.get()));
        }
        let met_before = known.peers.keys().copied().collect();
        Ok(Self { path, _chown: chown, lineage: Lineage::load(&identity)?, identity, known, met_before })
    }

    pub(super) fn database(&self) -> PathBuf {
        self.path.join(DATABASE)
    }

    pub(super) fn store(&self) -> u64 {
        self.identity.store
    }

    pub(super) fn incarnation(&self) -> Incarnation {
        self.identity.incarnation
    }

    pub(super) fn has_met_before(&self, peer: NodeId) -> bool {
        self.met_before.contains(&peer)
    }

    /// Makes the network refuse peers that have lost their directory.
    pub(super) fn check(&self, peers: &Peers) {
        self.known.peers.iter().for_each(|(id, store)| peers.expect_store(*id, *store));
    }

    /// Whether one of these peers is unknown.
    pub(super) fn is_new(&self, seen: &BTreeMap<NodeId, u64>) -> bool {
        seen.keys().any(|id| !self.known.peers.contains_key(id))
    }

    pub(super) fn learn(&mut self, seen: &BTreeMap<NodeId, u64>) -> Result<(), StoreError> {
        let before = self.known.peers.clone();
        for (id, store) in seen {
            self.known.peers.entry(*id).or_insert(*store);
        }
        // Roll back after a failure, so that these peers still count as new and the caller tries again.
        self.save().inspect_err(|_| self.known.peers = before)
    }

    /// Makes all later starts fail, because the peers that know of the loss may be down then. Returns the error to report.
    pub(super) async fn mark_lost(self) -> RegistersError {
        let error = match self.write(|it| it.identity.state.set(LOST, &[])).await.1 {
            Ok(()) => RegistersError::Lost,
            Err(failed) => StoreError::Fatal(unrecorded(&RegistersError::Lost, &failed)).into(),
        };
        tracing::error!("{error}");
        error
    }

    /// Makes all later starts fail, because this directory is a copy of the node that runs at `original`. Returns the error to report.
    pub(super) async fn mark_copy(self, original: SocketAddr) -> RegistersError {
        let error = RegistersError::Copy(original);
        match self.write(move |it| Lineage::store_original(&mut it.identity, original)).await.1 {
            Ok(()) => tracing::error!("{error}"),
            Err(failed) => tracing::error!("{}", unrecorded(&error, &failed)),
        }
        error
    }

    pub(super) async fn save_lineage(self, lineage: Lineage) -> (Self, Result<(), StoreError>) {
        self.write(move |it| lineage.save(&mut it.identity)).await
    }

    /// Changes the directory on a blocking thread, and hands it back.
    pub(super) async fn write<T: Send + 'static>(
        mut self,
        change: impl FnOnce(&mut Self) -> T + Send + 'static,
    ) -> (Self, T) {
        let (outcome, directory) = Environment::default().blocking(move || (change(&mut self), self)).await;
        (directory, outcome)
    }

    pub(super) fn save(&mut self) -> Result<(), StoreError> {
        self.identity.save(|out| {
            out.u64(self.known.id.get());
            out.u64(self.known.nodes as u64);
            out.u64(self.known.peers.len() as u64);
            for (id, store) in &self.known.peers {
                out.u64(id.get());
                out.u64(*store);
            }
        })
    }
}

impl Known {
    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let id = from.node()?;
        let nodes = usize::try_from(from.u64()?).unwrap_or(usize::MAX);
        let peers =
            (0..from.u64()?).map(|_| Ok((from.node()?, from.u64()?))).collect::<Result<_, WireError>>()?;
        Ok(Self { id, nodes, peers })
    }
}

/// The files in `identity`. Each start stores its incarnation there, also on a disk without a free byte.
struct Records(FileStateStore);

impl Records {
    fn open(directory: &Path) -> Result<Self, WalError> {
        let mut store = FileStateStore::open(directory.join("identity"))?;
        store.check_version(VERSION)?;
        Ok(Self(store))
    }
}

impl StateStore for Records {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        self.0.get(name)
    }

    fn set(&mut self, name: &str, value: &[u8]) -> Result<(), StoreError> {
        self.0.set_or_overwrite(name, value)
    }
}

fn unrecorded(verdict: &RegistersError, failed: &StoreError) -> String {
    format!("{verdict}; never start it again, because recording this failed: {failed}")
}
