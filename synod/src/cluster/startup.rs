//! From a locked directory and an open port to a node that answers requests.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_node::{Consistency, ReadError, Status};
use synod_service::Format;
use synod_service::internal::{Condition, Extension, Feed, Legacy};
use synod_tcp::Tcp;
use tokio::time::Instant;

use super::app::AnyApp;
use super::entry::{Entry, Plan, enter};
use super::hairpin::Hairpin;
use super::inheritance::{Claimed, Newcomer, claim};
use super::joining::{JoinTask, follow_advice};
use super::progress::Progress;
use super::repair::Repair;
use super::running::RunningNode;
use super::{serve, without_kinds};
use crate::base::environment::Environment;
use crate::base::error::StartError;
use crate::base::message::catalog::check_name;
use crate::base::message::program::Program;
use crate::base::options::NodeOptions;
use crate::base::retry::Retry;
use crate::net::rpc::{Request, Response, Rpc, until_final};
use crate::net::security::CopyCheck;
use crate::replica::app::database::{Fallback, Unchecked};
use crate::replica::app::erased::{AnyService, AppType, migration};
use crate::replica::app::requests::Serve as _;
use crate::replica::app::settings::SettingsTurn;
use crate::replica::assembly::Engine;
use crate::replica::group::DefaultReplica;
use crate::replica::group::launch::{BoundNode, JoinCheck, StartedReplica};
use crate::replica::members::probe;
use crate::services::backup::restore::take_address;
use crate::services::backup::server::BackupServer;
use crate::services::builtin::Builtins;
use crate::services::dispatch::{
    Services, compare_states, count_failures, count_sessions, guard_watches, keep_settings,
};
use crate::services::groups::hosting::kind::Kinds;
use crate::services::groups::hosting::{GroupServer, Hosting};
use crate::services::groups::mirror::Mirror;
use crate::services::locks::server::LockServer;
use crate::services::redundancy::Surveyor;
use crate::services::shared_log::SharedLog;
use crate::services::supervision::Supervisor;
use crate::storage::custom::CustomStores;
use crate::storage::directory::Directory;
use crate::storage::record::Joining;

/// For how many election timeouts a new node waits for its vote. It may need an operator, for example if a voter is dead.
const VOTE_TIMEOUTS: u32 = 4;
/// How often a new member says that it hasn't caught up yet.
const CATCH_UP_WARNING_INTERVAL: Duration = Duration::from_secs(15);
const CATCH_UP_REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// What a node runs only if it is asked to.
#[derive(Default)]
pub(crate) struct Extras {
    /// The metadata that the node gossips. `None` turns the failure detector off.
    #[cfg(feature = "membership")]
    pub(crate) gossip: Option<bytes::Bytes>,
    /// The kinds of groups. A node without any doesn't host groups.
    pub(crate) kinds: Kinds,
    pub(crate) group_stores: CustomStores,
    pub(crate) join_check: Option<JoinCheck>,
    pub(crate) copy_check: Option<CopyCheck>,
    pub(crate) starts_like_etcd: bool,
    catalog: Arc<Mirror>,
}

impl Extras {
    pub(crate) fn check(&self) -> Result<(), StartError> {
        #[cfg(feature = "membership")]
        if self.gossip.as_ref().is_some_and(|it| it.len() > synod_membership::gossip::MAX_METADATA) {
            return Err(StartError::option("the metadata for `gossip` is longer than 512 bytes"));
        }
        if self.kinds.keys().any(|kind| check_name(kind).is_err()) {
            return Err(StartError::option("a kind of group has 1 to 255 bytes, and no control characters"));
        }
        Ok(())
    }

    pub(crate) fn builtins(&self) -> Box<dyn Extension> {
        Builtins::empty(Some(Arc::clone(&self.catalog)))
    }
}

/// What a data directory has turned out to be.
#[expect(clippy::large_enum_variant, reason = "a node has one, while it starts")]
pub(super) enum Found {
    Intact(Directory),
    Damaged(Repair),
}

/// The start of a node with an application.
pub(super) struct Startup {
    pub(crate) bound: BoundNode,
    pub(crate) found: Found,
    pub(super) app: AnyApp,
    /// The entries whose commands aren't executed.
    pub(super) skipped: Vec<u64>,
    pub(crate) extras: Extras,
    pub(super) hairpin: Arc<Hairpin>,
    pub(super) progress: Progress,
}

