//! One running instance of a protocol with its service, and its responses to requests.

pub(crate) mod launch;
pub(crate) mod lifecycle;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use synod_membership::configuration::{ChangeError, Configuration, Member, StoreId};
use synod_node::{Consistency, Handle, Status};
use synod_transport::ids::{Incarnation, NodeId};
use tokio::sync::watch;

use super::app::erased::AnyService;
use super::app::queries::QueryPlaces;
use super::app::requests::Serve;
use super::app::versions::Versions;
use super::health::LocalHealth;
use super::members::changes::{Changes, Removal};
use super::rivalry::state::Rivalry;
use super::upkeep::shrinking::Shrinker;
use super::upkeep::space::Space;
use crate::base::error::OperationError;
use crate::base::message::SnapshotReport;
use crate::base::message::health::{Cause, DEFAULT_GROUP, NodeHealth};
use crate::base::message::program::{Candidacy, NodeDetails};
use crate::base::ticks::Ticks;
use crate::net::rpc::{
    Description, InitialCluster, MemberStatus, NodeStatus, Overview, Request, Response, Rpc, Stage, Target,
};
use crate::storage::record::NodeIdentity;
use crate::storage::sources::Source;

const SLOW_DISK: &str =
    "a replica has given up the leadership, because the disk is much slower than those of a quorum";

/// This node's running replica of the default group. The node stops when this and all clones of its handle are dropped.
pub(crate) struct DefaultReplica {
    pub(crate) handle: Handle<AnyService>,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) changes: Changes,
    pub(crate) identity: NodeIdentity,
    pub(crate) incarnation: Incarnation,
    pub(crate) store: StoreId,
    /// Where others reach this node.
    pub(crate) address: SocketAddr,
    pub(crate) election_timeout: Duration,
    pub(crate) ticks: Ticks,
    /// Whether this node asks for a promotion after it has joined.
    pub(crate) asks_for_vote: bool,
    /// False until a join is finished.
    pub(crate) is_joined: watch::Sender<bool>,
    /// Why a service keeps the node from being ready.
    pub(crate) unready: watch::Sender<Option<String>>,
    /// Why the replica of another group on this node applies no commands.
    pub(crate) other_stall: watch::Sender<Option<String>>,
    /// Why the replica of another group on this node has stopped until the node restarts.
    pub(crate) other_failure: watch::Sender<Option<String>>,
    /// Set if the cluster was bootstrapped from a list of peers.
    pub(crate) initial_cluster: Option<InitialCluster>,
    pub(crate) security: crate::net::security::Security,
    pub(crate) space: Arc<Space>,
    pub(crate) queries: QueryPlaces,
    pub(crate) shrinker: Shrinker,
    pub(crate) versions: Versions,
    /// Set when another group has written to this node's disk. That advances the node's progress, so that peers recognise an earlier disk image as old.
    pub(crate) other_writes: Arc<AtomicBool>,
    /// The peers that this node was given for `bootstrap`.
    pub(super) list: Vec<String>,
    pub(super) cluster_name: Option<String>,
    pub(crate) rivalry: Rivalry,
    /// Set while the advertised IP address doesn't lead to this node.
    pub(super) stale_address: watch::Sender<Option<String>>,
    /// Why the node was told to stop.
    pub(crate) reason: Arc<OnceLock<String>>,
}

impl DefaultReplica {
    /// The term in which this node leads, if it does.
    pub(crate) fn leading_term(status: &Status) -> Option<u64> {
        (status.leader == Some(status.id) && !status.stopped).then_some(status.term.get())
    }

    /// Waits until this node leads, and returns the term. `None` if it has stopped.
    pub(crate) async fn elected(&self) -> Option<u64> {
        let mut status = self.status.clone();
        let status = status.wait_for(|it| it.stopped || Self::leading_term(it).is_some()).await.ok()?;
        Self::leading_term(&status)
    }

    /// Does some work, but only as long as this node leads in this term.
    pub(crate) async fn during<F: Future>(&self, term: u64, work: F) -> Option<F::Output> {
        let mut status = self.status.clone();
        tokio::select! {
            biased;
            () = async { drop(status.wait_for(|it| Self::leading_term(it) != Some(term)).await) } => None,
            output = work => Some(output),
        }
    }

