//! Registers that every node can change, without a leader.

mod directory;
mod disk;
mod error;
mod local;
mod network;
mod nodes;
mod peers;

use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher as _};
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_membership::configuration::{Configuration, History};
use synod_node::Handle;
use synod_paxos::registers::Registers as Machine;
use synod_redb::RedbStore;
use synod_tcp::{ConnectionError, Peers, Refusal, TcpOptions, split_addresses};
use synod_transport::host::Host;
use synod_transport::ids::{ClusterId, LogIndex, NodeId, Position};
use synod_transport::store::{LogStore as _, StoreError};
use tokio::sync::watch;
use tokio::task;
use tokio_util::sync::CancellationToken;

use crate::address::{resolve, resolve_blocking};
use crate::base::environment::Environment;
use crate::net::rpc::{Server, serve};
use crate::services::permissions::authorize;
use crate::services::registers::{ChangeError, RegisterClient};
use crate::storage::Threads;
use directory::RegistersDirectory;
use disk::OnDisk;
pub use error::{NodesError, RegistersError};
use local::Local;
use peers::member;

/// The most bytes of a message besides the key and the value.
const OVERHEAD: usize = 256;

/// Small values that several nodes share. Each node can read and change them, as long as it reaches a majority. There is no leader, so nobody waits for an
/// election after a crash. Other processes use [`Remote::registers`](crate::Remote::registers).
///
/// All nodes must start with the same list of addresses: that of the nodes that bootstrapped the cluster. Others can [`join`](Self::join) later.
///
/// If a node loses its disk, it forgets its promises. Every node that has met it before refuses it from then on. After the first refusal it stops,
/// and never starts from that directory again, so [replace](Self::replace_node) it. To move a node, stop it and then copy its directory. A copy of a running
/// node's directory is [refused](RegistersError::Copy). So is a backup, but only by nodes that have met a later state, so never restore one.
///
/// ```no_run
/// # async fn start() -> Result<(), Box<dyn std::error::Error>> {
/// let nodes = ["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"];
/// let registers = synod::Registers::open("data/1", 1, nodes).await?; // this is node 1
/// registers.set("greeting", "hello").await?;
/// let is_mine = registers.compare_and_set("owner", None, "node 1").await?;
/// println!("{:?}, owner: {is_mine}", registers.get("greeting").await?);
/// # Ok(()) }
/// ```
pub struct Registers {
    node: Handle<()>,
    local: Arc<Local>,
    client: RegisterClient,
    address: SocketAddr,
    /// The id of this node, and that of its directory.
    own: (NodeId, u64),
    peers: Peers,
    /// Closed once everything has stopped.
    running: watch::Receiver<()>,
}

impl Registers {
    /// Starts a node, and waits until it reaches a majority. `number` says which address in the list is its own, counting from 1. Call this inside a
    /// tokio runtime.
    ///
    /// With an empty directory, this bootstraps the cluster. So if a majority of the listed nodes lose their disks, they bootstrap a second,
    /// empty cluster. That matters most if the list has a single node. To rule it out, use [`join`](Self::join) for all later starts.
    ///
    /// All addresses must be on this host, unless [`open_with`](Self::open_with) sets up TLS. Host names are resolved again whenever a connection fails.
    ///
    /// # Errors
    /// See [`RegistersError`]. After an error, nothing keeps running.
    pub async fn open<A: ToString>(
        directory: impl Into<PathBuf>,
        number: u64,
        nodes: impl IntoIterator<Item = A>,
    ) -> Result<Self, RegistersError> {
        Self::open_with(directory, number, nodes, |_| ()).await
    }

    /// Like [`open`](Self::open), with other options for the network. `|tcp| tcp.tls = Some(tls)` (feature `tls`) requires mutual TLS
    /// of peers and clients, and allows nodes on other hosts.
    ///
    /// # Errors
    /// See [`RegistersError`]. After an error, nothing keeps running.
    pub async fn open_with<A: ToString>(
        directory: impl Into<PathBuf>,
        number: u64,
        nodes: impl IntoIterator<Item = A>,
        options: impl FnOnce(&mut TcpOptions),
    ) -> Result<Self, RegistersError> {
        let nodes = split_addresses(nodes.into_iter().map(|node| node.to_string()));
        let (_, own) =
            (1..).zip(&nodes).find(|(at, _)| *at == number).ok_or(RegistersError::Number(number))?;
        let (registers, lost) =
            Self::start(directory.into(), true, number, resolve(own).await?, &nodes, options).await?;
        if let Err(refused) = registers.wait_for_others().await {
            registers.stop().await;
            return Err(lost.await.ok().flatten().unwrap_or(refused));
        }
        Ok(registers)
    }

