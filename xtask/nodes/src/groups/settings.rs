//! The options of a run, which all its nodes share.

use std::time::Duration;

use synod_transport::rng::Rng;

use crate::history::History;
use crate::hosts::{ELECTION_TIMEOUT, VOTERS};
use crate::planted::membership::autopilot::Goal;
use crate::planted::{NodeOptions, Protocol};

pub(super) const REPLACE_AFTER: Duration = ELECTION_TIMEOUT.saturating_mul(5);
/// Of the autopilot.
pub(super) const SETTLING: Duration = ELECTION_TIMEOUT.saturating_mul(6);
/// Almost the longest that is allowed, because heartbeats take much of a run's time.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(160);

#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    /// Of the default group.
    protocol: Protocol,
    has_leases: bool,
    max_log_bytes: Option<u64>,
    has_frequent_snapshots: bool,
    has_single_moves: bool,
    pub(super) has_autopilot: bool,
    /// Whether the nodes start with `bootstrap`, as in the manual, or with `Start`.
    pub(super) has_list: bool,
    /// How many of the first hosts are preferred as leaders, in their order.
    pub(super) preferred_hosts: usize,
}

impl Settings {
    pub(super) fn choose(rng: &mut Rng, has_autopilot: bool, history: &History) -> Self {
        let settings = Self {
            protocol: if rng.below(2) == 0 { Protocol::Raft } else { Protocol::Paxos },
            has_leases: rng.below(2) == 0,
            max_log_bytes: (rng.below(3) == 0).then(|| rng.between(1, 300)),
            has_frequent_snapshots: rng.below(3) == 0,
            has_single_moves: rng.below(4) == 0,
            has_autopilot,
            has_list: rng.below(2) == 0,
            preferred_hosts: 0,
        };
        tracing::info!(?settings);
        let counters = [
            (settings.has_leases, "runs with leases"),
            (settings.max_log_bytes.is_some(), "runs with short logs"),
            (settings.has_autopilot, "runs with an autopilot"),
            (settings.has_list, "runs that begin with `bootstrap`"),
        ];
        counters.into_iter().filter(|(is_set, _)| *is_set).for_each(|(_, name)| history.lock().count(name));
        settings
    }

    pub(super) fn apply(self, options: &mut NodeOptions, votes: bool) {
        (options.protocol, options.votes) = (self.protocol, votes);
        options.autopilot = self.has_autopilot.then_some(Goal { voters: VOTERS, settling: SETTLING });
        options.consensus.election_timeout = ELECTION_TIMEOUT;
        options.consensus.heartbeat_interval = HEARTBEAT_INTERVAL;
        options.consensus.lease_drift_ppm = self.has_leases.then_some(1000);
        options.groups.replace_after = REPLACE_AFTER;
        options.groups.max_log_bytes = self.max_log_bytes.unwrap_or(options.groups.max_log_bytes);
        if self.has_frequent_snapshots {
            (options.consensus.keep_entries, options.driver.snapshot_after_commands) = (2, 10);
        }
        if self.has_single_moves {
            options.groups.max_moves = 1;
        }
    }
}