impl Startup {
    pub(crate) async fn run(self, name: Option<String>, entry: Entry) -> Result<RunningNode, StartError> {
        let Self { mut bound, found, app, skipped, mut extras, hairpin, progress } = self;
        let (app_type, builtins) = (app.app_type, extras.builtins());
        (bound.join_check, bound.starts_like_etcd) = (extras.join_check.take(), extras.starts_like_etcd);
        let entered = async {
            let mut directory = match found {
                Found::Intact(directory) => directory,
                Found::Damaged(repair) => repair.run(&bound, &progress).await?,
            };
            progress.report("opening its application");
            // Open the application only after the repair, which moves its database to the quarantine.
            let open = move || {
                let has_peers =
                    directory.stores.snapshots()?.has_marker()? && directory.alone_since()?.is_none();
                let fallback = Fallback::of(directory.stores.snapshots()?, has_peers)?;
                app.open(&mut directory, fallback, builtins, skipped).map(|replica| (replica, directory))
            };
            let (replica, directory) = bound.environment.blocking(open).await?;
            if directory.record.node_identity.is_none() {
                bound.origin = replica.origin()?;
            }
            Ok((replica, enter(&mut bound, directory, name, entry, &hairpin, &progress).await?))
        };
        let (replica, (directory, plan, joiner)) = match entered.await {
            Ok(entered) => entered,
            Err(error) => {
                bound.endpoint.close().await;
                return Err(error);
            }
        };
        let identity = directory.record.node_identity;
        let newcomer = joiner.as_ref().map(|joiner| Newcomer {
            cluster: joiner.cluster(),
            addresses: [bound.host(), bound.address.to_string()],
            former: plan.former.clone(),
        });
        let started = match claim_and_run(bound, directory, replica, newcomer, &progress).await {
            Ok((replica, feed, legacy)) => {
                extras.kinds.values_mut().for_each(|kind| Arc::make_mut(kind).legacy = legacy);
                replica.group.versions.reads_like_d5204a4.store(legacy == Legacy::D5204a4, Relaxed);
                if let Some(check) = extras.copy_check.take() {
                    replica.group.security.copy_check.get_or_init(|| check);
                }
                hairpin.enable(replica.group.address, replica.ports.address);
                or_stop(&replica, complete(&replica, app_type, feed, plan, extras, &progress)).await
            }
            Err(error) => Err(error),
        };
        // Don't withdraw if this directory is a copy. It has the id of the original node, which would be removed from the cluster.
        let joiner = joiner.filter(|_| !matches!(started, Err(StartError::Copy(_))));
        if let Some((joiner, identity)) = joiner.zip(identity).filter(|_| started.is_err()) {
            joiner.withdraw(identity.id).await;
        }
        started
    }
}

/// Claims the application's database for this node, and starts the replica. After an error, the directory is unlocked and the address is free.
async fn claim_and_run(
    bound: BoundNode,
    directory: Directory,
    replica: Unchecked,
    newcomer: Option<Newcomer>,
    progress: &Progress,
) -> Result<(StartedReplica, Feed, Legacy), StartError> {
    match claim(&bound.environment, directory, replica, newcomer, progress).await {
        Ok(Claimed { service, feed, legacy, directory }) => {
            progress.report("restoring its state from the snapshot and the log");
            Ok((bound.run(directory, service).await?, feed, legacy))
        }
        Err(error) => {
            bound.endpoint.close().await;
            Err(error)
        }
    }
}

/// Starts a node that has no application, and does nothing about its membership.
pub(crate) fn bare(
    directory: Directory,
    service: AnyService,
    options: NodeOptions,
) -> BoxFuture<'static, Result<RunningNode, StartError>> {
    Box::pin(async move {
        for why in options.ineffective(true) {
            tracing::warn!("{why}");
        }
        directory.record.node_identity.ok_or_else(StartError::new_directory)?;
        let engine = Engine::of(options.protocol);
        let hairpin = Hairpin::new(Arc::new(Tcp::default()));
        let bound = BoundNode::bind(hairpin.clone(), engine, options, Environment::default()).await?;
        let node = bound.run(directory, service).await?;
        hairpin.enable(node.group.address, node.ports.address);
        let started = async {
            restored(&node).await?;
            node.lifecycle.spawn(Supervisor::new(&node).keep(Condition::default()));
            expose(&node, node.group.clone(), Vec::new(), Program::new(None, [].into_iter())).await
        };
        or_stop(&node, started).await
    })
}