    /// Starts a node that isn't one of the initial members. It needs a `number` above those of all earlier nodes, and listens at `address`.
    /// `nodes` is the list that the initial members were opened with, even if some of them are gone. Start the node in the same way after a
    /// restart.
    ///
    /// An initial member can also restart in this way, with its own number. It then fails with [`RegistersError::Lost`] if its directory is empty.
    ///
    /// This returns at once. Until another node calls [`add_node`](Self::add_node) or [`replace_node`](Self::replace_node), all calls on this one
    /// fail with [`ChangeError::NotMember`].
    ///
    /// # Errors
    /// See [`RegistersError`]. After an error, nothing keeps running.
    pub async fn join<A: ToString>(
        directory: impl Into<PathBuf>,
        number: u64,
        address: impl ToSocketAddrs,
        nodes: impl IntoIterator<Item = A>,
    ) -> Result<Self, RegistersError> {
        Self::join_with(directory, number, address, nodes, |_| ()).await
    }

    /// Like [`join`](Self::join), with other options for the network: see [`open_with`](Self::open_with).
    ///
    /// # Errors
    /// See [`RegistersError`]. After an error, nothing keeps running.
    pub async fn join_with<A: ToString>(
        directory: impl Into<PathBuf>,
        number: u64,
        address: impl ToSocketAddrs,
        nodes: impl IntoIterator<Item = A>,
        options: impl FnOnce(&mut TcpOptions),
    ) -> Result<Self, RegistersError> {
        if !(1..=u16::MAX.into()).contains(&number) {
            return Err(RegistersError::NewNumber(number));
        }
        let nodes = split_addresses(nodes.into_iter().map(|node| node.to_string()));
        let is_added = number > nodes.len() as u64;
        Ok(Self::start(directory.into(), is_added, number, resolve_blocking(address)?, &nodes, options)
            .await?
            .0)
    }

    /// Also returns the node's task, which ends with an error if the node has lost its data.
    async fn start(
        directory: PathBuf,
        may_create: bool,
        number: u64,
        own: SocketAddr,
        nodes: &[String],
        options: impl FnOnce(&mut TcpOptions),
    ) -> Result<Started, RegistersError> {
        let mut opened = Opened::new(directory, may_create, NodeId::new(number), own, nodes).await?;
        options(&mut opened.tcp);
        Self::run_boxed(opened, nodes).await
    }

