//! Makes the only node of a new cluster from a backup. The state becomes its snapshot, so the application's type isn't needed.
//!
//! | Step | The record `restoring` | If the restore is interrupted there |
//! |---|---|---|
//! | check the backup and the directory, and lock it | [`CLAIMED`], if the directory is [empty](reserve) | No node starts |
//! | check that the stores are empty | [`CLAIMED`] | No node starts. The next restore checks again |
//! | write the snapshots, the log and the identity | [`WRITING`] | No node starts. The next restore replaces them |
//!
//! As in a [recovery](crate::storage::recovery), the log continues at the current time in microseconds.
//!
//! Each other group gets a snapshot without members. The node's first start recovers them, as it does the replicas of a survivor.
//!
//! The directory may also be one in which a stopped node has only waited. That node's databases are kept as
//! orphans.

use std::ffi::{OsStr, OsString};
use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use synod_membership::configuration::{Configuration, Member};
use synod_replica::internal::recovery::first_snapshot;
use synod_replica::internal::stores::IdleLog as _;
use synod_transport::ids::{LogIndex, Position};
use synod_transport::store::{HardState, SnapshotMeta, SnapshotStore, StoreError};
use synod_wal::{FileStateStore, WalError};

use super::error::BackupError;
use super::file::{BackupFile, Section};
use super::founders::{Founder, Founders};
use super::parallel;
use super::states::is_first_state;
use crate::base::environment::{Environment, wall_time};
use crate::base::error::StartError;
use crate::base::protocol::ProtocolTag;
use crate::replica::group::DefaultReplica;
use crate::services::groups::catalog::{Key, MemberId};
use crate::storage::custom::{self, CustomStores};
use crate::storage::databases::Databases;
use crate::storage::directory::{Directory, FIRST, NO_ADDRESS, RESTORING, Recovered, is_restoring};
use crate::storage::moving::OF_ETCD;
use crate::storage::record::{NodeIdentity, NodeRecord};
use crate::storage::recovery::{RecoveryOptions, successor};
use crate::storage::{GroupStores, Location, Storage, Threads, failed_restore, groups};

/// What a node creates before it belongs to a cluster.
const OF_NEW_NODE: [&str; 4] = ["identity", "log", "snapshot", "replica-state"];
const CLAIMED: &[u8] = &[1];
const WRITING: &[u8] = &[2];
/// How many small groups are written between two reports of progress. Larger ones report each chunk.
const BATCH: usize = 256;
const MAX_SMALL_BYTES: u64 = 1 << 20;
/// The member id of a group's restored replica. Every group has already used this id, so no later replica gets it.
const FIRST_MEMBER: MemberId = 1;
/// A member id that no replica has. A snapshot stored under it says that the group was deleted during the backup.
pub(crate) const TOMBSTONE: MemberId = 0;

/// Restores a backup of any application into a new or empty data directory. The result is a new cluster with the same protocol and this one
/// node. Start it as usual, and start the empty nodes without waiting for it: at the address of an old member, it waits until enough of
/// them answer, or until you [declare the old cluster lost](crate::Remote::declare_lost). Clients have to reconnect: they refuse another cluster.
///
/// **Stop all nodes of the old cluster first**, including one that an earlier restore has made, and never start them again. Then no log index,
/// fencing token or session id repeats, not even one from after the backup, as long as this host's clock is right. Leased Snowflake ids wait
/// until 15 seconds after the restore for the same reason.
///
/// Leases from after the backup may still be running, so no lock is granted until [`Admin::resume_locks`](crate::Admin::resume_locks) allows
/// it. Locks in the backup expire after their TTL.
///
/// The node gets the only replica of every [group](crate::groups), and must start with all their kinds. They spread as nodes join.
///
/// This blocks. `progress` gets the bytes that are done and their total; each state counts twice, because it is verified before anything is
/// written. For other stores, use [`NodeBuilder::restore`](crate::NodeBuilder::restore).
///
/// # Errors
/// See [`BackupError`]. After an error, no new node starts on the directory until you repeat the restore or empty it. The same holds
/// for a directory that a crash has left partly written.
pub fn restore(
    backup: impl AsRef<Path>,
    directory: impl Into<Storage>,
    progress: impl FnMut(u64, u64),
) -> Result<Recovered, BackupError> {
    restore_with(backup, directory, &RecoveryOptions::default(), progress)
}

