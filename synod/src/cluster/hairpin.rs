//! Lets a node reach itself at its advertised address, even behind a NAT that doesn't route such connections back.
//!
//! A node dials itself to find its entry in the list for `bootstrap`, and for some requests of the clients in its process. It tries the
//! advertised address first, because a stale DNS record may have given it the address of a peer. If that fails or is slow, it connects to its own
//! listener instead.

#[cfg(test)]
mod tests;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use synod_tcp::{Listener, Network, Stream};
use tokio::time::timeout;

/// How long to wait for the advertised address before trying the listener. Many NATs drop the connection silently, and callers time out after a second.
const FALLBACK_DELAY: Duration = Duration::from_millis(300);

/// The network of one node, below TLS.
pub(super) struct Hairpin {
    network: Arc<dyn Network>,
    /// The advertised address, and that of the listener. Invariant: they differ.
    route: Mutex<Option<(SocketAddr, SocketAddr)>>,
}

impl Hairpin {
    /// Wraps a network. Connections pass through unchanged until `enable` is called.
    pub(super) fn new(network: Arc<dyn Network>) -> Arc<Self> {
        Arc::new(Self { network, route: Mutex::new(None) })
    }

    pub(super) fn enable(&self, advertised: SocketAddr, listener: SocketAddr) {
        self.set_route((advertised != listener).then_some((advertised, listener)));
    }

    /// Turns the fallback off. A check for another process at this node's address would otherwise find this process.
    pub(super) fn disable(&self) {
        self.set_route(None);
    }

    fn set_route(&self, route: Option<(SocketAddr, SocketAddr)>) {
        *self.route.lock().unwrap_or_else(PoisonError::into_inner) = route;
    }

    async fn connect_locally(&self, listener: SocketAddr) -> io::Result<Box<dyn Stream>> {
        let connect = |ip: IpAddr| self.network.connect(SocketAddr::new(ip, listener.port()));
        match listener.ip() {
            ip if !ip.is_unspecified() => self.network.connect(listener).await,
            IpAddr::V4(_) => connect(Ipv4Addr::LOCALHOST.into()).await,
            // Containers often lack `::1`, and `[::]` usually takes IPv4 too.
            IpAddr::V6(_) => match connect(Ipv6Addr::LOCALHOST.into()).await {
                Ok(stream) => Ok(stream),
                Err(_) => connect(Ipv4Addr::LOCALHOST.into()).await,
            },
        }
    }
}

#[async_trait]
impl Network for Hairpin {
    async fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        self.network.listen(address).await
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        let route = *self.route.lock().unwrap_or_else(PoisonError::into_inner);
        let mut direct = self.network.connect(address);
        let Some((_, listener)) = route.filter(|(advertised, _)| *advertised == address) else {
            return direct.await;
        };
        match timeout(FALLBACK_DELAY, &mut direct).await {
            Ok(Ok(stream)) => Ok(stream),
            Ok(Err(error)) => self.connect_locally(listener).await.or(Err(error)),
            Err(_) => match self.connect_locally(listener).await {
                Ok(stream) => Ok(stream),
                Err(_) => direct.await,
            },
        }
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        self.network.resolve(name).await
    }
}
