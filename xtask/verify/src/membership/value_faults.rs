//! The planted faults of gossip's values: their order, their deletion, and how they spread.

/// Declares these faults, and the others that it is given.
macro_rules! faults_of_values_and {
    ($($others:tt)*) => { synod_plant::faults! {
        // The order of writes.

        /// Counts the versions of a key, and ignores its clock.
        OnlyCounters = "only-counters" breaks "a write wins although its node has synced only with another newcomer"
            edit("gossip::writes::write", "self.wall_clock().as_micros()", "0_u128");

        /// The same, under random faults.
        CountersUnderFaults = "counters-under-faults"
            breaks "after random joins, stalls, partitions and leaves, each key has its last write"
            edit("gossip::writes::write", "self.wall_clock().as_micros()", "0_u128");

        /// Dates its writes by the start of its process.
        StoppedClock = "stopped-clock" breaks "after a partition, the later write wins"
            edit("gossip::writes::write", "self.wall_clock().as_micros()", "self.options.started_at.as_micros()");

        /// The same right after a restart, when the start seems to be long ago.
        ClockFromZero = "clock-from-zero" breaks "a write after a restart replaces the value of another member"
            edit("gossip::writes::write", "self.wall_clock().as_micros()",
                "self.wall_clock().saturating_sub(self.options.started_at).as_micros()");

        /// Reads its clock in whole hours.
        CoarseClock = "coarse-clock" breaks "of three concurrent writes, the last one wins"
            edit("gossip::writes::write", "self.wall_clock().as_micros()", "u128::from(self.wall_clock().as_secs() / 3600)");

        /// Ignores the version that it replaces.
        OnlyClocks = "only-clocks" breaks "a write beats one that it has seen, whatever the clocks say"
            edit("gossip::writes::write", "it.version.checked_add(1)", "it.version.checked_mul(0)");

        /// Lets the write win that arrives last.
        LastArrival = "last-arrival" breaks "a newcomer's write loses against a later one"
            edit("gossip::store::insert", "new.beats(old)", "true");

        /// Never replaces a value.
        FirstArrival = "first-arrival" breaks "values reach everybody, and the newest wins"
            edit("gossip::store::insert", "new.beats(old)", "false");

        /// Numbers its writes as its earlier process did.
        SameOrigin = "same-origin" breaks "a restarted member's writes aren't taken for those of its earlier process"
            edit("gossip::state::origin", "Origin { started_ms, hash: parts.into_iter().fold(0, mix) }",
                "Origin { started_ms: 0, hash: options.id.get() }");

        // Deletions.

        /// Tells the application nothing of a deletion.
        SilentDeletion = "silent-deletion" breaks "a deletion right after a start removes the old value"
            edit("gossip::store::take_changes", "before != now", "!now.is_deleted()");

        /// The same, so an owner doesn't notice that its key was deleted.
        UnwarnedOwner = "unwarned-owner" breaks "owners that set their deleted key again have it after a partition"
            edit("gossip::store::take_changes", "before != now", "!now.is_deleted()");

        /// Counts deleted keys against the limit.
        TombstonesTakeRoom = "tombstones-take-room" breaks "writers that come and go are never refused"
            edit("gossip::store::live", "self.writes.len() - self.tombstones.len()", "self.writes.len()");

        /// Gives up a value only for a tombstone.
        OnlyTombstones = "only-tombstones" breaks "a deleted key doesn't come back after its tombstone is dropped"
            edit("gossip::exchange::on_write", "answer.gone.push(write.dot)", "()");

        /// Takes each write that it lacks for a deleted one, once it has many tombstones.
        UnknownIsGone = "unknown-is-gone" breaks "a key that is set during a partition survives the other side's deletions"
            edit("gossip::exchange::on_write", "self.values.insert(write.clone());",
                "if self.values.iter().count() >= 1024 && !write.entry.is_deleted() { answer.gone.push(write.dot); return; }
                self.values.insert(write.clone());");

        /// Gives up a value before it has the one that replaces it.
        RetireAtOnce = "retire-at-once" breaks "a key stays although the value that replaces it is lost"
            edit("gossip::exchange::on_values", "answer.writes.extend(self.values.disputed(slice).cloned());",
                "Vec::from_iter(self.values.disputed(slice).map(|it| it.dot)).into_iter().for_each(|it| self.values.retire(it));");

        /// Adopts the obsolete writes of a key that it lacks, and so takes that key for deleted.
        AnyKeys = "any-keys" breaks "a key stays although the value that replaces it is lost"
            edit("gossip::exchange::on_values", "answer.writes.extend(self.values.disputed(slice).cloned());",
                "self.values.adopt(slice); answer.writes.extend(self.values.disputed(slice).cloned());");

        /// Refuses an obsolete write although it has a worse one.
        KeepWorse = "keep-worse" breaks "a key stays although the value that replaces it is lost"
            edit("gossip::store::insert", "new.beats(old)", "new.beats(old) && !self.is_obsolete(new.dot)");

        /// Calls the writes obsolete that it has never had.
        SpanGaps = "span-gaps" breaks "a write that a node has missed isn't taken for obsolete"
            edit("gossip::ledger::slices", "it.last + 1 == first", "true");

        /// Keeps all tombstones.
        NeverPurge = "never-purge" breaks "a newcomer's sync stays small after many deletions"
            edit("gossip::store::enforce_limits", "self.tombstones.len() > MAX_TOMBSTONES", "false");

        /// Remembers every process that has ever written.
        NeverForget = "never-forget" breaks "a newcomer's sync stays small after many writers"
            edit("gossip::store::forget_old_processes", "MAX_IDLE_LEDGERS", "usize::MAX");

        /// Evicts keys as soon as there are more than a node may add.
        EvictAtOnce = "evict-at-once" breaks "keys that both sides add to a full group are kept"
            edit("gossip::store::enforce_limits", "4 * MAX_KEYS", "MAX_KEYS");

        /// Takes over any number of values.
        AnyNumberOfValues = "any-number-of-values" breaks "all nodes keep the same values if there are too many"
            edit("gossip::store::enforce_limits", "4 * MAX_KEYS", "usize::MAX");

        // How values spread.

        /// Holds its writes back until it has joined.
        HoldWrites = "hold-writes" breaks "a write spreads although its node's sync never ends"
            edit("gossip::writes::write", "self.first_unsent.get_or_insert(dot.number);", "")
            edit("gossip::exchange::on_values", "self.values.by_dot(*dot)", "self.values.by_dot(*dot).filter(|_| self.is_joined())");

        /// Doesn't pass a broadcast on.
        NoRelay = "no-relay" breaks "a change costs each member little more than its value"
            edit("gossip::exchange::on_values", "values.relay_through > self.options.id", "false");

        /// Passes on only its own writes.
        OnlyOwnWrites = "only-own-writes" breaks "the later write wins although its writer has left"
            edit("gossip::exchange::on_values", "self.values.by_dot(*dot)",
                "self.values.by_dot(*dot).filter(|it| it.entry.set_by == self.options.id)")
            edit("gossip::exchange::on_write", "answer.writes.push(better.clone())", "()");

        /// Asks for the writes that it has, too.
        WantAll = "want-all" breaks "a lost change is repaired without the other values"
            edit("gossip::exchange::on_values", "!self.values.knows(*dot)", "true");

        /// The same, so each burst begins with the same writes.
        SameBurst = "same-burst" breaks "a newcomer gets all values although the end of each burst is lost"
            edit("gossip::exchange::on_values", "!self.values.knows(*dot)", "true");

        /// Puts all values into one message.
        OnePage = "one-page" breaks "a newcomer gets many values in datagrams"
            edit("gossip::exchange::paginate", "bytes > left", "pages.is_empty()");

        /// Offers a newcomer no values.
        NoOffer = "no-offer" breaks "a write of a lone node spreads at once, and later writes replace it"
            edit("gossip::sync::on_digest", "self.send_summary(from, false, effects)", "()")
            edit("gossip::contact::compare", "self.compare_values(now, with, effects);", "");

        /// Offers its values to release 7 in a form that it drops.
        OnlyNewMembers = "only-new-members" breaks "values pass to and from a member of release 7"
            edit("gossip::step::on_packet", "packet.is_from_release_7()", "false");

        // Goodbyes.

        /// Leaves with the writes that it hasn't sent yet.
        LeaveWithWrites = "leave-with-writes" breaks "a node that leaves passes on more writes than fit its goodbye"
            edit("gossip::leaving::say_goodbye", "self.next_writes = now;", "")
            edit("gossip::leaving::say_goodbye", "self.hand_over_values(*heir, effects)", "()");

        /// Leaves before others can ask for the values that only it has.
        LeaveDuringExchange = "leave-during-exchange" breaks "values outlive members that leave together"
            edit("gossip::leaving::continue_leaving", "now >= goodbye.quiet_at", "true");

        /// Hands over every value that it has.
        HandOverOldValues = "hand-over-old-values" breaks "a newcomer that leaves doesn't send old values back"
            edit("gossip::leaving::hand_over_values", "self.own_writes(0)",
                "self.paginate(&super::exchange::Items { writes: self.values.iter().cloned().collect(), ..Default::default() })");

        $($others)*
    } };
}
