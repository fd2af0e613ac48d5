//! Puts the protocol, the stores, the service and the driver of any replica together.

pub(crate) mod observed;
pub(crate) mod stored;
pub(crate) mod trace_file;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use synod_membership::configuration::History;
use synod_mux::{Port, Quiescent};
use synod_node::{NodeError, Service as _, Workers};
use synod_tcp::TcpTransport;
use synod_transport::host::Host;
use synod_transport::net::{Inbound, Transport};
use synod_transport::replication::{Config, ReplicatedLog, RestoreError};
use synod_transport::store::LogSummary;
use tokio::sync::Notify;

use super::app::erased::AnyService;
use super::clock::Clock;
use super::metrics::meter::ProtocolMeter;
use super::upkeep::compaction::LocalReplica;
use super::upkeep::space::Space;
use crate::base::environment::Environment;
use crate::base::message::health::DEFAULT_GROUP;
use crate::base::protocol::{Protocol, ProtocolTag};
use crate::storage::meter::{LogMeter, MeteredLog};
use crate::storage::sources::Sources;
use crate::storage::{Log, Snapshots};
use observed::{Observed, Observer, Runs};
use stored::Stored;
use trace_file::ToFile;

/// Runs a replica.
pub(crate) type Running = BoxFuture<'static, Result<(), NodeError>>;
type Assembled = Result<(LocalReplica, Running), RestoreError>;

/// A protocol, whatever its type.
#[derive(Clone)]
pub(crate) struct Engine {
    pub(crate) name: Arc<str>,
    pub(crate) tag: ProtocolTag,
    pub(crate) assemble: fn(&Common, Blueprint, Attachment) -> Assembled,
}

/// What the replicas in one log share.
pub(crate) struct Common {
    pub(crate) driver: synod_node::Options,
    /// The thread pools for applications and for snapshot stores. Without them, a replica has threads of its own.
    pub(crate) workers: Option<(Workers, Workers)>,
    pub(crate) metered: Arc<MeteredLog>,
    /// Raised by a replica whose read meets damage.
    pub(crate) alarm: Arc<Notify>,
    /// Notified by a leader that wants a successor.
    pub(crate) resigned: Arc<Notify>,
    pub(crate) clock: Arc<Clock>,
    pub(crate) space: Arc<Space>,
    pub(crate) sources: Arc<Sources>,
    pub(crate) environment: Environment,
}

/// The parts of one replica.
pub(crate) struct Blueprint {
    pub(crate) group: u64,
    /// Its seed must differ from that of every other start of any replica.
    pub(crate) config: Config,
    /// The members, unless the stores have later ones.
    pub(crate) history: History,
    pub(crate) summary: LogSummary,
    pub(crate) log: Log,
    pub(crate) snapshots: Snapshots,
    pub(crate) service: AnyService,
    pub(crate) observer: Box<dyn Observer>,
    pub(crate) trace: Option<ToFile>,
}

/// How a replica reaches the others.
pub(crate) enum Attachment {
    Own(Box<TcpTransport>),
    /// The multiplexer watches the nodes, so the group can sleep. An eager replica campaigns at once.
    Shared {
        port: Port,
        is_eager: bool,
    },
}

impl Engine {
    pub(crate) fn new<L: ReplicatedLog<History> + Send + 'static>(name: &str) -> Self {
        Self { name: name.into(), tag: ProtocolTag::named(name), assemble: assemble::<L> }
    }

    pub(crate) fn of(protocol: Protocol) -> Self {
        match protocol {
            Protocol::Raft => Self::new::<synod_raft::Raft<History>>("raft"),
            #[cfg(feature = "paxos")]
            Protocol::Paxos => Self::new::<synod_paxos::log::MultiPaxos<History>>("paxos"),
        }
    }
}

fn assemble<L: ReplicatedLog<History> + Send + 'static>(
    common: &Common,
    parts: Blueprint,
    attachment: Attachment,
) -> Assembled {
    let config = Config { auto_campaign: true, ..parts.config.clone() };
    let mut protocol = L::restore(config.clone(), parts.history.clone(), &parts.summary)?;
    protocol.trust_seed();
    Ok(match attachment {
        Attachment::Own(network) => drive::<L, _>(common, parts, protocol, *network),
        Attachment::Shared { port, is_eager } => {
            let machine = Quiescent::new(protocol, &config);
            drive::<L, _>(common, parts, if is_eager { machine.eager() } else { machine }, port)
        }
    })
}

fn drive<L: ReplicatedLog<History> + Send + 'static, M: Runs<L> + Send + 'static>(
    common: &Common,
    parts: Blueprint,
    machine: M,
    network: impl Transport + Inbound + Send + 'static,
) -> (LocalReplica, Running) {
    let Blueprint { group, config, mut log, mut snapshots, service, observer, trace, .. } = parts;
    let Common { metered, environment, .. } = common;
    log.holds_time = environment.is_simulated();
    log.meter = Some(Box::new(LogMeter::of(Arc::clone(metered))));
    snapshots.labels.clone_from(&metered.labels);
    snapshots.reserved = Arc::clone(&common.space.reserved);
    let signals = [&common.alarm, &common.resigned].map(Arc::clone);
    let stored = Stored::new(group, (&mut log, &mut snapshots), config.keep_entries, signals);
    let meter = ProtocolMeter::new(Arc::clone(metered), group == DEFAULT_GROUP);
    let machine =
        Observed::new(machine, &config, observer, meter, Arc::clone(&stored), Arc::clone(&common.sources));
    let (view, mut host) = (machine.view.subscribe(), Host::new(machine, log, service.applied()));
    if let Some(trace) = trace {
        host.record_to(Box::new(trace));
    }
    let (reusable_bytes, condition) = (service.reusable_bytes(), service.condition.clone());
    let (handle, driver) = synod_node::start(host, network, service, common.driver);
    let mut driver = driver.with_snapshots(snapshots).with_checked_clock(common.clock.reader());
    driver.use_reserve_of_store();
    if let Some((services, snapshots)) = &common.workers {
        driver = driver.with_workers(services, snapshots);
    }
    if let Some(reusable_bytes) = reusable_bytes {
        driver.set_reusable_bytes(reusable_bytes);
        driver = driver.with_timer_gate(Arc::clone(&common.space).add_database(condition.as_ref()));
    }
    if environment.is_simulated() {
        driver = driver.without_threads();
    }
    let control = Arc::new(driver.control());
    (LocalReplica { handle, stored, view, control, condition }, Box::pin(driver.run()))
}