/// Like [`restore`], with options for the case that a clock was wrong.
///
/// # Errors
/// Like [`restore`].
pub fn restore_with(
    backup: impl AsRef<Path>,
    directory: impl Into<Storage>,
    options: &RecoveryOptions,
    mut progress: impl FnMut(u64, u64),
) -> Result<Recovered, BackupError> {
    run_restore(
        backup.as_ref(),
        directory.into(),
        CustomStores::default(),
        (options, None),
        Environment::default(),
        &mut progress,
    )
}

/// Like [`restore_with`], for one of several hosts that all restore this backup.
///
/// # Errors
/// Like [`restore`], and if the backup has groups.
pub fn restore_founder(
    backup: &Path,
    directory: &Path,
    options: &RecoveryOptions,
    founders: &Founders,
) -> Result<Recovered, BackupError> {
    let (options, environment) = ((options, Some(founders)), Environment::default());
    run_restore(backup, directory.into(), CustomStores::default(), options, environment, &mut |_, _| ())
}

pub(crate) fn run_restore(
    backup: &Path,
    storage: Storage,
    custom: CustomStores,
    (options, founders): (&RecoveryOptions, Option<&Founders>),
    environment: Environment,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Recovered, BackupError> {
    let emptiness = storage.directory().map(require_empty).transpose();
    reserve(storage.without_stores(), backup.file_name());
    let backup = BackupFile::open(backup)?;
    let (len, last) = (backup.info.all_bytes(), backup.info.last);
    emptiness?;
    backup.verify(&mut |done| progress(done, len.saturating_mul(2)))?;
    let index = first_index(&backup, options)?;
    let founder = founders.map(|it| Founder::new(it, backup.info.cluster)).transpose()?;
    if founder.is_some() && !backup.groups.is_empty() {
        return Err(StartError::option("a backup with groups can be restored only on one host").into());
    }

    let path = storage.directory().map(Path::to_owned);
    let mut directory = claim(storage, environment)?;
    // The new log must also start above anything that an interrupted restore has left.
    let earlier = directory.last()?;
    require_above(index, earlier.index.get(), options)?;
    if let Some(path) = &path {
        // A node that has lost only its log waits too. Its databases may be newer than the backup.
        Databases::orphan_all(path).map_err(BackupError::io(path))?;
    }
    let (at, members) = match &founder {
        None => {
            let alone = Configuration::new([(FIRST, Member::voter(directory.record.store(), NO_ADDRESS))]);
            (
                Position { term: last.term.max(earlier.term), index },
                alone.map_err(StartError::invalid_members)?,
            )
        }
        Some(_) if earlier > Position::ZERO => return Err(BackupError::NotEmpty(path.unwrap_or_default())),
        Some(founder) => (Position { term: last.term, index: last.index.next() }, founder.members.clone()),
    };
    let mut done = len;
    let mut advance = |bytes| {
        done += bytes;
        progress(done, len.saturating_mul(2));
    };
    copy(&backup, &backup.state, directory.stores.snapshots()?, first_snapshot(at, &members), &mut advance)?;
    copy_groups(&mut directory, custom, &backup, index, &mut advance)?;
    // An empty hard state fits any protocol.
    directory.stores.log()?.write(Some(HardState::default()), Some(at))?;
    let alone = |cluster| NodeIdentity { cluster, id: FIRST };
    let identity = match (founder, backup.info.cluster) {
        (Some(founder), _) => founder.store(&mut directory.record, index).map(|()| founder.identity)?,
        (None, none) if is_first_state(none) => {
            alone(ProtocolTag::of(none).new_cluster(&directory.environment)?)
        }
        (None, lost) => alone(successor(lost, &directory.environment)?),
    };
    directory.record.abandon_join()?;
    directory.record.set_first_rival(identity.cluster, backup.hosts.clone())?;
    directory.set_node_identity(identity)?;
    path.as_deref().map_or(Ok(()), failed_restore::check)?;
    directory.record.identity.state.set(RESTORING, &[])?;
    Ok(Recovered { place: identity, certain: last.index, last, next: at.index.next() })
}

/// Lets no node start on an empty directory, as after a failed restore. It is for `synodctl`, which may fail before it has the backup.
#[doc(hidden)]
pub fn reserve_directory(directory: &Path) {
    reserve(directory.into(), None);
}

/// Keeps a new node from starting on a directory until a restore has succeeded there. A script that ignores an error would otherwise create an
/// empty cluster. A directory with other files than hidden ones and the `backup` may be the wrong one, and only gets a [mark](failed_restore).
/// So does one in which a node is waiting. This blocks.
pub(crate) fn reserve(storage: Storage, backup: Option<&OsStr>) {
    let mark = || -> Result<(), BackupError> {
        let is_foreign =
            |name: &OsString| Some(name.as_os_str()) != backup && !name.as_encoded_bytes().starts_with(b".");
        let path = storage.directory().map(Path::to_owned);
        let add_file = |it: &Path| failed_restore::mark(it).map_err(BackupError::io(it));
        if let Some(directory) = &path
            && names(directory)?.iter().any(is_foreign)
            && require_empty(directory).is_err()
        {
            return add_file(directory);
        }
        let (state, stores) = match (storage.open(), path) {
            (Err(StartError::Files(WalError::Locked(_))), Some(directory)) => return add_file(&directory),
            (opened, _) => opened?,
        };
        if is_restoring(&*state)? {
            return Ok(());
        }
        let mut record = NodeRecord::load(state, stores.sentinel(), &Environment::default())?;
        if record.node_identity.is_none() && !record.is_rejoining()? {
            record.identity.state.set(RESTORING, CLAIMED)?;
        }
        Ok(())
    };
    if let Err(error) = mark() {
        tracing::warn!(%error, "cannot keep a node from starting on this directory");
    }
}

/// Stores the address of a restored node at its first start. Returns false if that has to be repeated.
pub(crate) async fn take_address(group: &DefaultReplica) -> bool {
    group.members().get(group.identity.id).is_none_or(|own| own.address != NO_ADDRESS)
        || group.changes.relocate(group.identity.id, group.store, group.address).await.is_ok()
}

/// The index at which the restored log continues. Fails if the backup shows that the lost cluster may have reached that index.
fn first_index(backup: &BackupFile, options: &RecoveryOptions) -> Result<LogIndex, BackupError> {
    let (now, index) = (wall_time(), options.first_index()?);
    let last =
        backup.groups.values().map(|it| it.last.index).fold(backup.info.last.index, LogIndex::max).get();
    let taken = backup.info.taken.duration_since(UNIX_EPOCH).unwrap_or_default();
    let taken = u64::try_from(taken.as_micros()).unwrap_or(u64::MAX);
    let reached = if options.ignore_backup_time {
        last
    } else if last < now {
        last.max(taken)
    } else {
        // The lost cluster's index was ahead of the clock, and may have grown by one per microsecond since the backup.
        taken.max(last.saturating_add(now.saturating_sub(taken)))
    };
    require_above(index, reached, options).map(|()| index)
}

fn require_above(index: LogIndex, reached: u64, options: &RecoveryOptions) -> Result<(), BackupError> {
    match reached.checked_sub(index.get()).map(Duration::from_micros) {
        None => Ok(()),
        Some(_) if *options == RecoveryOptions::default() => Err(BackupError::Clock),
        Some(missing) => Err(BackupError::ClockOffset(options.clock_offset.saturating_add(missing))),
    }
}

/// Fails unless the directory is empty, or has only what an interrupted restore or a waiting node has left. Changes nothing.
fn require_empty(directory: &Path) -> Result<(), BackupError> {
    let (found, identity) = (names(directory)?, directory.join("identity"));
    let is_preliminary = |name: &OsString| {
        ["LOCK", "format-version.state"].iter().any(|it| name == it)
            || name.as_encoded_bytes().ends_with(b".state.synod.tmp")
    };
    let is_ours = || -> Result<bool, BackupError> {
        let is_unfinished = is_restoring(&FileStateStore::open_read_only(&identity)?)?;
        let has_only_waited = found.iter().all(|name| OF_NEW_NODE.iter().any(|it| name == it))
            && identity.join("node.state").exists()
            && !failed_restore::has_member(directory);
        Ok(is_unfinished
            || has_only_waited
            || (found.len() == 1 && names(&identity)?.iter().all(is_preliminary)))
    };
    if found.is_empty() || (identity.is_dir() && is_ours()?) {
        return Ok(());
    }
    Err(BackupError::NotEmpty(directory.to_owned()))
}

/// Lists a directory, without the `lost+found` that a new volume has, the mark of a failed restore, and the files of `synod-etcd`. A missing directory is empty.
pub(super) fn names(directory: &Path) -> Result<Vec<OsString>, BackupError> {
    // An empty path means the current directory.
    let entries = match Path::new(".").join(directory).read_dir() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(BackupError::io(directory))?,
    };
    let names: Result<Vec<_>, _> = entries.map(|entry| entry.map(|it| it.file_name())).collect();
    Ok(names
        .map_err(BackupError::io(directory))?
        .into_iter()
        .filter(|name| {
            name != "lost+found" && name != failed_restore::NAME && !OF_ETCD.iter().any(|it| name == it)
        })
        .collect())
}

