//! Opens the stores, and starts a driver on them as soon as the node is a member.

use std::ops::Deref;
use std::sync::{Arc, Mutex, OnceLock};

use synod_transport::replication::{Config, ReplicatedLog, RestoreError};
use synod_transport::rng::Rng;
use synod_transport::service::Service;
use synod_transport::store::{LogStore, LogSummary, SnapshotStore};

use super::exchange::Exchange;
use super::links::Links;
use super::message::Invitation;
use super::observed::Observed;
use super::queue::lock;
use super::roster::{Contacts, RosterHistory};
use super::runtime::Driver;
use super::shared::{Node, State};
use super::stamp::Identity;
use super::stores::Stores;
use crate::error::{CallError, OpenError};
use crate::options::Options;

/// What a driver runs on.
pub(crate) struct Parts<'a, L, T, V> {
    pub(crate) machine: Observed<L>,
    pub(crate) stores: Stores<T, V>,
    pub(crate) links: Links,
    pub(crate) options: &'a Options,
}

/// What the handles share. The node ends when this is dropped.
pub(crate) struct Owner(Arc<Node>);

/// This blocks, and so may `drive`.
pub(crate) fn open<L, T, V>(
    protocol: fn(Config, RosterHistory, &LogSummary) -> Result<L, RestoreError>,
    stores: (Box<dyn LogStore + Send>, T, V),
    options: Options,
    exchange: Exchange,
    drive: impl FnOnce(Parts<'_, L, T, V>) -> Result<Arc<dyn Driver>, OpenError> + Send + 'static,
) -> Result<Owner, OpenError>
where
    L: ReplicatedLog<RosterHistory> + 'static,
    T: SnapshotStore + Send + 'static,
    V: Service + Send + 'static,
{
    options.check()?;
    let mut rng = Rng::new(options.seed()?);
    let config = Config { seed: rng.next_u64(), ..options.consensus.clone() };
    let restore = move |own: Identity, summary: &LogSummary| {
        protocol(Config { id: own.id, ..config.clone() }, RosterHistory::new(own), summary)
    };
    let mut stores =
        Stores::open(stores, &options, &mut rng, &|own, summary| restore(own, summary).map(drop))?;
    let (identity, probe) = (stores.log.identity, stores.log.file_probe());
    let launch = move |node: &Arc<Node>, invitation: Option<Invitation>| {
        if let Some(Invitation { identity, founders }) = invitation {
            stores.enrol(identity, founders.as_ref())?;
        }
        let (own, options) = (stores.log.identity, &node.options);
        let is_unedited = |list: &Contacts| list.get(&own.id).is_some_and(|it| it.store == own.store);
        let adopted = Some(options.adopted()).filter(is_unedited).unwrap_or_default();
        let mut protocol = restore(own, &stores.resume(adopted.clone())?)?;
        protocol.trust_seed();
        node.state().peers.adopted = adopted;
        let (machine, links) = (Observed::new(protocol, node, own.store), Links(Arc::downgrade(node)));
        node.state().identity = own;
        let driver = drive(Parts { machine, stores, links, options })?;
        node.driver.get_or_init(|| driver);
        tracing::info!("this node is member {} of {:?}", own.id, own.cluster.id());
        Ok(())
    };
    let node = Owner(Arc::new(Node {
        founders_hash: options.founders_hash(),
        options,
        protocol: L::NAME,
        runtime: Arc::clone(&exchange.runtime),
        exchange,
        launch: Mutex::new(None),
        driver: OnceLock::new(),
        inbox: Default::default(),
        down: Default::default(),
        rng: Mutex::new(rng),
        state: Mutex::new(State { identity, ..State::default() }),
        gathering: Mutex::new(None),
        longest_reply: 0.into(),
        proposals: Default::default(),
        stops: Default::default(),
        drains: Default::default(),
        was_contested: false.into(),
        end: OnceLock::new(),
    }));
    if identity.is_member() {
        launch(&node, None)?;
    } else {
        *lock(&node.launch) = Some(Box::new(launch));
    }
    let upkeep = Box::pin(Arc::clone(&node).keep_up(probe.map(Arc::new)));
    node.runtime.spawn(upkeep).map_err(|error| OpenError::Runtime(error.into()))?;
    Ok(node)
}

impl Deref for Owner {
    type Target = Arc<Node>;

    fn deref(&self) -> &Arc<Node> {
        &self.0
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.0.close(CallError::Stopped);
    }
}
