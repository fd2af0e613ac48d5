//! Which instances of an application are running.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::pin::Pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use synod_membership::gossip::{Change, Command, Entry, Gossip, Member, News, Options};
use synod_node::{Control, Handle};
use synod_tcp::split_addresses;
use synod_transport::host::Host;
use synod_transport::ids::{Incarnation, LogIndex, NodeId};
use synod_transport::net::{Inbound, Transport};
use synod_transport::store::MemLogStore;
use synod_udp::{UdpOptions, UdpTransport};
use tokio::sync::{broadcast, watch};
use tokio::task::JoinHandle;

use crate::address::resolve_all;
use crate::connected::{AddressBook, Connected, View};
use crate::error::{JoinError, MembersError};
use crate::options::MemberOptions;
use crate::seeds::Seeds;

/// What has changed.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A member has joined, failed, returned, left or changed.
    Member(Change, Member),
    /// A member that has failed or left long ago is no longer in the list.
    Forgotten(u64),
    /// Another member has set a value.
    Value(Entry),
    /// The health of this instance has changed, from 0 (good) to 8. It gets worse when others don't answer or when the process
    /// was paused. What this instance says about others is less certain then.
    Health(u32),
    /// Another process uses the id of this one, which has therefore stopped taking part. Start it again with another id. The two
    /// notice each other after several periods.
    Replaced,
    /// So many events were waiting that this number of them was dropped. [`Members::list`] is up to date.
    Missed(u64),
}

/// The instances of an application that know each other.
///
/// Each tests others all the time and tells them about changes. So this list is never exact, but a crash is known everywhere within
/// seconds.
///
/// - Start: [`join`](Self::join), or [`start`](Self::start) with more options
/// - Ask: [`list`](Self::list), [`value`](Self::value), [`next`](Self::next)
/// - Tell others: [`set_metadata`](Self::set_metadata), [`set`](Self::set)
/// - End: [`leave`](Self::leave). If you drop this value instead, the others believe that the process has crashed.
#[derive(Debug)]
pub struct Members {
    id: NodeId,
    address: SocketAddr,
    node: Handle<()>,
    control: Control<Connected>,
    view: watch::Receiver<View>,
    events: broadcast::Receiver<News>,
    seeds: Option<JoinHandle<()>>,
}

impl Members {
    /// Joins the others, or waits for them. Every instance needs an id of its own. It listens on `listen`, with UDP and TCP, and
    /// `seeds` are the addresses of some others. All instances can have the same list.
    ///
    /// Returns as soon as another member has answered, and after a second at the latest. The search for others never ends.
    ///
    /// Without [`MemberOptions::keys`], all addresses must be on this host.
    ///
    /// # Errors
    /// When the address can't be used.
    pub async fn join<S: Into<String>>(
        id: u64,
        listen: impl Into<String>,
        seeds: impl IntoIterator<Item = S>,
    ) -> Result<Self, JoinError> {
        Self::start(MemberOptions::new(id, listen, seeds)).await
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
        let mut udp = UdpOptions::new(options.cluster_id(), id, listen);
        udp.keys = options.keys.clone();
        udp.unauthenticated = options.unauthenticated;
        let network = UdpTransport::bind(udp).await?;
        let address = options.advertise.unwrap_or_else(|| reachable(network.local_addr()));

        let mut seeds = Seeds::look_up(split_addresses(&options.seeds), listen).await;
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let incarnation = Incarnation::new(u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX));
        let mut gossip = Options::new(id, incarnation, address);
        gossip.cluster = options.cluster_id();
        gossip.seeds = seeds.aliases();
        gossip.metadata = options.metadata.clone();
        gossip.period = options.period;

