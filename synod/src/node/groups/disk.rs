//! Decides whether a node may continue with the groups on its disk. All functions block.
//!
//! The catalog assigns replicas to the random id of a shared log, which is stored in that log. A node that has lost the log has lost the id, so
//! it never takes the place of a replica whose promises it has forgotten.

use std::collections::BTreeMap;
use std::thread::JoinHandle;

use synod_node::Service as _;
use synod_node::saving::save;
use synod_transport::ids::{ClusterId, LogIndex, NodeId, Position};
use synod_transport::machine::Message as _;
use synod_transport::store::{HardState, LogStore as _, SnapshotMeta, StoreError};
use synod_transport::wire::{Reader, WireError, Writer};
use synod_wal::WalError;

use super::kind::Kinds;
use super::replica::{failed, find};
use crate::environment::{Environment, wall_time};
use crate::error::StartError;
use crate::groups::catalog::{Catalog, Key, Record};
use crate::groups::steps;
use crate::node::Place;
use crate::node::directory::apply_all;
use crate::storage::{GroupStores, Monitor, Threads};

/// The key of the log whose hard state is the [`Label`].
const LABEL: u64 = 0;
const VERSION: u8 = 1;

/// Whose shared log this is.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Label {
    id: u64,
    place: Place,
}

/// A node that is about to host groups.
pub(super) struct Opener {
    pub(super) monitor: Monitor,
    pub(super) place: Place,
    /// The ids that it had before a repair.
    pub(super) former: Vec<NodeId>,
    /// The current catalog, if the node is the only member.
    pub(super) alone_with: Option<Catalog>,
    pub(super) max_snapshot_bytes: u64,
    pub(super) environment: Environment,
}

pub(super) struct Opened {
    pub(super) id: u64,
    pub(super) stores: GroupStores,
    pub(super) threads: Vec<JoinHandle<()>>,
}

impl Opener {
    /// Sets aside what is damaged or belongs to another node, unless no other node could have the data.
    pub(super) fn open(&self) -> Result<Opened, StartError> {
        match self.try_open() {
            Err(
                error @ (StartError::Files(WalError::Corrupt(_)) | StartError::Store(StoreError::Damaged(_))),
            ) if self.alone_with.is_none() => {
                let kept = self.monitor.set_groups_aside().map_err(StoreError::from)?;
                tracing::error!(
                    "{error}; this node's replicas will be replaced, and are kept in {}",
                    kept.display()
                );
                self.try_open()
            }
            opened => opened,
        }
    }

    /// Whether the catalog comes from the cluster that this one was recovered or restored from.
    pub(super) fn earlier_catalog(&self) -> Option<&Catalog> {
        self.alone_with.as_ref().filter(|it| it.cluster != self.place.cluster.0 && it.cluster != 0)
    }

    fn try_open(&self) -> Result<Opened, StartError> {
        let mut threads = Threads::default();
        let stores = self.monitor.open_groups(self.max_snapshot_bytes, &mut threads)?;
        let id = self.claim(&stores)?;
        Ok(Opened { id, stores, threads: std::mem::take(&mut threads.0) })
    }

    fn claim(&self, stores: &GroupStores) -> Result<u64, StartError> {
        let damaged = |why: &str| Err(StoreError::Damaged(format!("the folder `groups-log` {why}")).into());
        let (has_content, (mut log, _)) =
            (stores.keys().iter().any(|key| *key != LABEL), stores.open(LABEL)?);
        let found = log.summary().hard_state.map(|state| Label::decode(&state)).transpose()?;
        let has_replicas =
            |it: &Catalog| it.host_of(self.place.id.get()).is_some_and(|(_, host)| host.all > 0);
        let id = match found {
            Some(Label { id, place }) if self.continues(place) => id,
            Some(_) => return damaged("belongs to another node"),
            // A restore leaves only snapshots.
            None if self.earlier_catalog().is_none()
                && (has_content || self.alone_with.iter().any(has_replicas)) =>
            {
                return damaged("has lost its log");
            }
            // Smaller numbers stand for damaged replicas in a placement.
            None => self.environment.random().map_err(|_| StartError::Random)? | 1 << 63,
        };
        let label = Label { id, place: self.place };
        if found != Some(label) {
            log.write(Some(label.encode()), None)?;
        }
        Ok(id)
    }

    /// Whether this is the same node: unchanged, repaired, or recovered into a new cluster.
    fn continues(&self, Place { cluster, id }: Place) -> bool {
        let is_recovered = self.earlier_catalog().is_some_and(|it| it.cluster == cluster.0);
        (cluster == self.place.cluster || is_recovered) && (id == self.place.id || self.former.contains(&id))
    }
}

impl Label {
    fn encode(self) -> HardState {
        let mut out = Writer::default();
        out.u8(VERSION);
        out.u64(self.id);
        out.u128(self.place.cluster.0);
        out.u64(self.place.id.get());
        HardState::new(&out.take()).unwrap_or_default()
    }

    fn decode(state: &HardState) -> Result<Self, StartError> {
        let mut from = Reader::new(state.as_bytes().to_vec().into());
        let mut read = || match from.u8()? {
            VERSION => Ok(Self {
                id: from.u64()?,
                place: Place { cluster: ClusterId(from.u128()?), id: from.node()? },
            }),
            version => Err(WireError::Undefined { field: "the version", value: version.into() }),
        };
        read()
            .map_err(|error| failed(format_args!("this program can't read the folder `groups-log`: {error}")))
    }
}

/// Makes each replica on this disk the only member of its group, with everything in its log, and returns them. This can be repeated.
pub(super) fn recover(
    stores: &GroupStores,
    catalog: &Catalog,
    kinds: &Kinds,
) -> Result<Vec<Key>, StartError> {
    let mut latest = BTreeMap::new();
    for key in stores.keys().into_iter().map(Key) {
        // Earlier replicas of the group have left it, and are out of date.
        latest.extend(catalog.groups.get(&key.group()).map(|record| (key.group(), (key, record))));
    }
    let recover = |(key, record): (Key, &Record)| {
        let name = &record.definition.name;
        let why = |error| failed(format_args!("cannot recover the group {name:?}: {error}"));
        recover_replica(stores, key, record, kinds).map(|()| key).map_err(why)
    };
    latest.into_values().map(recover).collect()
}

fn recover_replica(stores: &GroupStores, key: Key, record: &Record, kinds: &Kinds) -> Result<(), StartError> {
    let (mut log, mut snapshots) = stores.open(key.0)?;
    let mut application = find(kinds, &record.definition.kind)?.create()?;
    let (last, next) = (apply_all(&log, &snapshots, &mut application)?, LogIndex::new(wall_time()));
    if next <= last.index {
        return Err(StartError::Clock { next, last: last.index });
    }
    let (at, mut members) = (Position { term: last.term, index: next }, Writer::default());
    let survivor = steps::voters([key.member()]).map_err(failed)?;
    survivor.reserve_ids_below(steps::id(record.last_member).next()).encode(&mut members);
    let snapshot = SnapshotMeta { at, configuration: Some((at, members.take())), ..SnapshotMeta::default() };
    save(&mut snapshots, snapshot, application.snapshot()?)?;
    // An empty one fits any protocol.
    let hard_state = log.summary().hard_state.filter(|it| *it != HardState::LOST_ENTRIES).unwrap_or_default();
    Ok(log.write(Some(hard_state), Some(at))?)
}
