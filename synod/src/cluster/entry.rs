//! Decides which cluster a starting node belongs to: a new one, one that it joins as a learner, or the one in its data directory.

use synod_tcp::split_addresses;
use synod_transport::ids::{ClusterId, NodeId};

use super::bootstrap::{Decision, Search};
use super::hairpin::Hairpin;
use super::joining::Joiner;
use super::progress::Progress;
use super::responder::BootstrapResponder;
use super::shared_names::is_own_address;
use crate::base::error::StartError;
use crate::replica::group::launch::BoundNode;
use crate::replica::rivalry::require_no_lone_founder;
use crate::replica::rivalry::starting::{await_facts, require_unclaimed};
use crate::replica::safeguards::peers::StoredPeers;
use crate::storage::directory::Directory;
use crate::storage::record::Joining;

/// How a node starts, unless it uses [`NodeBuilder::bootstrap`](crate::NodeBuilder::bootstrap) with a list of peers.
///
/// [`Bootstrap`](Self::Bootstrap) and [`Join`](Self::Join) also restart a node that has run before, so you can use the same arguments every time.
/// A node that was interrupted while it joined finishes joining, whichever value you pass.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Start {
    /// Run a cluster of one node, and create it if the data directory is empty.
    ///
    /// After the loss of its disk, such a node would create a second cluster beside its other members. So it admits none, unless the system
    /// chooses its port. To grow the cluster, restart the node with [`Existing`](Self::Existing), [`Join`](Self::Join) or a list of all voters.
    Bootstrap,
    /// Create a cluster that others can join. This fails if the data directory has a node, so use it in a command that an operator runs once,
    /// and restart the node with [`Existing`](Self::Existing) or [`Join`](Self::Join).
    ///
    /// Like `Bootstrap`, an empty node with a fixed port first listens for 0.6 s, and fails if a cluster has a member at its address.
    Create,
    /// Become a member of the cluster to which one of these nodes belongs, such as `10.0.0.1:7000`. Waits until that is possible, until
    /// this node has the data, and for up to four election timeouts until it votes: see [`Node::is_joined`](crate::Node::is_joined).
    /// A new node with the name or address of a member replaces that member, which is assumed to have lost its data.
    Join(Vec<String>),
    /// Start only if the data directory contains a node.
    Existing,
}

impl Start {
    /// Become a member of the cluster to which one of these nodes belongs.
    pub fn join<S: Into<String>>(nodes: impl IntoIterator<Item = S>) -> Self {
        Self::Join(nodes.into_iter().map(Into::into).collect())
    }

    pub(super) fn may_create(&self) -> bool {
        matches!(self, Self::Bootstrap | Self::Create)
    }
}

pub(crate) enum Entry {
    Start(Start),
    /// The sorted list of peers.
    Bootstrap(Vec<String>),
}

impl Entry {
    /// The nodes that may belong to the same cluster. A list for a single node names only that one.
    pub(crate) fn seeds(&self) -> Vec<String> {
        match self {
            Self::Start(Start::Join(seeds)) => seeds.clone(),
            Self::Bootstrap(peers) if peers.len() > 1 => peers.clone(),
            _ => Vec::new(),
        }
    }
}

/// What is left to do once the node runs.
pub(super) struct Plan {
    pub(crate) seeds: Vec<String>,
    pub(crate) wants_vote: bool,
    pub(crate) joining: Option<Joining>,
    /// Whether the node has just bootstrapped a cluster from a list of peers.
    pub(super) is_founding: bool,
    /// The node ids that this node had before a repair.
    pub(crate) former: Vec<NodeId>,
}

