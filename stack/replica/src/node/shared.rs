//! What a node's handles, its tasks and its driver share.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Waker;
use std::time::Duration;

use synod_transport::ids::{NodeId, Position, Term};
use synod_transport::rng::Rng;

use super::batch::{Gathering, Unfetched};
use super::exchange::Exchange;
use super::message::{Invitation, Presence, Request, Response};
use super::nonces::Nonces;
use super::peers::{InProgress, Peers};
use super::queue::{Queue, lock};
use super::runtime::{Driver, Report, Runtime};
use super::stamp::Identity;
use crate::error::{CallError, OpenError};
use crate::fencing::FencingToken;
use crate::internal::view::View;
use crate::options::Options;
use crate::status::Status;

const CONTESTED: &str = "a working cluster has a member at this address, so this node would be a second one; stop that \
                         cluster, or add this node to it with empty stores and `Start::Join`";

/// Owns the stores, and starts the driver on them. It blocks.
pub(super) type Launch = Box<dyn FnOnce(&Arc<Node>, Option<Invitation>) -> Result<(), OpenError> + Send>;

pub(crate) struct Node {
    pub(crate) options: Options,
    pub(super) founders_hash: u64,
    pub(super) protocol: &'static str,
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) exchange: Exchange,
    /// Present while the node waits to become a member. It stays locked during the launch.
    pub(super) launch: Mutex<Option<Launch>>,
    pub(super) driver: OnceLock<Arc<dyn Driver>>,
    /// The received frames of each class.
    pub(super) inbox: [Queue; 3],
    /// The peers that seem to have ended, as the senders of empty frames.
    pub(super) down: Queue,
    pub(super) rng: Mutex<Rng>,
    pub(super) state: Mutex<State>,
    pub(super) gathering: Mutex<Option<Gathering>>,
    /// In the last batch that this node has forwarded.
    pub(super) longest_reply: AtomicUsize,
    pub(super) proposals: InProgress,
    /// The calls of `stop`, and those among them that only wait for the writes in flight.
    pub(super) stops: InProgress,
    pub(super) drains: InProgress,
    /// Whether `contested_until` was ever set. That spares each call a lock.
    pub(super) was_contested: AtomicBool,
    /// Why the node has ended.
    pub(super) end: OnceLock<CallError>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) identity: Identity,
    pub(super) peers: Peers,
    pub(super) view: Option<View>,
    pub(super) term: Term,
    /// Present while this node leads, once it has committed an entry of its term.
    pub(super) token: Option<FencingToken>,
    /// The term that was stored at the start.
    pub(super) first_term: Term,
    /// The end of the log at the last heartbeat or timeout.
    pub(super) last: Position,
    pub(super) nonces: Nonces,
    /// The number of the last call that this node has forwarded.
    pub(super) last_nonce: Option<u64>,
    /// By the numbers of their batches.
    pub(super) unfetched: BTreeMap<u64, Unfetched>,
    /// Why a waiting node isn't a member yet.
    pub(super) obstacle: Option<String>,
    /// The member of another cluster, or with other stores, that a peer last looked for at this address.
    pub(super) mistaken_for: Option<Identity>,
    /// Until then, this sole member serves no call, because the leader of another cluster has called it as its member.
    pub(super) contested_until: Duration,
    /// Whether the driver or the protocol has asked for a handover since the last tick.
    pub(super) wants_successor: bool,
    pub(super) is_candidate: bool,
    /// The tasks that wait for a change of the leadership. Each tick wakes them too, which bounds their number.
    pub(super) watchers: Vec<Waker>,
}

impl State {
    pub(super) fn leader(&self) -> Option<NodeId> {
        self.view.as_ref()?.standing.leader
    }

    /// The term, if this node leads in it.
    pub(super) fn leading_term(&self) -> Option<Term> {
        self.view.as_ref()?.standing.situation.map(|_| self.term)
    }

    /// A peer's identity and address.
    pub(super) fn locate(&self, id: NodeId) -> Option<(Identity, String)> {
        let contact = &self.peers.all.get(&id)?.contact;
        Some((Identity { id, store: contact.store, ..self.identity }, contact.address.clone()))
    }

    /// Why this node knows no leader.
    pub(super) fn why_leaderless(&self, address: &str) -> String {
        if let Some((_, listed)) = self.locate(self.identity.id).filter(|(_, listed)| listed != address) {
            return format!(
                "this member is listed at {listed:?}; run it there, or add {address:?} while a majority runs. \
                 If a majority has moved, recover the cluster"
            );
        }
        if self.identity.is_member() {
            let problems = self.peers.all.values().filter_map(|it| Some(format!("; {}", it.problem()?)));
            return format!("no leader is known{}", problems.collect::<String>());
        }
        match self.mistaken_for {
            Some(Identity { cluster, id, .. }) => format!(
                "member {id} of {:?} had this address and other stores; remove it, and add this node",
                cluster.id()
            ),
            None => self.obstacle.clone().unwrap_or_else(|| "this node waits to be added".to_owned()),
        }
    }
}

