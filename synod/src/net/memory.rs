//! Connections in memory, with latency, limited bandwidth, partitions and crashes.

mod link;

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use synod_tcp::{Listener, Network, Stream};
use tokio::io::{duplex, split};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::endpoint::{Accepted, Backlog};
use crate::base::environment::Environment;
use link::{BUFFER_BYTES, Link, Links};

/// How many connections may wait for a listener.
const BACKLOG: usize = 128;

/// One host on a network in memory. Clones are the same host, and [`host`](Self::host) adds another. Any loopback address is as good as any
/// other: nothing touches the system's network.
#[derive(Clone)]
pub struct MemoryNetwork {
    shared: Arc<Shared>,
    host: u64,
    environment: Environment,
    /// Cancelled when the process that has this value crashes.
    process: CancellationToken,
}

struct Shared {
    state: Mutex<State>,
    links: watch::Sender<Links>,
}

#[derive(Default)]
struct State {
    listeners: BTreeMap<SocketAddr, (u64, CancellationToken, mpsc::Sender<Accepted>)>,
    hosts: u64,
    records: BTreeMap<String, Vec<IpAddr>>,
    lookup_time: Duration,
}

impl Default for MemoryNetwork {
    fn default() -> Self {
        Self::with(Environment::default())
    }
}

impl MemoryNetwork {
    /// Creates a network with its first host.
    pub fn new() -> Self {
        Self::default()
    }

    /// Like [`new`](Self::new), but its nodes and clients take their random numbers from the seed, measure leases with tokio's clock, and
    /// start no threads. Use it with [`MemoryStorage`](crate::MemoryStorage), inside a runtime.
    ///
    /// A run repeats exactly on a single-threaded runtime with paused time and a seed of its own (`Builder::rng_seed` in tokio).
    pub fn seeded(seed: u64) -> Self {
        Self::with(Environment::simulated(seed))
    }

    /// Adds a host.
    #[must_use]
    pub fn host(&self) -> Self {
        let mut state = self.state();
        state.hosts += 1;
        let (shared, environment) = (Arc::clone(&self.shared), self.environment.for_other_host());
        Self { shared, host: state.hosts, environment, process: CancellationToken::new() }
    }

    /// Sets how far this host's wall clock is ahead, on a [seeded](Self::seeded) network. That concerns the time that commands see.
    pub fn set_clock_ahead(&self, ahead: Duration) {
        self.environment.set_clock_ahead(ahead);
    }

    /// Sets what a host name resolves to on the whole network. No other name but `localhost` exists.
    pub fn set_records(&self, host: &str, addresses: impl IntoIterator<Item = IpAddr>) {
        self.state().records.insert(host.to_ascii_lowercase(), addresses.into_iter().collect());
    }

    /// Delays all lookups of names.
    pub fn set_lookup_time(&self, time: Duration) {
        self.state().lookup_time = time;
    }

    /// Delays all bytes between hosts.
    pub fn set_latency(&self, latency: Duration) {
        self.shared.links.send_modify(|links| links.latency = latency);
    }

    /// Limits how fast this host sends, or lifts the limit. All its connections share one queue, which drops nothing.
    pub fn set_bandwidth(&self, bits_per_second: Option<u64>) {
        self.shared.links.borrow().uplink(self.host, |uplink| uplink.bits_per_second = bits_per_second);
    }

    /// How many bytes this host has sent to others.
    pub fn sent_bytes(&self) -> u64 {
        self.shared.links.borrow().uplink(self.host, |uplink| uplink.sent_bytes)
    }

    /// Holds back all bytes to and from this host until [`heal`](Self::heal). Connections stay open.
    pub fn isolate(&self) {
        self.shared.links.send_modify(|links| links.isolated.extend([self.host]));
    }

    /// Holds back the bytes from this host to another one, in that direction only, until `heal`.
    pub fn cut(&self, to: &Self) {
        self.shared.links.send_modify(|links| links.cut.extend([(self.host, to.host)]));
    }

    /// Closes the connections between this host and another one, and refuses new ones until [`heal`](Self::heal), as a firewall can.
    pub fn reject(&self, other: &Self) {
        let both = [(self.host, other.host), (other.host, self.host)];
        self.shared.links.send_modify(|links| links.rejected.extend(both));
    }