    fn run_boxed(opened: Opened, nodes: &[String]) -> BoxFuture<'_, Result<Started, RegistersError>> {
        Box::pin(Self::run(opened, nodes))
    }

    async fn run(opened: Opened, nodes: &[String]) -> Result<Started, RegistersError> {
        let Opened { id, own, founders, directory, store, syncing, tcp } = opened;
        let (cluster, max_frame_bytes) = (tcp.cluster, tcp.max_frame_bytes);
        // Allow half a frame, because a message that lists registers contains two keys.
        let largest = tcp.max_frame_bytes.saturating_sub(OVERHEAD) / 2;
        let listed = founders.get(id).map(|it| it.address);
        let (network, endpoint, directory) = match network::connect(tcp, listed, nodes, directory).await {
            Ok(connected) => connected,
            Err(error) => {
                drop(store);
                finish(syncing).await;
                return Err(error);
            }
        };
        let (peers, address) = (network.peers(), network.local_addr());

        let first_added = founders.next_id();
        let protocol = protocol(id, own, founders, &store)?;
        let disk = store.disk_status();
        let host = Host::with_cells(OnDisk { protocol, disk: disk.clone() }, store, LogIndex::ZERO);
        let (node, driver) = synod_node::start(host, network, (), synod_node::Options::default());
        let (own, news) = ((id, directory.store()), driver.control().news());
        let warning = disk::warn(directory.database(), disk.clone());
        let following = peers::follow(directory, peers.clone(), news, node.watch(), id, first_added);
        let local = Arc::new(Local::new(driver.control(), disk, largest));
        let server = server(&local, cluster, peers.clone(), address, max_frame_bytes);
        let shutdown = server.shutdown.clone();
        let serving = endpoint.as_ref().map(|it| tokio::spawn(serve(it.ports().clients(), server)));
        let (ended, running) = watch::channel(());
        let transport = peers.clone();
        let task = tokio::spawn(async move {
            let mut following = std::pin::pin!(following);
            let lost = tokio::select! {
                // The driver logs its errors, and the next command fails. Wait for `following`, which may still be writing to the directory.
                _ = driver.run() => following.await,
                lost = &mut following => lost,
                never = warning => match never {},
            };
            shutdown.cancel();
            if let Some((serving, endpoint)) = serving.zip(endpoint) {
                // The server task has no result to report.
                drop(serving.await);
                endpoint.close().await;
            }
            transport.closed().await;
            finish(syncing).await;
            drop(ended);
            lost
        });
        let client = RegisterClient::new(local.clone(), Environment::default());
        Ok((Self { node, local, client, address, own, peers, running }, task))
    }

    /// Waits until a majority answers. Fails if another node refuses this one.
    fn wait_for_others(&self) -> BoxFuture<'_, Result<(), RegistersError>> {
        Box::pin(async move {
            loop {
                let is_alone = self.get("").await.is_err();
                let members = match self.members().await {
                    Ok(members) => members,
                    Err(ChangeError::NotMember) => {
                        // This node may be the only one that knows how the last change ended. Each command tells the others.
                        for _ in 0..10 {
                            tokio::time::sleep(Duration::from_millis(200)).await;
                            let _ = self.members().await;
                        }
                        return Err(RegistersError::Removed);
                    }
                    Err(_) => return Err(RegistersError::Stopped),
                };
                for (peer, _) in members.current.iter() {
                    match self.peers.last_error(peer) {
                        Some(ConnectionError::RefusedByPeer(Refusal::Sender)) if is_alone => {
                            return Err(RegistersError::Removed);
                        }
                        Some(ConnectionError::RefusedByPeer(Refusal::Cluster)) => {
                            return Err(RegistersError::OtherList);
                        }
                        _ => {}
                    }
                }
                if peers::is_refused_as_lost(&self.peers) {
                    return Err(RegistersError::Lost);
                }
                if !is_alone {
                    return Ok(());
                }
                tracing::info!("waiting for a majority of the nodes");
            }
        })
    }

    /// The value of a register, or `None` if it doesn't exist. Includes every change that was completed before this call.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Bytes>, ChangeError> {
        self.client.get(key).await
    }

    /// Sets the value of a register.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn set(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<(), ChangeError> {
        self.client.set(key, value).await
    }

    /// Removes a register.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn remove(&self, key: impl Into<Bytes>) -> Result<(), ChangeError> {
        self.client.remove(key).await
    }

    /// Changes a register if it has the expected value. `None` means that it must not exist. Returns whether the value was as expected.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn compare_and_set(
        &self,
        key: impl Into<Bytes>,
        expect: Option<Bytes>,
        new: impl Into<Bytes>,
    ) -> Result<bool, ChangeError> {
        self.client.compare_and_set(key, expect, new).await
    }

    /// Replaces the value by what `f` makes of it, exactly once and in turn with other nodes: see [`RegisterClient::update`].
    ///
    /// # Errors
    /// See `RegisterClient::update`.
    pub async fn update<V: Into<Bytes>>(
        &self,
        key: impl Into<Bytes>,
        f: impl FnMut(Option<&[u8]>) -> Option<V>,
    ) -> Result<Option<Bytes>, ChangeError> {
        self.client.update(key, f).await
    }

    /// The address at which other nodes reach this one.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops the node. Afterwards, its port is free and its directory can be opened again.
    pub async fn stop(&self) {
        self.node.stop().await;
        // Nothing is ever sent: this ends when the other side is dropped.
        let _ = self.running.clone().changed().await;
    }
}

/// A node, and the task that runs it. The task's result says why the node has stopped by itself.
type Started = (Registers, task::JoinHandle<Option<RegistersError>>);

/// A node with its store, before it listens.
struct Opened {
    id: NodeId,
    own: SocketAddr,
    founders: Configuration,
    directory: RegistersDirectory,
    store: RedbStore,
    syncing: JoinHandle<()>,
    tcp: TcpOptions,
}

