//! Chooses the parts of a node, and starts it.

use std::error::Error;
use std::fmt;
use std::sync::Arc;

use synod_membership::configuration::History;
use synod_service::{App, Replica};
use synod_tcp::Network;
use synod_transport::replication::ReplicatedLog;
use synod_transport::store::{LogStore, SnapshotStore};

#[cfg(feature = "http")]
use super::http::Monitoring;
use super::node::Node;
use crate::base::error::StartError;
use crate::base::options::NodeOptions;
use crate::cluster::app::AnyApp;
use crate::cluster::bootstrap;
use crate::cluster::entry::{Entry, Start};
use crate::cluster::spec::NodeSpec;
use crate::net::memory::environment_of;
use crate::replica::assembly::Engine;
use crate::services::backup::error::BackupError;
use crate::services::groups::hosting::kind::Kind;
use crate::storage::directory::Recovered;
use crate::storage::recovery::RecoveryOptions;
use crate::storage::{Storage, StoreContext};

/// A node that is about to start; see [`Node::builder`]. `docs/node-parts.md` shows how to replace each part.
#[must_use = "a node runs only after `start`"]
pub struct NodeBuilder<A> {
    app: A,
    pub(crate) spec: NodeSpec,
    #[cfg(feature = "http")]
    monitoring: Monitoring,
}

impl<A: App> NodeBuilder<A> {
    pub(crate) fn new(storage: Storage, app: A) -> Self {
        let spec = NodeSpec::new(storage);
        Self {
            app,
            #[cfg(feature = "http")]
            monitoring: Monitoring::new(&spec.progress),
            spec,
        }
    }

    /// Listens on this `host:port` for clients and other nodes. Default: `127.0.0.1:7000`.
    pub fn listen(mut self, address: impl fmt::Display) -> Self {
        self.spec.listen = Some(address.to_string());
        self
    }

    /// Tells others to reach this node at this `host:port`. A name is stored, and resolved again whenever a connection fails. Default: the
    /// address from [`listen`](Self::listen), or the node's own entry in the list for [`bootstrap`](Self::bootstrap).
    pub fn advertise(mut self, address: impl fmt::Display) -> Self {
        self.spec.advertise = Some(address.to_string());
        self
    }

    /// Requires mutual TLS of peers and clients, which also allows other addresses than loopback: see `docs/security.md`.
    ///
    /// In a debug build, unoptimised cryptography makes handshakes slow. Add `ring = { opt-level = 1 }` under
    /// `[profile.dev.package]` in your workspace's `Cargo.toml`.
    ///
    /// With a secret file, the node presents a chain for each of the first eight secrets. Clients that use
    /// OpenSSL try only one chain: that of the secret which the node has known longest, or after a restart
    /// that of the first line. So those clients need both CAs during a rotation.
    #[cfg(feature = "tls")]
    pub fn tls(mut self, tls: synod_tcp::Tls) -> Self {
        self.spec.options.tls = Some(tls);
        self
    }

    /// Serves [health checks, metrics and the status page](crate::http) at this `host:port`, from the beginning of the start until the node stops.
    /// The start fails with [`StartError::Invalid`] if the address can't be used.
    #[cfg(feature = "http")]
    pub fn http(mut self, address: impl fmt::Display) -> Self {
        self.monitoring.address = Some(address.to_string());
        self
    }

    /// Returns the routes of `http`, for a server of your own. They also answer while the node starts, and don't keep the node running.
    #[cfg(feature = "http")]
    pub fn http_router(&self) -> axum::Router {
        self.monitoring.router()
    }

    /// Changes other options. The node adapts some of them to its volume and its state:
    ///
    /// - On a small file system, it lowers defaults as `docs/defaults.md` lists. A file system below 16 MiB
    ///   counts as 16 MiB, and one that reports no size counts as large. The default group replaces an
    ///   oversized segment of its log after the start, with a snapshot as after a deletion.
    /// - A snapshot waits until the log has grown by the size of the last one, unless the disk is full or
    ///   `groups.max_log_bytes` is reached. To free space, the node may purge entries that
    ///   `consensus.keep_entries` would keep.
    /// - A default group whose snapshot has at most 1 MiB takes the next one after 250,000 commands, unless
    ///   you change `driver.snapshot_after_commands` or raise `driver.snapshot_after_bytes`.
    /// - While the groups' shared log takes more than 5/16 of the volume, each write to a group waits for the
    ///   snapshots that shorten that log, for at most an election timeout.
    pub fn options(mut self, change: impl FnOnce(&mut NodeOptions)) -> Self {
        let before = self.spec.options.address;
        change(&mut self.spec.options);
        self.spec.listen.take_if(|_| self.spec.options.address != before);
        self
    }

