//! Finds the node that can answer a request. It keeps one connection to each.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use synod_tcp::{Network, split_addresses};
use synod_transport::ids::ClusterId;
use tokio::runtime;
use tokio::time::timeout;

use super::connection::{Connection, Unsent, WhenIdle};
use super::dial::{Target, is_permanent};
use super::known::Known;
use super::relay::Dialler;
use super::route::{Path, RouteUpdate, follow, hop, learn_from};
use super::{Calls, Responses, Rpc};
use crate::base::message::{Greeting, MemberStatus, Request, Response};
use crate::base::retry::Retry;

/// For how long a watch retries unavailable nodes, which may still have the changes that the other nodes have dropped.
const MISSED_GRACE: Duration = Duration::from_secs(3);
/// How long the first request waits for the other seeds, once one has answered.
const SEED_GRACE: Duration = Duration::from_millis(200);
/// How long a request waits for another that greets the seeds. That one's future may never be polled again.
const MEETING_TIMEOUT: Duration = Duration::from_millis(300);

/// The client of a remote cluster. It chooses a node for each request, and follows redirects.
pub(crate) struct Router {
    dialler: Arc<Dialler>,
    known: Arc<Mutex<Known>>,
    /// Each runtime has its own connections, because a connection's task doesn't run while nobody drives its runtime.
    connections: Mutex<Vec<(runtime::Id, Target, Connection)>>,
    /// Set when a connection has timed out. The other quiet connections are then dropped too: if a firewall has lost its state, each of them would
    /// cost another timeout.
    has_silence: Arc<AtomicBool>,
    when_idle: WhenIdle,
    /// What is wrong with a seed.
    malformed: Option<String>,
    /// Whether `meet` has checked that the seeds belong to one cluster. Until then, requests queue on `meeting`.
    has_met: AtomicBool,
    meeting: tokio::sync::Mutex<()>,
    /// How often the cluster was forgotten.
    restarts: AtomicU32,
}

impl Router {
    /// Each seed may be a list.
    pub(crate) fn new(network: Arc<dyn Network>, seeds: Vec<String>, cluster: Option<ClusterId>) -> Self {
        let parsed: Vec<_> = split_addresses(seeds).iter().map(|seed| Target::parse(seed)).collect();
        let malformed = parsed.iter().find_map(|it| Some(it.as_ref().err()?.to_string()));
        let seeds: Vec<_> = parsed.into_iter().flatten().collect();
        Self {
            dialler: Dialler::new(network, cluster.is_none()),
            malformed,
            has_met: AtomicBool::new(cluster.is_some() || seeds.len() < 2),
            known: Arc::new(Mutex::new(Known::new(seeds, cluster))),
            connections: Mutex::default(),
            has_silence: Arc::default(),
            // Only a node passes `cluster`. It pings idle connections, because a timeout on a dead one right after an election would prolong the outage.
            when_idle: if cluster.is_some() { WhenIdle::Ping } else { WhenIdle::Rest },
            meeting: tokio::sync::Mutex::default(),
            restarts: AtomicU32::new(0),
        }
    }

    /// For periodic requests that can afford to fail once. Their pings would be much of an idle node's work.
    pub(crate) fn without_pings(self) -> Self {
        Self { when_idle: WhenIdle::Rest, ..self }
    }

    /// Skips the node with this data directory among the DNS records of a seed.
    pub(crate) fn except(self, store: u64) -> Self {
        lock(&self.known).own = Some(store);
        self
    }

