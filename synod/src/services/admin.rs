//! Changes the members and the leader of a running cluster.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use synod_tcp::Network;
use tokio::time::timeout;

use super::redundancy::survey::Redundancy;
use crate::base::message::SnapshotReport;
use crate::base::message::program::NodeDetails;
use crate::net::rpc::{
    MemberStatus, NodeStatus, Overview, Probe, Request, Response, Router, Rpc, Target, until_final,
};

/// The shortest timeout of an operation, so that a timeout of zero still allows one attempt or a few.
const MIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Operates a cluster: finds the leader, and repeats what isn't possible yet, such as replacing a node while another change is in
/// progress.
#[derive(Clone)]
pub struct Admin {
    pub(crate) cluster: Arc<dyn Rpc>,
    /// Gets the requests for a single node instead of `cluster`.
    member: Option<Arc<dyn Rpc>>,
    pub(crate) timeout: Duration,
    is_forced: bool,
}

impl Admin {
    /// For a cluster in other processes. One of these nodes, such as `10.0.0.1:7000`, must be reachable.
    pub fn connect<S: Into<String>>(nodes: impl IntoIterator<Item = S>) -> Self {
        let seeds = nodes.into_iter().map(Into::into).collect();
        Self::new(Arc::new(Router::new(Arc::new(synod_tcp::Tcp::default()), seeds, None)))
    }

    pub(crate) fn new(cluster: Arc<dyn Rpc>) -> Self {
        Self { cluster, member: None, timeout: Duration::from_secs(60), is_forced: false }
    }

    /// Returns a copy whose [`status`](Self::status) and [`details`](Self::details) ask this member. Another
    /// node relays them if the member can't be reached directly.
    #[must_use]
    pub fn at(&self, member: &MemberStatus) -> Self {
        let member = Member(Arc::clone(&self.cluster), member.clone());
        Self { member: Some(Arc::new(member)), ..self.clone() }
    }

    /// Changes how long an operation may take, at least a second. A new node needs that time to catch up. Default: a minute.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout.max(MIN_TIMEOUT);
        self
    }

    /// Lets [`remove`](Self::remove) and [`replace`](Self::replace) skip the drain and the safety check. **Groups that need the node lose their
    /// quorum or their data.**
    #[must_use]
    pub fn forced(mut self) -> Self {
        self.is_forced = true;
        self
    }

    /// Checks that you may stop these nodes together, and even wipe them: the default group and all others keep their quorum and their last good
    /// copy. Other nodes that are down count as lost. The answer reserves nothing, so let one operator work at a time.
    ///
    /// If one of three nodes has a full disk, only that node may stop. With three full disks, any one node
    /// may. With one full and one hanging disk, no node may stop until you have freed space or repaired the
    /// disk.
    ///
    /// # Errors
    /// [`AdminError::Refused`] names the groups that need the nodes now. Ask again when these are repaired.
    pub async fn can_stop(&self, nodes: &[u64]) -> Result<(), AdminError> {
        self.until_done(&Request::CanStop { nodes: nodes.to_vec() }).await.map(drop)
    }

    /// The groups that lack replicas or a quorum.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn redundancy(&self) -> Result<Redundancy, AdminError> {
        read_cbor(self.until_done(&Request::Redundancy).await?)
    }

    /// The members, and how much of the log each of them has.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn overview(&self) -> Result<Overview, AdminError> {
        match self.until_done(&Request::Overview).await? {
            Response::Overview(overview) => Ok(overview),
            response => Err(AdminError::Unavailable(format!("unexpected response: {response}"))),
        }
    }

    /// The state of one node, which need not be the leader: choose it with [`at`](Self::at), connect to it alone, or use [`Node::status`](crate::Node::status).
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn status(&self) -> Result<NodeStatus, AdminError> {
        match self.until_done(&Request::Status).await? {
            Response::Status(status) => Ok(status),
            response => Err(AdminError::Unavailable(format!("unexpected response: {response}"))),
        }
    }

    /// What the members run, as far as one node knows, and whether the snapshots of that node fail. Like [`status`](Self::status), it needs no leader.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn details(&self) -> Result<NodeDetails, AdminError> {
        read_cbor(self.until_done(&Request::Details).await?)
    }

    /// Promotes a learner.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn promote(&self, id: u64) -> Result<(), AdminError> {
        self.until_done(&Request::Promote { id }).await.map(drop)
    }

    /// Removes a node, which may have failed, and makes sure that another one votes instead. That one must have joined already. When this
    /// returns, you can shut the old node down.
    ///
    /// # Errors
    /// Like [`remove`](Self::remove).
    pub async fn replace(&self, old: u64, new: u64) -> Result<(), AdminError> {
        let forced = Request::ForceRemove { id: old, successor: Some(new) };
        self.until_done(&if self.is_forced { forced } else { Request::Replace { old, new } }).await.map(drop)
    }

    /// Removes a node. When this returns, you can shut it down. Its id is never used again.
    ///
    /// A running node is first drained of its replicas of [groups](crate::groups). If the removal then fails or times out, the node stays draining
    /// until you call [`Groups::undrain`](crate::groups::Groups::undrain).
    ///
    /// Unlike [`can_stop`](Self::can_stop), the safety check assumes that other nodes which are down will
    /// return, unless another node now has their name.
    ///
    /// # Errors
    /// [`AdminError::Refused`] names the [groups](crate::groups) that would lose their quorum or their last good copy, or a dead
    /// voter that must go first. For other errors, see `AdminError`.
    pub async fn remove(&self, id: u64) -> Result<(), AdminError> {
        let forced = Request::ForceRemove { id, successor: None };
        self.until_done(&if self.is_forced { forced } else { Request::Remove { id } }).await.map(drop)
    }

    /// Transfers leadership to the node `to`. With `None`, the voter that is best prepared takes over.
    /// It waits for a node that is still catching up or replaying its log.
    ///
    /// Whenever a leader chooses its successor, it takes a healthy voter that answers, and has applied what
    /// was committed half an election timeout ago. Among several, it takes a preferred voter, and otherwise
    /// the one with the longest log. If no voter qualifies, it hands over only to one that is healthier or
    /// has applied more than itself.
    ///
    /// # Errors
    /// [`AdminError`].
    pub async fn transfer(&self, to: Option<u64>) -> Result<(), AdminError> {
        self.until_done(&Request::Transfer { to }).await.map(drop)
    }

    /// Switches the application of an older cluster to format version 3, while it runs: CBOR, many commands in one session, and
    /// locks and registers in its log; see [`Format`](crate::service::Format). You can repeat it.
    ///
    /// # Errors
    /// [`AdminError::Refused`] names a member that is down, or whose state doesn't work with CBOR. Nothing has changed then.
    pub async fn migrate(&self) -> Result<(), AdminError> {
        for member @ MemberStatus { id, .. } in &self.overview().await?.members {
            // The member writes its whole state before it answers.
            let response =
                timeout(self.timeout, self.cluster.request_member(member, Request::CanMigrate)).await;
            let why = match response
                .map_err(|_| AdminError::Unavailable(format!("node {id} is still checking its state")))?
            {
                Response::Done(_) => continue,
                Response::Refused(why) => format!("node {id} can't migrate: {why}"),
                response => {
                    format!("node {id} is down; start or remove it ({response})")
                }
            };
            return Err(AdminError::Refused(why));
        }
        self.until_done(&Request::Migrate).await.map(drop)
    }

    /// Makes this member take a snapshot of the default group and of each other group that it hosts, and purge their logs. Its disk space comes
    /// back within seconds. A follower that lacks purged entries will need the snapshot. A group first waits for a transfer that advances.
    ///
    /// # Errors
    /// [`AdminError::Refused`] if the node is no member, or can't take one of the snapshots.
    /// [`AdminError::Unavailable`] if it is down or not done in time, or if no leader can say where it is.
    pub async fn snapshot(&self, id: u64) -> Result<SnapshotReport, AdminError> {
        let members = self.overview().await?.members;
        let member = members.iter().find(|member| member.id == id);
        let member = member.ok_or_else(|| AdminError::Refused(format!("node {id} is not a member")))?;
        match timeout(self.timeout, self.cluster.request_member(member, Request::Snapshot { node: id })).await
        {
            Ok(Response::Refused(why) | Response::Denied(why)) => {
                Err(AdminError::Refused(format!("node {id}: {why}")))
            }
            Ok(response) if response.is_temporary() => {
                Err(AdminError::Unavailable(format!("node {id}: {response}")))
            }
            Ok(response) => read_cbor(response),
            Err(_) => {
                Err(AdminError::Unavailable(format!("node {id} isn't done; repeat it with a longer timeout")))
            }
        }
    }

    /// Repeats a request until it has a final response or times out. That is safe because each operation describes a goal.
    pub(crate) async fn until_done(&self, request: &Request) -> Result<Response, AdminError> {
        let receiver = self.member.as_ref().filter(|_| request.is_for_one_node()).unwrap_or(&self.cluster);
        match until_final(&**receiver, request, self.timeout).await {
            Response::Refused(why)
            | Response::Removed(why)
            | Response::Unsupported(why)
            | Response::Denied(why) => Err(AdminError::Refused(why)),
            response if response.is_temporary() => Err(AdminError::Unavailable(response.to_string())),
            response => Ok(response),
        }
    }
}

