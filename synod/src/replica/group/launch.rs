//! Starts the default group's replica on a node's endpoint, and releases everything when that replica has stopped.

use std::mem::take;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::membership::autopilot::Action;
use futures_util::future::BoxFuture;
use synod_membership::configuration::{History, Member, StoreId};
use synod_tcp::{Network, Peers, TcpError, TcpOptions, TcpTransport};
use synod_transport::ids::{ClusterId, Incarnation};

use synod_transport::replication::{Config, RestoreError};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::DefaultReplica;
use super::lifecycle::Lifecycle;
use crate::address::{includes, is_same_family, resolve_all};
use crate::base::environment::Environment;
use crate::base::error::StartError;
use crate::base::message::health::DEFAULT_GROUP;
use crate::base::options::{NodeOptions, leader};
use crate::base::retry::Retry;
use crate::base::ticks::Ticks;
use crate::net::endpoint::{Channel, Endpoint, Ports};
use crate::net::rpc::{InitialCluster, Router};
use crate::net::security::Security;
use crate::replica::app::erased::AnyService;
use crate::replica::app::queries::QueryPlaces;
use crate::replica::app::versions::Versions;
use crate::replica::assembly::trace_file;
use crate::replica::assembly::trace_file::ToFile;
use crate::replica::assembly::{Attachment, Blueprint, Common, Engine};
use crate::replica::clock::Clock;
use crate::replica::health::LocalHealth;
use crate::replica::health::reports::Poller;
use crate::replica::members::address_book::AddressBook;
use crate::replica::members::autopilot::Autopilot;
use crate::replica::members::changes::Changes;
use crate::replica::members::names::Names;
use crate::replica::members::preference;
use crate::replica::members::priorities::Priorities;
use crate::replica::members::probe;
use crate::replica::metrics;
use crate::replica::rivalry::running;
use crate::replica::rivalry::state::Rivalry;
use crate::replica::safeguards::beacon;
use crate::replica::safeguards::checkpoint;
use crate::replica::safeguards::introduction;
use crate::replica::safeguards::peers;
use crate::replica::upkeep::DiskUpkeep;
use crate::replica::upkeep::compaction::LocalReplica;
use crate::replica::upkeep::shrinking::{LogFiles, Shrinker};
use crate::storage::copies::Lineage;
use crate::storage::directory::{Directory, Parts};
use crate::storage::meter::MeteredLog;
use crate::storage::owner::Origin;
use crate::storage::record::{HostNames, NodeIdentity, SharedRecord};
use crate::storage::sources::Sources;
use crate::storage::{Monitor, Threads};

/// How long a node waits for its own name to appear. An orchestrator may publish it only once the process runs.
const OWN_NAME_TIMEOUT: Duration = Duration::from_secs(60);

/// Gets the network and the seeds before an empty node joins. Returns whether the node may ask for a vote, or why it must stay out.
pub(crate) type JoinCheck =
    Arc<dyn Fn(Arc<dyn Network>, Vec<String>) -> BoxFuture<'static, Result<bool, String>> + Send + Sync>;

/// A node that listens, and is about to run.
pub(crate) struct BoundNode {
    pub(crate) endpoint: Endpoint,
    /// The address at which others reach the node.
    pub(crate) address: SocketAddr,
    /// The advertised `host:port` that `address` was resolved from.
    pub(crate) name: Option<String>,
    /// The `host:port` that the node was told to listen at.
    pub(crate) listen: Option<String>,
    /// What its name resolved to at the last start.
    pub(crate) last_address: Option<SocketAddr>,
    /// The list of peers for `bootstrap`. Empty if there is none.
    pub(crate) list: Vec<String>,
    /// Whether the node's settings would create a cluster if it were empty.
    pub(crate) is_lone_founder: bool,
    /// Whether it was started with [`Start::Create`](crate::Start::Create).
    pub(crate) is_creator: bool,
    /// See [`start_like_etcd`](crate::internal::start_like_etcd).
    pub(crate) starts_like_etcd: bool,
    /// Set if the node is new, but its database already has data.
    pub(crate) origin: Option<Origin>,
    pub(crate) join_check: Option<JoinCheck>,
    pub(crate) engine: Engine,
    pub(crate) options: NodeOptions,
    pub(crate) environment: Environment,
}