    /// Known once a node has answered.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        lock(&self.known).cluster
    }

    /// False until the seeds that answer have turned out to belong to one cluster.
    pub(crate) fn has_met(&self) -> bool {
        self.has_met.load(Ordering::Relaxed)
    }

    /// Starts over if a seed has turned out to belong to another cluster than the one that has answered first. Returns whether it did.
    pub(crate) fn forget_outdated_cluster(&self) -> bool {
        let is_outdated = lock(&self.known).conflict.is_some();
        if is_outdated {
            self.forget_cluster();
        }
        is_outdated
    }

    fn forget_cluster(&self) {
        lock(&self.connections).clear();
        let mut known = lock(&self.known);
        self.restarts.fetch_add(1, Ordering::Relaxed);
        *known = Known::new(std::mem::take(&mut known.seeds), None);
        self.has_met.store(known.seeds.len() < 2, Ordering::Relaxed);
    }

    pub(crate) fn set_members(&self, members: impl IntoIterator<Item = Target>) {
        lock(&self.known).members = members.into_iter().collect();
    }

    /// Sends a request to one node, and follows no redirect.
    pub(crate) async fn request_at(&self, address: SocketAddr, request: Request) -> Response {
        self.request_to(&Target::Address(address), request).await
    }

    /// Like [`request_at`](Self::request_at), but the target may also be a host name.
    pub(crate) async fn request_to(&self, target: &Target, request: Request) -> Response {
        self.send(target, request).await.unwrap_or_else(|unsent| Response::NotDone(unsent.why))
    }

    /// Sends a request to one node after the other, until a response is final. Without a leader, all of them get it.
    pub(crate) async fn request_everywhere(&self, request: &Request) -> Response {
        let mut response = no_node();
        for target in self.all() {
            response = self.request_to(&target, request.clone()).await;
            if let Some(leader) = self.leader_in(&response, &target) {
                response = self.request_to(&leader, request.clone()).await;
            }
            if !response.is_temporary() {
                break;
            }
        }
        response
    }

    /// The seeds, and the members as far as they are known.
    pub(crate) fn all(&self) -> Vec<Target> {
        lock(&self.known).all()
    }

    /// Greets all seeds before the first request, so that a client never picks one of two clusters by chance.
    async fn meet(&self) -> Result<(), Response> {
        let _turn = timeout(MEETING_TIMEOUT, self.meeting.lock()).await;
        let restarts = self.restarts.load(Ordering::Relaxed);
        if self.has_met.load(Ordering::Relaxed) {
            return Ok(());
        }
        let (seeds, mut failure) = (lock(&self.known).seeds.clone(), no_node());
        let greet = async |seed: Target| (self.send(&seed, Request::Status).await, seed);
        let mut greetings: FuturesUnordered<_> = seeds.iter().cloned().map(greet).collect();
        while self.cluster().is_none() {
            match greetings.next().await.ok_or_else(|| failure.clone())? {
                (Err(unsent), seed) => failure = self.not_sent(&seed, unsent),
                (Ok(response), _) => failure = response,
            }
        }
        // A seed that answers later only causes a warning.
        drop(timeout(SEED_GRACE, greetings.count()).await);
        let known = lock(&self.known);
        let Some(conflict) = known.conflict.clone() else {
            // A concurrent request has found a conflict, and has erased it.
            if restarts != self.restarts.load(Ordering::Relaxed) {
                return Err(Response::NotDone("the seeds belong to different clusters".to_owned()));
            }
            self.has_met.store(true, Ordering::Relaxed);
            return Ok(());
        };
        drop(known);
        self.forget_cluster();
        Err(Response::Refused(conflict))
    }

    /// Where this response of `from` redirects to.
    fn leader_in(&self, response: &Response, from: &Target) -> Option<Target> {
        let (address, leader) = match response {
            Response::Redirect(address) => (*address, Target::Address(*address)),
            Response::RedirectByName(address, name) => (*address, Target::new(*address, Some(name))),
            _ => return None,
        };
        let is_wrong_node = match from {
            Target::Name(..) => leader == *from,
            Target::Address(dialled) => *dialled == address && self.dialler.divert(from),
        };
        if !is_wrong_node {
            return Some(leader);
        }
        // A stale DNS record or a forwarded port has led to the wrong node. Use the leader's address, or a relay.
        lock(&self.connections).retain(|(_, to, _)| to != from);
        Some(Target::Address(address))
    }

    /// The response for a request that couldn't be sent. It is final only once all known nodes have failed permanently.
    fn not_sent(&self, target: &Target, unsent: Unsent) -> Response {
        match lock(&self.known).give_up(target, is_permanent(unsent.kind)) {
            true if unsent.kind == io::ErrorKind::PermissionDenied => Response::Denied(unsent.why),
            true => Response::Refused(unsent.why),
            false => Response::NotDone(unsent.why),
        }
    }

    /// Polls for changes. Any node can serve a watch, but each retains a different range of changes, so this fails only if all nodes do.
    async fn watch(&self, request: Request) -> Response {
        let mut retry = Retry::within(MISSED_GRACE);
        loop {
            match self.watch_each(&request).await {
                Ok(done) => return done,
                Err((Some(_), Some(failure))) if failure.is_temporary() && retry.pause().await => {}
                Err((missed, failure)) => {
                    return missed.map(Response::Missed).or(failure).unwrap_or_else(no_node);
                }
            }
        }
    }

    /// Asks each node in turn. The error has the lowest index from a `Missed` response, and another failure, preferably a temporary one.
    async fn watch_each(&self, request: &Request) -> Result<Response, (Option<u64>, Option<Response>)> {
        let (mut missed, mut failure) = (None, None);
        for target in self.all() {
            match self.send(&target, request.clone()).await.unwrap_or_else(|it| self.not_sent(&target, it)) {
                done @ Response::Done(_) => {
                    lock(&self.known).preferred.get_or_insert(target);
                    return Ok(done);
                }
                Response::Missed(through) => missed = Some(through.min(missed.unwrap_or(u64::MAX))),
                // All nodes have failed in the same way.
                denied @ Response::Denied(_) => failure = Some(denied),
                other => failure = failure.filter(Response::is_temporary).or(Some(other)),
            }
            lock(&self.known).avoid(&target);
        }
        Err((missed, failure))
    }

    pub(crate) async fn send(&self, target: &Target, request: Request) -> Result<Response, Unsent> {
        self.connection(target).request(request).await
    }

    fn connection(&self, target: &Target) -> Connection {
        let (mut connections, own) = (lock(&self.connections), runtime::Handle::current().id());
        if self.has_silence.swap(false, Ordering::Relaxed) {
            // A request in progress keeps its connection open.
            connections.retain(|(.., connection)| !connection.is_quiet());
        }
        connections.retain(|(.., connection)| !connection.is_closed());
        if let Some((.., connection)) = connections.iter().find(|(id, to, _)| (*id, to) == (own, target)) {
            return connection.clone();
        }
        let known = Arc::clone(&self.known);
        let check = move |target: &Target, greeting: &Greeting| lock(&known).learn(target, greeting);
        let (known, has_silence) = (Arc::clone(&self.known), Arc::clone(&self.has_silence));
        let ended = move |target: &Target, fell_silent| {
            has_silence.fetch_or(fell_silent, Ordering::Relaxed);
            lock(&known).avoid(target);
        };
        let connection =
            Connection::open(Arc::clone(&self.dialler), target.clone(), self.when_idle, check, ended);
        connections.push((own, target.clone(), connection.clone()));
        connection
    }
}

