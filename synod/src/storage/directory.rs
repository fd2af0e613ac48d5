//! The data of a node that isn't running.
//!
//! | directory | contents |
//! |---|---|
//! | `identity` | which node this is, how often it was started, an unfinished join, host names, and the version of the directory's format |
//! | `log` | the write-ahead log, with the current term and vote |
//! | `snapshot` | the latest snapshot, with the members of the cluster |
//! | `groups-log`, `groups-snapshots` | the same for all other groups, if the node hosts any |
//! | `replica-state` | the [databases](super::databases) of states that have one |
//! | `damaged` | files that were found damaged |
//!
//! Only the log and the snapshot decide who the members are. A new cluster begins with an empty snapshot, which lists its initial members. To
//! recover a cluster, a survivor makes a snapshot in which it is the only member, far above all indexes used before.
//!
//! The number in the name of a group's snapshot is the group's id, which `synodctl group list` shows, times
//! 65,536, plus the replica's member id.
//!
//! When a replica is removed, the node deletes the files and subdirectories of its database or custom store,
//! but keeps a directory that has unknown files.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use synod_membership::configuration::{Configuration, ConfigurationError, Member, StoreId};
use synod_node::Service;
use synod_node::saving::save;
use synod_replica::internal::recovery::first_snapshot;
use synod_replica::internal::stores::IdleLog as _;
use synod_service::internal::Legacy;
use synod_transport::ids::{ClusterId, LogIndex, NodeId, Position};
use synod_transport::log::EntryKind;
use synod_transport::machine::Message as _;
use synod_transport::store::{
    HardState, LogStore as _, LogSummary, SnapshotMeta, SnapshotStore as _, StateStore, StoreError,
};
use synod_transport::wire::Reader;
use synod_wal::{Damage, WalError};

use super::copies::Lineage;
use super::outvoted::Outvoted;
use super::owner::{Expected, Owner};
use super::record::{NodeIdentity, NodeRecord};
use super::recovery::{RecoveryOptions, is_recovered, replay, successor};
use super::sources::Sources;
use super::{Location, Log, Monitor, Snapshots, Storage, Stores};
use crate::base::environment::Environment;
use crate::base::error::{Loss, StartError};
use crate::base::message::rivalry::{Hosts, Restoration};
use crate::base::protocol::ProtocolTag;
use crate::net::rpc::InitialCluster;

/// The id of the node that bootstraps a cluster.
pub(crate) const FIRST: NodeId = NodeId::new(1);
/// The address of a restored node until it starts. Nobody can listen on port 0.
pub(crate) const NO_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// The name of a record next to the identity. It isn't empty while a restore is unfinished.
pub(crate) const RESTORING: &str = "restoring";

/// What a recovered cluster continues with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Recovered {
    /// The identity of this node in the new cluster.
    pub place: NodeIdentity,
    /// Everything up to this index was certainly committed, and is there. After it, writes may be missing although clients got an
    /// answer, and others may be there that nobody got an answer for.
    pub certain: LogIndex,
    /// The last entry that was found and applied.
    pub last: Position,
    /// Where the log continues.
    pub next: LogIndex,
}

/// A locked data directory, on any stores. All methods block.
pub(crate) struct Directory {
    /// Declared before `record`, so that the directory's lock is released last.
    pub(crate) stores: Stores,
    pub(crate) record: NodeRecord,
    pub(crate) environment: Environment,
}

/// What a node runs on.
pub(crate) struct Parts {
    pub(crate) log: Log,
    pub(crate) snapshots: Snapshots,
    /// The summary of the log and the snapshot together.
    pub(crate) summary: LogSummary,
    pub(crate) record: NodeRecord,
    pub(crate) monitor: Monitor,
    /// Whether this node has bootstrapped a cluster that has had no other member and no command yet. That is still so if it crashed during
    /// its first start.
    pub(crate) is_unused: bool,
}

impl Directory {
    pub(crate) fn open(storage: Storage, environment: Environment) -> Result<Self, StartError> {
        let mut directory = Self::load(storage, environment)?;
        directory.record.begin()?;
        Ok(directory)
    }

    /// Like [`open`](Self::open), but it first looks for all damage that a [repair](crate::cluster::repair) could heal.
    pub(crate) fn open_verified(location: &Location, environment: Environment) -> Result<Self, StartError> {
        let mut directory = Self::load(location.clone().into_storage(), environment)?;
        directory.record.joining()?;
        directory.record.initial_cluster()?;
        directory.record.legacy()?;
        Outvoted::load(&directory.record)?;
        Sources::load(&directory.record)?;
        Lineage::load(&directory.record.identity)?;
        if directory.record.node_identity.is_some() {
            directory.verify(location)?;
        }
        directory.record.begin()?;
        Ok(directory)
    }