/// Bootstraps or joins a cluster, unless the directory belongs to one. Also returns the joiner if the node hasn't caught up yet. `name` is the
/// `host:port` that the node advertises.
pub(super) async fn enter(
    bound: &mut BoundNode,
    directory: Directory,
    name: Option<String>,
    entry: Entry,
    hairpin: &Hairpin,
    progress: &Progress,
) -> Result<(Directory, Plan, Option<Joiner>), StartError> {
    let responder = BootstrapResponder::open(bound.endpoint.ports(), directory.record.store().0);
    responder.identify(directory.record.node_identity);
    let read =
        move || (directory.record.joining(), directory.record.names(), directory.record.address(), directory);
    let (stored, names, address, directory) = bound.environment.blocking(read).await;
    bound.last_address = address?;
    let stored = stored?;
    if let Some(name) = name {
        progress.report(&format!("waiting for its own name {name} to resolve"));
        let port = bound.address.port();
        bound
            .advertise(name.strip_suffix(":0").map_or(name.clone(), |host| format!("{host}:{port}")))
            .await?;
    }
    let peers = match entry {
        Entry::Start(start) => {
            let seeds = if let Start::Join(seeds) = &start { seeds.clone() } else { Vec::new() };
            let is_empty = directory.record.node_identity.is_none() && stored.is_none();
            if start == Start::Create && !is_empty {
                return Err(StartError::option(
                    "the data directory already has a node, so no cluster can be created in it; restart the node with \
                     `Start::Existing` or `Start::Join`",
                ));
            }
            if start.may_create() && is_empty {
                require_unclaimed(bound, responder.inbox()).await?;
            }
            bound.is_creator = start == Start::Create;
            bound.is_lone_founder = start == Start::Bootstrap && may_found(bound);
            let directory = check_rivalry(bound, &responder, (directory, seeds), progress).await?;
            return begin(bound, directory, start, stored, progress).await;
        }
        Entry::Bootstrap(peers) => peers,
    };
    bound.list.clone_from(&peers);
    let store = directory.record.store().0;
    if directory.record.node_identity.is_some() || stored.is_some() {
        let read = move || StoredPeers::load(&directory.record).map(|it| (it, directory));
        let (known, directory) = bound.environment.blocking(read).await?;
        let earlier = names?.remove(&store).flatten();
        Search::new(bound, &responder, store, &peers, progress)?.relocate(earlier, known).await?;
        bound.is_lone_founder = lists_only_itself(bound).await;
        let directory = check_rivalry(bound, &responder, (directory, Vec::new()), progress).await?;
        // A beacon may have added seeds to the list.
        let has_list = |seeds: &&Vec<String>| seeds.starts_with(&peers);
        let seeds = stored.as_ref().map(|it| Some(&it.seeds).filter(has_list).unwrap_or(&peers).clone());
        let start = seeds.clone().map_or(Start::Existing, Start::Join);
        let (directory, plan, joiner) = begin(bound, directory, start, stored, progress).await?;
        return Ok((directory, Plan { seeds: seeds.unwrap_or(peers), ..plan }, joiner));
    }
    hairpin.enable(bound.address, bound.endpoint.ports().address);
    let decision = Search::new(bound, &responder, store, &peers, progress)?.decide().await?;
    hairpin.disable();
    bound.is_lone_founder = lists_only_itself(bound).await;
    carry_out(bound, directory, decision, peers, progress).await
}

/// Bootstraps or joins the cluster that an empty node has found among its peers.
async fn carry_out(
    bound: &mut BoundNode,
    mut directory: Directory,
    decision: Decision,
    peers: Vec<String>,
    progress: &Progress,
) -> Result<(Directory, Plan, Option<Joiner>), StartError> {
    let initial_cluster = match decision {
        Decision::Bootstrap(initial_cluster) => initial_cluster,
        Decision::Join(initial_cluster, seeds) => {
            let note = move || {
                initial_cluster
                    .map_or(Ok(()), |it| directory.record.set_initial_cluster(&it))
                    .map(|()| directory)
            };
            let directory = bound.environment.blocking(note).await?;
            return begin(bound, directory, Start::Join(seeds), None, progress).await;
        }
    };
    bound.check_cluster(ClusterId(u128::from_be_bytes(initial_cluster.cluster)))?;
    tracing::info!(
        "creating a cluster of {} nodes, because all of them were empty",
        initial_cluster.founders.len()
    );
    let directory = bound
        .environment
        .blocking(move || directory.bootstrap_with_peers(&initial_cluster).map(|()| directory))
        .await?;
    let plan = Plan { seeds: peers, wants_vote: false, joining: None, is_founding: true, former: Vec::new() };
    Ok((directory, plan, None))
}