/// A protocol that runs. Nobody answers requests yet.
pub(crate) struct StartedReplica {
    pub(crate) group: Arc<DefaultReplica>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) record: SharedRecord,
    pub(crate) is_unused: bool,
    pub(crate) ports: Ports,
    pub(crate) tcp: TcpOptions,
    pub(crate) upkeep: Arc<DiskUpkeep>,
    pub(crate) engine: Engine,
    pub(crate) options: NodeOptions,
    pub(crate) environment: Environment,
}

impl BoundNode {
    /// Whether the node was told how others reach it.
    pub(crate) fn is_advertised(&self) -> bool {
        self.name.is_some() || self.options.advertise.is_some()
    }

    /// The `host:port` that the node advertises.
    pub(crate) fn host(&self) -> String {
        self.name.clone().unwrap_or_else(|| self.address.to_string())
    }

    /// Whether this is a spelling of the node's name or address.
    pub(crate) fn is_at(&self, peer: &str) -> bool {
        includes(&[self.host(), self.address.to_string()], peer)
    }

    /// Fails unless the node's protocol and database fit this cluster, in which it has no node identity yet.
    pub(crate) fn check_cluster(&self, cluster: ClusterId) -> Result<(), StartError> {
        self.engine.tag.check(cluster)?;
        self.origin.as_ref().map_or(Ok(()), |origin| origin.require(Some(cluster)))
    }

    /// Lets others reach the node at this `host:port`, wherever that resolves to later.
    pub(crate) async fn advertise(&mut self, name: String) -> Result<(), StartError> {
        let (Ports { network, address: own, .. }, mut retry) =
            (self.endpoint.ports(), Retry::within(OWN_NAME_TIMEOUT));
        let mut is_first = true;
        let found = loop {
            match resolve_all(&**network, &name).await {
                Ok(found) => break found,
                Err(error) if self.last_address.is_some() => {
                    tracing::warn!(
                        "this node's own name can't be resolved, so it uses its last address: {error}"
                    );
                    break Vec::from_iter(self.last_address);
                }
                Err(error) if std::mem::take(&mut is_first) => {
                    tracing::warn!("waiting for this node's own name: {error}");
                }
                Err(_) if retry.pause().await => {}
                Err(error) => return Err(StartError::invalid(error)),
            }
        };
        let best = found.into_iter().rev().max_by_key(|it| (it.ip() == own.ip(), is_same_family(*own, *it)));
        self.address =
            best.filter(|it| !it.ip().is_unspecified()).ok_or_else(|| StartError::unspecified(*own))?;
        self.name = Some(name);
        Ok(())
    }

    /// Checks the options and listens. This comes before a join, so that a node that can't run never becomes a member.
    pub(crate) async fn bind(
        network: Arc<dyn Network>,
        engine: Engine,
        options: NodeOptions,
        environment: Environment,
    ) -> Result<Self, StartError> {
        options.consensus.check().map_err(|error| StartError::option(&error.to_string()))?;
        options.limits.check(options.driver.max_frame_bytes).map_err(StartError::option)?;
        if options.cluster_name.as_ref().is_some_and(|it| it.len() > 255) {
            return Err(StartError::option("the name of the cluster is longer than 255 bytes"));
        }
        if options.advertise.is_some_and(|address| address.port() == 0) {
            return Err(TcpError::Option { field: "advertise", reason: "must have a port" }.into());
        }
        let endpoint =
            Endpoint::bind(network, options.address, Security::of(&options), options.limits).await?;
        Ok(Self {
            address: options.advertise.unwrap_or(endpoint.ports().address),
            name: None,
            listen: None,
            last_address: None,
            list: Vec::new(),
            is_lone_founder: false,
            is_creator: false,
            starts_like_etcd: false,
            origin: None,
            join_check: None,
            endpoint,
            engine,
            options,
            environment,
        })
    }

