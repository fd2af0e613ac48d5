//! From a locked directory and an open port to a node that answers requests.

use std::sync::Arc;

use synod_node::{Consistency, Service};
use synod_service::internal::Feed;
use synod_service::{App, Format, Replica};

use super::Node;
use super::directory::Directory;
use super::directory::restore::take_address;
use super::joining::{Contact, Joiner, follow_advice};
use super::launch::{Launch, Launched};
use super::record::Joining;
use super::serve;
use super::services::{Services, compare_states, guard_watches};
use super::shared_log::SharedLog;
use crate::backup::server::BackupServer;
use crate::error::StartError;
use crate::locks::server::LockServer;
use crate::retry::Retry;
use crate::rpc::{Response, Router, Rpc};

/// How a node starts. [`Found`](Self::Found) and [`Join`](Self::Join) also start a node that has run before, so you can use the same
/// arguments every time. A node that was interrupted while it joined finishes that with any of them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Start {
    /// Create a cluster with this node as its only member. Do this on a single node, and let all others join it.
    ///
    /// If a disk is replaced, this would create a second, empty cluster. Use [`Existing`](Self::Existing) to rule that out.
    Found,
    /// Become a member of the cluster to which one of these nodes belongs, such as `10.0.0.1:7000`. Waits until that is possible, and until
    /// this node has the data. It gets its vote shortly afterwards: see [`Node::wait_for_members`].
    /// A new node at the address of a member takes the place of that member, which has lost its data.
    Join(Vec<String>),
    /// Start only if the data directory contains a node.
    Existing,
}

impl Start {
    /// Become a member of the cluster to which one of these nodes belongs.
    pub fn join<S: Into<String>>(nodes: impl IntoIterator<Item = S>) -> Self {
        Self::Join(nodes.into_iter().map(Into::into).collect())
    }
}

/// What a node runs only if it is asked to.
#[derive(Default)]
pub(super) struct Extras {
    /// The node's metadata.
    #[cfg(feature = "membership")]
    pub(super) gossip: Option<bytes::Bytes>,
}

impl Extras {
    pub(super) fn check(&self) -> Result<(), StartError> {
        #[cfg(feature = "membership")]
        if self.gossip.as_ref().is_some_and(|it| it.len() > synod_membership::gossip::MAX_METADATA) {
            return Err(StartError::Option("the metadata for `gossip` is longer than 512 bytes"));
        }
        Ok(())
    }
}

/// The start of a node with an application.
pub(super) struct Startup<A> {
    pub(super) launch: Launch<Replica<A>>,
    pub(super) directory: Directory,
    pub(super) replica: Replica<A>,
    pub(super) extras: Extras,
}

/// How a node gets into its cluster.
struct Plan {
    seeds: Vec<String>,
    wants_vote: bool,
    joining: Option<Joining>,
}

impl<A: App> Startup<A> {
    pub(super) async fn run(self, start: Start) -> Result<Node<Replica<A>>, StartError> {
        let Self { launch, directory, replica, extras } = self;
        let (directory, plan, joiner) = match enter(&launch, directory, start).await {
            Ok(entered) => entered,
            Err(error) => {
                launch.endpoint.close().await;
                return Err(error);
            }
        };
        let (place, feed) = (directory.record.place, replica.feed());
        let started = match launch.run(directory, replica).await {
            Ok(launched) => or_stop(&launched, complete(&launched, feed, plan, extras)).await,
            Err(error) => Err(error),
        };
        if let Some((joiner, place)) = joiner.zip(place).filter(|_| started.is_err()) {
            joiner.withdraw(place.id).await;
        }
        started
    }
}

/// Starts a node that has no application, and does nothing about its membership.
pub(super) async fn bare<V: Service + Send + 'static>(
    launch: Launch<V>,
    directory: Directory,
    service: V,
) -> Result<Node<V>, StartError> {
    let node = launch.run(directory, service).await?;
    let started = async {
        restored(&node).await?;
        expose(&node, node.group.clone()).await
    };
    or_stop(&node, started).await
}

/// Bootstraps or joins a cluster, unless that has happened. Returns the joiner if the node hasn't caught up yet.
async fn enter<V>(
    launch: &Launch<V>,
    directory: Directory,
    start: Start,
) -> Result<(Directory, Plan, Option<Joiner>), StartError> {
    let Launch { options, environment, address, .. } = launch;
    let (mark, address, place) = (launch.engine.mark, *address, directory.record.place);
    let (stored, mut directory) = environment.blocking(move || (directory.record.joining(), directory)).await;
    let (stored, may_vote) = (stored?, options.asks_for_vote());
    let has_data = stored.as_ref().map_or(place.is_some(), |joining| joining.has_data);
    let is_joining = stored.is_some() || (place.is_none() && matches!(start, Start::Join(_)));
    let (seeds, wants_vote) = match (start, stored) {
        (Start::Join(seeds), _) => (seeds, may_vote),
        (_, Some(joining)) => (joining.seeds, joining.wants_vote && may_vote),
        (_, None) => (Vec::new(), false),
    };
    let joining = is_joining.then(|| Joining { seeds: seeds.clone(), wants_vote, has_data });
    let joiner =
        joining.clone().filter(|_| !has_data).map(|it| Joiner::new(launch.endpoint.network(), it, place));
    if let Some(joiner) = &joiner {
        directory = joiner.join(directory, mark, address, environment).await?;
    } else if place.is_none() {
        directory =
            environment.blocking(move || directory.bootstrap(mark, address).map(|_| directory)).await?;
    }
    Ok((directory, Plan { seeds, wants_vote, joining }, joiner))
}

