//! The faults that `histories` must find. `breaks` names the property that its audit must report.

synod_plant::faults! {
    /// A watcher that catches up skips the revision after each full response.
    SkipRevision = "skip-revision" breaks "events"
        edit("watch::watcher::read", "self.next = revision;", "self.next = revision + 1;");
    /// A request for progress is answered while a watcher is behind.
    EarlyProgress = "early-progress" breaks "progress"
        edit("watch::answer_progress", "all.is_any_behind(self.number)", "false");
    /// A watcher whose events are compacted continues with those that are left.
    IgnoreCompaction = "ignore-compaction" breaks "events"
        edit("watch::watcher::read", "self.next < history.swept.max(self.selection.floor)", "false");
    /// A compaction discards the deletions at exactly its revision.
    SweepDeletion = "sweep-deletion" breaks "events"
        edit("store::keyspace::sweep", "record.kv.mod_revision < target", "record.kv.mod_revision <= target");
    /// A compaction discards versions that are current at its revision.
    SweepLiveVersion = "sweep-live-version" breaks "old revisions"
        edit("store::keyspace::sweep", "record.kv.is_deletion()", "true");
    /// A node answers a linearizable read from its own state.
    StaleRead = "stale-read" breaks "linearizability"
        edit("api::lookups::answer_batch", "Consistency::Linearizable", "Consistency::Stale")
        edit("api::kv::query", "Consistency::Linearizable", "Consistency::Stale");
    /// A keep-alive is acknowledged, but doesn't move the deadline.
    EarlyExpiry = "early-expiry" breaks "leases"
        edit("store::time_to_live", "deadlines.restart(lease, now);", "");
}
