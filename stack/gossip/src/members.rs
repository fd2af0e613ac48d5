//! Which instances of an application are running.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use synod_membership::gossip::{Command, Entry, Gossip, Member, News, Options};
use synod_node::{Control, Handle};
use synod_tcp::{TcpTransport, split_addresses};
use synod_transport::host::Host;
use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::machine::Machine as _;
use synod_transport::net::{Inbound, Transport};
use synod_transport::store::MemLogStore;
use synod_udp::{Mismatch, UdpOptions, UdpTransport};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, watch};
use tokio::time::timeout;

use crate::address::{listen_for_others, reachable, resolve_all};
use crate::connected::{Connected, View, since_1970};
use crate::error::{JoinError, MembersError};
use crate::event::Event;
use crate::options::MemberOptions;
use crate::seeds::Seeds;

/// How long a start waits for the first answer at most, and then for the values.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
const SYNC_TIMEOUT: Duration = Duration::from_secs(2);

/// The instances of an application that know each other.
///
/// Each tests others all the time and tells them about changes. So this list is never exact; the [crate's documentation](crate) says
/// how soon it shows each change.
///
/// A clone is another handle of the same instance. It gets its own copy of all later events.
///
/// - Start: [`join`](Self::join), or [`start`](Self::start) with more options
/// - Ask: [`list`](Self::list), [`value`](Self::value), [`next`](Self::next)
/// - Tell others: [`set_metadata`](Self::set_metadata), [`set`](Self::set), [`delete`](Self::delete)
/// - End: [`leave`](Self::leave). If you drop all handles instead, the others believe that the process has crashed.
#[derive(Debug)]
pub struct Members {
    id: NodeId,
    address: SocketAddr,
    node: Handle<()>,
    control: Control<Connected>,
    view: watch::Receiver<View>,
    events: broadcast::Receiver<News>,
    mismatches: Option<broadcast::Receiver<Mismatch>>,
    /// Closed when the sockets are closed and all tasks have ended. Nothing is ever sent.
    running: watch::Receiver<()>,
    /// Whether this handle has reported that another process has its id.
    is_replaced: bool,
}

impl Members {
    /// Joins the others of a group, or waits for them. Every instance needs an `id` of its own: a number, or a name such as its host's. It listens
    /// on `listen`, with UDP and TCP, and `seeds` are the addresses of some others. All instances can have the same list.
    ///
    /// A seed is a `SocketAddr`, or text of the form `host:port`. For no seeds, pass `[""; 0]`.
    ///
    /// Returns as soon as this instance has the values of the members that have answered. It waits up to a second for an answer, and
    /// up to two more for the values. The search for others never ends.
    ///
    /// Without [`MemberOptions::keys`], all addresses must be on this host.
    ///
    /// # Errors
    /// When the address can't be used.
    pub async fn join<S: ToString>(
        group: impl Into<String>,
        id: impl ToString,
        listen: impl Into<String>,
        seeds: impl IntoIterator<Item = S>,
    ) -> Result<Self, JoinError> {
        Self::start(MemberOptions::new(group, id, listen, seeds)).await
    }

    /// Like [`join`](Self::join), with more options.
    ///
    /// # Errors
    /// When the address can't be used, or an option is invalid.
    pub async fn start(options: MemberOptions) -> Result<Self, JoinError> {
        Self::start_boxed(options).await
    }

    fn start_boxed(options: MemberOptions) -> Pin<Box<dyn Future<Output = Result<Self, JoinError>> + Send>> {
        Box::pin(Self::bind(options))
    }

    async fn bind(options: MemberOptions) -> Result<Self, JoinError> {
        options.check()?;
        let id = NodeId::new(options.id);
        let listen = resolve(&options.listen).await?;
        let mut seeds = Seeds::look_up(split_addresses(&options.seeds), listen).await;
        let records = seeds.records();
        let listen = if options.keys.is_some() {
            listen_for_others(&options.listen, listen, &records)
        } else {
            listen
        };
        let mut udp = UdpOptions::new(options.cluster_id(), id, listen);
        udp.keys = options.keys.clone();
        udp.unauthenticated = options.unauthenticated;
        let mut network = UdpTransport::bind(udp).await?;
        let address = reachable(options.advertise.unwrap_or(network.local_addr()), &records);

        let mut gossip = Options::new(id, since_1970(), address);
        gossip.name = options.name.clone();
        gossip.cluster = options.cluster_id();
        gossip.seeds = seeds.aliases();
        gossip.metadata = options.metadata.clone();
        gossip.period = options.period;

        let (peers, mismatches) = (network.peers(), network.mismatches());
        if let Err(error) = seeds.apply(&peers) {
            network.shutdown().await;
            return Err(error.into());
        }
        let listen = options.advertise.is_none().then(|| network.local_addr());
        let machine = Connected::new(Gossip::new(gossip), Box::new(peers.clone()), listen, false);
        let mut members = Self::run(machine, address, network, seeds.follow(peers), false);
        members.mismatches = Some(mismatches);
        members.wait_for_others(options.period).await;
        Ok(members)
    }