    /// Starts the replica. After an error, the directory is unlocked and the address is free.
    pub(crate) async fn run(
        mut self,
        directory: Directory,
        service: AnyService,
    ) -> Result<StartedReplica, StartError> {
        let introduced =
            async { self.assemble(directory, service).await?.introduce(&self.environment).await };
        match introduced.await {
            Ok(assembled) => Ok(self.supervise(assembled)),
            Err(error) => {
                self.endpoint.close().await;
                Err(error)
            }
        }
    }

    async fn assemble(
        &mut self,
        mut directory: Directory,
        service: AnyService,
    ) -> Result<Assembled, StartError> {
        let identity = directory.record.node_identity.ok_or_else(StartError::new_directory)?;
        self.engine.tag.check(identity.cluster)?;
        let (store, incarnation) = (directory.record.store(), directory.record.identity.incarnation);
        let (path, resolved) = (self.options.trace.clone(), self.name.as_ref().map(|_| self.address));
        let (name, founding) = (self.options.cluster_name.take(), (self.is_lone_founder, self.is_creator));
        let network = Arc::clone(&self.endpoint.ports().network);
        let open = move || -> Result<_, StartError> {
            let rivalry = Rivalry::load(&mut directory, network, founding, name.clone())?;
            let mut parts = directory.into_parts()?;
            parts.record.set_address(resolved)?;
            let trace = path.map(|path| {
                trace_file::create(&path, incarnation).map_err(|error| {
                    StartError::step("create the trace", "give it another path")(std::io::Error::new(
                        error.kind(),
                        format!("{}: {error}", path.display()),
                    ))
                })
            });
            let peers = (
                parts.record.names()?,
                parts.record.initial_cluster()?,
                Lineage::load(&parts.record.identity)?,
                parts.record.name_cluster(name.or(parts.is_unused.then(String::new)))?,
            );
            Ok((Sources::load(&parts.record)?, parts, trace.transpose()?, peers, rivalry))
        };
        let (sources, parts, trace, (names, initial_cluster, lineage, name), rivalry) =
            self.environment.blocking(open).await?;
        self.options.cluster_name = name;
        parts.monitor.volume.fit(&mut self.options);
        let tcp = self.tcp_options(identity, (store, incarnation), &lineage);
        let network =
            TcpTransport::bind_on(self.endpoint.ports().channel(Channel::Consensus), tcp.clone()).await?;
        Ok(self.drive(
            Setup { identity, parts, names, initial_cluster, tcp, network, service, trace, sources },
            rivalry,
        )?)
    }

    fn drive(&self, setup: Setup, rivalry: Rivalry) -> Result<Assembled, RestoreError> {
        let Setup { identity, parts, names, initial_cluster, tcp, network, service, trace, sources } = setup;
        let Parts { mut log, mut snapshots, summary, record, monitor, is_unused } = parts;
        let (options, store, incarnation) = (&self.options, record.store(), record.identity.incarnation);
        let (id, peers, (advisor, advice)) = (identity.id, network.peers(), watch::channel(Vec::new()));
        let common = self.common(identity, record.sentinel.as_deref().and_then(Path::parent), sources);
        snapshots.max_bytes = options.max_snapshot_bytes;
        let threads = take(&mut log.threads.0).into_iter().chain(take(&mut snapshots.threads.0)).collect();
        let blueprint = Blueprint {
            group: DEFAULT_GROUP,
            config: Config { id, seed: store.0 ^ incarnation.get(), ..options.consensus.clone() },
            history: History::joining(id, Member::learner(store, self.address)),
            observer: Box::new(AddressBook::new(
                id,
                peers.clone(),
                options.autopilot.map(Autopilot::new),
                advisor,
            )),
            summary,
            log,
            snapshots,
            service,
            trace,
        };
        let (replica, driver) =
            (self.engine.assemble)(&common, blueprint, Attachment::Own(Box::new(network)))?;
        let names = Names::new(store, self.name.clone(), names);
        let group = DefaultReplica {
            ticks: Ticks::new(),
            status: replica.handle.watch(),
            handle: replica.handle.clone(),
            reason: Arc::clone(&replica.stored.reason),
            space: Arc::clone(&common.space),
            changes: self.changes(identity, (replica, advice), (peers, names), common),
            identity,
            incarnation,
            store,
            address: self.address,
            election_timeout: options.consensus.election_timeout,
            asks_for_vote: options.asks_for_vote(),
            is_joined: watch::Sender::new(true),
            unready: watch::Sender::new(None),
            other_stall: watch::Sender::new(None),
            other_failure: watch::Sender::new(None),
            initial_cluster,
            list: self.list.clone(),
            cluster_name: options.cluster_name.clone(),
            security: Security::of(options),
            queries: QueryPlaces::new(self.environment.clone()),
            shrinker: Shrinker::new(LogFiles::Own(monitor.clone()), options, self.environment.clone()),
            versions: Versions::default(),
            other_writes: Arc::default(),
            stale_address: watch::Sender::new(None),
            rivalry,
        };
        // The driver logs errors, and the status names them.
        let driver = Box::pin(async move { drop(driver.await) });
        let record = SharedRecord::new(record, self.environment.clone());
        Ok(Assembled { group, driver, threads, record, is_unused, tcp, monitor })
    }