    /// Like [`reject`](Self::reject), but only for the connections that the other host opens.
    pub fn reject_incoming(&self, from: &Self) {
        self.shared.links.send_modify(|links| links.rejected.extend([(from.host, self.host)]));
    }

    /// Silently drops all further bytes of the connections that are open on the whole network, as a firewall does that has lost its state. New
    /// connections work.
    pub fn forget_connections(&self) {
        self.shared.links.send_modify(|links| links.generation += 1);
    }

    /// Ends all partitions of the whole network.
    pub fn heal(&self) {
        self.shared
            .links
            .send_modify(|links| (links.isolated, links.cut, links.rejected) = Default::default());
    }

    /// Closes all connections and listeners of this host, as if its process had been killed. Earlier clones can open no new ones.
    pub fn crash(&mut self) {
        std::mem::take(&mut self.process).cancel();
    }

    fn with(environment: Environment) -> Self {
        let shared = Shared { state: Mutex::default(), links: watch::Sender::default() };
        Self { shared: Arc::new(shared), host: 0, environment, process: CancellationToken::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.shared.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.listeners.retain(|_, (_, process, listener)| !process.is_cancelled() && !listener.is_closed());
        state
    }

    fn check_alive(&self) -> io::Result<()> {
        if self.process.is_cancelled() { Err(io::Error::other("this host has crashed")) } else { Ok(()) }
    }

    fn link(&self, from: u64, to: u64) -> Link {
        let generation = self.shared.links.borrow().generation;
        Link { links: self.shared.links.subscribe(), from, to, generation }
    }
}

#[async_trait]
impl Network for MemoryNetwork {
    async fn listen(&self, mut address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        self.check_alive()?;
        let mut state = self.state();
        let ports = if address.port() == 0 { 1..=u16::MAX } else { address.port()..=address.port() };
        let mut free =
            ports.filter(|port| !state.listeners.contains_key(&SocketAddr::new(address.ip(), *port)));
        address.set_port(free.next().ok_or(io::ErrorKind::AddrInUse)?);
        let (listener, accepted) = mpsc::channel(BACKLOG);
        state.listeners.insert(address, (self.host, self.process.clone(), listener));
        Ok(Box::new(Backlog { address, accepted }))
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        self.check_alive()?;
        let found = self.state().listeners.get(&address).cloned();
        let (host, peer, listener) = found.ok_or(io::ErrorKind::ConnectionRefused)?;
        let (mut there, mut back) = (self.link(self.host, host), self.link(host, self.host));
        if there.is_rejected() {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        there.pass().await;
        back.pass().await;
        let ((client, near), (server, far)) = (duplex(BUFFER_BYTES), duplex(BUFFER_BYTES));
        let accepted = listener.try_send((Box::new(server), (Ipv4Addr::LOCALHOST, 0).into()));
        accepted.map_err(|_| io::ErrorKind::ConnectionRefused)?;
        let (own, (from_near, to_near), (from_far, to_far)) = (self.process.clone(), split(near), split(far));
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = own.cancelled() => {}
                () = peer.cancelled() => {}
                () = there.clone().rejected() => {}
                _ = futures_util::future::join(there.carry(from_near, to_far), back.carry(from_far, to_near)) => {}
            }
        });
        Ok(Box::new(client))
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let time = self.state().lookup_time;
        if !time.is_zero() {
            sleep(time).await;
        }
        let unknown = || io::Error::new(io::ErrorKind::NotFound, format!("{name} has no address"));
        let (host, port) = name.rsplit_once(':').ok_or_else(unknown)?;
        let port = port.parse().map_err(|_| unknown())?;
        let builtin =
            name.parse().ok().or((host == "localhost").then_some((Ipv4Addr::LOCALHOST, port).into()));
        let records = self.state().records.get(host).cloned().unwrap_or_default();
        let found: Vec<_> = records.into_iter().map(|ip| SocketAddr::new(ip, port)).chain(builtin).collect();
        if found.is_empty() { Err(unknown()) } else { Ok(found) }
    }
}

impl fmt::Debug for MemoryNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryNetwork").field("host", &self.host).finish_non_exhaustive()
    }
}

/// The environment for whoever uses this network.
pub(crate) fn environment_of(network: &dyn Any) -> Environment {
    network.downcast_ref().map_or_else(Environment::default, |it: &MemoryNetwork| it.environment.clone())
}