    /// Runs the protocol on any network. `upkeep` runs next to it, and ends when the network is closed.
    fn run(
        machine: Connected,
        address: SocketAddr,
        network: impl Transport + Inbound + Send + 'static,
        upkeep: impl Future<Output = ()> + Send + 'static,
        is_inline: bool,
    ) -> Self {
        let (id, view) = (machine.id(), machine.view());
        let host = Host::new(machine, MemLogStore::new(), LogIndex::ZERO);
        let options = synod_node::Options { fast_service: is_inline, ..synod_node::Options::default() };
        let (node, driver) = synod_node::start(host, network, (), options);
        let (control, events) = (driver.control(), driver.control().news());
        let (ended, running) = watch::channel(());
        tokio::spawn(async move {
            // The driver logs its error, and the next command fails.
            let (_outcome, ()) = tokio::join!(biased; driver.run(), upkeep);
            drop(ended);
        });
        Self { id, address, node, control, view, events, mismatches: None, running, is_replaced: false }
    }

    /// All known members, including this one and those that have failed recently, sorted by id.
    pub fn list(&self) -> Vec<Member> {
        self.view.borrow().members.values().cloned().collect()
    }

    /// The id of this instance. Its entry in the [`list`](Self::list) has `member.id.get() == members.id()`.
    pub const fn id(&self) -> u64 {
        self.id.get()
    }

    /// Where others reach this instance, as far as it knew at its start. [`list`](Self::list) has the current address.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits for the next change. `None` once this instance has stopped. If you stop waiting, no event is lost.
    pub async fn next(&mut self) -> Option<Event> {
        if self.is_replaced {
            self.node.stop().await;
            return None;
        }
        loop {
            let news = tokio::select! {
                biased;
                Some(mismatch) = next_mismatch(self.mismatches.as_mut()) => return Some(Event::Mismatch(mismatch)),
                news = self.events.recv() => news,
            };
            match news.map(Event::from_news) {
                Ok(None) => {}
                Ok(event) => {
                    self.is_replaced = event == Some(Event::Replaced);
                    return event;
                }
                Err(RecvError::Lagged(count)) => return Some(Event::Missed(count)),
                Err(RecvError::Closed) => return None,
            }
        }
    }

    /// Changes what this instance says about itself, such as its role or its load.
    ///
    /// # Errors
    /// When it is longer than 512 bytes, less the name, or this instance has stopped.
    pub async fn set_metadata(&self, metadata: impl Into<Bytes>) -> Result<(), MembersError> {
        self.command(Command::SetMetadata(metadata.into())).await
    }

