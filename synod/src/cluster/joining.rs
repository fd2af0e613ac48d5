//! How a node becomes a member, and stays one.
//!
//! | Step | Stored before it | If the node restarts there |
//! |---|---|---|
//! | ask to be added as a learner | the seeds | It asks again. The data directory's id makes that idempotent |
//! | catch up | the node's id | It asks again, so a node that was removed meanwhile gets a new id. Without a response, it keeps the old one |
//! | replace its predecessors, ask for a vote | that it has caught up | It continues in the background |
//!
//! A *predecessor* is an older member with this node's name or address, usually the same node before it lost its data.
//! If that data returns, the predecessor takes its vote back from the *stand-in*, and removes it unless groups need it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use synod_membership::configuration::{Configuration, Seat};
use synod_tcp::Network;
use synod_transport::ids::{ClusterId, NodeId};
use tokio::time::{Instant, sleep, timeout};

use super::progress::Progress;
use crate::base::error::StartError;
use crate::base::retry::{DEFAULT_TIMEOUT, Retry};
use crate::net::rpc::{Request, Response, Router, Rpc as _, until_final};
use crate::replica::group::DefaultReplica;
use crate::replica::group::launch::BoundNode;
use crate::replica::members::probe;
use crate::storage::directory::Directory;
use crate::storage::record::{Joining, NodeIdentity, SharedRecord};

/// After this many election timeouts without a leader, a node asks whether it was removed. The others don't always tell it.
const LONELY_TIMEOUTS: u32 = 5;

/// How long a node that has an id asks whether that is still valid, before it starts with it.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(3);

/// For how long a new node bears seeds of different clusters. After a restore, an old node stops once it has seen that this one is empty.
const CONFLICT_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks a cluster to add this node as a learner.
pub(super) struct Joiner {
    cluster: Arc<Router>,
    joining: Joining,
    progress: Progress,
}

impl Joiner {
    pub(crate) fn new(
        network: Arc<dyn Network>,
        joining: Joining,
        earlier: Option<NodeIdentity>,
        progress: Progress,
    ) -> Self {
        let cluster = Router::new(network, joining.seeds.clone(), earlier.map(|identity| identity.cluster));
        Self { cluster: Arc::new(cluster), joining, progress }
    }

    pub(super) fn cluster(&self) -> Arc<Router> {
        Arc::clone(&self.cluster)
    }

    /// Waits until the node is a learner.
    pub(crate) async fn join(
        &self,
        mut directory: Directory,
        bound: &BoundNode,
    ) -> Result<Directory, StartError> {
        let environment = &bound.environment;
        self.progress.report(&format!("asking {} to let it join", self.joining.seeds.join(", ")));
        let request = Request::Join { store: directory.record.store().0, address: bound.address };
        let response = if directory.record.node_identity.is_some() {
            // After a timeout, start with the stored id. This node may already be a voter, without which no leader can be elected.
            let Ok(response) = timeout(REJOIN_TIMEOUT, self.insist(&request, || false)).await else {
                return Ok(directory);
            };
            response?
        } else {
            // Nothing is stored before a cluster has answered, so that a wrong address has no consequences.
            let read = move || directory.record.name_cluster(None).map(|name| (directory, name));
            let former_name;
            (directory, former_name) = environment.blocking(read).await?;
            let name = self.find(bound, former_name.as_ref()).await?;
            let joining = self.joining.clone();
            let prepare = move || {
                directory.prepare_join()?;
                directory.record.name_cluster(name)?;
                directory.record.set_joining(Some(&joining))?;
                Ok::<_, StartError>(directory)
            };
            directory = environment.blocking(prepare).await?;
            // Until the node has an id, it belongs to no cluster. So it follows its seeds into a recovered or restored one.
            loop {
                match self.insist(&request, || self.cluster.forget_outdated_cluster()).await? {
                    response if response.is_temporary() => {
                        drop(self.find(bound, former_name.as_ref()).await?);
                    }
                    response => break response,
                }
            }
        };
        let Response::Joined { cluster, id } = response else {
            return Err(StartError::Refused(format!("unexpected response: {response}")));
        };
        let identity = NodeIdentity { cluster: ClusterId(cluster), id: NodeId::new(id) };
        let stored =
            environment.blocking(move || directory.set_node_identity(identity).map(|()| directory)).await;
        if stored.is_err() {
            self.withdraw(identity.id).await;
        }
        stored
    }