    /// The current term if this node leads, and otherwise the response that says so.
    pub(crate) fn require_leader(&self) -> Result<u64, Response> {
        let status = self.status.borrow();
        let (term, leader, is_stopped) = (Self::leading_term(&status), status.leader, status.stopped);
        drop(status);
        term.ok_or_else(|| match is_stopped {
            true => Response::NotDone(format!("node {} has stopped", self.identity.id)),
            false => self.redirect(leader),
        })
    }

    pub(crate) fn members(&self) -> Configuration {
        self.changes.members()
    }

    /// The `host:port` that this node advertises.
    pub(crate) fn host(&self) -> String {
        self.changes.names.of(self.store).unwrap_or_else(|| self.address.to_string())
    }

    /// Where the other members are.
    pub(crate) fn others(&self) -> Vec<Target> {
        let members = self.members();
        members
            .iter()
            .filter(|(id, _)| *id != self.identity.id)
            .filter_map(|(id, _)| self.changes.target(id))
            .collect()
    }

    /// Why the node has stopped, unless it was asked to.
    pub(crate) fn failure(&self) -> Option<String> {
        self.reason.get().cloned().or_else(|| self.status.borrow().failed.clone())
    }

    /// Stops the node, and records the reason unless an earlier one is recorded.
    pub(crate) async fn end(&self, reason: String) {
        self.reason.get_or_init(|| reason);
        self.handle.stop().await;
    }

    /// Returns once this node has applied everything that was committed before the call. The error is the response for the caller.
    pub(crate) async fn catch_up(&self) -> Result<(), Response> {
        self.handle.read(Consistency::Linearizable, |_| ()).await.map_err(|error| self.unread(error))
    }

    /// Why this replica applies no commands.
    pub(crate) fn own_stall(&self) -> Option<String> {
        self.status
            .borrow()
            .stalled
            .as_ref()
            .map(|cause| format!("the default group's replica is stalled: {cause}"))
    }

    /// Why this replica, or the replica of another group on this node, applies no commands.
    pub(crate) fn stall(&self) -> Option<String> {
        self.own_stall().or_else(|| self.other_stall.borrow().clone())
    }

    pub(crate) fn node_status(&self) -> NodeStatus {
        let status = self.status.borrow();
        NodeStatus {
            id: self.identity.id.get(),
            cluster: format!("{:x}", self.identity.cluster.0),
            incarnation: self.incarnation.get(),
            term: status.term.get(),
            leader: status.leader.map(NodeId::get),
            committed: status.commit_index.get(),
            applied: status.applied_index.get(),
        }
    }

    /// The node's details. They include snapshot failures of the default group only.
    pub(crate) fn details(&self) -> NodeDetails {
        let failure = self.status.borrow().snapshot_failure.clone();
        let health = self.changes.health.get();
        let (own, has_failure) = (health.of(DEFAULT_GROUP), self.other_failure.borrow().is_some());
        NodeDetails {
            problems: health
                .causes
                .iter()
                .map(ToString::to_string)
                .chain(self.stale_address.borrow().clone())
                .chain(self.versions.release_conflicts(&self.changes))
                .chain((!health.slow.is_empty()).then(|| SLOW_DISK.to_owned()))
                .collect(),
            is_unhealthy: own.store.or(own.restart).is_some() || !health.stalled.is_empty() || has_failure,
            id: self.identity.id.get(),
            versions: self.versions.list(&self.changes),
            stall: self.stall().or_else(|| self.other_failure.borrow().clone()),
            preferred_leaders: self.changes.priorities.most_preferred(&self.members()),
            notes: self.changes.replica.notes().map(|it| format!("the default group: {it}")).collect(),
            failing_snapshots: failure.iter().count(),
            snapshot_failure: failure.map(|why| format!("the default group: {why}")),
        }
    }

    /// `None` unless this node has a priority.
    pub(super) fn candidacy(&self) -> Option<Candidacy> {
        let priorities = &self.changes.priorities;
        if priorities.own == 0 {
            return None;
        }
        let is_ready = *self.is_joined.borrow() && self.unready.borrow().is_none();
        let health = self.changes.health.get();
        let is_impaired = !health.of(DEFAULT_GROUP).leads_well() || !health.stalled.is_empty();
        let status = self.status.borrow();
        Some(Candidacy {
            priority: priorities.own,
            incarnation: self.incarnation.get(),
            can_lead: is_ready && !is_impaired && !status.stopped && !priorities.is_draining(),
            applied: status.applied_index.get(),
        })
    }

