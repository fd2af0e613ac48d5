//! How a replica of any group continues alone: the id of a restored or recovered cluster, and where a log continues.
//!
//! The log continues at the current time in microseconds. A cluster commits less than one entry per microsecond, so that is above every index
//! of the lost cluster and of earlier restores, unless a clock was wrong. Fencing tokens and session ids are indexes.

use std::time::Duration;

use bytes::Bytes;
use synod_membership::configuration::Configuration;
use synod_node::Service;
use synod_node::saving::{restore, save};
use synod_transport::ids::{ClusterId, LogIndex, Position};
use synod_transport::log::EntryKind;
use synod_transport::machine::Message as _;
use synod_transport::service::{AwaitedVerdict, Frozen};
use synod_transport::store::{HardState, LogStore as _, SnapshotMeta, StoreError};
use synod_transport::wire::Writer;

use super::log::Log;
use super::snapshots::Snapshots;
use crate::base::environment::{Environment, wall_time};
use crate::base::error::StartError;
use crate::base::protocol::ProtocolTag;

/// The last bits of the id of a restored or recovered cluster. Every node knows the id, whatever its state contains and whenever it joins.
const RECOVERED: u128 = 0x005e_c04d;
const RECOVERED_MASK: u128 = 0x00ff_ffff;
/// The bits that such a cluster inherits. With a custom protocol, they are a part of its tag, and so reveal no origin.
const ORIGIN_MASK: u128 = 0xffff_ffff << 64;
/// The largest clock offset: a thousand years. Backups of indexes much further ahead count as damaged.
const MAX_OFFSET: Duration = Duration::from_secs(1000 * 365 * 24 * 3600);
/// How many bytes of entries are applied at a time.
const BATCH_BYTES: usize = 1 << 20;

/// What only an operator can know when a cluster is restored or recovered. Start with the default, and change fields.
///
/// A clock that was ahead in the past looks like one that is behind now. So check this host's clock before you use these.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct RecoveryOptions {
    /// Restores a backup whose time is in the future, because the leader's clock was ahead. No log index repeats. If leased Snowflake ids were
    /// made with that clock, use `clock_offset` instead. A recovery reads no backup, and ignores this. Default false.
    pub ignore_backup_time: bool,
    /// Continues as if this host's clock were ahead by this much. Use it if the lost cluster was itself restored or recovered with a clock that
    /// was ahead, or has made Snowflake ids with one. Choose at least the error of that clock.
    ///
    /// Until the offset has passed, every further restore or recovery needs it too, and leased Snowflake ids fail. Default zero.
    pub clock_offset: Duration,
}

impl RecoveryOptions {
    /// The index of the new cluster's first snapshot. The caller checks that it is above the old ones.
    pub(crate) fn first_index(&self) -> Result<LogIndex, StartError> {
        let offset =
            u64::try_from(self.clock_offset.as_micros()).ok().filter(|_| self.clock_offset <= MAX_OFFSET);
        let offset = offset.ok_or(StartError::Option("the clock offset is longer than 1000 years"))?;
        Ok(LogIndex::new(wall_time().saturating_add(offset)))
    }
}

/// The state of a replica after everything in its stores. Its methods block.
pub(crate) struct Replay {
    /// The last entry that was applied.
    pub(crate) last: Position,
    /// Where the snapshot of this state will end.
    pub(crate) at: Position,
    frozen: Frozen,
}

impl Replay {
    /// Applies all stored entries to `service`, and changes neither store. Fails unless `first_index` is above all stored entries.
    pub(crate) fn of(
        log: &Log,
        snapshots: &Snapshots,
        service: &mut impl Service,
        first_index: impl FnOnce() -> Result<LogIndex, StartError>,
    ) -> Result<Self, StartError> {
        let (last, next) = (apply_all(log, snapshots, service)?, first_index()?);
        if next <= last.index {
            return Err(StartError::Clock { next, last: last.index });
        }
        Ok(Self { last, at: Position { term: last.term, index: next }, frozen: service.snapshot()? })
    }

    /// Replaces the replica's history by this state and these members.
    pub(crate) fn install(
        self,
        log: &mut Log,
        snapshots: &mut Snapshots,
        members: &Configuration,
    ) -> Result<(), StoreError> {
        save(snapshots, first_snapshot(self.at, members), self.frozen)?;
        // Fall back to an empty hard state, which fits any protocol.
        let hard_state =
            log.summary().hard_state.filter(|it| *it != HardState::LOST_ENTRIES).unwrap_or_default();
        log.write(Some(hard_state), Some(self.at))
    }
}

/// Brings a service up to date with everything that is stored, committed or not. Returns the last entry.
pub(crate) fn apply_all(
    log: &Log,
    snapshots: &Snapshots,
    service: &mut impl Service,
) -> Result<Position, StartError> {
    let applied = service.applied();
    let newest = restore(service, applied, snapshots)?.map_or(Position::ZERO, |it| it.at);
    let (last, mut next) = (log.summary().last(), applied.max(newest.index).next());
    while next <= last.index {
        let (mut entries, mut replies) = (Vec::new(), Vec::new());
        log.read(next, last.index, BATCH_BYTES, &mut entries)?;
        next = next.plus(entries.len() as u64);
        entries.retain(|entry| entry.kind == EntryKind::Command);
        while let Err(error) = service.apply(&entries, &mut replies) {
            let awaited = service.awaited_verdict().ok_or(error)?;
            entries.drain(..core::mem::take(&mut replies).len().min(entries.len()));
            service.take_verdict(
                awaited.find_in(&entries).map_or_else(|| verdict_from(log, next, awaited), Ok)?,
            );
        }
    }
    Ok(last.max(newest))
}

/// The first verdict from the entry `next` on. If the log has none, this replica decides.
fn verdict_from(log: &Log, mut next: LogIndex, awaited: AwaitedVerdict) -> Result<Bytes, StoreError> {
    let last = log.summary().last().index;
    while next <= last {
        let mut entries = Vec::new();
        log.read(next, last, BATCH_BYTES, &mut entries)?;
        if let Some(verdict) = awaited.find_in(&entries) {
            return Ok(verdict);
        }
        next = next.plus(entries.len() as u64);
    }
    Ok(awaited.own)
}

/// Describes the snapshot with which these members begin a history.
pub(crate) fn first_snapshot(at: Position, members: &Configuration) -> SnapshotMeta {
    let mut encoded = Writer::default();
    members.encode(&mut encoded);
    SnapshotMeta { at, configuration: Some((at, encoded.take())), ..SnapshotMeta::default() }
}

/// A random id for the cluster that continues this one, with the same protocol.
pub(crate) fn successor(lost: ClusterId, environment: &Environment) -> Result<ClusterId, StartError> {
    let random = ProtocolTag::of(lost).new_cluster(environment)?.0 & !(ORIGIN_MASK | RECOVERED_MASK);
    Ok(ClusterId(random | lost.0 & ORIGIN_MASK | RECOVERED))
}

/// Whether restores and recoveries have led from one cluster to the other, or from a third one to both.
pub(crate) fn are_related(one: ClusterId, other: ClusterId) -> bool {
    let has_origin = !matches!(ProtocolTag::of(one), ProtocolTag::Other(_));
    has_origin && (one.0 ^ other.0) & ORIGIN_MASK == 0 && (is_recovered(one) || is_recovered(other))
}

/// Whether the id comes from [`successor`]. One random id in 16 million matches by chance, which only makes its cluster more cautious.
pub(crate) fn is_recovered(cluster: ClusterId) -> bool {
    cluster.0 & RECOVERED_MASK == RECOVERED
}