    /// Sets a small value that all members will know. It stays until somebody [deletes](Self::delete) it, also after this instance has ended.
    ///
    /// A write beats those that its instance has seen. Of two concurrent writes, the later one by the hosts' clocks wins.
    ///
    /// If each instance sets a key of its own instead of using its metadata, the others must delete that key
    /// after `Change::Left` or `Change::Failed`. They will also delete it during a partition, so the owner
    /// must set its key again after `Event::Deleted` for that key, and after `Event::Missed`.
    ///
    /// # Errors
    /// When the key is longer than 64 bytes or the value than 512, when there are already 256 keys, or this instance has stopped.
    pub async fn set(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<(), MembersError> {
        self.command(Command::Set { key: key.into(), value: value.into() }).await
    }

    /// Deletes a key on all members, whoever has set it. That makes room for another key. It is ordered against other writes like
    /// [`set`](Self::set).
    ///
    /// # Errors
    /// When the key is longer than 64 bytes, or this instance has stopped.
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<(), MembersError> {
        self.command(Command::Delete(key.into())).await
    }

    /// The value of a key, as far as this instance knows.
    pub fn value(&self, key: impl AsRef<[u8]>) -> Option<Bytes> {
        self.view.borrow().values.get(key.as_ref()).map(|entry| entry.value.clone())
    }

    /// All values, sorted by key.
    pub fn values(&self) -> Vec<Entry> {
        self.view.borrow().values.values().cloned().collect()
    }

    /// Removes a dead member from the list. Use it on all instances, or the others will mention the member again.
    ///
    /// # Errors
    /// When the member is unknown or not dead, or this instance has stopped.
    pub async fn forget(&self, id: impl Into<NodeId>) -> Result<(), MembersError> {
        self.command(Command::Forget(id.into())).await
    }

    /// Says goodbye, so that the others don't have to find out, and stops the instance for all handles. That takes a period at most.
    /// The values that this instance has set are sent with the goodbye, unacknowledged. They are lost if it knows no other member yet.
    /// When this returns, the port is free and all tasks have ended.
    pub async fn leave(mut self) {
        // Ignore the error: it means that this instance has stopped already, or that another handle is leaving.
        let _ = self.command(Command::Leave).await;
        // Don't cut that handle's goodbye short. An error means that the instance has stopped.
        let _ = self.view.wait_for(|view| view.leaving.is_none()).await;
        self.node.stop().await;
        // Nothing is ever sent: this ends when the other side is dropped.
        let _ = self.running.changed().await;
    }

    async fn command(&self, command: Command) -> Result<(), MembersError> {
        match self.control.command(command).await {
            Ok(News::Rejected(reason)) => Err(MembersError::Rejected(reason)),
            Ok(_) => Ok(()),
            Err(_) => Err(MembersError::Stopped),
        }
    }

    async fn wait_for_others(&mut self, period: Duration) {
        let others = self.view.wait_for(|view| view.members.len() > 1);
        // A timeout is no error, because this instance may be the first one, and a later sync brings missing values.
        if timeout(period.min(ANSWER_TIMEOUT), others).await.is_ok() {
            let _ = timeout(SYNC_TIMEOUT, self.view.wait_for(|view| view.is_joined)).await;
        }
    }
}

impl Clone for Members {
    fn clone(&self) -> Self {
        Self {
            id: self.id,
            address: self.address,
            node: self.node.clone(),
            control: self.control.clone(),
            view: self.view.clone(),
            events: self.control.news(),
            mismatches: self.mismatches.as_ref().map(broadcast::Receiver::resubscribe),
            running: self.running.clone(),
            is_replaced: self.is_replaced,
        }
    }
}

/// Runs the protocol on the port of a node. If there are seeds, it waits for them like [`Members::join`]. `is_inline` means that the
/// network is simulated.
pub async fn run_on_tcp(
    gossip: Options,
    network: TcpTransport,
    peers: synod_tcp::Peers,
    is_inline: bool,
) -> Members {
    // The system's routes say nothing about a simulated network.
    let listen = Some(network.local_addr()).filter(|it| !(is_inline && it.ip().is_unspecified()));
    let (address, period, has_seeds) = (gossip.address, gossip.period, !gossip.seeds.is_empty());
    let machine = Connected::new(Gossip::new(gossip), Box::new(peers.clone()), listen, is_inline);
    let mut members = Members::run(machine, address, network, async move { peers.closed().await }, is_inline);
    if has_seeds {
        members.wait_for_others(period).await;
    }
    members
}

/// Another handle of the same instance.
pub fn subscribe(members: &Members) -> Members {
    members.clone()
}

/// `None` if there will be no more.
async fn next_mismatch(mismatches: Option<&mut broadcast::Receiver<Mismatch>>) -> Option<Mismatch> {
    let mismatches = mismatches?;
    loop {
        match mismatches.recv().await {
            // A mismatch that lasts is reported again.
            Err(RecvError::Lagged(_)) => {}
            received => return received.ok(),
        }
    }
}

/// The first address of `host:port`.
async fn resolve(address: &str) -> Result<SocketAddr, JoinError> {
    let first = |all: Vec<SocketAddr>| all.first().copied().ok_or_else(|| io::ErrorKind::NotFound.into());
    resolve_all(address)
        .await
        .and_then(first)
        .map_err(|source| JoinError::Address { address: address.to_owned(), source })
}