        let peers = network.peers();
        seeds.apply(&peers)?;
        let mut members = Self::run(gossip, network, Box::new(peers.clone()), false);
        members.seeds = Some(tokio::spawn(seeds.follow(peers)));
        members.wait_for_others(options.period).await;
        Ok(members)
    }

    /// Runs the protocol on any network.
    fn run(
        gossip: Options,
        network: impl Transport + Inbound + Send + 'static,
        peers: Box<dyn AddressBook>,
        is_inline: bool,
    ) -> Self {
        let (id, address) = (gossip.id, gossip.address);
        let (machine, view) = Connected::new(Gossip::new(gossip), peers);
        let host = Host::new(machine, MemLogStore::new(), LogIndex::ZERO);
        let options = synod_node::Options { fast_service: is_inline, ..synod_node::Options::default() };
        let (node, driver) = synod_node::start(host, network, (), options);
        let (control, events) = (driver.control(), driver.control().news());
        tokio::spawn(driver.run());
        Self { id, address, node, control, view, events, seeds: None }
    }

    /// All known members, including this one and those that have failed recently, sorted by id.
    pub fn list(&self) -> Vec<Member> {
        self.view.borrow().members.values().cloned().collect()
    }

    /// The id of this instance.
    pub const fn id(&self) -> u64 {
        self.id.get()
    }

    /// Where others reach this instance.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits for the next change. `None` once this instance has stopped. If you stop waiting, no event is lost.
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            return Some(match self.events.recv().await {
                Ok(News::Member(change, member)) => Event::Member(change, member),
                Ok(News::Value(entry)) => Event::Value(entry),
                Ok(News::Health(health)) => Event::Health(health),
                Ok(News::Replaced) => Event::Replaced,
                Ok(News::Forgotten(id)) => Event::Forgotten(id.get()),
                // Answers to commands go to those who gave them.
                Ok(News::Done | News::Rejected(_)) => continue,
                Err(broadcast::error::RecvError::Lagged(count)) => Event::Missed(count),
                Err(broadcast::error::RecvError::Closed) => return None,
            });
        }
    }

    /// Changes what this instance says about itself, such as its role or its load.
    ///
    /// # Errors
    /// When it is longer than 512 bytes, or this instance has stopped.
    pub async fn set_metadata(&self, metadata: impl Into<Bytes>) -> Result<(), MembersError> {
        self.command(Command::SetMetadata(metadata.into())).await
    }

    /// Sets a small value that all members will know. If several set it at the same time, one of them wins. A value that is set right after
    /// the start replaces what the group knew before.
    ///
    /// # Errors
    /// When the key is longer than 64 bytes or the value than 512, when there are already 256 keys, or this instance has stopped.
    pub async fn set(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<(), MembersError> {
        self.command(Command::Set { key: key.into(), value: value.into() }).await
    }

    /// The value of a key, as far as this instance knows.
    pub fn value(&self, key: &[u8]) -> Option<Bytes> {
        self.view.borrow().values.get(key).map(|entry| entry.value.clone())
    }

    /// All values, sorted by key.
    pub fn values(&self) -> Vec<Entry> {
        self.view.borrow().values.values().cloned().collect()
    }

    /// Removes a dead member from the list. Use it on all instances, or the others will mention the member again.
    ///
    /// # Errors
    /// When the member is unknown or not dead, or this instance has stopped.
    pub async fn forget(&self, id: u64) -> Result<(), MembersError> {
        self.command(Command::Forget(NodeId::new(id))).await
    }

    /// Says goodbye, so that the others don't have to find out, and stops. The values that this instance has set are sent with the
    /// goodbye, once. They are lost if it knows no other member yet.
    pub async fn leave(self) {
        // Ignore the error: it means that this instance has stopped already.
        let _ = self.command(Command::Leave).await;
        self.node.stop().await;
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
        // A timeout is no error, because this instance may be the first one.
        let _ = tokio::time::timeout(period.min(Duration::from_secs(1)), others).await;
    }
}

impl Drop for Members {
    fn drop(&mut self) {
        self.seeds.iter().for_each(JoinHandle::abort);
    }
}

/// Runs the protocol on a network whose addresses are in `peers`.
pub fn run_on_tcp(
    gossip: Options,
    network: impl Transport + Inbound + Send + 'static,
    peers: synod_tcp::Peers,
    is_inline: bool,
) -> Members {
    Members::run(gossip, network, Box::new(peers), is_inline)
}

/// Another handle of the same instance.
pub fn subscribe(members: &Members) -> Members {
    let (node, control, view) = (members.node.clone(), members.control.clone(), members.view.clone());
    let events = control.news();
    Members { id: members.id, address: members.address, node, events, control, view, seeds: None }
}

/// The first address of `host:port`.
async fn resolve(address: &str) -> Result<SocketAddr, JoinError> {
    let first = |all: Vec<SocketAddr>| all.first().copied().ok_or_else(|| io::ErrorKind::NotFound.into());
    resolve_all(address)
        .await
        .and_then(first)
        .map_err(|source| JoinError::Address { address: address.to_owned(), source })
}

/// An address that others can use. If this process listens on all of its addresses, that is the one from which it would send.
fn reachable(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        // Connecting a UDP socket sends nothing. These networks are reserved for documentation.
        let source = |any: IpAddr, far: IpAddr| {
            let socket = UdpSocket::bind((any, 0)).ok()?;
            socket.connect((far, 9)).and_then(|()| socket.local_addr()).ok().map(|it| it.ip())
        };
        let v4 = source(Ipv4Addr::UNSPECIFIED.into(), Ipv4Addr::new(192, 0, 2, 1).into());
        let v6 =
            || source(Ipv6Addr::UNSPECIFIED.into(), Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1).into());
        let outgoing = v4.or_else(|| address.is_ipv6().then(v6).flatten());
        address.set_ip(outgoing.unwrap_or(Ipv4Addr::LOCALHOST.into()));
    }
    address
}