    fn load(storage: Storage, environment: Environment) -> Result<Self, StartError> {
        storage.directory().map_or(Ok(()), super::failed_restore::check)?;
        let (state, stores) = storage.open()?;
        if is_restoring(&*state)? {
            return Err(StartError::RestoreUnfinished);
        }
        let record = NodeRecord::load(state, stores.sentinel(), &environment)?;
        let mut directory = Self { stores, record, environment };
        if directory.record.node_identity.is_none() && directory.last()? > Position::ZERO {
            return Err(Loss::Identity.into());
        }
        Ok(directory)
    }

    fn verify(&mut self, location: &Location) -> Result<(), StartError> {
        // Look for a segment first, because opening a log without segments would create one.
        let unlisted = StartError::step(
            "list the files in `log`",
            "check that it is a directory that this user can read",
        );
        let file = location.last_segment().map_err(unlisted)?.ok_or(Loss::Log)?;
        self.check_complete()?;
        let (log, snapshots) = self.stores.both()?;
        if log.last_after(snapshots.end()?).ok_or(Loss::Snapshot)?.index < self.record.committed {
            let reason = "the log ends before an entry that this node has applied";
            return Err(WalError::Corrupt(Damage { file, from: 0, to: 0, reason }).into());
        }
        Ok(())
    }

    /// Makes this the only member of a new cluster.
    pub(crate) fn bootstrap(
        &mut self,
        tag: ProtocolTag,
        address: SocketAddr,
    ) -> Result<NodeIdentity, StartError> {
        let identity = NodeIdentity { cluster: tag.new_cluster(&self.environment)?, id: FIRST };
        // A snapshot left by an interrupted attempt names the same store, so it is as good as a new one.
        self.prepare()?;
        let members = Configuration::new([(identity.id, Member::voter(self.record.store(), address))]);
        self.save_founders(members)?;
        self.record.set_joining(None)?;
        self.set_node_identity(identity).map(|()| identity)
    }

    /// Makes this directory one of the initial members of a cluster that is bootstrapped from a list of peers.
    pub(crate) fn bootstrap_with_peers(
        &mut self,
        initial_cluster: &InitialCluster,
    ) -> Result<(), StartError> {
        let founders = || (1..).map(NodeId::new).zip(&initial_cluster.founders);
        let own = founders().find(|(_, (store, ..))| *store == self.record.store().0);
        let (id, _) = own.ok_or(StoreError::Misuse("this node isn't one of the founders"))?;
        self.prepare()?;
        let members =
            founders().map(|(id, (store, address, _))| (id, Member::voter(StoreId(*store), *address)));
        self.save_founders(Configuration::new(members))?;
        self.record.set_initial_cluster(initial_cluster)?;
        self.record.set_names(founders().map(|(_, (store, _, name))| (*store, name.clone())).collect())?;
        self.set_node_identity(NodeIdentity {
            cluster: ClusterId(u128::from_be_bytes(initial_cluster.cluster)),
            id,
        })
    }

    /// Fails unless this directory can become a node of an existing cluster.
    pub(crate) fn prepare_join(&mut self) -> Result<(), StartError> {
        if self.prepare()? {
            return Ok(());
        }
        let why =
            "an interrupted bootstrap has left a snapshot; empty the snapshot store, or bootstrap again";
        Err(StoreError::Misuse(why).into())
    }

    pub(crate) fn set_node_identity(&mut self, identity: NodeIdentity) -> Result<(), StartError> {
        if self.record.node_identity.is_some_and(|old| old.id != identity.id) {
            Lineage::forget_peers(&mut self.record.identity)?;
        }
        self.record.node_identity = Some(identity);
        Ok(self.record.save()?)
    }

