//! The names and descriptions of a node's metrics. `docs/metrics.md` lists them.

use metrics::{describe_counter, describe_gauge, describe_histogram};

pub(crate) const HAS_LEADER: &str = "synod_has_leader";
pub(crate) const IS_LEADER: &str = "synod_is_leader";
pub(crate) const LEADER_CHANGES: &str = "synod_leader_changes_total";
pub(crate) const TERM: &str = "synod_term";
pub(crate) const COMMIT_INDEX: &str = "synod_commit_index";
pub(crate) const APPLIED_INDEX: &str = "synod_applied_index";
pub(crate) const STALLED: &str = "synod_stalled";
pub(crate) const PROBLEM: &str = "synod_problem";
pub(crate) const GROUP_LEADER_CHANGES: &str = "synod_group_leader_changes_total";
pub(crate) const GROUP_LAG: &str = "synod_group_follower_lag_entries";
pub(crate) const DIVERGED: &str = "synod_diverged";
pub(crate) const REBUILDS: &str = "synod_replica_rebuilds_total";
pub(crate) const TIMERS_REFUSED: &str = "synod_timers_refused_total";
pub(crate) const FOLLOWER_LAG: &str = "synod_follower_lag_entries";
pub(crate) const COMMIT_DURATION: &str = "synod_commit_duration_seconds";
pub(crate) const FSYNC_DURATION: &str = "synod_fsync_duration_seconds";
pub(crate) const SNAPSHOTS: &str = "synod_snapshots_total";
pub(crate) const SNAPSHOT_BYTES: &str = "synod_snapshot_bytes_total";
pub(crate) const SNAPSHOT_DURATION: &str = "synod_snapshot_duration_seconds";
pub(crate) const SNAPSHOTS_FAILING: &str = "synod_snapshots_failing";
pub(crate) const DISK_AVAILABLE: &str = "synod_disk_available_bytes";
pub(crate) const DISK_SIZE: &str = "synod_disk_size_bytes";
pub(crate) const DISK_FULL: &str = "synod_disk_full";
pub(crate) const QUARANTINED: &str = "synod_quarantined_incidents";
pub(crate) const SCRUB_BYTES: &str = "synod_scrub_bytes_total";
pub(crate) const SCRUB_PASSES: &str = "synod_scrub_passes_total";
pub(crate) const LOG_LINES_DROPPED: &str = "synod_log_lines_dropped_total";
pub(crate) const GROUPS: &str = "synod_groups";
pub(crate) const GROUP_REPLICAS: &str = "synod_group_replicas";
pub(crate) const GROUPS_AWAKE: &str = "synod_group_replicas_awake";
pub(crate) const GROUPS_DIVERGED: &str = "synod_group_replicas_diverged";
pub(crate) const GROUP_LOG_BYTES: &str = "synod_group_log_bytes";
pub(crate) const UNDER_REPLICATED: &str = "synod_groups_under_replicated";
pub(crate) const WITHOUT_QUORUM: &str = "synod_groups_without_quorum";
pub(crate) const CERTIFICATE_EXPIRY: &str = "synod_certificate_expiry_timestamp_seconds";
pub(crate) const CA_EXPIRY: &str = "synod_ca_expiry_timestamp_seconds";
pub(crate) const TLS_RELOAD_FAILING: &str = "synod_tls_reload_failing";
pub(crate) const TLS_STALE_DIALS: &str = "synod_tls_stale_dials_total";

