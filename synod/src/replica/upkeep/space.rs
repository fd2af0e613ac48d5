//! Whose disks are full, and which writes a node refuses for that reason.
//!
//! `Handle::propose` bypasses this check. A leader without room for an SQL command also holds back the timers
//! of databases, and refuses new sessions of SQL applications.
//!
//! To start, a new or repaired node needs room for one segment of each log, and a restored or recovered node
//! for a snapshot of each group. Any other node restarts without a free byte, because it overwrites its small
//! records in place, unless a record is new or changes its length.
//!
//! An SQLite replica that has stored an entry also opens without a free byte, if the file system can still
//! create empty files, but other programs can't read its file until the next restart. The replica keeps up to
//! 4 MiB of changes to sessions, locks, registers and the catalog in memory, and stalls at an SQL command or
//! a change of its limits until there is room.
//!
//! Records are overwritten in place because deleting a preallocated file to make room would let another
//! program take that space.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use synod_service::internal::{Condition, DISK_FULL};
use synod_transport::store::StoreError;
use synod_wal::WalError;
use tokio::sync::watch;

use super::claims::{Claim, Claims};
use crate::base::error::StartError;
use crate::net::rpc::Response;
use crate::replica::app::erased::AppType;

/// `synod-sqlite` lets any command change 32 pages, and allows for three copies of each.
const SQL_COMMAND_BYTES: u64 = 384 << 10;

/// Which members have full disks, and which writes this node refuses as a result. [`upkeep`](crate::replica::upkeep) keeps it up to date.
#[derive(Default)]
pub(crate) struct Space {
    /// Whether `state` has a limit. This copy lets a write skip the mutex while there is none.
    is_limited: AtomicBool,
    /// Whether `state` has this node's disk as full, for the same reason.
    pub(crate) is_full_here: AtomicBool,
    state: Mutex<State>,
    /// How far [`free_bytes`](Self::free_bytes) is below the largest number, so that the default is no limit.
    missing_bytes: AtomicU64,
    is_measured: AtomicBool,
    /// Whether this node has started a replica with a database.
    has_database: AtomicBool,
    /// Each running replica with a database has a clone.
    databases: Arc<()>,
    /// The disk counts as full with fewer free bytes than this.
    pub(in crate::replica) reserved: Arc<AtomicU64>,
    pub(in crate::replica) claims: Claims,
    /// Whether the shared log has outgrown its part of the disk, and snapshots are shortening it.
    pub(crate) is_crowded: watch::Sender<bool>,
}

#[derive(Default)]
struct State {
    /// The data directories whose disks are full, including this node's.
    full: BTreeSet<u64>,
    limit: Option<Limit>,
    /// See [`Space::group_snapshot_room`]. The replica's snapshot store updates it.
    group_snapshot_room: Option<Arc<AtomicU64>>,
}

/// Why this node takes no writes if it leads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Limit {
    /// Its disk is full, but a quorum has room.
    HandingOver,
    /// No quorum has room. If its log is stalled, even commands that free space can't be written.
    Full { nodes: String, is_stalled: bool },
}

impl Space {
    pub(crate) fn note(&self, store: u64, is_full: bool) {
        match is_full {
            true => self.lock().full.insert(store),
            false => self.lock().full.remove(&store),
        };
    }

    pub(crate) fn is_full(&self, store: u64) -> bool {
        self.lock().full.contains(&store)
    }

    /// Forgets former members. Returns whether any disk is full.
    pub(crate) fn retain(&self, is_member: impl Fn(u64) -> bool) -> bool {
        let mut state = self.lock();
        state.full.retain(|store| is_member(*store));
        !state.full.is_empty()
    }

    /// How many more bytes it takes to replace the largest snapshot of the other groups on this node.
    pub(super) fn group_snapshot_room(&self) -> u64 {
        self.lock().group_snapshot_room.as_ref().map_or(0, |room| room.load(Ordering::Relaxed))
    }

    pub(crate) fn set_group_snapshot_room(&self, room: Option<Arc<AtomicU64>>) {
        self.lock().group_snapshot_room = room;
    }

