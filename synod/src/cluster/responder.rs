//! Answers peers while a node has no cluster yet.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use bytes::Bytes;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::base::environment::wall_time;
use crate::net::endpoint::Ports;
use crate::net::rpc::{Description, Request, Response, Rpc, Server, Stage, serve};
use crate::replica::group::launch::BoundNode;
use crate::replica::rivalry::inbox::Inbox;
use crate::services::permissions::authorize;
use crate::storage::record::{HostNames, NodeIdentity};

/// A configuration has room for this many members.
pub(super) const MAX_NODES: usize = 64;

/// Answers the probes and beacons of peers while this node starts, until it is dropped.
pub(super) struct BootstrapResponder {
    answers: Arc<Answers>,
    _server: AbortOnDropHandle<()>,
}

struct Answers {
    store: u64,
    state: Mutex<State>,
    inbox: Inbox,
}

#[derive(Default)]
struct State {
    stage: Stage,
    /// The node's list of peers and its address, once it accepts beacons.
    listener: Option<(Vec<String>, SocketAddr)>,
    name: Option<String>,
    cluster_name: Option<String>,
    /// Whether the node has confirmed to the first peer that it is empty, since its own round began.
    is_outdated: bool,
    stored_cluster: Option<[u8; 16]>,
    /// The other members of a cluster that has a member with this node's name, according to the latest beacon.
    members: Vec<String>,
}

impl BootstrapResponder {
    pub(crate) fn open(ports: &Ports, store: u64) -> Self {
        let answers = Arc::new(Answers { store, state: Mutex::default(), inbox: Inbox::default() });
        let server = Server {
            handler: answers.clone(),
            authorize,
            cluster: None,
            members: Box::new(Vec::new),
            store: None,
            relay: None,
            max_command_bytes: 0,
            shutdown: CancellationToken::new(),
        };
        Self { answers, _server: AbortOnDropHandle::new(tokio::spawn(serve(ports.clients(), server))) }
    }

    /// From now on, tells peers to which cluster the data directory belongs, if any.
    pub(super) fn identify(&self, identity: Option<NodeIdentity>) {
        self.answers.lock().stored_cluster = Some(identity.map_or(0, |it| it.cluster.0).to_be_bytes());
    }

    /// From now on, accepts beacons. Unless the node may only join, it also confirms that it is empty.
    pub(crate) fn listen(&self, peers: &[String], bound: &BoundNode) {
        let mut state = self.answers.lock();
        (state.listener, state.name) = (Some((peers.to_vec(), bound.address)), bound.name.clone());
        if !bound.options.join_only {
            state.cluster_name = Some(bound.options.cluster_name.clone().unwrap_or_default());
            state.stage = Stage::Empty { peers: peers.to_vec(), address: bound.address };
        }
    }

    pub(super) fn inbox(&self) -> &Inbox {
        &self.answers.inbox
    }

    /// The members that a beacon has named since this node has confirmed that it is empty.
    pub(super) fn members(&self) -> Vec<String> {
        self.answers.lock().members.clone()
    }

    pub(super) fn begin_round(&self) {
        self.answers.lock().is_outdated = false;
    }

    /// Stops confirming that this node is empty, so that it can act on the results of its round. Returns false instead if the node has confirmed that
    /// to the first peer during the round. That peer may then bootstrap a cluster with this node, and the round's responses may come from disks that
    /// have since been lost.
    pub(super) fn decide(&self) -> bool {
        let mut state = self.answers.lock();
        if !state.is_outdated {
            (state.stage, state.listener) = (Stage::Starting, None);
        }
        !state.is_outdated
    }
}

impl Answers {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl Rpc for Answers {
    async fn request(&self, request: Request) -> Response {
        if request == Request::DeclareLost {
            return self.inbox.declare_lost().await;
        }
        let mut state = self.lock();
        let (caller, is_confirming) = match (request, &state.listener) {
            (Request::Describe { store, is_confirming, .. }, _) => (store, is_confirming),
            (Request::Beacon(it), Some((peers, address)))
                if it.is_for(state.name.as_deref(), *address) && it.covers(peers) =>
            {
                state.members = it.others;
                return Response::Done(Bytes::new());
            }
            (Request::Beacon(it), _) => {
                self.inbox.hear(*it);
                return Response::Done(Bytes::new());
            }
            _ => return Response::NotDone("this node is starting".to_owned()),
        };
        state.is_outdated |= is_confirming && caller != self.store;
        let names = HostNames::from_iter(state.name.clone().map(|name| (self.store, Some(name))));
        let (store, stage) = (self.store, state.stage.clone());
        let own = self.inbox.describe(Description {
            store,
            names,
            time: wall_time(),
            stage,
            ..Description::default()
        });
        let (cluster_name, stored_cluster) = (state.cluster_name.clone(), state.stored_cluster);
        Response::Description(Box::new(Description { cluster_name, stored_cluster, ..own }))
    }
}