/// On a port that the system chooses, a new cluster never gets the clients of an earlier one.
fn may_found(bound: &BoundNode) -> bool {
    !bound.options.join_only && bound.options.address.port() != 0
}

async fn lists_only_itself(bound: &BoundNode) -> bool {
    let [only] = bound.list.as_slice() else { return false };
    may_found(bound) && is_own_address(bound, only).await
}

/// Applies the [rule for two clusters](crate::replica::rivalry). `seeds` are those of `Start::Join`.
async fn check_rivalry(
    bound: &BoundNode,
    responder: &BootstrapResponder,
    (mut directory, seeds): (Directory, Vec<String>),
    progress: &Progress,
) -> Result<Directory, StartError> {
    // A name for all nodes also resolves to this one, and no restart should depend on the DNS records of the moment.
    if bound.is_lone_founder && !bound.starts_like_etcd && bound.list.iter().all(|it| bound.is_at(it)) {
        let check = move || require_no_lone_founder(&mut directory).map(|()| directory);
        directory = bound.environment.blocking(check).await?;
    }
    await_facts(bound, responder.inbox(), (directory, seeds), |step| progress.report(step)).await
}

/// Bootstraps or joins a cluster, unless the node has already done so.
async fn begin(
    bound: &mut BoundNode,
    mut directory: Directory,
    start: Start,
    stored: Option<Joining>,
    progress: &Progress,
) -> Result<(Directory, Plan, Option<Joiner>), StartError> {
    let is_new = directory.record.node_identity.is_none() && stored.is_none();
    if let (Some(check), Start::Join(seeds)) = (bound.join_check.take().filter(|_| is_new), &start) {
        progress.report(&format!("asking {} to let it join", seeds.join(", ")));
        let network = bound.endpoint.ports().network.clone();
        bound.options.votes = check(network, seeds.clone()).await.map_err(StartError::Refused)?;
    }
    let BoundNode { options, environment, address, .. } = &*bound;
    let (tag, address, identity) = (bound.engine.tag, *address, directory.record.node_identity);
    let may_vote = options.asks_for_vote();
    let has_data = stored.as_ref().map_or(identity.is_some(), |joining| joining.has_data);
    let is_joining = stored.is_some() || (identity.is_none() && matches!(start, Start::Join(_)));
    let mut former = Vec::new();
    if stored.is_some() {
        (directory, former) = environment.blocking(move || with_former_ids(directory)).await?;
    }
    let (seeds, wants_vote) = match (start, stored) {
        // A repair has found the current members, and knows whether this node had a vote.
        (Start::Join(seeds), _) if former.is_empty() => (seeds, may_vote),
        (_, Some(joining)) => (joining.seeds, joining.wants_vote && may_vote),
        (_, None) => (Vec::new(), false),
    };
    let joining = is_joining.then(|| Joining { seeds: seeds.clone(), wants_vote, has_data });
    let network = bound.endpoint.ports().network.clone();
    let joiner =
        joining.clone().filter(|_| !has_data).map(|it| Joiner::new(network, it, identity, progress.clone()));
    if let Some(joiner) = &joiner {
        if identity.is_none() && split_addresses(&seeds).iter().all(|it| bound.is_at(it)) {
            return Err(StartError::Refused("the only node that was given is this one".to_owned()));
        }
        directory = joiner.join(directory, bound).await?;
    } else if identity.is_none() {
        bound.origin.as_ref().map_or(Ok(()), |origin| origin.require(None))?;
        directory =
            environment.blocking(move || directory.bootstrap(tag, address).map(|_| directory)).await?;
    }
    if !former.is_empty() {
        // Load the former ids again, because they don't apply if the node has joined another cluster.
        (directory, former) = environment.blocking(move || with_former_ids(directory)).await?;
    }
    Ok((directory, Plan { seeds, wants_vote, joining, is_founding: false, former }, joiner))
}

fn with_former_ids(directory: Directory) -> Result<(Directory, Vec<NodeId>), StartError> {
    let ids = StoredPeers::load(&directory.record)?.into_iter().flat_map(|peers| peers.ids).map(NodeId::new);
    let former = ids.filter(|id| directory.record.node_identity.is_none_or(|own| own.id != *id)).collect();
    Ok((directory, former))
}