    /// The space on this node's disk that commands may use while they run.
    pub(in crate::replica) fn free_bytes(&self) -> u64 {
        u64::MAX - self.missing_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn set_free_bytes(&self, bytes: u64) {
        self.missing_bytes.store(u64::MAX - bytes, Ordering::Relaxed);
        self.is_measured.store(true, Ordering::Release);
    }

    /// With a smaller reserve, a command could stall a database before the disk counts as full.
    pub(super) fn least_reserve_bytes(&self) -> u64 {
        if self.has_database.load(Ordering::Relaxed) { SQL_COMMAND_BYTES } else { 0 }
    }

    /// See [`Claims::try_claim`]. A node without a database claims nothing: its states need no disk to apply a command.
    pub(in crate::replica) fn try_claim(&self, changed_bytes: u64) -> Option<Claim> {
        match self.has_database.load(Ordering::Relaxed) {
            true => self.claims.try_claim(changed_bytes),
            false => Some(Claim::default()),
        }
    }

    /// Notes that a replica has a database. The result tells whether there is room for the commands of its timers.
    pub(in crate::replica) fn add_database(
        self: Arc<Self>,
        condition: Option<&Condition>,
    ) -> impl Fn() -> bool + use<> {
        self.has_database.store(true, Ordering::Relaxed);
        let token = Arc::clone(&self.databases);
        condition.inspect(|it| it.share_disk(&token));
        move || {
            let _held = &token;
            self.is_measured.load(Ordering::Acquire) && self.fits_sql_command()
        }
    }

    /// Whether a client's request may use the reserve of a full disk.
    pub(crate) fn reserve_admits(&self, app: &AppType, request: &[u8]) -> bool {
        !self.would_stall(app) && (app.frees_space)(request)
    }

    /// Whether no command of this application has room.
    pub(crate) fn would_stall(&self, app: &AppType) -> bool {
        app.is_sql && !self.fits_sql_command()
    }

    /// Even a deletion writes new pages. Without room for them it would stall the replicas, and so end reads.
    pub(in crate::replica) fn fits_sql_command(&self) -> bool {
        self.free_bytes() >= SQL_COMMAND_BYTES
    }

    pub(super) fn limit(&self) -> Option<Limit> {
        self.lock().limit.clone()
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        matches!(self.lock().limit, Some(Limit::Full { .. }))
    }

    pub(super) fn set_limit(&self, limit: Option<Limit>) {
        self.is_limited.store(limit.is_some(), Ordering::Relaxed);
        self.lock().limit = limit;
    }

    /// Fails with the response to a write that must not be proposed.
    pub(crate) fn admit(&self, frees_space: impl FnOnce() -> bool) -> Result<(), Response> {
        match self.is_limited.load(Ordering::Relaxed).then(|| self.limit()).flatten() {
            Some(Limit::HandingOver) => {
                Err(Response::NotDone("the leader's disk is full, and it hands over".to_owned()))
            }
            Some(Limit::Full { nodes, is_stalled }) if is_stalled || !frees_space() => {
                Err(Response::Refused(format!("{DISK_FULL} on {nodes}")))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn is_pacing(&self) -> bool {
        *self.is_crowded.borrow()
    }

    /// Lets a group's write wait while the shared log is crowded, for at most this time. That slows the writers down to the pace of the snapshots.
    pub(crate) async fn pace(&self, longest: Duration) {
        if self.is_pacing() {
            let mut is_crowded = self.is_crowded.subscribe();
            // Boxed, so that this future stays small.
            Box::pin(tokio::time::timeout(longest, async { drop(is_crowded.wait_for(|it| !it).await) }))
                .await
                .ok();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Names the directory and the remedy if a start has failed for lack of space.
pub(crate) fn explain(error: StartError, directory: Option<&Path>) -> StartError {
    let Some(directory) = directory else { return error };
    let what = match &error {
        StartError::Store(StoreError::Full) => format!("writing to {}", directory.display()),
        StartError::Files(WalError::Io { what, kind: ErrorKind::StorageFull, .. }) => what.clone(),
        _ => return error,
    };
    let damaged = directory.join("damaged");
    let hint = match damaged.exists() {
        true => format!(
            "; move {} to another disk, because it may have the only copy of some data",
            damaged.display()
        ),
        false => String::new(),
    };
    let message = format!(
        "no space left on the device. A new log needs at least 128 KiB, and a new record in `identity` a few blocks{hint}"
    );
    StartError::Files(WalError::Io { what, message, kind: ErrorKind::StorageFull })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_on_a_full_disk_names_the_directory_and_what_can_be_moved() {
        let directory = tempfile::tempdir().unwrap();
        let text = || explain(StoreError::Full.into(), Some(directory.path())).to_string();
        assert!(
            text().contains(directory.path().to_str().unwrap()) && !text().contains("damaged"),
            "{}",
            text()
        );
        std::fs::create_dir(directory.path().join("damaged")).unwrap();
        assert!(text().contains("damaged to another disk"), "{}", text());
    }
}