    /// See [`DataDirectory::recover`](crate::DataDirectory::recover).
    pub(crate) fn recover(
        &mut self,
        mut service: impl Service,
        address: SocketAddr,
        options: &RecoveryOptions,
    ) -> Result<Recovered, StartError> {
        let old = self.record.node_identity.ok_or_else(StartError::new_directory)?;
        let identity = NodeIdentity { cluster: successor(old.cluster, &self.environment)?, ..old };
        let (log, snapshots) = self.stores.both()?;
        let replay = replay(log, snapshots, &mut service, || options.first_index())?;
        // The record outlives a log that was deleted or replaced by an older copy.
        let certain = self.record.committed.max(snapshots.end()?.index).min(replay.last.index);
        let next_id =
            self.configurations()?.iter().map(|(_, it)| it.next_id()).fold(NodeId::ZERO, NodeId::max);
        let recovered =
            Recovered { place: identity, certain, last: replay.last, next: replay.at.index.next() };
        let rival = self.rival_after_recovery(old.cluster)?;
        self.record.set_first_rival(identity.cluster, rival)?;
        // From here on, the old nodes refuse this one, and it refuses them.
        self.record.set_joining(None)?;
        self.record.identity.store = self.environment.random().map_err(StartError::no_random_numbers)?;
        self.set_node_identity(identity)?;
        let survivor = Configuration::new([(identity.id, Member::voter(self.record.store(), address))]);
        let survivor = survivor.map_err(StartError::invalid_members)?;
        let (log, snapshots) = self.stores.both()?;
        replay.install(log, snapshots, &survivor.reserve_ids_below(next_id))?;
        Ok(recovered)
    }

    /// The hosts of this node's cluster, and of the earlier one if the node is still waiting for that.
    fn rival_after_recovery(&mut self, lost: ClusterId) -> Result<Option<Hosts>, StartError> {
        let (names, name, stored) =
            (self.record.names()?, self.record.name_cluster(None)?, self.record.rivalry()?);
        let advertised =
            |it: &Member| names.get(&it.store.0).cloned().flatten().unwrap_or_else(|| it.address.to_string());
        let latest = self.configurations()?.into_iter().max_by_key(|(at, _)| at.index);
        let own = latest.map(|(_, members)| Hosts::of((lost, name), &members, advertised));
        let Some(earlier) = stored.rival.filter(|_| stored.stop.is_none()) else { return Ok(own) };
        let mut rival = own.filter(|it| it.members.len() > 1).unwrap_or_default();
        rival.merge(earlier);
        Ok(Some(rival))
    }

    /// When this cluster was restored or recovered, if it was. Until the first node has stored that, it is the index of its configuration.
    pub(crate) fn restoration(&mut self) -> Result<Option<Restoration>, StartError> {
        let Some(cluster) = self.record.node_identity.map(|it| it.cluster).filter(|it| is_recovered(*it))
        else {
            return Ok(None);
        };
        match self.record.restoration()?.filter(|it| it.cluster == cluster.0.to_be_bytes()) {
            None => Ok(self.alone_since()?.map(|since| Restoration::new(cluster, since.get()))),
            stored => Ok(stored),
        }
    }

    /// The last entry in the log or the snapshot.
    pub(crate) fn last(&mut self) -> Result<Position, StartError> {
        Ok(self.stores.log()?.summary().last().max(self.stores.snapshots()?.end()?))
    }

    /// The id of the data directory with which the latest configuration lists this node.
    pub(crate) fn listed_store(&mut self) -> Result<Option<u64>, StartError> {
        let latest = self.configurations()?.into_iter().max_by_key(|(at, _)| at.index);
        Ok(latest.zip(self.record.node_identity).and_then(|((_, all), own)| Some(all.get(own.id)?.store.0)))
    }

    /// The owner that the default group's database should name, and what the stores expect of that database.
    pub(crate) fn owner(&mut self) -> Result<(Owner, Expected), StartError> {
        let may_be_unmarked = !self.record.is_database_marked()?;
        let expected = Expected {
            snapshot: self.stores.snapshots()?.needed()?,
            last: self.last()?.index,
            may_be_unmarked,
            is_joining: self.record.joining()?.is_some_and(|it| !it.has_data),
            listed_store: None,
        };
        Ok((Owner::of_node(&self.record).ok_or_else(StartError::new_directory)?, expected))
    }

    /// Which release has applied the commands of earlier clients. The first call stores the answer, because this release writes the records
    /// that it depends on, too.
    ///
    /// Both releases leave the same files on the only member of a cluster, so the answer is unknown there.
    pub(crate) fn legacy(&mut self) -> Result<Legacy, StartError> {
        if let Some(legacy) = self.record.legacy()? {
            return Ok(legacy);
        }
        let has_peers = self.configurations()?.iter().any(|(_, members)| members.iter().count() > 1);
        let has_run = self.last()? > Position::ZERO;
        let legacy = match (has_run && !self.record.has_run_after_d5204a4()?, has_peers) {
            (false, _) => Legacy::Later,
            (true, true) => Legacy::D5204a4,
            (true, false) => Legacy::Unknown,
        };
        self.record.set_legacy(legacy)?;
        Ok(legacy)
    }