async fn complete(
    node: &StartedReplica,
    app_type: AppType,
    feed: Feed,
    plan: Plan,
    extras: Extras,
    progress: &Progress,
) -> Result<RunningNode, StartError> {
    let StartedReplica { group, lifecycle, environment, .. } = node;
    restored(node).await?;
    adopt_format(node).await?;
    let (log, condition) = (Arc::new(SharedLog::new(Arc::clone(group), app_type)), feed.condition().clone());
    group.queries.attach(&condition);
    group.is_joined.send_replace(plan.joining.is_none());
    let (kinds, stores, catalog) = (extras.kinds, extras.group_stores, extras.catalog);
    let program = program(app_type, &kinds);
    let surveyor = Surveyor::install(node, Arc::clone(&catalog), &plan.former);
    let groups = match kinds.is_empty() {
        true => without_kinds::check_recovered(node, &catalog).map(|()| None)?,
        false => {
            let hosting = Hosting { kinds, stores, catalog: catalog.clone(), surveyor: surveyor.clone() };
            Some(host_groups(node, hosting, &log, &plan).await?)
        }
    };
    let hosts_groups = groups.is_some();
    if !hosts_groups {
        lifecycle.spawn(Arc::clone(&surveyor).watch());
    }
    let registered = groups.as_ref().filter(|_| plan.is_founding || plan.joining.is_some() || is_alone(node));
    let registered = registered.map(GroupServer::registered);
    let (locks, grantor) = LockServer::new(Arc::clone(&log), environment.clone(), node.options.max_lock_ttl);
    let (backups, released) =
        BackupServer::new(group.identity.cluster, environment.clone(), lifecycle.shutdown.clone());
    lifecycle.spawn_graceful(released);
    let services = Arc::new(Services {
        group: Arc::clone(group),
        log: Arc::clone(&log),
        settings: SettingsTurn::default(),
        locks,
        backups,
        groups,
        surveyor,
        feed,
        environment: environment.clone(),
    });
    let started = RunningNode {
        #[cfg(feature = "http")]
        hosts_groups,
        ..expose(node, services.clone(), plan.seeds.clone(), program).await?
    };
    lifecycle.spawn(grantor);
    look_after_app(node, services);
    settle(node, (&*started.link.rpc, &condition), plan, (!hosts_groups).then_some(catalog), progress)
        .await?;
    if let Some(registered) = registered {
        // Wait until the catalog lists this node, so that new groups can use it. After a timeout, their replicas move here later.
        drop(tokio::time::timeout(group.election_timeout * VOTE_TIMEOUTS, registered).await);
    }
    #[cfg(feature = "membership")]
    if let Some(metadata) = extras.gossip {
        return Ok(RunningNode {
            gossip: Some(Arc::new(super::gossip::start(node, metadata).await?)),
            ..started
        });
    }
    Ok(started)
}

/// Starts the tasks that watch the application of the default group.
fn look_after_app(node: &StartedReplica, services: Arc<Services>) {
    let StartedReplica { group, lifecycle, options, .. } = node;
    lifecycle.spawn(compare_states(Arc::clone(&services), options.compare_every));
    lifecycle.spawn_graceful(
        Arc::clone(&group.changes.sources).keep(node.record.clone(), lifecycle.shutdown.clone()),
    );
    lifecycle.spawn(Supervisor::new(node).keep(services.feed.condition().clone()));
    if services.log.app.is_sql {
        lifecycle.spawn(keep_settings(Arc::clone(&services)));
    }
    lifecycle.spawn(guard_watches(Arc::clone(group), services.feed.clone()));
    lifecycle.spawn(count_sessions(Arc::clone(&services.log)));
    lifecycle.spawn(count_failures(Arc::clone(&services)));
    lifecycle.spawn(async move { services.locks.watch_suspension().await });
}

/// Switches a new cluster to format version 3, if the options ask for that.
async fn adopt_format(node: &StartedReplica) -> Result<(), StartError> {
    let StartedReplica { group, options, .. } = node;
    // Migrate here only as the sole member. The first snapshot can list several members, and only one of them will lead.
    if node.is_unused && options.format == Format::Cbor && group.members().iter().count() == 1 {
        let migrate = || async { matches!(group.propose(migration()).await, Response::Done(_)) };
        until(node, migrate).await?;
    }
    Ok(())
}