    /// Replaces the write-ahead log. `open` runs on a blocking thread, once the data directory is locked. Use the same store at every start.
    ///
    /// Only the default group uses this store. For other [groups](crate::groups), see [`group_log_store`](Self::group_log_store).
    ///
    /// ```no_run
    /// # fn example(builder: synod::NodeBuilder<synod::LockTable>) -> synod::NodeBuilder<synod::LockTable> {
    /// use synod_redb::{Options, RedbStore};
    ///
    /// builder.log_store(|store| Ok(RedbStore::open(store.path("log.redb")?, &Options::default(), |work| store.spawn(work))?))
    /// # }
    /// ```
    ///
    /// If the store needs a thread, start it with [`StoreContext::spawn`]. `synodctl can-stop` notices
    /// missing files only if the store implements `file_probe`, as `synod-redb` and `synod-wal` do.
    pub fn log_store<S: LogStore + Send + 'static>(
        mut self,
        open: impl FnOnce(&mut StoreContext) -> Result<S, Box<dyn Error + Send + Sync>> + Send + Sync + 'static,
    ) -> Self {
        self.spec.storage.log = Some(Box::new(|context| Ok(Box::new(open(context)?))));
        self
    }

    /// Replaces the files that keep the latest snapshot, like [`log_store`](Self::log_store). Only the default group uses this store.
    pub fn snapshot_store<S: SnapshotStore + Send + 'static>(
        mut self,
        open: impl FnOnce(&mut StoreContext) -> Result<S, Box<dyn Error + Send + Sync>> + Send + Sync + 'static,
    ) -> Self {
        self.spec.storage.snapshots = Some(Box::new(|context| Ok(Box::new(open(context)?))));
        self
    }

    /// Like [`log_store`](Self::log_store), for each new replica of the other groups. Existing replicas stay in the built-in shared log.
    ///
    /// The store must keep its files at [`StoreContext::path`]. Each replica then syncs by itself, and `max_log_bytes` doesn't count its log.
    ///
    /// When the node removes a replica, it deletes only the paths that the store got from
    /// `StoreContext::path`. It replaces a replica whose log is missing, or whose store fails to open with
    /// `StoreError::Damaged`. Any other error stops the replica, which `synodctl status` reports.
    pub fn group_log_store<S: LogStore + Send + 'static>(
        mut self,
        open: impl Fn(&mut StoreContext) -> Result<S, Box<dyn Error + Send + Sync>> + Send + Sync + 'static,
    ) -> Self {
        self.spec.extras.group_stores.log = Some(Arc::new(move |context| Ok(Box::new(open(context)?))));
        self
    }

    /// Like [`snapshot_store`](Self::snapshot_store), for each replica of the other groups that has no snapshot in the built-in store.
    pub fn group_snapshot_store<S: SnapshotStore + Send + 'static>(
        mut self,
        open: impl Fn(&mut StoreContext) -> Result<S, Box<dyn Error + Send + Sync>> + Send + Sync + 'static,
    ) -> Self {
        self.spec.extras.group_stores.snapshots = Some(Arc::new(move |context| Ok(Box::new(open(context)?))));
        self
    }

    /// Replaces TCP, for consensus, clients, joining and gossip alike. Clients elsewhere use [`Remote::connect_on`](crate::Remote::connect_on).
    ///
    /// The node can't tell whether the network is encrypted, so an address outside loopback still needs TLS
    /// or [`NodeOptions::plaintext`]. `Remote::connect_on` doesn't add TLS, and `Remote::connect_tls` always
    /// uses TCP.
    pub fn network(mut self, network: impl Network) -> Self {
        self.spec.environment = environment_of(&network);
        self.spec.network = Arc::new(network);
        self
    }

    /// Runs any protocol instead of [`NodeOptions::protocol`]. The cluster remembers the name, and refuses nodes with another one.
    /// New groups run it too if you set [`use_node_protocol`](crate::groups::GroupOptions::use_node_protocol).
    pub fn replicated_log<L: ReplicatedLog<History> + Send + 'static>(mut self, name: &str) -> Self {
        self.spec.engine = Some(Engine::new::<L>(name));
        self
    }

    /// Also runs the failure detector, on the same port: see [`Node::gossip`]. Use it on all nodes. `metadata` is what the others see of this
    /// one, at most 512 bytes.
    ///
    /// The detector retries dead members forever, so that it notices a healed partition. The pause doubles up
    /// to 8 periods, ±50 %, and two members ping a lost seed every 0.75 periods. A node sends its goodbye to
    /// all members. In a group of up to 128, it also sends new metadata to all, at most twice per period.
    #[cfg(feature = "membership")]
    pub fn gossip(mut self, metadata: impl Into<bytes::Bytes>) -> Self {
        self.spec.extras.gossip = Some(metadata.into());
        self
    }

    /// Lets this node host [groups](crate::groups) of a kind. `new` returns the state of a new group, which must be the same every time. A
    /// state in a database opens it in [`State::open_in`](crate::State::open_in). Use the same kinds on all nodes.
    /// The node also calls `new` for temporary states: in a recovery, and to learn which [files](App::FILES) a database has.
    pub fn group_kind<G: App>(mut self, kind: &str, new: impl Fn() -> G + Send + Sync + 'static) -> Self {
        self.spec.extras.kinds.insert(kind.to_owned(), Arc::new(Kind::of(new)));
        self
    }

    /// Doesn't execute the command in this log entry. This is the way back if [`App::apply`] panics on a command and you can't correct it:
    /// start **all** members with the index from the error. Later members need it too, until a snapshot covers the entry. It does no harm
    /// to keep it, because a cluster never uses an index twice.
    pub fn skip(mut self, index: u64) -> Self {
        self.spec.skipped.push(index);
        self
    }

    /// Like [`skip`](Self::skip), in the log of the group with this [id](crate::groups::GroupInfo::id). The error names both numbers. Give
    /// them to **all** nodes, because the group's replicas can move.
    pub fn skip_in_group(mut self, group: u64, index: u64) -> Self {
        self.spec.skipped_in_groups.push((group, index));
        self
    }

    /// Starts the node. Call it inside a tokio runtime. The node stops with [`Node::stop`], or when it and all its clients are dropped.
    ///
    /// A node that joins returns once it has caught up and votes. One that restarts doesn't wait for the others, but its first calls and reads do.
    /// One with damaged files waits for a quorum of the others, and then replaces its former self: see `docs/recovery.md`.
    ///
    /// # Errors
    /// See [`StartError`]. Nothing keeps running then, and a node that was joining has left the cluster again.
    pub async fn start(self, start: Start) -> Result<Node<Replica<A>>, StartError> {
        self.enter(Entry::Start(start)).await
    }

    /// Like [`start`](Self::start), with the same list of peers on every node and at every start. Each item is the `host:port` of one node, or several with
    /// commas or spaces.
    ///
    /// - The peers create a cluster once **all** of them run and have no data, in any order. All of them vote.
    /// - An empty node joins instead if a peer belongs to a cluster, or if a cluster calls for a member with its name. It replaces its former self if it has lost its disk.
    /// - A node with data just restarts. A restored or recovered one first waits until enough peers answer as empty that the old cluster has
    ///   no quorum, or until you [declare that cluster lost](crate::Remote::declare_lost).
    /// - A node that lists only itself admits no other member, like one with [`Start::Bootstrap`].
    /// - If the node advertises an address, a list of one entry creates a cluster only if that entry is this address, or the one at which the node
    ///   listens. Any other entry may stand for more nodes, like a load balancer, so the node waits for a cluster to join.
    ///
    /// # Errors
    /// See [`StartError`]. While a peer is missing, this waits and logs why.
    pub async fn bootstrap(
        self,
        peers: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Node<Replica<A>>, StartError> {
        let peers = bootstrap::sorted(peers.into_iter().map(Into::into).collect())?;
        self.enter(Entry::Bootstrap(peers)).await
    }

    async fn enter(self, entry: Entry) -> Result<Node<Replica<A>>, StartError> {
        #[cfg(feature = "http")]
        let start = self.monitoring.start(self.spec, AnyApp::new(self.app), entry);
        #[cfg(not(feature = "http"))]
        let start = self.spec.start(AnyApp::new(self.app), entry);
        start.await.map(Node::new)
    }

    /// Changes the options of [`recover`](Self::recover) and [`restore`](Self::restore). A start doesn't use them.
    pub fn recovery_options(mut self, change: impl FnOnce(&mut RecoveryOptions)) -> Self {
        change(&mut self.spec.recovery);
        self
    }

    /// Turns the data of a stopped node into a new cluster with this node alone, with its locks and registers. Then start it as usual. Read
    /// [`DataDirectory::recover`](crate::DataDirectory::recover) first: writes may be lost.
    ///
    /// If the directory has no node's data, this leaves a file that keeps a node from creating an empty
    /// cluster there.
    ///
    /// # Errors
    /// [`StartError::Missing`] if the directory has no node, [`StartError::Files`] if its node is running, [`StartError::Invalid`] if the clock is wrong, and errors of the
    /// stores and the application.
    pub async fn recover(self) -> Result<Recovered, StartError> {
        self.spec.recover(AnyApp::new(self.app)).await
    }

    /// Like [`backup::restore`](crate::backup::restore), into the stores of this builder. Then start the node as usual.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub async fn restore(self, backup: impl Into<std::path::PathBuf>) -> Result<Recovered, BackupError> {
        self.spec.restore(backup.into()).await
    }
}

impl<A> fmt::Debug for NodeBuilder<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeBuilder")
            .field("storage", &self.spec.storage)
            .field("listen", &self.spec.listen)
            .finish_non_exhaustive()
    }
}