    /// Whether nothing here says which release that was, so that a joining node must ask.
    pub(crate) fn is_undecided(&mut self) -> Result<bool, StartError> {
        Ok(self.record.legacy()?.is_none() && self.last()? == Position::ZERO)
    }

    /// Checks that the node has lost nothing. Returns its latest snapshot.
    fn check_complete(&mut self) -> Result<Option<SnapshotMeta>, StartError> {
        let newest = self.stores.snapshots()?.newest()?;
        if self.record.is_founder()? && newest.is_none() {
            return Err(Loss::Snapshot.into());
        }
        if self.stores.log()?.summary().hard_state.ok_or(Loss::Log)? == HardState::LOST_ENTRIES
            || self.record.is_outdated()?
        {
            return Err(Loss::Entries.into());
        }
        Ok(newest)
    }

    pub(crate) fn into_parts(mut self) -> Result<Parts, StartError> {
        let newest = self.check_complete()?;
        let log = self.stores.log()?;
        let summary = log.resume(newest.as_ref())?;
        let is_unused = newest.is_some_and(|newest| newest.at == Position::ZERO)
            && log.summary().configurations.is_empty()
            && !has_command(log)?;
        Ok(Parts {
            monitor: self.stores.monitor()?,
            log: self.stores.take_log()?,
            snapshots: self.stores.take_snapshots()?,
            summary,
            record: self.record,
            is_unused,
        })
    }

    /// Creates an empty log with a hard state, so that a log without one can be recognised as lost. Returns whether there is no snapshot.
    fn prepare(&mut self) -> Result<bool, StartError> {
        if let Some(identity) = self.record.node_identity {
            return Err(StartError::Invalid(format!(
                "the data directory already belongs to node {}",
                identity.id
            )));
        }
        if self.last()? > Position::ZERO {
            return Err(Loss::Identity.into());
        }
        self.stores.log()?.write(Some(HardState::default()), None)?;
        Ok(self.stores.snapshots()?.clear()?)
    }

    /// Stores the empty snapshot that lists a new cluster's initial members.
    fn save_founders(
        &mut self,
        members: Result<Configuration, ConfigurationError>,
    ) -> Result<(), StartError> {
        let members = members.map_err(StartError::invalid_members)?;
        save(self.stores.snapshots()?, first_snapshot(Position::ZERO, &members), Box::new(|_| Ok(())))?;
        Ok(())
    }

    /// The index of the latest configuration, if this node is its only member.
    pub(crate) fn alone_since(&mut self) -> Result<Option<LogIndex>, StartError> {
        let own = self.record.node_identity.map(|it| it.id);
        let latest = self.configurations()?.into_iter().max_by_key(|(at, _)| at.index);
        Ok(latest.filter(|(_, it)| it.ids().ids() == own.as_slice()).map(|(at, _)| at.index))
    }

    /// All configurations in the log and the snapshot, each with its entry.
    pub(crate) fn configurations(&mut self) -> Result<Vec<(Position, Configuration)>, StartError> {
        let snapshot = self.stores.snapshots()?.newest()?.and_then(|snapshot| snapshot.configuration);
        let all = self.stores.log()?.summary().configurations.into_iter().chain(snapshot);
        let decoded =
            all.map(|(at, members)| Configuration::decode(&mut Reader::new(members)).map(|it| (at, it)));
        decoded.collect::<Result<_, _>>().map_err(StartError::step(
            "read a configuration in the log or the snapshot",
            "start the release that has written this data directory, or replace the node",
        ))
    }
}

/// Whether a restore into the directory is unfinished.
pub(crate) fn is_restoring(state: &dyn StateStore) -> Result<bool, StoreError> {
    Ok(state.get(RESTORING)?.is_some_and(|stage| !stage.is_empty()))
}

/// Whether the log contains a command. The log must never have been purged.
fn has_command(log: &Log) -> Result<bool, StoreError> {
    for index in (1..=log.summary().last().index.get()).map(LogIndex::new) {
        let mut entries = Vec::new();
        log.read(index, index, usize::MAX, &mut entries)?;
        if entries.iter().any(|entry| entry.kind == EntryKind::Command) {
            return Ok(true);
        }
    }
    Ok(false)
}