    /// Fails unless this node has the id `node`. A request can reach the wrong node if that node has taken over a member's address.
    pub(crate) fn require_id(&self, node: u64) -> Result<(), Response> {
        let own = self.identity.id.get();
        if node == own { Ok(()) } else { Err(Response::Refused(format!("node {own} has its address"))) }
    }

    /// Takes a snapshot of the default group only, if this node has the id `node`.
    pub(crate) async fn snapshot(&self, node: u64) -> Result<SnapshotReport, Response> {
        self.require_id(node)?;
        let taken = self.shrinker.shrink(&self.changes.replica).await;
        let taken =
            taken.map_err(|why| Response::Refused(format!("the default group took no snapshot: {why}")))?;
        Ok(SnapshotReport { index: taken.at.index.get(), bytes: taken.len, ..SnapshotReport::default() })
    }

    fn overview(&self) -> Response {
        let (members, progress) = (self.members(), self.changes.progress());
        let member = |(id, member): (NodeId, &Member)| {
            let (address, name) = self.changes.locate(id).unwrap_or((member.address, None));
            let matched = progress.get(&id).map_or(0, |index| index.get());
            MemberStatus { id: id.get(), address, votes: members.votes(id), matched, name }
        };
        let (leader, committed) = (self.identity.id.get(), self.status.borrow().commit_index.get());
        Response::Overview(Overview { leader, committed, members: members.iter().map(member).collect() })
    }

    /// The [stand-in](Changes::stand_ins) that has taken this node's vote. A node that still votes only shares its name or an old address.
    pub(crate) fn voting_stand_in(&self, members: &Configuration) -> Option<NodeId> {
        let id = Some(self.identity.id).filter(|id| self.asks_for_vote && !members.votes(*id))?;
        self.changes.stand_ins(members, id).into_iter().find(|it| members.votes(*it))
    }

    fn describe(&self, caller: u64, name: Option<String>, health: NodeHealth) -> Box<Description> {
        let origin = self.rivalry.origin.borrow().clone();
        let names = &self.changes.names;
        names.learn(caller, [(caller, name)].into(), &self.members());
        self.versions.met(&self.members(), caller);
        let has_led = self.status.borrow().commit_index.get() > 0;
        let (names, stage) = (
            names.host_names().borrow().clone(),
            Stage::Member { initial_cluster: self.initial_cluster.clone(), has_led },
        );
        let is_connected = |(id, _): &(NodeId, &Member)| self.changes.peers.reached(*id).is_some();
        let connected =
            self.members().iter().filter(is_connected).map(|(_, member)| member.store.0).collect();
        Box::new(Description {
            store: self.store.0,
            id: Some(self.identity.id.get()),
            connected,
            names,
            time: self.changes.clock.own_micros(),
            stage,
            is_full: health.causes.contains(&Cause::DiskFull),
            health: Some(health),
            restoration: origin.restoration,
            declared_lost: origin.declared_lost,
            side: None,
            has_quorum: Some(self.has_quorum()),
            is_restored: false,
            stored_cluster: None,
            caller_moved_to: self.changes.names.moved_to(StoreId(caller)),
            contender: None,
            cluster_name: self.cluster_name.clone(),
            program: self.versions.own(),
            candidacy: self.candidacy(),
            reads_like_d5204a4: self.versions.reads_like_d5204a4.load(Relaxed),
        })
    }

    pub(crate) async fn require_removable(&self, id: u64) -> Result<(), Response> {
        let dead = self.changes.dead_voter_beside(NodeId::new(id)).await;
        dead.map_or(Ok(()), |dead| Err(Response::Refused(dead_voter(dead))))
    }