fn program(app: AppType, kinds: &Kinds) -> Program {
    Program::new(Some((app.version)()), kinds.iter().map(|(name, kind)| (name.clone(), (kind.app.version)())))
}

async fn host_groups(
    node: &StartedReplica,
    hosting: Hosting,
    log: &Arc<SharedLog>,
    plan: &Plan,
) -> Result<GroupServer, StartError> {
    // A sole member first waits for the current catalog, which alone can tell whether the node has lost groups or was recovered.
    if is_alone(node) {
        let is_current = async || node.group.catch_up().await.is_ok() && node.group.require_leader().is_ok();
        until(node, is_current).await?;
    }
    hosting.start(node, Arc::clone(log), plan.former.clone(), is_alone(node)).await
}

fn is_alone(node: &StartedReplica) -> bool {
    let members = node.group.members();
    members.ids().len() == 1 && members.votes(node.group.identity.id)
}

/// Waits until the node is as ready as it can be without an operator. A node that restarts waits for nobody else.
/// `unhosted` is the catalog of a node that has no kinds of groups.
async fn settle(
    node: &StartedReplica,
    (cluster, condition): (&dyn Rpc, &Condition),
    plan: Plan,
    unhosted: Option<Arc<Mirror>>,
    progress: &Progress,
) -> Result<(), StartError> {
    let StartedReplica { group, lifecycle, options, .. } = node;
    let (id, members) = (group.identity.id, group.members());
    let join_task = |wants_vote, unfinished| JoinTask {
        group: Arc::clone(group),
        router: node.router(plan.seeds.clone()),
        wants_vote,
        unfinished,
        former: plan.former.clone(),
        has_autopilot: options.autopilot.is_some(),
    };
    let is_current = || async { group.catch_up().await.is_ok() };
    let joining = plan.joining.clone().filter(|joining| !joining.has_data);
    if joining.is_some() || plan.is_founding {
        let caught_up = tokio::select! {
            biased;
            caught_up = until(node, || is_current_after_rebuild(group, condition)) => caught_up,
            () = join_task(false, None).keep() => Err(StartError::Failed(stop(node).await)),
            never = explain_catch_up(group, plan.is_founding, progress) => match never {},
        };
        let is_stalled = group.status.borrow().stalled.is_some();
        caught_up.map_err(|error| if is_stalled { error } else { StartError::Refused(error.to_string()) })?;
    } else if members.iter().all(|(other, _)| members.votes(other) == (other == id)) && members.votes(id) {
        // The only voter needs nobody else, so it can be as ready as after its first start.
        // With Multi-Paxos, a read can succeed before the node leads.
        until(node, || async { group.require_leader().is_ok() }).await?;
        until(node, is_current).await?;
        until(node, || take_address(group)).await?;
    }
    // Check before asking for a vote. If a voter refused to run, the cluster might lack the quorum to remove it.
    if let Some(catalog) = unhosted {
        without_kinds::check(node, catalog).await?;
    }
    let is_new = joining.is_some();
    if let Some(joining) = joining {
        node.record
            .with(move |record| record.set_joining(Some(&Joining { has_data: true, ..joining })))
            .await?;
    }
    lifecycle.spawn(join_task(plan.wants_vote, plan.joining.as_ref().map(|_| node.record.clone())).keep());
    if is_new && plan.wants_vote {
        progress.report("waiting for its vote");
        let (mut is_joined, limit) = (group.is_joined.subscribe(), group.election_timeout * VOTE_TIMEOUTS);
        let promoted = tokio::time::timeout(limit, async {
            drop(is_joined.wait_for(|is_joined| *is_joined).await);
            // For a voter, the request changes nothing, and returns once the configuration is committed.
            let promote = Request::Promote { id: id.get() };
            group.members().votes(id)
                && matches!(until_final(cluster, &promote, limit).await, Response::Done(_))
        });
        if promoted.await != Ok(true) {
            tracing::warn!("node {id} has no vote yet, and keeps asking for one");
        }
    }
    Ok(())
}