/// See [`Remote::declare_lost`](crate::Remote::declare_lost).
pub(crate) fn declare_lost<'a>(
    network: &'a Arc<dyn Network>,
    node: &'a str,
    timeout: Duration,
) -> BoxFuture<'a, Result<(), AdminError>> {
    Box::pin(async move {
        let target = Target::parse(node).map_err(|error| AdminError::Refused(error.to_string()))?;
        let node = Admin::new(Arc::new(Starting(Arc::clone(network), target))).with_timeout(timeout);
        node.until_done(&Request::DeclareLost).await.map(drop)
    })
}

/// A node that may be starting, which a [`Router`] doesn't talk to.
struct Starting(Arc<dyn Network>, Target);

#[async_trait::async_trait]
impl Rpc for Starting {
    async fn request(&self, request: Request) -> Response {
        let response = Probe::new(&self.0, self.1.clone()).request(request).await;
        response.unwrap_or_else(|unsent| Response::NotDone(unsent.why))
    }
}

/// One member of a cluster.
struct Member(Arc<dyn Rpc>, MemberStatus);

#[async_trait::async_trait]
impl Rpc for Member {
    async fn request(&self, request: Request) -> Response {
        self.0.request_member(&self.1, request).await
    }
}

impl fmt::Debug for Admin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admin").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

pub(crate) fn read_cbor<T: DeserializeOwned>(response: Response) -> Result<T, AdminError> {
    match response {
        Response::Done(reply) => minicbor_serde::from_slice(&reply)
            .map_err(|error| AdminError::Refused(format!("the node's reply can't be read: {error}"))),
        response => Err(AdminError::Unavailable(format!("unexpected response: {response}"))),
    }
}

/// Why an operation isn't done.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// The operation didn't finish in time. Part of it may be done, and it may still complete. You can repeat it.
    #[error("not possible in time: {0}")]
    Unavailable(String),
    /// The operation isn't possible, and waiting for the timeout wouldn't help.
    #[error("{0}")]
    Refused(String),
}