#[async_trait]
impl Rpc for Router {
    fn call_all(&self, calls: Calls<'_>) -> Option<Responses<'_>> {
        if let Some(node) = calls.via {
            return self.connection(node).call_all(calls);
        }
        let node = lock(&self.known).preferred.clone().filter(|_| self.has_met.load(Ordering::Relaxed))?;
        let responses = self.connection(&node).call_all(calls)?;
        Some(learn_from(self, node, responses))
    }

    fn request_via<'a>(&'a self, node: Option<&'a Target>, request: Request) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            match node {
                Some(_) => self.send_to(node, request).await.0,
                None => hop(self, &request).await.0,
            }
        })
    }

    async fn request_member(&self, member: &MemberStatus, request: Request) -> Response {
        // The name comes first, because the address may be a loopback address of the member's own host.
        let (named, address) = (Target::new(member.address, member.name()), Target::Address(member.address));
        let mut failure = None;
        for target in [&named, &named, &address] {
            let connection = self.connection(target);
            let sent = match connection.request(Request::Status).await {
                Ok(Response::Status(other)) if other.id != member.id => {
                    // A forwarded port or a stale DNS record has led there, so try a relay.
                    self.dialler.divert(target);
                    lock(&self.connections).retain(|(_, to, _)| to != target);
                    failure = Some(Response::Refused(format!("node {} has its address", other.id)));
                    continue;
                }
                Ok(Response::Status(_)) if !matches!(request, Request::Status) => {
                    connection.request(request).await
                }
                answer => answer,
            };
            return sent.unwrap_or_else(|unsent| failure.unwrap_or_else(|| self.not_sent(target, unsent)));
        }
        failure.unwrap_or_else(no_node)
    }

    async fn request(&self, request: Request) -> Response {
        if let Some(why) = &self.malformed {
            return Response::Refused(why.clone());
        }
        if !self.has_met.load(Ordering::Relaxed)
            && let Err(failure) = Box::pin(self.meet()).await
        {
            return failure;
        }
        if matches!(request, Request::Watch { .. }) {
            // Boxed, so that this future stays small.
            return Box::pin(self.watch(request)).await;
        }
        follow(self, request).await
    }
}

impl Path for Router {
    fn choose(&self, request: &Request) -> Option<Target> {
        lock(&self.known).next(!request.is_for_one_node())
    }

    fn learn(&self, request: &Request, update: RouteUpdate<'_>) {
        let mut known = lock(&self.known);
        match update {
            RouteUpdate::Leads(node) => known.preferred = Some(node),
            RouteUpdate::Answers(node) if known.preferred.is_none() && !request.is_for_one_node() => {
                known.preferred = Some(node.clone());
            }
            RouteUpdate::Answers(_) => {}
            RouteUpdate::Fails(node) => known.avoid(node),
        }
    }

    async fn send_to(&self, node: Option<&Target>, request: Request) -> (Response, bool) {
        use io::ErrorKind::{ConnectionRefused, NotConnected, ResourceBusy};
        let Some(node) = node else { return (no_node(), false) };
        let sent = self.send(node, request).await;
        let is_quick =
            sent.as_ref().is_err_and(|it| matches!(it.kind, ConnectionRefused | NotConnected | ResourceBusy));
        let response = sent.unwrap_or_else(|unsent| self.not_sent(node, unsent));
        match self.leader_in(&response, node) {
            Some(Target::Address(address)) => (Response::Redirect(address), false),
            _ => (response, is_quick),
        }
    }
}

fn no_node() -> Response {
    Response::NotDone("no node is known".to_owned())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