    fn common(&self, identity: NodeIdentity, directory: Option<&Path>, sources: Arc<Sources>) -> Common {
        Common {
            driver: self.options.driver,
            workers: None,
            metered: MeteredLog::new(metrics::labels(identity), directory),
            alarm: Arc::default(),
            resigned: Arc::default(),
            space: Arc::default(),
            clock: Clock::new(self.environment.clone()),
            sources,
            environment: self.environment.clone(),
        }
    }

    fn changes(
        &self,
        identity: NodeIdentity,
        (replica, advice): (LocalReplica, watch::Receiver<Vec<Action>>),
        (peers, names): (Peers, Names),
        common: Common,
    ) -> Changes {
        let (status, election_timeout) = (replica.handle.watch(), self.options.consensus.election_timeout);
        let health = LocalHealth::new(status.clone(), replica.view.clone(), election_timeout);
        health.watch_log(common.metered);
        let router =
            Router::new(Arc::clone(&self.endpoint.ports().network), Vec::new(), Some(identity.cluster));
        Changes {
            id: identity.id,
            replica,
            advice,
            health,
            poller: Poller::new(router, election_timeout),
            status,
            peers,
            names,
            priorities: self.priorities(identity),
            clock: common.clock,
            sources: common.sources,
            may_grow: !self.is_lone_founder || self.starts_like_etcd,
            guard: OnceLock::new(),
        }
    }

    fn priorities(&self, identity: NodeIdentity) -> Priorities {
        let options = &self.options;
        let own = leader::priority(
            options.leader_priority,
            (&options.leader_nodes, self.name.as_deref(), self.address),
            (&options.leader_zones, &options.groups.zone),
        );
        Priorities::new(identity.id, own, options)
    }

    fn tcp_options(
        &self,
        identity: NodeIdentity,
        (store, incarnation): (StoreId, Incarnation),
        lineage: &Lineage,
    ) -> TcpOptions {
        let ports = self.endpoint.ports();
        let mut tcp = TcpOptions::new(identity.cluster, identity.id, incarnation, ports.address);
        // This node's name may resolve to a stale address here, or to loopback. So announce the wildcard, for which peers take the connection's source.
        let mut announced = self.address;
        if self.name.is_some() && ports.address.ip().is_unspecified() {
            announced.set_ip(ports.address.ip());
        }
        (tcp.store, tcp.advertise, tcp.progress) = (store.0, Some(announced), Some(lineage.progress()));
        tcp.plaintext = Security::of(&self.options).for_transport();
        // Linux retransmits a lost packet after 200 ms, and one loss must not end a connection.
        let (shortest, longest) = (Duration::from_millis(250), Duration::from_secs(60));
        tcp.silence_timeout = (self.options.consensus.election_timeout / 2).clamp(shortest, longest);
        tcp.max_frame_bytes = tcp.max_frame_bytes.max(self.options.driver.max_frame_bytes);
        tcp
    }

