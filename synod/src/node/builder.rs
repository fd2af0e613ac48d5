//! Chooses the parts of a node, and starts it.

use std::any::Any;
use std::error::Error;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use synod_membership::configuration::History;
use synod_service::{App, Replica};
use synod_tcp::{Network, Tcp, parse_address, split_addresses};
use synod_transport::replication::ReplicatedLog;
use synod_transport::store::{LogStore, SnapshotStore};

use super::Node;
use super::bootstrap;
use super::directory::restore::restore_with;
use super::directory::{Directory, Recovered};
use super::entry::{Entry, Start};
use super::groups::kind::Kind;
use super::launch::{Engine, Launch};
use super::options::NodeOptions;
use super::protocol::Protocol;
use super::repair::Repair;
use super::startup::{Extras, Found, Startup};
use crate::address::resolve_all;
use crate::backup::error::BackupError;
use crate::builtin::Builtins;
use crate::environment::Environment;
use crate::error::StartError;
use crate::storage::{Storage, StoreContext};
use crate::testing::environment_of;

/// A node that is about to start; see [`Node::builder`]. `docs/compose.md` shows how to replace each part.
#[must_use = "a node runs only after `start`"]
pub struct NodeBuilder<A> {
    storage: Storage,
    app: A,
    options: NodeOptions,
    /// Takes the place of `options.address` once it is resolved.
    listen: Option<String>,
    advertise: Option<String>,
    network: Arc<dyn Network>,
    environment: Environment,
    engine: Option<Engine<Replica<A>>>,
    skipped: Vec<u64>,
    extras: Extras,
    /// Whether an option without effect is an error. Programs of earlier releases get a warning.
    pub(crate) is_strict: bool,
}

impl<A: App> NodeBuilder<A> {
    pub(super) fn new(storage: Storage, app: A) -> Self {
        Self {
            storage,
            app,
            options: NodeOptions::new(SocketAddr::from(([127, 0, 0, 1], 7000))),
            listen: None,
            advertise: None,
            network: Arc::new(Tcp::default()),
            environment: Environment::default(),
            engine: None,
            skipped: Vec::new(),
            extras: Extras::default(),
            is_strict: true,
        }
    }

    /// Listens on this `host:port` for clients and other nodes. Default: `127.0.0.1:7000`.
    pub fn listen(mut self, address: impl fmt::Display) -> Self {
        self.listen = Some(address.to_string());
        self
    }

    /// Tells others to reach this node at this `host:port`. A name is stored, and resolved again whenever a connection fails. Default: the
    /// address from [`listen`](Self::listen), or the node's own entry in the list for [`bootstrap`](Self::bootstrap).
    pub fn advertise(mut self, address: impl fmt::Display) -> Self {
        self.advertise = Some(address.to_string());
        self
    }

    /// Requires mutual TLS of peers and clients, which also allows other addresses than loopback: see `docs/security.md`.
    #[cfg(feature = "tls")]
    pub fn tls(mut self, tls: synod_tcp::Tls) -> Self {
        self.options.tls = Some(tls);
        self
    }

    /// Changes other options.
    pub fn options(mut self, change: impl FnOnce(&mut NodeOptions)) -> Self {
        let before = self.options.address;
        change(&mut self.options);
        self.listen.take_if(|_| self.options.address != before);
        self
    }