/// Whether a new member has caught up. This waits while a wrong state is rebuilt, because only that stall ends without an operator.
async fn is_current_after_rebuild(group: &DefaultReplica, condition: &Condition) -> bool {
    let (is_current, mut retry, mut was_wrong) = (group.catch_up().await.is_ok(), Retry::forever(), false);
    let has_stall = || group.status.borrow().stalled.is_some();
    while (condition.is_wrong() || was_wrong && has_stall()) && !group.status.borrow().stopped {
        was_wrong = condition.is_wrong();
        retry.pause().await;
    }
    is_current
}

/// Says what a new member waits for, and warns if that takes long.
async fn explain_catch_up(group: &DefaultReplica, is_founding: bool, progress: &Progress) -> Infallible {
    let mut warns_at = Instant::now() + CATCH_UP_WARNING_INTERVAL;
    loop {
        let step = catch_up_step(group, is_founding);
        progress.report(&step);
        if Instant::now() >= warns_at {
            warns_at = Instant::now() + CATCH_UP_WARNING_INTERVAL;
            tracing::warn!("this node is still {step}");
        }
        tokio::time::sleep(CATCH_UP_REPORT_INTERVAL).await;
    }
}

/// The address is no suspect once the leader has been heard.
fn catch_up_step(group: &DefaultReplica, is_founding: bool) -> String {
    let step = if is_founding { "waiting for the first leader" } else { "catching up with the leader" };
    let Status { leader, snapshot_failure, .. } = group.changes.replica.handle.status();
    if leader.is_none() {
        let own = group.host();
        return format!(
            "{step}. Its peers must be able to reach it at {own}; if they need another address, as behind a NAT, set `advertise`"
        );
    }
    let detail = snapshot_failure.or_else(|| group.changes.replica.notes().next());
    detail.map_or_else(|| step.to_owned(), |it| format!("{step}: {it}"))
}

/// Begins to answer requests.
async fn expose(
    node: &StartedReplica,
    handler: Arc<dyn Rpc>,
    seeds: Vec<String>,
    program: Program,
) -> Result<RunningNode, StartError> {
    let StartedReplica { group, lifecycle, .. } = node;
    if node.options.autopilot.is_some() {
        lifecycle.spawn(follow_advice(Arc::clone(group)));
    }
    let (router, kept, record) =
        (Arc::new(node.router(seeds).without_pings()), Arc::clone(group), node.record.clone());
    group.versions.start(program, (Arc::clone(&router), group.election_timeout / 2), &record).await;
    lifecycle.spawn(async move { kept.versions.keep(&kept.changes, record).await });
    lifecycle.spawn(probe::keep(Arc::clone(group), router));
    // Answer first, because the other members may be asking too.
    let link = serve::open(node, handler);
    group.versions.require_supported(&group.changes).await.map_err(StartError::Refused)?;
    Ok(RunningNode {
        link,
        group: Arc::clone(group),
        lifecycle: Arc::clone(lifecycle),
        #[cfg(feature = "http")]
        hosts_groups: false,
        #[cfg(feature = "membership")]
        gossip: None,
    })
}

/// Waits until the service is restored from the latest snapshot. An empty read is enough, because the driver restores before any read.
async fn restored(node: &StartedReplica) -> Result<(), StartError> {
    match node.group.handle.read(Consistency::Stale, |_| ()).await {
        Ok(()) | Err(ReadError::Stalled(_)) => Ok(()),
        Err(_) => Err(StartError::Failed(stop(node).await)),
    }
}

/// Retries until `attempt` succeeds. The error says why the node has stopped. A stalled replica also stops the node, because nobody can inspect a
/// node that hasn't finished starting.
async fn until<F: Future<Output = bool>>(
    node: &StartedReplica,
    attempt: impl Fn() -> F,
) -> Result<(), StartError> {
    let mut retry = Retry::forever();
    while !attempt().await {
        let Status { stopped, stalled, .. } = node.group.handle.status();
        if stopped || stalled.is_some() {
            return Err(StartError::Failed(stop(node).await));
        }
        retry.pause().await;
    }
    Ok(())
}

async fn or_stop<T>(
    node: &StartedReplica,
    start: impl Future<Output = Result<T, StartError>>,
) -> Result<T, StartError> {
    let started = start.await;
    if started.is_err() {
        stop(node).await;
    }
    started
}

/// Stops everything, and returns why the node has failed or stalled.
async fn stop(node: &StartedReplica) -> String {
    node.group.handle.stop().await;
    node.lifecycle.stopped().await;
    node.group.failure().or_else(|| node.group.handle.status().stalled).unwrap_or_default()
}
