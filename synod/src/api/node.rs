//! A running node: one port and one data directory for an application and the built-in services.

mod app;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use synod_membership::configuration::{Configuration, StoreId};
use synod_node::{Handle, Service};
use synod_transport::ids::{Incarnation, LogIndex, NodeId};

use super::data_directory::DataDirectory;
use crate::base::error::{OperationError, StartError};
use crate::base::options::NodeOptions;
use crate::cluster::readiness::Readiness;
use crate::cluster::running::RunningNode;
use crate::cluster::startup;
use crate::net::rpc::NodeStatus;
use crate::replica::app::erased::AnyService;
use crate::replica::members::changes::Removal;
use crate::services::admin::Admin;
use crate::storage::record::NodeIdentity;

/// A running node of a replicated service. It is cheap to clone.
///
/// - Start it: [`builder`](Self::builder), or [`start`](Self::start) if you write a [`Service`] yourself
/// - Use the application: [`call`](Self::call), [`ask`](Self::ask), [`read`](Self::read), [`client`](Self::client)
/// - Coordinate: [`while_leader`](Self::while_leader), [`locks`](Self::locks), [`registers`](Self::registers)
/// - Change the members and the leader, from any node: [`admin`](Self::admin)
/// - The same in single steps, on the leader: [`add_learner`](Self::add_learner), [`promote`](Self::promote), [`replace`](Self::replace),
///   [`remove`](Self::remove), [`transfer`](Self::transfer)
/// - Observe: [`status`](Self::status), [`check_ready`](Self::check_ready), [`members`](Self::members), [`progress`](Self::progress)
/// - End: [`stop`](Self::stop), or drop the node, its clones, clients and handles
pub struct Node<V> {
    pub(crate) running: RunningNode,
    handle: Handle<V>,
}

impl<V> Clone for Node<V> {
    fn clone(&self) -> Self {
        Self { running: self.running.clone(), handle: self.handle.clone() }
    }
}

