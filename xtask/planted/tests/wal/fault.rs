//! The planted faults of the write-ahead log.

synod_plant::faults! {
    /// Recovery treats all damage as an interrupted write.
    AllDamageIsTorn = "all-damage-is-torn" breaks "damage is reported"
        edit("recover::read_records", "self.check_torn(at)?;", "");

    /// The log continues after a failed write or sync.
    IgnoreFailedSync = "ignore-failed-sync" breaks "acknowledged data survives"
        edit("engine::write_commit",
            "device.write(record, *place, *after, *keep_from).map_err(|error| error.to_string())",
            "device.write(record, *place, *after, *keep_from).or(Ok(()))");

    /// Recovery trusts the page cache and doesn't write the unproven end of the log again.
    TrustPageCache = "trust-page-cache" breaks "recovered data survives"
        edit("recover::open", "scan.durable_end < scan.valid_end", "false");

    /// A shared log issues receipts for writes that aren't synced.
    ReceiptBeforeSync = "receipt-before-sync" breaks "acknowledged data survives"
        edit("shared::poll_durable", "flow.durable", "flow.submitted");

    /// A group that is opened again takes the unsynced writes of its last handle for durable.
    TrustEarlierHandle = "trust-earlier-handle" breaks "acknowledged data survives"
        edit("shared::state::has_room", "group.flow.durable < inherited", "false");

    /// Segments are removed before the copies of their entries are durable.
    DropBeforeRewriteIsDurable = "drop-before-rewrite-is-durable" breaks "acknowledged data survives"
        edit("device::write",
            "self.handle.write_at(bytes, self.offset as u64).map_err(self.error(\"writing\"))?;",
            "self.remove_segments_before(keep_from)?;
             self.handle.write_at(bytes, self.offset as u64).map_err(self.error(\"writing\"))?;");

    /// The header of a quiet group isn't rewritten, so it goes with its segment.
    HeaderIsGarbage = "header-is-garbage" breaks "acknowledged data survives"
        edit("shared::contents::set_newest", "regions.release(old, RECORD_COST);", "")
        edit("shared::contents::set_newest", "regions.retain(record, RECORD_COST);", "");

    /// A removal changes only the memory.
    RemovalForgotten = "removal-forgotten" breaks "nothing is revived"
        edit("shared::state::remove",
            "self.write(engine, key, only(&mut Vec::new()), true, |it, _, regions| it.clear(regions))",
            "Ok(self.groups.get(key)?.contents.clear(&mut self.regions))");

    /// A rewrite overtakes a truncation, and replaces new entries with the old ones.
    StaleRewrite = "stale-rewrite" breaks "nothing is revived"
        edit("shared::rewrite::finish",
            "contents.slot(entry.position.index) == slots.next()",
            "contents.slot(entry.position.index).is_some()");

    /// Recovery takes the oldest copy of an index.
    OldestCopyWins = "oldest-copy-wins" breaks "nothing is revived"
        edit("shared::replay::restore", "Some((record, offset))", "places[(at - start) as usize].or(Some((record, offset)))");
}
