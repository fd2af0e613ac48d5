//! One replica of a group: its stores, its port and its driver.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use synod_membership::configuration::History;
use synod_mux::{Multiplexer, Quiescent, Routes};
use synod_node::{CommandError, Control, Handle, NodeError, Workers};
use synod_service::internal::Feed;
use synod_transport::host::{Host, HostError};
use synod_transport::ids::{ClusterId, Position};
use synod_transport::replication::{Config, ReplicatedLog, RestoreError};
use synod_transport::service::Service as _;
use synod_transport::store::{SnapshotStore as _, StoreError};
use synod_wal::WalError;
use tokio::sync::Notify;

use super::kind::{Kind, Kinds};
use super::machine::{Answer, Reporter, Shown, Steered};
use crate::base::environment::Environment;
use crate::base::error::StartError;
use crate::base::protocol::Protocol;
use crate::replica::clock::Clock;
use crate::replica::erased::AnyService;
use crate::replica::queries::QueryPlaces;
use crate::replica::settings::SettingsTurn;
use crate::replica::upkeep::compaction::{Maintained, Stored};
use crate::services::groups::catalog::{CatalogEntry, Key};
use crate::services::groups::steps::{self, Goal};
use crate::services::redundancy::inventory::LocalInventory;
use crate::services::supervision::Supervisor;
use crate::storage::meter::{LogMeter, MeteredLog};
use crate::storage::outvoted::Outvoted;
use crate::storage::owner::Expected;
use crate::storage::{GroupStores, Log, Snapshots};

/// A replica that runs until its driver is told to stop.
pub(super) struct Replica {
    pub(super) key: Key,
    pub(super) handle: Handle<AnyService>,
    pub(super) kind: Arc<Kind>,
    pub(super) feed: Feed,
    pub(super) shown: Arc<Shown>,
    pub(super) stored: Arc<Stored>,
    /// How many more bytes its next snapshot will take, if that is as long as the latest one.
    pub(super) snapshot_room: Arc<AtomicU64>,
    pub(super) routes: Routes,
    pub(super) control: Box<dyn Steer>,
    /// What the catalog says: whether it is active, and whether it should lead.
    pub(super) is_active: AtomicBool,
    pub(super) is_preferred: AtomicBool,
    /// The bytes that this replica's requests in progress count against `max_bytes_in_flight`.
    pub(super) bytes_in_flight: AtomicUsize,
    /// Only a replica of an SQL application needs these.
    pub(super) queries: OnceLock<QueryPlaces>,
    pub(super) settings: SettingsTurn,
}

impl Replica {
    pub(super) fn maintained(&self) -> Maintained {
        Maintained { handle: self.handle.clone(), stored: Arc::clone(&self.stored) }
    }

    pub(super) fn leads(&self) -> bool {
        self.shown.leader.load(Relaxed) == u64::from(self.key.member())
    }
}

/// Takes one step towards a goal, whatever the protocol.
#[async_trait]
pub(super) trait Steer: Send + Sync {
    async fn step(&self, goal: Goal) -> Result<Answer, CommandError>;
}

#[async_trait]
impl<L: ReplicatedLog<History>> Steer for Control<Steered<L>> {
    async fn step(&self, goal: Goal) -> Result<Answer, CommandError> {
        self.command(Box::new(goal)).await
    }
}

/// Why a replica doesn't run.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) why: String,
    /// Whether the replica's data is damaged, so that a new replica would help. False if the fault is in the program.
    pub(super) is_damage: bool,
    /// Whether the failure may be temporary, such as a busy database, so that the start is worth retrying.
    pub(super) may_pass: bool,
}

pub(super) fn is_damage(error: &StartError) -> bool {
    use StartError::{Files, Restore, Store};
    matches!(
        error,
        Files(WalError::Corrupt(_)) | Store(StoreError::Damaged(_)) | Restore(RestoreError::LostEntries)
    )
}

impl From<StartError> for Failure {
    fn from(error: StartError) -> Self {
        use StartError::{Database, Step, Store};
        let may_pass =
            matches!(error, Database(_) | Step { .. } | Store(StoreError::Stalled(_) | StoreError::Fatal(_)));
        Self { why: error.to_string(), is_damage: is_damage(&error), may_pass }
    }
}

impl From<NodeError> for Failure {
    fn from(error: NodeError) -> Self {
        let is_damage = match &error {
            NodeError::Host(HostError::Machine(fatal)) => fatal.is_lost_entries(),
            NodeError::Host(HostError::Store(_))
            | NodeError::Snapshots(StoreError::Damaged(_))
            | NodeError::LogBehind { .. }
            | NodeError::VerdictNotStored(_) => true,
            _ => false,
        };
        // The service's own advice after a panic is for the default group.
        let advice = match error {
            NodeError::Service(_) => {
                ". If the application has panicked, `skip_in_group` takes the place of `skip` in this group"
            }
            _ => "",
        };
        Self { why: format!("{error}{advice}"), is_damage, may_pass: false }
    }
}

/// Runs a replica.
pub(super) type Running = BoxFuture<'static, Result<(), NodeError>>;

