//! When leases end. Keep-alives aren't logged, so only one node measures that, with its monotonic clock.
//!
//! A new leader commits a command that begins an *epoch*, and then gives every lease its full TTL. Each replica drops its deadlines when it applies
//! such a command. A keep-alive is a linearizable read, so it can only succeed in an epoch that was current when it was sent, and every later
//! epoch starts its TTL afterwards. An expiry names its epoch, and has no effect in another. So a lease can end late, but never early: see
//! `spec/Leases.tla`.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use tokio::time::Instant;

use crate::wire::log::Lease;

/// The longest TTL that etcd grants, in seconds.
pub(crate) const MAX_TTL: i64 = 9_000_000_000;

#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    by_lease: HashMap<i64, Instant>,
    /// Invariant: the same entries as `by_lease`.
    in_order: BTreeSet<(Instant, i64)>,
}

impl Deadlines {
    /// Gives a lease its full TTL.
    pub(crate) fn restart(&mut self, lease: &Lease, now: Instant) {
        self.remove(lease.id);
        // A deadline that the clock can't express is as good as none, and the remaining time is then the TTL.
        if let Some(deadline) =
            now.checked_add(Duration::from_secs(lease.ttl.clamp(0, MAX_TTL).unsigned_abs()))
        {
            self.by_lease.insert(lease.id, deadline);
            self.in_order.insert((deadline, lease.id));
        }
    }

    pub(crate) fn remove(&mut self, lease: i64) {
        if let Some(deadline) = self.by_lease.remove(&lease) {
            self.in_order.remove(&(deadline, lease));
        }
    }

    /// The remaining TTL in whole seconds, or `None` if the lease is due. Its expiry may be proposed already, so it must not be renewed.
    pub(crate) fn remaining(&self, lease: &Lease, now: Instant) -> Option<i64> {
        match self.by_lease.get(&lease.id) {
            Some(deadline) if *deadline <= now => None,
            Some(deadline) => i64::try_from((*deadline - now).as_secs()).ok(),
            None => Some(lease.ttl),
        }
    }

    pub(crate) fn due(&self, now: Instant) -> impl Iterator<Item = i64> {
        self.in_order.range(..=(now, i64::MAX)).map(|(_, lease)| *lease)
    }
}
