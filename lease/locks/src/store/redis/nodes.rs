//! Finds the server that has the hash of the locks. In a Redis Cluster, that is the owner of one slot. See "Redis cluster specification".

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Client, ConnectionAddr};

use super::errors::failure;
use crate::error::LockError;
use crate::store::connection::Reconnecting;
use crate::store::interface::in_time;

pub(super) struct Nodes {
    /// Has the address in the URL, and the credentials and certificates for all nodes.
    seed: Client,
    key: String,
    known: Mutex<Known>,
}

struct Known {
    owner: Arc<Node>,
    /// The node to which the slot is moving.
    importer: Option<Arc<Node>>,
    /// The node to ask next, after a call to the owner has had no answer. It knows whether there was a failover.
    detour: Option<Arc<Node>>,
    /// The nodes to ask if the owner doesn't answer. Empty for a single server.
    others: VecDeque<ConnectionAddr>,
    /// Whether `others` came from the current owner.
    is_listed: bool,
}

pub(super) struct Node {
    address: ConnectionAddr,
    pub(super) connection: Reconnecting<MultiplexedConnection>,
}

/// A call to the owner, or a detour. Calls without an answer alternate between the two, so a slow owner keeps its connection.
pub(super) struct Visit<'a> {
    nodes: &'a Nodes,
    pub(super) node: Arc<Node>,
    pub(super) is_answered: bool,
}

impl Nodes {
    pub(super) fn new(seed: Client, key: String) -> Self {
        let owner = Node::at(&seed, &key, seed.get_connection_info().addr().clone());
        let known = Known { owner, importer: None, detour: None, others: VecDeque::new(), is_listed: false };
        Self { seed, key, known: Mutex::new(known) }
    }

    pub(super) fn visit_owner(&self) -> Visit<'_> {
        let known = self.known();
        Visit {
            nodes: self,
            node: Arc::clone(known.detour.as_ref().unwrap_or(&known.owner)),
            is_answered: false,
        }
    }

    /// Follows `MOVED`.
    pub(super) fn moved(&self, from: &Node, to: &str) -> Result<(), LockError> {
        let mut known = self.known();
        known.detour = None;
        let address = from.parse(to)?;
        if known.owner.address != address {
            let importer = known.importer.take().filter(|node| node.address == address);
            let former = known.owner.address.clone();
            known.owner = importer.unwrap_or_else(|| Node::at(&self.seed, &self.key, address));
            known.is_listed = false;
            if !known.others.contains(&former) {
                known.others.push_back(former);
            }
        }
        Ok(())
    }

    /// Follows `ASK`, which holds for one command.
    pub(super) fn importer(&self, from: &Node, to: &str) -> Result<Arc<Node>, LockError> {
        let (address, mut known) = (from.parse(to)?, self.known());
        known.importer.take_if(|node| node.address != address);
        Ok(Arc::clone(known.importer.get_or_insert_with(|| Node::at(&self.seed, &self.key, address))))
    }

    /// Asks the owner for the nodes of its cluster, once.
    pub(super) async fn list(&self) -> Result<(), LockError> {
        let Some(owner) =
            Some(self.known()).filter(|known| !known.is_listed).map(|known| Arc::clone(&known.owner))
        else {
            return Ok(());
        };
        let call = owner.connection.call().await?;
        let lines =
            redis::cmd("CLUSTER").arg("NODES").query_async::<String>(&mut call.client().clone()).await;
        let lines = lines.map_err(|error| failure(&error, &self.key))?;
        call.succeeded();
        let mut others = VecDeque::from([self.seed.get_connection_info().addr().clone()]);
        for endpoint in lines.lines().filter_map(endpoint) {
            others.extend(owner.parse(&endpoint).ok().filter(|address| !others.contains(address)));
        }
        let mut known = self.known();
        (known.others, known.is_listed) = (others, true);
        Ok(())
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Visit<'_> {
    fn drop(&mut self) {
        let (nodes, mut known) = (self.nodes, self.nodes.known());
        if let Some(detour) = known.detour.take_if(|detour| Arc::ptr_eq(detour, &self.node)) {
            // It hasn't sent us on, so it has the slot.
            if self.is_answered {
                (known.owner, known.is_listed) = (detour, false);
            }
        } else if !self.is_answered && known.detour.is_none() && Arc::ptr_eq(&known.owner, &self.node) {
            let Some(at) = known.others.iter().position(|address| *address != self.node.address) else {
                return;
            };
            known.others.rotate_left(at + 1);
            known.detour = known.others.back().map(|next| Node::at(&nodes.seed, &nodes.key, next.clone()));
        }
    }
}

impl Node {
    fn at(seed: &Client, key: &str, address: ConnectionAddr) -> Arc<Self> {
        let target = (seed.clone(), key.to_owned(), address.clone());
        let connection = Reconnecting::new(Box::new(move || {
            let (seed, key, address) = target.clone();
            Box::pin(in_time(
                async move { connect(seed, address).await.map_err(|error| failure(&error, &key)) },
            ))
        }));
        Arc::new(Self { address, connection })
    }

    /// The address of another node, as this one names it. An empty host stands for its own.
    fn parse(&self, endpoint: &str) -> Result<ConnectionAddr, LockError> {
        let invalid = || {
            LockError::Unusable(format!(
                "Redis Cluster redirects to {endpoint:?}, which this client can't reach"
            ))
        };
        let (named, number) = endpoint.rsplit_once(':').ok_or_else(invalid)?;
        let mut address = self.address.clone();
        let (ConnectionAddr::Tcp(host, port) | ConnectionAddr::TcpTls { host, port, .. }) = &mut address
        else {
            return Err(invalid());
        };
        *port = number.parse().map_err(|_| invalid())?;
        if !named.is_empty() {
            named.trim_matches(['[', ']']).clone_into(host);
        }
        Ok(address)
    }
}

/// The address in a line of `CLUSTER NODES`, whose second field is `ip:port@bus,hostname`. A certificate names the host, if there is a name.
fn endpoint(line: &str) -> Option<String> {
    let (address, rest) = line.split(' ').nth(1)?.split_once('@')?;
    let (ip, port) = address.rsplit_once(':').filter(|(_, port)| *port != "0")?;
    Some(format!("{}:{port}", rest.split(',').nth(1).filter(|name| !name.is_empty()).unwrap_or(ip)))
}

async fn connect(seed: Client, address: ConnectionAddr) -> redis::RedisResult<MultiplexedConnection> {
    let client = Client::open(seed.get_connection_info().clone().set_addr(address))?;
    // Each call has a timeout of its own.
    let config = AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    client.get_multiplexed_async_connection_with_config(&config).await
}