/// What all replicas of a node are made from.
pub(super) struct Factory {
    pub(super) cluster: ClusterId,
    pub(super) kinds: Kinds,
    pub(super) stores: GroupStores,
    pub(super) metered: Arc<MeteredLog>,
    pub(super) mux: Multiplexer,
    pub(super) consensus: Config,
    pub(super) driver: synod_node::Options,
    /// The thread pools: one for applications, and one for snapshot stores.
    pub(super) workers: (Workers, Workers),
    pub(super) environment: Environment,
    pub(super) clock: Arc<Clock>,
    /// As of the node's start.
    pub(super) outvoted: Outvoted,
    pub(super) supervisor: Arc<Supervisor>,
    pub(super) any_step: Arc<AtomicBool>,
    pub(super) any_write: Arc<AtomicBool>,
    pub(super) inventory: Arc<LocalInventory>,
    /// Raised by a replica whose read meets damage.
    pub(super) alarm: Arc<Notify>,
}

impl Factory {
    /// Opens the stores of a replica, and builds its driver. This blocks.
    pub(super) fn open(&self, key: Key, record: &CatalogEntry) -> Result<(Replica, Running), StartError> {
        match record.definition.protocol.parse().map_err(failed)? {
            Protocol::Raft => self.drive::<synod_raft::Raft<History>>(key, record),
            #[cfg(feature = "paxos")]
            Protocol::Paxos => self.drive::<synod_paxos::log::MultiPaxos<History>>(key, record),
        }
    }

    fn drive<L: ReplicatedLog<History> + Send + 'static>(
        &self,
        key: Key,
        record: &CatalogEntry,
    ) -> Result<(Replica, Running), StartError> {
        let (kind, member) = (find(&self.kinds, &record.definition.kind)?, key.member());
        let (mut log, mut snapshots) = self.open_stores(key)?;
        let (newest, snapshot_room) = (snapshots.newest()?, snapshots.room()?);
        let snapshot = newest.as_ref().map_or(Position::ZERO, |it| it.at);
        let last = last_entry(&log, snapshot)?.index;
        let expected = Expected { snapshot: snapshot.index, last, may_be_unmarked: false, is_joining: false };
        let (application, feed) = kind.open(&self.stores.databases, (self.cluster, key), expected)?;
        self.outvoted.condemn(key.0, snapshot.index, &feed);
        let stored = log.resume(newest.as_ref())?;
        log.meter = Some(Box::new(LogMeter::of(Arc::clone(&self.metered))));
        let history = match member <= record.founders {
            true => History::new(Position::ZERO, steps::voters(1..=record.founders).map_err(failed)?),
            false => History::joining(steps::id(member), steps::learner(member)),
        };
        let port = self.mux.open(key.group(), steps::id(member)).map_err(failed)?;
        // The preferred leader campaigns at once, but only with pre-vote. Otherwise a replica that restarts would depose the leader.
        let is_eager = record.leader == member && self.consensus.pre_vote;
        let seed = self.environment.random().map_err(|_| StartError::Random)?;
        let config = Config { id: steps::id(member), auto_campaign: true, seed, ..self.consensus.clone() };
        let mut protocol = L::restore(config.clone(), history, &stored)?;
        protocol.trust_seed();
        let inner = Quiescent::new(protocol, &config);
        let (inner, shown) = (if is_eager { inner.eager() } else { inner }, Arc::<Shown>::default());
        let stores = (&mut log, &mut snapshots);
        let stored = Stored::new(key.group(), stores, config.keep_entries, Arc::clone(&self.alarm));
        let machine = Steered {
            inner,
            shown: Arc::clone(&shown),
            any_step: Arc::clone(&self.any_step),
            any_write: Arc::clone(&self.any_write),
            reporter: Reporter::new(key, Arc::clone(&self.inventory)),
            stored: Arc::clone(&stored),
        };
        let (host, routes) = (Host::new(machine, log, application.applied()), port.routes());
        let (handle, driver) = synod_node::start(host, port, application, self.driver);
        let driver = driver.with_snapshots(snapshots).with_workers(&self.workers.0, &self.workers.1);
        let driver = driver.with_checked_clock(self.clock.reader());
        let driver = if self.environment.is_simulated() { driver.without_threads() } else { driver };
        let reason = Arc::clone(&stored.reason);
        let replica = Replica {
            key,
            handle,
            kind,
            feed,
            shown,
            stored,
            snapshot_room,
            routes,
            control: Box::new(driver.control()),
            is_active: false.into(),
            is_preferred: false.into(),
            bytes_in_flight: 0.into(),
            queries: OnceLock::new(),
            settings: SettingsTurn::default(),
        };
        // Only the upkeep gives a reason, when it stops a leader that can't read its log.
        let damage = move |()| {
            reason.get().map_or(Ok(()), |why| Err(HostError::Store(StoreError::Damaged(why.clone())).into()))
        };
        Ok((replica, Box::pin(driver.run().map(|ended| ended.and_then(damage)))))
    }

    fn open_stores(&self, key: Key) -> Result<(Log, Snapshots), StartError> {
        let (mut log, mut snapshots) = self.stores.open(key.0)?;
        log.holds_time = self.environment.is_simulated();
        snapshots.labels.clone_from(&self.metered.labels);
        Ok((log, snapshots))
    }
}

/// See [`Log::last_after`].
pub(super) fn last_entry(log: &Log, snapshot: Position) -> Result<Position, StartError> {
    let damaged = || StoreError::Damaged("the snapshot of a group is missing or too old".to_owned()).into();
    log.last_after(snapshot).ok_or_else(damaged)
}

pub(super) fn find(kinds: &Kinds, kind: &str) -> Result<Arc<Kind>, StartError> {
    kinds.get(kind).cloned().ok_or_else(|| failed(format_args!("this node has no kind of group {kind:?}")))
}

pub(super) fn failed(why: impl std::fmt::Display) -> StartError {
    StartError::Failed(why.to_string())
}