impl Node {
    pub(crate) fn status(&self) -> Status {
        let (report, state) = (self.require_uncontested().and(self.report()), self.state());
        let member = Some(state.identity).filter(Identity::is_member);
        let leader = state.leader().filter(|_| report.is_ok());
        let is_alone = state.view.as_ref().is_some_and(|it| it.has_only_copy(state.identity.id));
        Status {
            cluster: member.map(|it| it.cluster.id()),
            id: member.map(|it| it.id),
            leader,
            applied: report.as_ref().map_or_default(|it| it.applied),
            last: state.last,
            depends_on_backups: is_alone && report.as_ref().is_ok_and(|it| it.uses_markers),
            problem: match report {
                Err(ended) => Some(ended.to_string()),
                Ok(_) if leader.is_none() => Some(state.why_leaderless(&self.options.address)),
                Ok(report) => report.problem(),
            },
        }
    }

    /// Waits until the node has ended.
    pub(crate) async fn ended(&self) -> CallError {
        loop {
            match self.report() {
                Ok(_) => self.runtime.sleep(self.options.consensus.heartbeat_interval).await,
                Err(ended) => return ended,
            }
        }
    }

    /// A stop waits until the result is dropped.
    pub(super) fn begin_write(&self) -> Result<Arc<()>, CallError> {
        let write = self.proposals.begin();
        match self.drains.any() {
            true => Err(CallError::Unavailable("the node is stopping".to_owned())),
            false => Ok(write),
        }
    }

    /// Ends the node's tasks, and fails all later calls.
    pub(super) fn close(&self, why: CallError) {
        self.end.get_or_init(|| why);
        self.state().peers.all.clear();
        self.wake_watchers();
    }

    pub(super) fn wake_watchers(&self) {
        let watchers = std::mem::take(&mut self.state().watchers);
        watchers.into_iter().for_each(Waker::wake);
    }

    /// Polls a condition until it is false, or the timeout has passed.
    pub(super) async fn wait_while(&self, timeout: Duration, holds: impl Fn() -> bool) {
        let deadline = self.runtime.now().saturating_add(timeout);
        while holds() && self.runtime.now() < deadline {
            self.runtime.sleep(self.options.consensus.heartbeat_interval / 20).await;
        }
    }

    /// Ends the node if the job fails or panics.
    pub(super) async fn run_blocking<E: ToString>(
        self: &Arc<Self>,
        job: impl FnOnce(&Arc<Self>) -> Result<(), E> + Send + 'static,
    ) {
        let node = Arc::clone(self);
        let job = move || job(&node).unwrap_or_else(|error| node.close(CallError::Failed(error.to_string())));
        if let Err(error) = self.runtime.unblock(Box::new(job)).await {
            self.close(CallError::Failed(error.to_string()));
        }
    }

    /// Fails once the node has ended.
    pub(super) fn report(&self) -> Result<Report, CallError> {
        match (self.end.get(), self.driver.get()) {
            (Some(ended), _) => Err(ended.clone()),
            (None, Some(driver)) => driver.report(),
            (None, None) => Ok(Report::default()),
        }
    }

    pub(super) fn driver(&self) -> Result<&dyn Driver, CallError> {
        self.driver.get().map(Arc::as_ref).ok_or_else(|| self.leaderless())
    }

    pub(super) fn require_uncontested(&self) -> Result<(), CallError> {
        match self.was_contested.load(Relaxed) && self.runtime.now() < self.state().contested_until {
            true => Err(CallError::Unavailable(CONTESTED.to_owned())),
            false => Ok(()),
        }
    }

    pub(crate) fn leaderless(&self) -> CallError {
        CallError::Unavailable(self.state().why_leaderless(&self.options.address))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(super) fn identity(&self) -> Identity {
        self.state().identity
    }

    pub(super) fn random(&self) -> u64 {
        lock(&self.rng).next_u64()
    }

    /// Sends anything but a call, and returns who has answered.
    pub(super) async fn ask(&self, address: &str, request: &Request) -> Result<Presence, String> {
        self.ask_behind(Duration::ZERO, address, request).await.map_err(|it| it.why)
    }

    /// The same on a link that may delay the request by this much.
    pub(super) async fn ask_behind(
        &self,
        delay: Duration,
        address: &str,
        request: &Request,
    ) -> Result<Presence, Unanswered> {
        let timeout = self.options.consensus.election_timeout.saturating_mul(2);
        let (why, has_ended) = match self.exchange.send(address, request, timeout.saturating_add(delay)).await
        {
            Ok(Response::Presence(presence)) => return Ok(presence),
            Ok(Response::Outcome(Ok(_))) => ("has answered another request".to_owned(), false),
            Ok(Response::Outcome(Err(CallError::Unavailable(why)))) => (format!("answers: {why}"), false),
            Ok(Response::Outcome(Err(error))) => (format!("answers: {error}"), false),
            Ok(Response::Ended(why)) => (format!("answers: {why}"), true),
            Err(error) => {
                (format!("can't be reached: {error}"), error.kind() == io::ErrorKind::ConnectionRefused)
            }
        };
        Err(Unanswered { why: format!("{address:?} {why}"), has_ended })
    }
}

/// Why a peer hasn't said who it is.
pub(super) struct Unanswered {
    pub(super) why: String,
    /// Whether no replica runs at its address.
    pub(super) has_ended: bool,
}