impl Opened {
    fn new(
        directory: PathBuf,
        may_create: bool,
        id: NodeId,
        own: SocketAddr,
        nodes: &[String],
    ) -> BoxFuture<'_, Result<Self, RegistersError>> {
        Box::pin(async move {
            let (count, founders) = (nodes.len(), founders(nodes).await?);
            let opened = tokio::task::spawn_blocking(move || {
                open_store(RegistersDirectory::open(&directory, id, count, may_create)?)
            });
            let (directory, store, syncing) = opened.await.map_err(io::Error::other)??;

            let mut tcp = TcpOptions::new(cluster_id(nodes), id, directory.incarnation(), own);
            tcp.store = directory.store();
            tcp.peers =
                founders.iter().filter(|(other, _)| *other != id).map(|(id, it)| (id, it.address)).collect();
            Ok(Self { id, own, founders, directory, store, syncing, tcp })
        })
    }
}

/// `own` is the address of this node.
fn protocol(
    id: NodeId,
    own: SocketAddr,
    founders: Configuration,
    store: &RedbStore,
) -> Result<Machine<History>, RegistersError> {
    let members = if id < founders.next_id() {
        History::new(Position::ZERO, founders)
    } else {
        History::joining(id, member(id, own))
    };
    let seed = RandomState::new().build_hasher().finish();
    let mut machine =
        Machine::new(id, members, seed, &store.summary()).ok_or(RegistersError::Number(id.get()))?;
    machine.trust_seed();
    Ok(machine)
}

/// Serves [`Remote::registers`](crate::Remote::registers).
fn server(
    local: &Arc<Local>,
    cluster: ClusterId,
    peers: Peers,
    own: SocketAddr,
    max_command_bytes: usize,
) -> Server {
    let members = Box::new(move || {
        let others = peers.list().into_iter().map(|(id, listed)| peers.reached(id).unwrap_or(listed));
        others.chain([own]).map(|address| (address, None)).collect()
    });
    Server {
        handler: local.clone(),
        authorize,
        cluster: Some(cluster),
        members,
        store: None,
        // Without a leader, each node serves every request itself.
        relay: None,
        max_command_bytes,
        shutdown: CancellationToken::new(),
    }
}

/// The initial configuration. A name that doesn't resolve gets a placeholder address, because that node may be gone. If it does connect, it says
/// where it is.
async fn founders(nodes: &[String]) -> Result<Configuration, RegistersError> {
    let mut members = Vec::new();
    for (id, node) in (1..).map(NodeId::new).zip(nodes) {
        let address = match resolve(node).await {
            Err(error) if error.kind() != io::ErrorKind::InvalidInput => {
                tracing::warn!(%error, node, "cannot resolve the address of a node");
                SocketAddr::from(([127, 0, 0, 1], 0))
            }
            other => other?,
        };
        members.push((id, member(id, address)));
    }
    Ok(Configuration::new(members)?)
}

/// Derives the cluster id from the list, so that nodes with different lists refuse each other. This hash (FNV-1a) is the same in every release.
fn cluster_id(nodes: &[String]) -> ClusterId {
    let mix = |hash: u128, byte| (hash ^ u128::from(byte)).wrapping_mul((1 << 88) + 0x13b);
    ClusterId(nodes.join(",").bytes().fold(u128::from_be_bytes(*b"synod registers\0"), mix))
}

/// Also returns the store's thread, which ends when the store is dropped.
fn open_store(
    mut directory: RegistersDirectory,
) -> Result<(RegistersDirectory, RedbStore, JoinHandle<()>), RegistersError> {
    let mut thread = None;
    let spawn = |work| thread = Some(std::thread::spawn(work));
    let store = RedbStore::open(directory.database(), &synod_redb::Options::default(), spawn)?;
    directory.save()?;
    Ok((directory, store, thread.ok_or(StoreError::Misuse("the store started no thread"))?))
}

/// Waits for the thread of a dropped store, which may still be writing the last changes.
async fn finish(syncing: JoinHandle<()>) {
    Environment::default().blocking(move || drop(Threads(vec![syncing]))).await;
}

impl std::fmt::Debug for Registers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registers").field("address", &self.address).finish_non_exhaustive()
    }
}