const GAUGES: &[(&str, &str)] = &[
    (UNDER_REPLICATED, "On the leader: groups with fewer running voters than they should have."),
    (WITHOUT_QUORUM, "On the leader: groups with too few running voters to serve."),
    (GROUPS, "Groups in the cluster, besides the default one."),
    (GROUP_REPLICAS, "Replicas of groups on this node, by state."),
    (GROUPS_AWAKE, "Replicas on this node that aren't idle."),
    (GROUPS_DIVERGED, "Replicas on this node whose state differs from that of a leader."),
    (GROUP_LOG_BYTES, "Bytes in the logs of all replicas on this node."),
    (HAS_LEADER, "1 if this node knows a leader."),
    (IS_LEADER, "1 if this node is the leader."),
    (TERM, "The current term."),
    (COMMIT_INDEX, "The last log index that this node knows to be committed."),
    (APPLIED_INDEX, "The last log index that this node has applied."),
    (STALLED, "1 if a replica on this node can't apply its next command."),
    (PROBLEM, "1 while this node has the problem in the label `cause`."),
    (GROUP_LAG, "The most log entries that a follower lacks, in the other groups that this node leads."),
    (DIVERGED, "1 if the default group's state on this node differs from that of a leader."),
    (FOLLOWER_LAG, "On the leader: log entries that a peer lacks."),
    (SNAPSHOTS_FAILING, "Replicas on this node whose latest attempt to take a snapshot has failed."),
    (DISK_AVAILABLE, "Available space in the file system of the data directory."),
    (DISK_SIZE, "Size of the file system of the data directory."),
    (DISK_FULL, "1 if less than the reserve is available on this node's disk."),
    (QUARANTINED, "Incidents of damage whose files are still in the data directory."),
    ("synod_connections", "Open connections of clients, and handshakes in progress."),
    ("synod_watchers", "Open watches of remote clients."),
    ("synod_queued_bytes", "Bytes of clients' requests and unsent responses."),
    ("synod_sessions", "Client sessions in the replicated state."),
    ("synod_peer_up", "1 if this node is connected to the peer."),
    ("synod_peer_clock_skew_seconds", "How far the peer's wall clock is ahead of this node's."),
    (CERTIFICATE_EXPIRY, "When this node's certificate expires, in Unix time."),
    (CA_EXPIRY, "When the next CA that this node trusts expires, in Unix time."),
    (TLS_RELOAD_FAILING, "1 while this node refuses its TLS files for this reason."),
    ("synod_lock_claims", "On the leader: claims that hold or await a lock."),
];

const COUNTERS: &[(&str, &str)] = &[
    (GROUP_LEADER_CHANGES, "New leaders that the replicas of other groups on this node have seen."),
    (LEADER_CHANGES, "Terms in which this node has seen a leader."),
    (TIMERS_REFUSED, "Commands of timers that the replicas on this node have refused."),
    (REBUILDS, "Replicas on this node whose wrong or damaged state was replaced by the leader's."),
    (SNAPSHOTS, "Snapshots that were taken or received."),
    (SNAPSHOT_BYTES, "Bytes of the snapshots that were taken or received."),
    (SCRUB_BYTES, "Bytes of logs and snapshots that the scrub has verified."),
    (
        SCRUB_PASSES,
        "Complete passes of the scrub, over the default group's files or over those of all other groups.",
    ),
    (TLS_STALE_DIALS, "Connections dialled with earlier credentials, because the TLS files were refused."),
    ("synod_peer_failures_total", "Checks that have found no connection to the peer."),
    ("synod_refusals_total", "Refused connections and requests."),
    (LOG_LINES_DROPPED, "Log lines that could not be written in time."),
    ("synod_locks_total", "Leases of this process that were at risk or lost."),
    ("synod_lock_renewals_total", "On the leader: renewals of leases."),
];

const HISTOGRAMS: &[(&str, &str)] = &[
    (COMMIT_DURATION, "On the leader: time from appending a batch of commands until it is committed."),
    (FSYNC_DURATION, "Time from submitting a write to the log store until it is durable."),
    (SNAPSHOT_DURATION, "Time to write or receive a snapshot."),
    ("synod_peer_round_trip_seconds", "Time of a probe of the peer."),
    ("synod_lock_expiry_lag_seconds", "On the leader: how late leases end."),
    ("synod_lock_seconds_left_at_renewal", "The remaining TTL of a lease when it is renewed."),
];

/// Describes all metrics to the current recorder.
pub(crate) fn describe() {
    GAUGES.iter().for_each(|(name, text)| describe_gauge!(*name, *text));
    COUNTERS.iter().for_each(|(name, text)| describe_counter!(*name, *text));
    HISTOGRAMS.iter().for_each(|(name, text)| describe_histogram!(*name, *text));
}
