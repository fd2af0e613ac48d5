//! Notices full disks, here and on other members. The cluster takes writes as long as a quorum has room.
//!
//! A leader with room learns of a follower's full disk within five election timeouts. A full disk has room
//! again once the available space exceeds the limit by an eighth of the reserve.

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

use metrics::{counter, gauge};
use synod_membership::configuration::Configuration;
use synod_transport::ids::NodeId;
use synod_transport::quorum::{NodeSet, Phase, QuorumSystem as _, Verdict};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::compaction::{LocalReplica, compact_all};
use super::{DiskUpkeep, ReplicaSet, TICK};
use crate::base::message::health::{Cause, DEFAULT_GROUP};
use crate::base::metrics::{DISK_AVAILABLE, DISK_FULL, DISK_SIZE, QUARANTINED, SCRUB_BYTES, SCRUB_PASSES};
use crate::replica::group::DefaultReplica;
use crate::replica::health::reports::Depth;
use crate::replica::upkeep::space::Limit;
use crate::storage::record::SharedRecord;
use crate::storage::{Location, Monitor, Volume};

/// The shortest pause between two snapshots that are meant to free space. The pause is also at least ten times as long as the last one took.
const RECLAIM_PAUSE: Duration = Duration::from_secs(5);
/// A disk with this many bytes to spare is measured only at that interval.
const AMPLE: (u128, Duration) = (8 << 30, Duration::from_secs(1));

/// Measures the free space, and decides which writes this node refuses. A checkup begins with that too.
pub(super) async fn measure(upkeep: &DiskUpkeep, record: &SharedRecord) {
    let (group, gauges) = (&upkeep.group, Gauges(upkeep.labels()));
    let (node, mut has_failed) = (group.identity.id, false);
    let (health, mut asked) = (&group.changes.health, group.changes.health.asked.subscribe());
    loop {
        let (checkup, finish_measurement) = (health.open_checkup(), group.space.claims.begin_measurement());
        let look = |it: &Monitor| Ok::<_, std::io::Error>((it.location.space()?, it.location.incidents()?));
        let (measured, was_full) = (upkeep.look(look).await, group.space.is_full(group.store.0));
        if let Some(error) = measured.as_ref().err().filter(|_| !has_failed) {
            tracing::warn!(%node, %error, "cannot look at the data directory, so a full disk may go unnoticed");
        }
        has_failed = measured.is_err();
        if let Location::Directory(_) = upkeep.monitor.location {
            gauges.set_space(measured.as_ref().ok().map(|([log, _], _)| *log));
        }
        let ([log, snapshots], incidents) = measured.unwrap_or(([(u64::MAX, u64::MAX); 2], 0));
        let (available, size) = log.min(snapshots);
        let reserve = upkeep.options.reserve_bytes.unwrap_or(Volume::new(size).reserve_bytes());
        let reserve = reserve.max(group.space.least_reserve_bytes());
        // The margin keeps a disk at its limit from changing its state all the time.
        let margin = if was_full { reserve / 8 } else { 0 };
        // A snapshot may take its room at any time, but not the reserve. A marker takes none.
        let own =
            if group.changes.replica.storing().uses_markers { 0 } else { upkeep.monitor.snapshot_room() };
        let snapshots = own.saturating_add(group.space.group_snapshot_room());
        let parts = [reserve, margin, snapshots];
        group.space.reserved.store(reserve.saturating_add(snapshots), Ordering::Relaxed);
        let free_bytes = available.saturating_sub(snapshots).max(available.min(reserve));
        group.space.set_free_bytes(if size > 0 { free_bytes } else { u64::MAX });
        let (available, needed) = (u128::from(available), parts.into_iter().map(u128::from).sum::<u128>());
        // A file system of size zero doesn't report its space.
        let is_full = (available < needed && size > 0) || upkeep.monitor.is_stalled();
        match (was_full, is_full) {
            (false, true) => tracing::error!(%node, available, needed, "the disk is full"),
            (true, false) => {
                tracing::info!(%node, available, "the disk has room again");
                upkeep.freed.send_replace(());
            }
            _ => {}
        }
        group.space.note(group.store.0, is_full);
        group.space.is_full_here.store(is_full, Ordering::Relaxed);
        health.set(Cause::DiskFull, is_full);
        group.space.set_limit(limit(group, upkeep.monitor.is_stalled()));
        finish_measurement(group.space.free_bytes());
        gauges.set(f64::from(is_full), incidents as f64);
        if let Some(number) = checkup {
            upkeep.check_up(number, record).await;
        }
        let is_ample = !is_full && size < u64::MAX && available > needed + AMPLE.0;
        tokio::select! {
            biased;
            _ = asked.changed() => {}
            () = group.space.claims.until_outdated() => {}
            () = group.ticks.next(if is_ample { AMPLE.1 } else { TICK }) => {}
        }
    }
}