impl<V: Service + Send + 'static> Node<V> {
    /// The node's service must be a `V`.
    pub(super) fn new(running: RunningNode) -> Self {
        Self { handle: running.group.handle.project(AnyService::downcast), running }
    }

    /// Starts a node with the state of its directory, and waits until the service is restored from the latest snapshot. Call it inside a tokio runtime.
    ///
    /// # Errors
    /// See [`StartError`]. Nothing keeps running then.
    pub async fn start(
        directory: DataDirectory,
        service: V,
        options: NodeOptions,
    ) -> Result<Self, StartError> {
        startup::bare(directory.into_directory(), AnyService::new(service), options).await.map(Self::new)
    }

    /// Sends commands and questions to the service.
    pub fn handle(&self) -> &Handle<V> {
        &self.handle
    }

    /// Which node this is.
    pub fn identity(&self) -> NodeIdentity {
        self.running.group.identity
    }

    /// Where other nodes and clients reach this one.
    pub fn address(&self) -> SocketAddr {
        self.running.group.address
    }

    /// How many times this node has been started.
    pub fn incarnation(&self) -> Incarnation {
        self.running.group.incarnation
    }

    /// The members, as far as this node knows. A node that has just joined knows only itself.
    ///
    /// If a member's host maps its own name to loopback, the member is listed at the address at which this node is connected to it. This node
    /// itself, and members that it doesn't reach, keep the address that they have resolved.
    pub fn members(&self) -> Configuration {
        let changes = &self.running.group.changes;
        changes.members().map_addresses(|id, logged| {
            let located = changes.locate(id).filter(|_| logged.ip().to_canonical().is_loopback());
            located.map_or(logged, |(address, _)| address)
        })
    }

    /// Whether this node has finished joining: it has the data, has replaced its former self, and votes if it wants to.
    pub fn is_joined(&self) -> bool {
        *self.running.group.is_joined.borrow()
    }

    /// Checks that this node should get requests, as `/readyz` does. It must have [joined](Self::is_joined), not be stopping, and complete a
    /// linearizable read within a second. It must also have started its replicas of the [groups](crate::groups). A node with a new disk waits
    /// until all groups that can be repaired have their replicas again.
    ///
    /// A node with a stalled replica isn't ready. Outside the default group, a stall counts only while the
    /// group has a voter on a node without any stalled replica, and not while a wrong state is being rebuilt.
    /// So those groups never take all nodes out of a load balancer.
    ///
    /// # Errors
    /// The reason why it isn't ready, for an operator.
    pub async fn check_ready(&self) -> Result<(), String> {
        Readiness::new(&self.running).check().await.map_err(|why| why.to_string())
    }

    /// Waits until this node knows members that fulfil a condition, or has stopped.
    pub async fn wait_for_members(&self, is_met: impl Fn(&Configuration) -> bool) {
        let mut view = self.running.group.changes.replica.view.clone();
        loop {
            // The condition may use this node, so it must not run while the view is borrowed.
            let members = view.borrow_and_update().members.1.clone();
            // An error means that the node has stopped.
            if is_met(&members) || view.changed().await.is_err() {
                return;
            }
        }
    }

    /// On a leader: up to which index the log of each member is known to match. Empty on other nodes.
    pub fn progress(&self) -> BTreeMap<NodeId, LogIndex> {
        self.running.group.changes.progress()
    }

    /// Adds a new node as a learner, which receives the log but doesn't vote. Give the result to [`DataDirectory::join`] on that node,
    /// and start it there. `store` is that directory's [`DataDirectory::store`]. If you ask again for the
    /// same directory, the answer is the same, and the address can be a new one.
    ///
    /// # Errors
    /// [`OperationError`].
    pub async fn add_learner(
        &self,
        store: StoreId,
        address: SocketAddr,
    ) -> Result<NodeIdentity, OperationError> {
        Ok(NodeIdentity {
            id: self.running.group.changes.add_learner(store, address).await?,
            ..self.identity()
        })
    }

    /// Tells the cluster the current address of a node, which has moved. `store` is [`DataDirectory::store`] on that node. If most nodes have
    /// moved and there is no leader, tell every node.
    ///
    /// # Errors
    /// [`OperationError::Removed`] if that node isn't a member any more, and others.
    pub async fn relocate(&self, id: u64, store: StoreId, address: SocketAddr) -> Result<(), OperationError> {
        self.running.group.changes.relocate(NodeId::new(id), store, address).await
    }

    /// Promotes a learner, once it has caught up. A stalled learner can be promoted too.
    ///
    /// # Errors
    /// [`OperationError`]. The error is temporary while the learner is still catching up.
    pub async fn promote(&self, id: u64) -> Result<(), OperationError> {
        self.running.group.changes.promote(NodeId::new(id)).await
    }

    /// Removes a member. When this returns, you can shut that node down for good. Its id is never used again.
    ///
    /// # Errors
    /// [`OperationError`]. A leader that is asked to remove itself hands over, and the next one has to be asked again.
    pub async fn remove(&self, id: u64) -> Result<(), OperationError> {
        self.running.group.changes.remove(NodeId::new(id), Removal::Requested).await
    }

    /// Gives the vote of a node, which may have failed, to a learner that has caught up, and removes the old node.
    ///
    /// # Errors
    /// Like [`promote`](Self::promote) and [`remove`](Self::remove).
    pub async fn replace(&self, old: u64, new: u64) -> Result<(), OperationError> {
        self.running.group.changes.replace(NodeId::new(old), NodeId::new(new), Removal::Requested).await
    }

    /// Transfers the leadership to the node `to`, or with `None` to the one that is best prepared. Does nothing if that node leads already.
    ///
    /// # Errors
    /// [`OperationError`].
    pub async fn transfer(&self, to: Option<u64>) -> Result<(), OperationError> {
        self.running.group.changes.transfer(to.map(NodeId::new)).await
    }

    /// What this node knows about itself.
    pub fn status(&self) -> NodeStatus {
        self.running.group.node_status()
    }

    /// Changes the members and the leader of the whole cluster, from any node.
    pub fn admin(&self) -> Admin {
        Admin::new(Arc::clone(&self.running.link.rpc))
    }

    /// Runs `work` whenever this node becomes the leader, and drops it when the node no longer leads. Returns the output once the work has
    /// ended by itself, or `None` if the node has stopped.
    ///
    /// A deposed leader may take an election timeout to notice, or longer if it is paused. If two instances of the work must never
    /// overlap, use a [lock](Self::locks) and fenced commands.
    pub async fn while_leader<F: Future>(&self, mut work: impl FnMut() -> F) -> Option<F::Output> {
        loop {
            let term = self.running.group.elected().await?;
            if let Some(output) = self.running.group.during(term, work()).await {
                return Some(output);
            }
        }
    }

    /// Finishes releasing the locks that were dropped. Then refuses new requests, answers the open ones for up to five seconds, hands over the leadership of every group that this node leads,
    /// and stops. The data directory and the port are free afterwards.
    ///
    /// Locks that weren't dropped expire. The clients from [`client`](Self::client) and
    /// [`locks`](Self::locks) stop working with their node, while those of a [`Remote`](crate::Remote)
    /// continue on another one.
    pub async fn stop(&self) {
        self.running.stop().await;
    }

    /// Waits until the node has stopped. Returns the reason, unless it was asked to stop.
    pub async fn stopped(&self) -> Option<String> {
        self.running.lifecycle.stopped().await;
        self.running.group.failure()
    }
}

impl<V> fmt::Debug for Node<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("identity", &self.running.group.identity)
            .field("handle", &self.handle)
            .finish_non_exhaustive()
    }
}
