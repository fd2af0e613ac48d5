//! One listener for everything that a process hosts. It authenticates callers, and hands each connection to its [`Channel`].

mod accept;
mod route;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use synod_tcp::{Listener, Network, Stream, TcpError};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::rpc::Clients;
use super::security::Security;
use crate::base::limits::Limits;
use route::Routes;
pub(crate) use route::{Accepted, Channel};

/// How many connections may wait for a channel.
const BACKLOG: usize = 64;

/// Listens until it is dropped. Connections to a channel on which nobody listens are closed.
pub(crate) struct Endpoint {
    ports: Ports,
    tasks: JoinSet<()>,
}

/// A handle to an endpoint, for dialling and for receiving its connections. It doesn't keep the listener open.
#[derive(Clone)]
pub(crate) struct Ports {
    /// For outgoing connections.
    pub(crate) network: Arc<dyn Network>,
    pub(crate) address: SocketAddr,
    routes: Arc<Routes>,
    limits: Limits,
}

impl Endpoint {
    pub(crate) async fn bind(
        network: Arc<dyn Network>,
        listen: SocketAddr,
        security: Security,
        limits: Limits,
    ) -> Result<Self, TcpError> {
        if !security.may_listen_on(listen) {
            return Err(TcpError::PlaintextListen { listen });
        }
        if !security.fits_a_node() {
            return Err(TcpError::Option {
                field: "tls",
                reason: "must have a certificate with the role peer",
            });
        }
        let failed = |source| TcpError::Listen { listen, source };
        let listener = network.listen(listen).await.map_err(failed)?;
        let (address, mut tasks) = (listener.local_addr().map_err(failed)?, JoinSet::new());
        let (network, routes) = (security.dialling(network), Arc::new(Routes::new(security.clone())));
        tasks.spawn(accept::accept(listener, Arc::clone(&routes), limits.handshakes));
        tasks.spawn(security.watch());
        Ok(Self { ports: Ports { network, address, routes, limits }, tasks })
    }

    pub(crate) fn ports(&self) -> &Ports {
        &self.ports
    }

    /// Waits until the address is free.
    pub(crate) async fn close(mut self) {
        self.tasks.shutdown().await;
    }
}

impl Ports {
    /// The network as one protocol between peers sees it. It can listen only on the endpoint's address.
    pub(crate) fn channel(&self, channel: Channel) -> Arc<dyn Network> {
        Arc::new(Port { ports: self.clone(), channel })
    }

    /// Returns a receiver for all further RPC connections. The receiver from an earlier call gets no more.
    pub(crate) fn clients(&self) -> Clients {
        let (sender, accepted) = mpsc::channel(BACKLOG);
        self.routes.set_clients(sender);
        Clients { accepted, limits: self.limits, refusals: Arc::clone(&self.routes.refusals) }
    }
}

struct Port {
    ports: Ports,
    channel: Channel,
}

#[async_trait]
impl Network for Port {
    async fn listen(&self, _: SocketAddr) -> io::Result<Box<dyn Listener>> {
        let (sender, accepted) = mpsc::channel(BACKLOG);
        self.ports.routes.set_peers(self.channel, sender);
        Ok(Box::new(Backlog { address: self.ports.address, accepted }))
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        let mut stream = self.ports.network.connect(address).await?;
        stream.write_all(self.channel.prefix()).await?;
        Ok(stream)
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        self.ports.network.resolve(name).await
    }
}

/// A listener whose connections somebody else accepts.
pub(crate) struct Backlog {
    pub(crate) address: SocketAddr,
    pub(crate) accepted: mpsc::Receiver<Accepted>,
}

#[async_trait]
impl Listener for Backlog {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    async fn accept(&mut self) -> io::Result<Accepted> {
        match self.accepted.recv().await {
            Some(accepted) => Ok(accepted),
            None => std::future::pending().await,
        }
    }
}