/// Locks the directory, and marks it as unfinished.
fn claim(storage: Storage, environment: Environment) -> Result<Directory, BackupError> {
    let path = storage.directory().unwrap_or(Path::new("the `MemoryStorage`")).to_owned();
    let (state, stores) = storage.open().map_err(|error| match error {
        StartError::Files(WalError::Locked(_)) => BackupError::InUse(path.clone()),
        error => error.into(),
    })?;
    let stage = state.get(RESTORING)?;
    let record = NodeRecord::load(state, stores.sentinel(), &environment)?;
    let mut directory = Directory { stores, record, environment };
    if stage.as_deref() != Some(WRITING) {
        if directory.record.node_identity.is_some() || directory.record.is_rejoining()? {
            return Err(BackupError::NotEmpty(path));
        }
        directory.record.identity.state.set(RESTORING, CLAIMED)?;
        // Check the stores as well as the directory, because custom stores may keep their data elsewhere.
        if directory.last()? > Position::ZERO || has_groups(&mut directory)? {
            return Err(BackupError::NotEmpty(format!("a store of {}", path.display()).into()));
        }
        directory.record.identity.state.set(RESTORING, WRITING)?;
    }
    Ok(directory)
}

/// Whether the storage has the data of any group. Creates no file.
fn has_groups(directory: &mut Directory) -> Result<bool, BackupError> {
    match directory.stores.monitor()?.location {
        Location::Directory(path) => {
            Ok(!names(&path.join(groups::SNAPSHOTS))?.is_empty()
                || !names(&path.join(custom::ROOT))?.is_empty())
        }
        Location::Memory(_) => with_groups(directory, |stores| Ok(!stores.keys().is_empty())),
    }
}