    /// Leaves the cluster after the start has failed. The next start joins again.
    pub(super) async fn withdraw(&self, id: NodeId) {
        let response = until_final(&*self.cluster, &Request::Remove { id: id.get() }, DEFAULT_TIMEOUT).await;
        if !matches!(response, Response::Done(_)) {
            tracing::warn!(
                "this node is still learner {id} of the cluster; start it again, or remove it: {response}"
            );
        }
    }

    /// Waits until a cluster answers, and checks that this node fits it. Returns the cluster's name. A repaired node may
    /// return under its `former_name`, whatever its options say now.
    async fn find(
        &self,
        bound: &BoundNode,
        former_name: Option<&String>,
    ) -> Result<Option<String>, StartError> {
        let mut retry = Retry::forever();
        loop {
            while self
                .insist(&Request::Status, || self.cluster.forget_outdated_cluster())
                .await?
                .is_temporary()
            {}
            self.cluster.cluster().map_or(Ok(()), |cluster| bound.check_cluster(cluster))?;
            let ask = async |node| self.cluster.request_to(&node, Request::DESCRIBE).await;
            let mut answers = FuturesUnordered::from_iter(self.cluster.all().into_iter().map(ask));
            while let Some(answer) = answers.next().await {
                match answer {
                    Response::Description(it) if it.id.is_some() => {
                        it.release_conflict().map_or(Ok(()), |why| Err(StartError::Refused(why)))?;
                        return match it.name_conflict(bound.options.cluster_name.as_deref()) {
                            Some(why) if it.cluster_name.as_ref() != former_name => {
                                Err(StartError::Refused(format!("its peer {why}")))
                            }
                            _ => Ok(it.cluster_name),
                        };
                    }
                    // The join itself will report a lack of permission.
                    Response::Denied(_) => return Ok(None),
                    _ => {}
                }
            }
            retry.pause().await;
        }
    }

    /// Repeats a request until its response is final, or `gives_up` returns true.
    async fn insist(&self, request: &Request, gives_up: impl Fn() -> bool) -> Result<Response, StartError> {
        let (mut retry, mut warned, mut conflict) = (Retry::forever(), Vec::new(), None);
        loop {
            match self.cluster.request(request.clone()).await {
                Response::Refused(_)
                    if !self.cluster.has_met()
                        && conflict.get_or_insert_with(Instant::now).elapsed() < CONFLICT_TIMEOUT => {}
                Response::Refused(why) | Response::Unsupported(why) | Response::Denied(why) => {
                    return Err(StartError::Refused(why));
                }
                // Retry: this node was removed while its address was being changed, and will get a new id.
                Response::Removed(_) => {}
                response if !response.is_temporary() || gives_up() => return Ok(response),
                response => {
                    let step = format!("can't join the cluster yet: {response}");
                    self.progress.report(&step);
                    if warned.len() < 16 && !warned.contains(&response) {
                        tracing::warn!("{step}");
                        warned.push(response);
                    }
                }
            }
            retry.pause().await;
        }
    }
}

/// The background task that keeps a node a member: it announces the node's address, finishes the join, and notices a removal.
pub(super) struct JoinTask {
    pub(crate) group: Arc<DefaultReplica>,
    /// Has the seeds, in case all members that this node knows have moved.
    pub(crate) router: Router,
    pub(crate) wants_vote: bool,
    /// Where the join is recorded, until it is finished.
    pub(super) unfinished: Option<SharedRecord>,
    /// The node ids that this node had before a repair. It may have had another address then.
    pub(crate) former: Vec<NodeId>,
    /// The autopilot replaces dead voters itself.
    pub(super) has_autopilot: bool,
}