    /// Starts the one task that outlives all others of the node.
    fn supervise(self, assembled: Assembled) -> StartedReplica {
        let Self { endpoint, engine, options, environment, .. } = self;
        let Assembled { group, driver, threads, record, is_unused, tcp, monitor } = assembled;
        let (lifecycle, supervisor) = Lifecycle::new();
        let (failed, ended) = (CancellationToken::new(), CancellationToken::new());
        let checkpoint = checkpoint::keep(
            record.clone(),
            (group.status.clone(), Arc::clone(&group.other_writes)),
            group.handle.status().applied_index,
            (group.changes.peers.clone(), group.ticks),
            Arc::clone(&group.reason),
            failed.clone(),
            ended.clone(),
        );
        let handle = group.handle.clone();
        lifecycle.spawn(async move {
            failed.cancelled().await;
            handle.stop().await;
        });
        let group = Arc::new(group);
        spawn_observers(&lifecycle, &group, &record);
        lifecycle.spawn(beacon::send(Arc::clone(&group), Arc::clone(&endpoint.ports().network)));
        let upkeep =
            DiskUpkeep::new(Arc::clone(&group), monitor, options.disk, environment.clone(), &lifecycle);
        let started = StartedReplica {
            group,
            lifecycle,
            record: record.clone(),
            is_unused,
            ports: endpoint.ports().clone(),
            tcp,
            upkeep,
            engine,
            options,
            environment: environment.clone(),
        };
        started.upkeep.spawn(&started.lifecycle, record.clone());
        started.follow_preference();
        started.lifecycle.spawn(running::watch(Arc::clone(&started.group), record.clone()));
        let (driver, checkpoint) = (tokio::spawn(driver), tokio::spawn(checkpoint));
        let supervise: BoxFuture<'static, ()> = Box::pin(async move {
            for task in [driver, checkpoint] {
                if task.await.is_err_and(|error| error.is_panic()) {
                    tracing::error!("a task of the node has panicked");
                }
                ended.cancel();
            }
            supervisor.shut_down().await;
            endpoint.close().await;
            // The stores are closed now, but their threads may still sync the last entries.
            environment.blocking(move || drop(Threads(threads))).await;
            record.close().await;
            drop(supervisor);
        });
        tokio::spawn(supervise);
        started
    }
}

/// Starts the tasks that follow the names, the peers and the leaders of the default group, and sample its metrics.
fn spawn_observers(lifecycle: &Lifecycle, group: &Arc<DefaultReplica>, record: &SharedRecord) {
    let named = Arc::clone(group);
    lifecycle.spawn(async move { named.changes.follow_names(&named.changes.peers).await });
    lifecycle.spawn(peers::store(Arc::clone(group), record.clone()));
    lifecycle.spawn(metrics::sample(Arc::clone(group)));
    lifecycle.spawn(probe::log_leaders(Arc::clone(group)));
    lifecycle.spawn(probe::watch_peers(Arc::clone(group)));
}

impl StartedReplica {
    /// A router to the other members of this cluster, and to `seeds`.
    pub(crate) fn router(&self, seeds: Vec<String>) -> Router {
        Router::new(Arc::clone(&self.ports.network), seeds, Some(self.group.identity.cluster))
            .except(self.group.store.0)
    }

    fn follow_preference(&self) {
        let has_lists = !self.options.leader_nodes.is_empty() || !self.options.leader_zones.is_empty();
        self.lifecycle.spawn(preference::run(Arc::clone(&self.group), self.router(Vec::new()), has_lists));
    }
}

struct Assembled {
    group: DefaultReplica,
    driver: BoxFuture<'static, ()>,
    threads: Vec<JoinHandle<()>>,
    record: SharedRecord,
    is_unused: bool,
    tcp: TcpOptions,
    monitor: Monitor,
}

impl Assembled {
    /// Checks that the data directory isn't a copy. After an error, the directory is unlocked.
    async fn introduce(self, environment: &Environment) -> Result<Self, StartError> {
        let Err(error) = introduction::introduce(&self.group, &self.record).await else { return Ok(self) };
        let Self { driver, threads, record, .. } = self;
        drop(driver);
        environment.blocking(move || drop(Threads(threads))).await;
        record.close().await;
        Err(error)
    }
}

/// What a protocol runs on.
struct Setup {
    identity: NodeIdentity,
    parts: Parts,
    names: HostNames,
    initial_cluster: Option<InitialCluster>,
    tcp: TcpOptions,
    network: TcpTransport,
    service: AnyService,
    trace: Option<ToFile>,
    sources: Arc<Sources>,
}
