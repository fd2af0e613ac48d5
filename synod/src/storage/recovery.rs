//! The id of a restored or recovered cluster, and where its log continues.
//!
//! The log continues at the current time in microseconds. A cluster commits less than one entry per microsecond, so that is above every index
//! of the lost cluster and of earlier restores, unless a clock was wrong. Fencing tokens and session ids are indexes.

use std::time::Duration;

use synod_transport::ids::{ClusterId, LogIndex};

use crate::base::environment::{Environment, wall_time};
use crate::base::error::StartError;
use crate::base::protocol::Mark;

/// The last bits of the id of a restored or recovered cluster. Every node knows the id, whatever its state contains and whenever it joins.
const RECOVERED: u128 = 0x005e_c04d;
const RECOVERED_MASK: u128 = 0x00ff_ffff;
/// A thousand years. Backups of indexes much further ahead count as damaged.
const MAX_OFFSET: Duration = Duration::from_secs(1000 * 365 * 24 * 3600);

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

/// A random id for the cluster that continues this one, with the same protocol.
pub(crate) fn successor(lost: ClusterId, environment: &Environment) -> Result<ClusterId, StartError> {
    Ok(ClusterId(Mark::of(lost).new_cluster(environment)?.0 & !RECOVERED_MASK | RECOVERED))
}

/// Whether the id comes from [`successor`]. One random id in 16 million looks like that too, and its cluster is only more careful.
pub(crate) fn is_recovered(cluster: ClusterId) -> bool {
    cluster.0 & RECOVERED_MASK == RECOVERED
}