impl JoinTask {
    /// Tells the cluster where this node is now, and finishes its join. Returns if the node has stopped, or stops it if it was removed.
    pub(crate) async fn keep(mut self) {
        let group = Arc::clone(&self.group);
        if self.unfinished.is_some() {
            // Learn the members' host names first, because a predecessor may be recognizable only by its name.
            probe::round(&group, &self.router).await;
        }
        // Whether the cluster has confirmed this node's membership and address. The local log may be outdated.
        let mut is_confirmed = false;
        let (mut probed, mut stand_in, mut has_warned) = (None, None, false);
        loop {
            let mut pause = group.election_timeout / 2;
            // While joining, wait for the commit. The next leader may undo an uncommitted promotion of this node or removal of its predecessor.
            let is_final = self.unfinished.is_none() || self.await_commit(pause).await;
            let (version, members) = (group.changes.version(), group.members());
            let me = members.get(group.identity.id);
            // If an operator demotes this node later, it doesn't ask again.
            self.wants_vote &= !is_final || me.is_none_or(|me| me.seat == Seat::Learner);
            is_confirmed &= is_final && me.is_some_and(|me| me.address == group.address);
            stand_in = self
                .stand_in(&members)
                .or(stand_in)
                .filter(|it| group.changes.stand_ins(&members, group.identity.id).contains(it));
            let Some(request) = self.next_request(&members, is_confirmed, stand_in) else {
                // Probe for missing host names. If the removal of a predecessor was undone, this node has forgotten that member's name.
                let lacks_name = members.iter().any(|(_, it)| !group.changes.names.knows(it.store));
                if self.unfinished.is_some() && lacks_name && probed.replace(version) != Some(version) {
                    probe::round(&group, &self.router).await;
                    continue;
                }
                self.finish_join().await;
                let Some(()) = self.until_lonely().await else { return };
                is_confirmed = false;
                continue;
            };
            if self.would_weaken_quorum(&request, &members) {
                group.is_joined.send_replace(true);
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!("this node stays a learner until its disk has room");
                }
                if timeout(pause, group.changes.changed(version)).await == Ok(None) {
                    return;
                }
                continue;
            }
            match self.ask_everyone(&request).await {
                Response::Done(_) if !is_confirmed && me.is_some_and(|me| me.address == group.address) => {
                    is_confirmed = true;
                    continue;
                }
                Response::Removed(why) => {
                    tracing::error!("{why}");
                    return group.end(why).await;
                }
                // Count as joined anyway. The predecessor may have the only copy of a group, and that must not keep this node from serving.
                Response::Refused(why) if matches!(request, Request::Remove { .. }) => {
                    group.is_joined.send_replace(true);
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!("this node's former self stays a member for now: {why}");
                    }
                    pause = group.election_timeout * LONELY_TIMEOUTS;
                }
                response => tracing::debug!("asked the cluster for {request:?}: {response}"),
            }
            if timeout(pause, group.changes.changed(version)).await == Ok(None) {
                return;
            }
        }
    }

    /// A further voter can enlarge the quorum, which one with a full disk doesn't help to reach.
    fn would_weaken_quorum(&self, request: &Request, members: &Configuration) -> bool {
        let (group, id) = (&self.group, self.group.identity.id);
        matches!(request, Request::Promote { .. })
            && group.space.is_full(group.store.0)
            && group.changes.predecessors(members, id).is_empty()
            && group.changes.stand_ins(members, id).is_empty()
    }

    /// Whether this node learns in time that its latest configuration is committed.
    async fn await_commit(&self, limit: Duration) -> bool {
        let (changes, mut status) = (&self.group.changes, self.group.status.clone());
        let committed = status.wait_for(|it| it.commit_index >= changes.version().index);
        matches!(timeout(limit, committed).await, Ok(Ok(_)))
    }

    fn next_request(
        &self,
        members: &Configuration,
        is_confirmed: bool,
        stand_in: Option<NodeId>,
    ) -> Option<Request> {
        let id = self.group.identity.id;
        let announce = Request::Move { id: id.get(), store: self.group.store.0, address: self.group.address };
        if !is_confirmed {
            return Some(announce);
        }
        let former = || self.former.iter().copied().filter(|old| *old != id && members.get(*old).is_some());
        if self.wants_vote {
            let replace = |old: NodeId| Request::Replace { old: old.get(), new: id.get() };
            return Some(
                former().find(|old| members.votes(*old)).map_or(Request::Promote { id: id.get() }, replace),
            );
        }
        match stand_in {
            Some(_) if !members.votes(id) => return Some(Request::Promote { id: id.get() }),
            Some(other) if !members.votes(other) => return Some(Request::Remove { id: other.get() }),
            _ => {}
        }
        let is_ghost =
            |other: &NodeId| self.unfinished.is_some() && !(self.has_autopilot && members.votes(*other));
        let ghost =
            self.group.changes.predecessors(members, id).into_iter().chain(former()).find(is_ghost)?;
        // Remove the predecessor only after a connection to it has failed. Until then, it may be alive and merely slow.
        Some(
            self.group
                .changes
                .peers
                .last_error(ghost)
                .map_or(announce, |_| Request::Remove { id: ghost.get() }),
        )
    }

    /// The stand-in that has this node's vote, once a connection to it has failed.
    fn stand_in(&self, members: &Configuration) -> Option<NodeId> {
        self.group
            .voting_stand_in(members)
            .filter(|it| !self.has_autopilot && self.group.changes.peers.last_error(*it).is_some())
    }

    /// Tries the request on this node, and then on the others. Without a leader, every node gets it, because they may have lost each other's addresses.
    async fn ask_everyone(&self, request: &Request) -> Response {
        let own = self.group.request(request.clone()).await;
        if !own.is_temporary() {
            return own;
        }
        self.router.set_members(self.group.others());
        self.router.request_everywhere(request).await
    }

    async fn finish_join(&mut self) {
        let Some(record) = self.unfinished.take() else { return };
        if let Err(error) = record.with(|record| record.set_joining(None)).await {
            tracing::warn!(%error, "cannot record that the join is finished; the next start will check it again");
        }
        tracing::info!("joined the cluster as node {}", self.group.identity.id);
        self.group.is_joined.send_replace(true);
    }

    /// Waits until this node hasn't heard from a leader for long, is listed at another address, or has a stand-in. `None` if it has stopped.
    async fn until_lonely(&self) -> Option<()> {
        let (mut quiet, mut frames) = (0, 0);
        while quiet < LONELY_TIMEOUTS {
            self.group.ticks.next(self.group.election_timeout).await;
            // Return, so that the address is announced again. A copy of this node may have registered its own before it was refused.
            if self
                .group
                .members()
                .get(self.group.identity.id)
                .is_some_and(|me| me.address != self.group.address)
            {
                return Some(());
            }
            if self.stand_in(&self.group.members()).is_some() {
                return Some(());
            }
            let status = self.group.status.borrow();
            // Also require incoming frames: a learner starts no elections, so it keeps naming its leader however long that is silent.
            let has_heard = std::mem::replace(&mut frames, status.counters.frames_in) != frames;
            let has_leader = status.leader.is_some_and(|leader| leader == status.id || has_heard);
            quiet = if has_leader { 0 } else { quiet + 1 };
            if status.stopped {
                return None;
            }
        }
        Some(())
    }
}

/// Does what the autopilot suggests, until the node stops.
pub(crate) async fn follow_advice(group: Arc<DefaultReplica>) {
    while let Some(done) = group.changes.follow_advice().await {
        match done {
            Ok(()) => tracing::info!("changed the members"),
            Err(error) => tracing::debug!("can't change the members yet: {error}"),
        }
        sleep(group.election_timeout / 2).await;
    }
}