/// While any disk is full, asks the peers about theirs.
pub(super) async fn ask_peers(upkeep: &DiskUpkeep) {
    let group = &upkeep.group;
    loop {
        upkeep.tick().await;
        let members = group.members();
        let is_member = |store| store == group.store.0 || members.iter().any(|(_, it)| it.store.0 == store);
        if !group.space.retain(is_member) {
            continue;
        }
        let others = || members.iter().filter(|(id, _)| *id != group.identity.id);
        let reports = group.changes.reports(others().map(|(id, _)| id).collect(), Depth::Patient).await;
        for (member, health) in others().filter_map(|(id, it)| Some((it, reports.of(id, DEFAULT_GROUP)?))) {
            group.space.note(member.store.0, health.store == Some(Cause::DiskFull));
        }
        sleep(TICK).await;
    }
}

/// While the disk is full, purges the log. The snapshot for that also shrinks with what commands have deleted.
pub(super) async fn reclaim(upkeep: &DiskUpkeep, replica: &LocalReplica) {
    loop {
        upkeep.tick().await;
        if !upkeep.group.space.is_full(upkeep.group.store.0) || !replica.can_purge() {
            continue;
        }
        let begun = Instant::now();
        tokio::select! {
            biased;
            never = hold_log(upkeep, replica) => match never {},
            compacted = replica.compact(true) => if let Err(error) = compacted {
                tracing::debug!(%error, "cannot free the space of the log");
            }
        }
        sleep(RECLAIM_PAUSE.max(begun.elapsed() * 10)).await;
    }
}

/// Keeps the log from taking the space that a snapshot needs, because then nothing could ever be purged.
/// But a snapshot can't begin while a command waits for its verdict, which needs the log.
async fn hold_log(upkeep: &DiskUpkeep, replica: &LocalReplica) -> Infallible {
    let mut _hold = Some(upkeep.monitor.hold_log());
    loop {
        let before = replica.stored.snapshot_progress();
        sleep(TICK).await;
        let needs_log = replica.awaits_verdict() && replica.stored.snapshot_progress() == before;
        _hold = (!needs_log).then(|| upkeep.monitor.hold_log());
    }
}

/// Once the disk has room again, repeats the snapshots that have failed. A quiet replica would otherwise report its failure for ever.
pub(super) async fn repeat_snapshots(upkeep: &DiskUpkeep, set: &ReplicaSet, mut freed: watch::Receiver<()>) {
    let mut pause = RECLAIM_PAUSE;
    while freed.changed().await.is_ok() {
        // Pause to avoid a tight loop: a snapshot that doesn't fit fills the disk itself, and frees it again when it fails.
        sleep(pause).await;
        let (begun, replicas) = (Instant::now(), (set.replicas)().into_iter());
        let failed =
            replicas.filter(|it| it.handle.status().snapshot_failure.is_some() && !it.serves_transfer());
        compact_all(failed.map(|it| (it, false)).collect(), upkeep.group.election_timeout).await;
        pause = RECLAIM_PAUSE.max(begun.elapsed() * 10);
    }
}

fn limit(group: &DefaultReplica, is_stalled: bool) -> Option<Limit> {
    let (members, own) = (group.members(), group.identity.id);
    let is_full = |id: &NodeId| members.get(*id).is_some_and(|it| group.space.is_full(it.store.0));
    let full: Vec<_> = reachable(group, &members).filter(|id| members.votes(*id)).filter(is_full).collect();
    let slots = with_room(group, &members).filter_map(|id| members.ids().slot(id));
    let room = slots.fold(NodeSet::EMPTY, NodeSet::with);
    if full.is_empty() || members.quorum().verdict(Phase::Two, room, NodeSet::EMPTY) == Verdict::Won {
        return full.contains(&own).then_some(Limit::HandingOver);
    }
    let nodes = full.iter().map(|id| format!("node {id}")).collect::<Vec<_>>().join(", ");
    Some(Limit::Full { nodes, is_stalled })
}

fn reachable(group: &DefaultReplica, members: &Configuration) -> impl Iterator<Item = NodeId> {
    let ids = members.iter().map(|(id, _)| id);
    ids.filter(|id| *id == group.identity.id || group.changes.peers.reached(*id).is_some())
}

fn with_room(group: &DefaultReplica, members: &Configuration) -> impl Iterator<Item = NodeId> {
    reachable(group, members).filter(|id| members.get(*id).is_some_and(|it| !group.space.is_full(it.store.0)))
}

/// The disk gauges of the node with these labels. They become NaN when this is dropped.
struct Gauges(Vec<metrics::Label>);

impl Gauges {
    fn set_space(&self, space: Option<(u64, u64)>) {
        let (available, size) =
            space.map_or((f64::NAN, f64::NAN), |(available, size)| (available as f64, size as f64));
        gauge!(DISK_AVAILABLE, self.0.clone()).set(available);
        gauge!(DISK_SIZE, self.0.clone()).set(size);
    }

    fn set(&self, is_full: f64, incidents: f64) {
        gauge!(DISK_FULL, self.0.clone()).set(is_full);
        gauge!(QUARANTINED, self.0.clone()).set(incidents);
        // Without a first sample of zero, `increase` would miss the first event.
        for name in [SCRUB_BYTES, SCRUB_PASSES] {
            counter!(name, self.0.clone()).increment(0);
        }
    }
}

impl Drop for Gauges {
    fn drop(&mut self) {
        self.set(f64::NAN, f64::NAN);
        self.set_space(None);
    }
}