    async fn administer(&self, request: Request) -> Response {
        let (changes, done) = (&self.changes, |()| Response::Done(Bytes::new()));
        if let Request::Remove { id } | Request::ForceRemove { id, successor: None } = request
            && let Err(refusal) = self.require_removable(id).await
        {
            return refusal;
        }
        let result = match request {
            Request::Join { address, .. } if address.ip().is_unspecified() => {
                return Response::Refused(format!("others can't connect to {address}"));
            }
            Request::Join { store, address } => {
                let joined = |id: NodeId| Response::Joined { cluster: self.identity.cluster.0, id: id.get() };
                changes.add_learner(StoreId(store), address).await.map(joined)
            }
            Request::Move { id, store, address } => {
                changes.relocate(NodeId::new(id), StoreId(store), address).await.map(done)
            }
            Request::Promote { id } => changes.promote_successor(NodeId::new(id)).await.map(done),
            Request::Replace { old, new } => {
                changes.replace(old.into(), new.into(), Removal::Requested).await.map(done)
            }
            Request::Remove { id } => changes.remove(id.into(), Removal::Requested).await.map(done),
            Request::ForceRemove { id, successor: Some(new) } => {
                changes.replace(id.into(), new.into(), Removal::Forced).await.map(done)
            }
            Request::ForceRemove { id, successor: None } => {
                changes.remove(id.into(), Removal::Forced).await.map(done)
            }
            Request::Transfer { to } => changes.transfer(to.map(NodeId::new)).await.map(done),
            _ => {
                return Response::Refused(
                    "this node runs a bare `Service`, and not an `App` from `Node::builder`".to_owned(),
                );
            }
        };
        result.unwrap_or_else(|error| match error {
            OperationError::NotLeader { leader } => self.redirect(leader),
            // The protocol advises to demote that voter, which no client can ask for.
            OperationError::Refused(ChangeError::DeadVoterStays(id)) => Response::NotDone(dead_voter(id)),
            OperationError::Removed(_) => Response::Removed(error.to_string()),
            error if error.is_temporary() || error == OperationError::Stopped => {
                Response::NotDone(error.to_string())
            }
            error => Response::Refused(error.to_string()),
        })
    }
}

fn dead_voter(id: NodeId) -> String {
    format!("node {id} does not answer; start that voter, or remove it first with `members remove {id}`")
}

impl Serve for DefaultReplica {
    fn handle(&self) -> &Handle<AnyService> {
        &self.handle
    }

    fn health(&self) -> &LocalHealth {
        &self.changes.health
    }

    fn source(&self) -> Option<Source> {
        self.changes.sources.get((self.changes.replica.stored.group, self.identity.id.get()))
    }

    fn redirect(&self, leader: Option<NodeId>) -> Response {
        match leader.filter(|id| *id != self.identity.id).and_then(|id| self.changes.locate(id)) {
            Some((address, _)) => Response::Redirect(address),
            None => Response::NotDone("there is no leader at the moment".to_owned()),
        }
    }
}

#[async_trait]
impl Rpc for DefaultReplica {
    async fn request(&self, request: Request) -> Response {
        match request {
            // A bare service has sessions of its own, if any.
            Request::Call(request) | Request::CallAs { request, .. } => self.propose(request).await,
            Request::Query(query) => self.query(Consistency::Linearizable, query, None).await,
            Request::Stale(query) => self.query(Consistency::Stale, query, None).await,
            Request::Status => Response::Status(self.node_status()),
            Request::Details => Response::cbor(self.details()),
            Request::Snapshot { node } => {
                Box::pin(self.snapshot(node)).await.map_or_else(|it| it, Response::cbor)
            }
            Request::Replica(request) => Box::pin(self.answer_sibling(request, None)).await,
            Request::Describe { store, name, .. } => {
                let mut own = self.describe(store, name, self.changes.health.get());
                own.side = (store == 0).then(|| self.side());
                Response::Description(own)
            }
            Request::Checkup { committed } => Response::Description(self.describe(
                0,
                None,
                Box::pin(self.changes.health.check_up(committed)).await,
            )),
            Request::Poll { groups, checkup } => Response::Description(self.describe(
                0,
                None,
                Box::pin(self.changes.health.report(&groups, checkup)).await,
            )),
            Request::Beacon(beacon) => self.answer_beacon(*beacon),
            Request::DeclareLost => {
                Response::Refused("this node is running, and waits for no other cluster".to_owned())
            }
            Request::Unused30 | Request::Unused31 | Request::Unused32 | Request::Unused33 => {
                Response::Unsupported("the request is obsolete".to_owned())
            }
            Request::Overview => self.require_leader().map_or_else(|redirect| redirect, |_| self.overview()),
            // Boxed, so that this future stays small.
            request => Box::pin(self.administer(request)).await,
        }
    }
}