    /// Replaces the write-ahead log. `open` runs on a blocking thread, once the data directory is locked. Use the same store at every start.
    ///
    /// ```no_run
    /// # fn example(builder: synod::NodeBuilder<synod::LockTable>) -> synod::NodeBuilder<synod::LockTable> {
    /// use synod_redb::{Options, RedbStore};
    ///
    /// builder.log_store(|store| Ok(RedbStore::open(store.path("log.redb")?, &Options::default(), |work| store.spawn(work))?))
    /// # }
    /// ```
    pub fn log_store<S: LogStore + Send + 'static>(
        mut self,
        open: impl FnOnce(&mut StoreContext) -> Result<S, Box<dyn Error + Send + Sync>> + Send + Sync + 'static,
    ) -> Self {
        self.storage.log = Some(Box::new(|context| Ok(Box::new(open(context)?))));
        self
    }

    /// Replaces the files that keep the latest snapshot, like [`log_store`](Self::log_store).
    pub fn snapshot_store<S: SnapshotStore + Send + 'static>(
        mut self,
        open: impl FnOnce(&mut StoreContext) -> Result<S, Box<dyn Error + Send + Sync>> + Send + Sync + 'static,
    ) -> Self {
        self.storage.snapshots = Some(Box::new(|context| Ok(Box::new(open(context)?))));
        self
    }

    /// Replaces TCP, for consensus, clients, joining and gossip alike. Clients elsewhere use [`Remote::connect_on`](crate::Remote::connect_on).
    pub fn network(mut self, network: impl Network) -> Self {
        self.environment = environment_of(&network as &dyn Any);
        self.network = Arc::new(network);
        self
    }

    /// Runs any protocol instead of [`NodeOptions::protocol`]. The cluster remembers the name, and refuses nodes with another one.
    pub fn replicated_log<L: ReplicatedLog<History> + Send + 'static>(mut self, name: &str) -> Self {
        self.engine = Some(Engine::new::<L>(name));
        self
    }

    /// Also runs the failure detector, on the same port: see [`Node::gossip`]. Use it on all nodes. `metadata` is what the others see of this
    /// one, at most 512 bytes.
    #[cfg(feature = "membership")]
    pub fn gossip(mut self, metadata: impl Into<bytes::Bytes>) -> Self {
        self.extras.gossip = Some(metadata.into());
        self
    }

    /// Lets this node host [groups](crate::groups) of a kind. `new` returns the state of a new group, which must be the same every time, and must be
    /// in memory. Use the same kinds on all nodes.
    pub fn group_kind<G: App>(mut self, kind: &str, new: impl Fn() -> G + Send + Sync + 'static) -> Self {
        self.extras.groups.get_or_insert_default().kinds.insert(kind.to_owned(), Arc::new(Kind::of(new)));
        self
    }

    /// Doesn't execute the command in this log entry. This is the way back if [`App::apply`] panics on a command and you can't correct it:
    /// start **all** members with the index from the error. Later members need it too, until a snapshot covers the entry. It does no harm
    /// to keep it, because a cluster never uses an index twice.
    pub fn skip(mut self, index: u64) -> Self {
        self.skipped.push(index);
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
    /// - An empty node joins instead if a peer belongs to a cluster. It replaces its former self if it has lost its disk.
    /// - A node with data just restarts.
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
        let directory = self.storage.directory().map(std::path::Path::to_owned);
        self.run(entry).await.map_err(|error| super::space::explain(error, directory.as_deref()))
    }

    async fn run(mut self, entry: Entry) -> Result<Node<Replica<A>>, StartError> {
        let name = self.prepare().await?;
        if name.is_none() && !matches!(entry, Entry::Bootstrap(_)) {
            self.check_reachable()?;
        }
        if matches!(&entry, Entry::Start(Start::Join(seeds)) if split_addresses(seeds).is_empty()) {
            return Err(StartError::Refused("no node of the cluster was given".to_owned()));
        }
        let Self { storage, app, options, network, environment, engine, skipped, extras, .. } = self;
        let (must_exist, seeds) = (matches!(entry, Entry::Start(Start::Existing)), entry.seeds());
        let (inner, builtins) = (environment.clone(), extras.builtins());
        let open = move || {
            Ok::<_, StartError>((find(storage, must_exist, seeds, &inner)?, replica(app, builtins, skipped)?))
        };
        let (found, replica) = environment.blocking(open).await?;
        let engine = engine.unwrap_or_else(|| Engine::of(options.protocol));
        let launch = Launch::bind(network, engine, options, environment).await?;
        Box::pin(Startup { launch, found, replica, extras }.run(name, entry)).await
    }

    /// Turns the data of a stopped node into a new cluster with this node alone, with its locks and registers. Then start it as usual. Read
    /// [`Folder::recover`](crate::Folder::recover) first: writes may be lost.
    ///
    /// # Errors
    /// [`StartError::Missing`], [`StartError::Clock`], and errors of the stores and the application.
    pub async fn recover(mut self) -> Result<Recovered, StartError> {
        // With a name, the node tells the cluster its address at the next start.
        if self.prepare().await?.is_none() {
            self.check_reachable()?;
        }
        let Self { storage, app, options, environment, skipped, .. } = self;
        let (address, inner) = (options.advertise.unwrap_or(options.address), environment.clone());
        environment
            .blocking(move || {
                let mut directory = open(storage, true, |storage| Directory::open(storage, inner))?;
                directory.recover(replica(app, Builtins::default(), skipped)?, address)
            })
            .await
    }

    /// Like [`backup::restore`](crate::backup::restore), into the stores of this builder. Then start the node as usual.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub async fn restore(self, backup: impl Into<std::path::PathBuf>) -> Result<Recovered, BackupError> {
        let (Self { storage, environment, .. }, backup) = (self, backup.into());
        environment
            .clone()
            .blocking(move || restore_with(&backup, storage, environment, &mut |_, _| ()))
            .await
    }

    /// Checks the options, and resolves the address to listen on. Returns the node's host name, if it has one.
    async fn prepare(&mut self) -> Result<Option<String>, StartError> {
        if self.engine.is_some() && self.options.protocol != Protocol::default() {
            return Err(StartError::Option("`protocol` has no effect together with `replicated_log`"));
        }
        self.extras.check()?;
        self.options.groups.check().map_err(StartError::Option)?;
        for why in self.options.ineffective(false) {
            if self.is_strict {
                return Err(StartError::Option(why));
            }
            tracing::warn!("{why}");
        }
        let mut is_own_name = false;
        if let Some(name) = &self.listen {
            let found = local_address(&*self.network, name).await;
            (self.options.address, is_own_name) =
                found.ok_or_else(|| StartError::Address(format!("{name:?}")))?;
        }
        let advertised = match (&self.advertise, self.options.advertise) {
            (Some(_), Some(_)) => return Err(StartError::Option("the node has two advertised addresses")),
            (Some(name), None) => name,
            (None, None) if !self.options.address.ip().is_unspecified() => {
                let name = self.listen.as_deref().and_then(|name| parse_address(name).ok());
                return Ok(name.filter(|name| is_own_name && name.parse::<SocketAddr>().is_err()));
            }
            (None, _) => {
                return self.options.advertise.map_or(Ok(()), |_| self.check_reachable()).map(|()| None);
            }
        };
        let name = parse_address(advertised).map_err(StartError::InvalidAddress)?;
        self.options.advertise = name.parse().ok();
        match self.options.advertise {
            Some(_) => self.check_reachable().map(|()| None),
            None => Ok(Some(name)),
        }
    }

    fn check_reachable(&self) -> Result<(), StartError> {
        let here = self.options.advertise.unwrap_or(self.options.address);
        if here.ip().is_unspecified() { Err(StartError::Unspecified(here)) } else { Ok(()) }
    }
}

