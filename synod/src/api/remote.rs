//! A cluster in other processes.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use synod_service::{App, Client};
use synod_tcp::{Network, Tcp};

use crate::base::environment::Environment;
use crate::locks::Locks;
use crate::net::memory::environment_of;
use crate::net::rpc::{Link, Router};
use crate::services::admin::{Admin, AdminError, declare_lost};
use crate::services::groups::client::Groups;
use crate::services::registers::RegisterClient;

/// A cluster in other processes. It offers the same clients as a [`Node`](crate::Node), and all of them share one connection to each node.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// # #[derive(Clone, Default, serde::Serialize, serde::Deserialize)] struct Queue;
/// # impl synod::App for Queue { type Command = String; type Reply = (); fn apply(&mut self, _: String, _: u64) {} }
/// let cluster = synod::Remote::connect(["127.0.0.1:7001", "127.0.0.1:7002"]);
/// let lock = cluster.locks().lock("importer").await?;
/// cluster.client::<Queue>().call_fenced(&lock, &"a job".to_owned()).await?;
/// # Ok(()) }
/// ```
///
/// A client gives up a connection after 1 to 1.25 s without a byte, whatever the election timeout is, and so
/// does a follower that forwards requests. It logs a warning, and retries on a new connection. A paused node
/// causes the same warning.
#[derive(Clone)]
pub struct Remote {
    link: Link,
    network: Arc<dyn Network>,
}

impl Remote {
    /// Creates a client for the cluster of these nodes, such as `db-0.db:7000`. Each item may be a list with commas or spaces. The client connects at
    /// its first request. At least one of the nodes must be reachable then, and the client learns the other members from it.
    /// That node also relays the connections to members that the client can't reach.
    ///
    /// Before its first request, the client contacts all of these nodes. The request fails if those that
    /// answer belong to different clusters.
    pub fn connect(nodes: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::connect_on(Tcp::default(), nodes)
    }

    /// Like [`connect`](Self::connect), for nodes with another [network](crate::NodeBuilder::network).
    pub fn connect_on(network: impl Network, nodes: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::new(environment_of(&network), Arc::new(network), nodes)
    }

    /// Like [`connect`](Self::connect), with mutual TLS. The role in the certificate decides what this client may do: see `docs/security.md`.
    ///
    /// If all nodes that the client knows have refused its credentials, a call fails at once instead of
    /// waiting for its timeout. With a default role, the client accepts a node whose certificate has a valid
    /// chain, the usage `serverAuth` or no extended key usage at all, and either no role or the role `peer`.
    #[cfg(feature = "tls")]
    pub fn connect_tls(tls: synod_tcp::Tls, nodes: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let security = crate::net::security::Security { tls: Some(tls), ..Default::default() };
        Self::new(Environment::default(), security.dialling(Arc::new(Tcp::default())), nodes)
    }

    pub(super) fn new(
        environment: Environment,
        network: Arc<dyn Network>,
        nodes: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        let router = Router::new(Arc::clone(&network), nodes.into_iter().map(Into::into).collect(), None);
        Self { link: Link::new(Arc::new(router), environment), network }
    }

    /// Commands, queries and watches.
    pub fn client<A: App>(&self) -> Client<A> {
        Client::on(Arc::clone(&self.link.session))
    }

    /// Locks, leader election and leased ids.
    pub fn locks(&self) -> Locks {
        Locks::through(&self.link)
    }

    /// Small shared values: those of a node with an application, or those of a cluster of `Registers`.
    pub fn registers(&self) -> RegisterClient {
        RegisterClient::through(&self.link)
    }

    /// The groups besides the default one.
    pub fn groups(&self) -> Groups {
        Groups::through(&self.link)
    }

    /// The members and the leader.
    pub fn admin(&self) -> Admin {
        Admin::new(Arc::clone(&self.link.rpc))
    }

    /// Tells the starting node at this `host:port` that the cluster for which it waits is lost for good, so that it starts. Nodes of that
    /// cluster stop if they return, and **their later writes are lost**. This needs the role `admin`.
    ///
    /// # Errors
    /// [`AdminError::Refused`] if the node hears that cluster work, or is running already. [`AdminError::Unavailable`] if the node
    /// doesn't answer within the timeout, or waits for no cluster.
    pub async fn declare_lost(&self, node: &str, timeout: Duration) -> Result<(), AdminError> {
        declare_lost(&self.network, node, timeout).await
    }
}

impl fmt::Debug for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Remote").finish_non_exhaustive()
    }
}

/// Short for `Remote::connect(nodes).client()`.
pub fn connect<A: App>(nodes: impl IntoIterator<Item = impl Into<String>>) -> Client<A> {
    Remote::connect(nodes).client()
}