/// Runs `work` on the stores of the groups, and returns once they are closed again.
fn with_groups<T>(
    directory: &mut Directory,
    work: impl FnOnce(&mut GroupStores) -> Result<T, BackupError>,
) -> Result<T, BackupError> {
    let mut threads = Threads::default();
    let mut stores = directory.stores.monitor()?.open_groups(u64::MAX, &mut threads)?;
    work(&mut stores)
}

fn copy_groups(
    directory: &mut Directory,
    custom: CustomStores,
    backup: &BackupFile,
    index: LogIndex,
    advance: &mut dyn FnMut(u64),
) -> Result<(), BackupError> {
    if backup.groups.is_empty() && !has_groups(directory)? {
        return Ok(());
    }
    let environment = directory.environment.clone();
    with_groups(directory, |stores| {
        // The logs are created at the first start.
        stores.custom.snapshots = custom.snapshots;
        // Remove all existing groups first, because an interrupted attempt may have restored another backup.
        for key in stores.keys() {
            if !stores.remove(key)? {
                return Err(StoreError::Misuse("the store of a group is in use").into());
            }
        }
        let copy_group = |&(id, section): &(&u64, &Section), advance: &mut dyn FnMut(u64)| {
            let member = if section.is_tombstone() { TOMBSTONE } else { FIRST_MEMBER };
            let (_, mut store) = stores.open(Key::new(*id, member).0)?;
            let at = Position { term: section.last.term, index };
            copy(backup, section, &mut store, SnapshotMeta { at, ..SnapshotMeta::default() }, advance)
        };
        let (small, large): (Vec<_>, Vec<_>) =
            backup.groups.iter().partition(|(_, it)| it.len <= MAX_SMALL_BYTES);
        for batch in small.chunks(BATCH) {
            parallel::try_map(&environment, batch, |group| copy_group(group, &mut |_| ()))?;
            advance(batch.iter().map(|(_, section)| section.len).sum());
        }
        large.iter().try_for_each(|group| copy_group(group, advance))
    })
}

/// Installs a state as this snapshot, and reads it back. `advance` gets the length of each chunk.
fn copy(
    backup: &BackupFile,
    section: &Section,
    store: &mut dyn SnapshotStore,
    snapshot: SnapshotMeta,
    advance: &mut dyn FnMut(u64),
) -> Result<(), BackupError> {
    store.begin(snapshot.at)?;
    backup.read(section, |offset, chunk| {
        store.write_chunk(offset, chunk)?;
        advance(chunk.len() as u64);
        Ok(())
    })?;
    let snapshot = SnapshotMeta { len: section.len, checksum: section.checksum, ..snapshot };
    store.install(snapshot.clone())?;
    // Verify the snapshot. It is already installed, so `save` only reads it back.
    synod_node::saving::save(
        store,
        snapshot,
        Box::new(|_| Err(std::io::Error::other("the store has lost the snapshot"))),
    )?;
    Ok(())
}