/// The first record that belongs to this host, and whether the name seems to have no other hosts.
async fn local_address(network: &dyn Network, name: &str) -> Option<(SocketAddr, bool)> {
    let found = resolve_all(network, name).await.ok()?;
    let is_alone = |own: &SocketAddr| found.iter().all(|it| it == own || it.is_ipv4() != own.is_ipv4());
    for address in found.iter().filter(|_| found.len() > 1) {
        if network.listen(SocketAddr::new(address.ip(), 0)).await.is_ok() {
            return Some((*address, is_alone(address)));
        }
    }
    found.first().map(|address| (*address, is_alone(address)))
}

impl<A> fmt::Debug for NodeBuilder<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeBuilder")
            .field("storage", &self.storage)
            .field("listen", &self.listen)
            .finish_non_exhaustive()
    }
}

/// Opens the directory of a node that starts.
fn find(
    storage: Storage,
    must_exist: bool,
    seeds: Vec<String>,
    environment: &Environment,
) -> Result<Found, StartError> {
    let Some(location) = storage.repairable()? else {
        return open(storage, must_exist, |it| Directory::open(it, environment.clone())).map(Found::Intact);
    };
    match open(storage, must_exist, |_| Directory::open_verified(&location, environment.clone())) {
        Ok(directory) => Ok(Found::Intact(directory)),
        Err(error) => Repair::after(error, location, seeds, environment).map(Found::Damaged),
    }
}

fn open(
    storage: Storage,
    must_exist: bool,
    open: impl FnOnce(Storage) -> Result<Directory, StartError>,
) -> Result<Directory, StartError> {
    let path = storage.directory().map(std::path::Path::to_owned);
    let missing = || StartError::Missing(path.clone().unwrap_or_else(|| "the `MemoryStorage`".into()));
    if must_exist && path.as_ref().is_some_and(|path| !path.exists()) {
        return Err(missing());
    }
    let directory = open(storage)?;
    if must_exist && directory.record.place.is_none() && directory.record.joining()?.is_none() {
        return Err(missing());
    }
    Ok(directory)
}

fn replica<A: App>(app: A, builtins: Builtins, skipped: Vec<u64>) -> Result<Replica<A>, StartError> {
    Ok(skipped.into_iter().fold(Replica::new(app)?.with_extension(builtins)?, Replica::skip))
}