async fn complete<A: App>(
    node: &Launched<Replica<A>>,
    feed: Feed,
    plan: Plan,
    extras: Extras,
) -> Result<Node<Replica<A>>, StartError> {
    let Launched { group, lifecycle, options, environment, .. } = node;
    restored(node).await?;
    let members = group.members();
    // The first snapshot can list several members, and only one of them will lead.
    if node.is_unused && options.format == Format::Cbor && members.iter().count() == 1 {
        let migrate =
            || async { matches!(group.propose(Replica::<A>::migration()).await, Response::Done(_)) };
        until(node, migrate).await.map_err(StartError::Failed)?;
    }
    let log = Arc::new(SharedLog::new(Arc::clone(group)));
    let (locks, grantor) = LockServer::new(Arc::clone(&log), environment.clone());
    let (backups, released) = BackupServer::new(
        Arc::clone(group),
        group.place.cluster,
        environment.clone(),
        lifecycle.shutdown.clone(),
    );
    lifecycle.spawn_graceful(released);
    let services = Services {
        group: Arc::clone(group),
        log,
        locks,
        backups,
        feed: feed.clone(),
        environment: environment.clone(),
    };
    let started = expose(node, Arc::new(services)).await?;
    lifecycle.spawn(grantor);
    lifecycle.spawn(compare_states(Arc::clone(group), options.compare_every));
    lifecycle.spawn(guard_watches(Arc::clone(group), feed));

    let contact = |wants_vote, unfinished| Contact {
        group: Arc::clone(group),
        router: Router::new(Arc::clone(&node.network), plan.seeds.clone(), Some(group.place.cluster)),
        wants_vote,
        unfinished,
        has_autopilot: options.autopilot.is_some(),
    };
    let is_current = || async { group.handle.read(Consistency::Linearizable, |_| ()).await.is_ok() };
    if let Some(joining) = plan.joining.clone().filter(|joining| !joining.has_data) {
        let caught_up = tokio::select! {
            biased;
            caught_up = until(node, is_current) => caught_up,
            () = contact(false, None).keep() => Err(stop(node).await),
        };
        caught_up.map_err(StartError::Refused)?;
        node.record
            .with(move |record| record.set_joining(Some(&Joining { has_data: true, ..joining })))
            .await?;
    } else if members.iter().all(|(id, _)| members.votes(id) == (id == group.place.id))
        && members.votes(group.place.id)
    {
        // The only voter needs nobody else, so it can be as ready as after its first start.
        until(node, is_current).await.map_err(StartError::Failed)?;
        until(node, || take_address(group)).await.map_err(StartError::Failed)?;
    }
    lifecycle.spawn(contact(plan.wants_vote, plan.joining.as_ref().map(|_| node.record.clone())).keep());
    #[cfg(feature = "membership")]
    if let Some(metadata) = extras.gossip {
        return Ok(Node { gossip: Some(Arc::new(super::gossip::start(node, metadata).await?)), ..started });
    }
    #[cfg(not(feature = "membership"))]
    let Extras {} = extras;
    Ok(started)
}

/// Begins to answer requests.
async fn expose<V: Service + Send + 'static>(
    node: &Launched<V>,
    handler: Arc<dyn Rpc>,
) -> Result<Node<V>, StartError> {
    if node.options.autopilot.is_some() {
        node.lifecycle.spawn(follow_advice(Arc::clone(&node.group)));
    }
    Ok(Node {
        link: serve::open(node, handler).await?,
        group: Arc::clone(&node.group),
        lifecycle: Arc::clone(&node.lifecycle),
        network: Arc::clone(&node.network),
        #[cfg(feature = "membership")]
        gossip: None,
    })
}

/// The driver restores the service from the latest snapshot before it runs any read.
async fn restored<V>(node: &Launched<V>) -> Result<(), StartError> {
    match node.group.handle.read(Consistency::Stale, |_| ()).await {
        Ok(()) => Ok(()),
        Err(_) => Err(StartError::Failed(stop(node).await)),
    }
}

/// Retries until there is a success. The error is the reason why the node has stopped.
async fn until<V, F: Future<Output = bool>>(
    node: &Launched<V>,
    attempt: impl Fn() -> F,
) -> Result<(), String> {
    let mut retry = Retry::forever();
    while !attempt().await {
        if node.group.status.borrow().stopped {
            return Err(stop(node).await);
        }
        retry.pause().await;
    }
    Ok(())
}

async fn or_stop<V, T>(
    node: &Launched<V>,
    start: impl Future<Output = Result<T, StartError>>,
) -> Result<T, StartError> {
    let started = start.await;
    if started.is_err() {
        stop(node).await;
    }
    started
}

/// Stops everything, and returns why the node has failed.
async fn stop<V>(node: &Launched<V>) -> String {
    node.group.handle.stop().await;
    node.lifecycle.stopped().await;
    node.group.failure().unwrap_or_default()
}
