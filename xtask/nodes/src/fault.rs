//! The planted faults of `synod`. The simulation must find each.

/// The number of the first fault. Lower ones are those of `synod-planted`.
pub(crate) const FIRST: u32 = 1000;

synod_plant::faults! {
    /// Answers a linearizable query from the node's own state.
    StaleQuery = "stale-query" breaks "reads are linearizable"
        edit("services::dispatch::request", "Consistency::Linearizable", "Consistency::Stale");

    /// Reads a register from the node's own state.
    StaleRegister = "stale-register" breaks "reads are linearizable"
        edit("services::shared_log::register", "Consistency::Linearizable", "Consistency::Stale");

    /// Says that a proposal of a deposed leader had no effect.
    ProposalNotDone = "proposal-not-done" breaks "an error says whether a write may have happened"
        edit("replica::app::requests::respond", "Response::InDoubt(error.to_string())", "Response::NotDone(error.to_string())");

    /// Says that the requests on a broken connection had no effect.
    BrokenNotDone = "broken-not-done" breaks "an error says whether a write may have happened"
        edit("net::rpc::connection::run", "Response::InDoubt(format!(\"{target}: {error}\"))", "Response::NotDone(String::new())");

    /// Gives each response to the caller that has waited longest.
    ResponsesInOrder = "responses-in-order" breaks "each caller gets its own response"
        edit("net::rpc::connection::receive", "self.waiting.remove(&id)", "(id > 0).then(|| self.waiting.pop_first()).flatten().map(|it| it.1)");

    /// Waits for a silent node forever.
    TrustSilence = "trust-silence" breaks "clients leave a node that is cut off"
        edit("net::rpc::connection::tick", "self.quiet_ticks > MAX_SILENT_TICKS", "false");

    /// Keeps asking a node that has failed.
    NeverAvoid = "never-avoid" breaks "clients leave a node that is cut off"
        edit("net::rpc::known::avoid", "preferred == target", "false");

    /// A follower forwards requests to itself.
    ForwardToSelf = "forward-to-self" breaks "every node serves its clients"
        edit("cluster::serve::forward", "self.router.request_at(leader, request).await", "self.handler.request(request).await");

    /// Executes a fenced command whoever holds the lock.
    NoFence = "no-fence" breaks "a stale holder can't write"
        edit("services::builtin::admits", "self.locks.admits(fence)", "true");

    /// Loses the locks and registers when a snapshot is restored.
    SnapshotWithoutBuiltins = "snapshot-without-builtins" breaks "nothing is lost"
        edit("services::builtin::replace", "*self = Self { catalog, mirror: self.mirror.take(), ..state };",
            "*self = Self { catalog, mirror: self.mirror.take(), ..Self::default() };");

    /// A holder believes in its lease for three times its TTL.
    LongLease = "long-lease" breaks "a lock has one holder"
        edit("lease::shorten", "ttl - (ttl / 20).min(Duration::from_millis(100))", "ttl * 3");

    /// A released lock still says that it is held.
    ReleasedIsHeld = "released-is-held" breaks "a lock has one holder"
        edit("lease::finish", "shared.holder.lost()", "()");

    /// The leader never ends a lease.
    NoExpiry = "no-expiry" breaks "the lock of a crashed holder becomes free"
        edit("services::locks::measure::look", "self.grantor.poll(now, table)", "self.grantor.poll(now, table).filter(|_| false)");

    /// Repeats an update whose outcome was unknown.
    UpdateAgain = "update-again" breaks "an update takes effect once"
        edit("services::registers::swap", "is_applied || !in_doubt", "true");

    /// A watch stays silent on a node that is cut off.
    SilentWatch = "silent-watch" breaks "a watch fails without a quorum"
        edit("services::dispatch::guard_watches", "contact.elapsed() > period * CUT_OFF_TIMEOUTS", "false");

    /// A read fails while there is no leader yet.
    ImpatientRead = "impatient-read" breaks "code that works after the first start works after a restart"
        edit("api::node::app::read_replica", "retry.pause().await", "false");

    /// Stops without answering open requests.
    NoDrain = "no-drain" breaks "a clean stop answers open requests"
        edit("cluster::running::stop", "self.lifecycle.drain().await", "()");

    /// Doesn't record that a join has begun.
    ForgetJoin = "forget-join" breaks "a joiner that crashes finishes joining"
        edit("cluster::joining::join", "directory.record.set_joining(Some(&joining))", "directory.record.set_joining(None)");

    /// A restarted joiner doesn't ask for its vote.
    ForgetVote = "forget-vote" breaks "a joiner that crashes finishes joining"
        edit("cluster::entry::begin", "joining.wants_vote && may_vote", "false");

    /// Stays a member after its start has failed.
    NoWithdrawal = "no-withdrawal" breaks "there are no ghost members"
        edit("cluster::startup::run", "started.is_err()", "false");

    /// A wiped learner leaves its former self in the cluster.
    KeepGhosts = "keep-ghosts" breaks "there are no ghost members"
        edit("cluster::joining::next_request", "self.unfinished.is_some()", "false");

    /// A wiped node looks for its former self at its new IP address.
    PredecessorByAddress = "predecessor-by-address" breaks "there are no ghost members"
        edit("replica::members::names::predecessors", "self.of(it.store)", "None::<String>");

    /// A wiped node takes any cluster for one that it has founded.
    AnySeat = "any-seat" breaks "a wiped node rejoins"
        edit("cluster::bootstrap::membership", "*store == self.store", "true");

    /// A node that has moved tells the cluster its old address.
    NeverMove = "never-move" breaks "a node can move"
        edit("replica::members::changes::relocate", "member.address != address", "false");

    /// A damaged node empties its log, and continues under its old id.
    KeepIdentity = "keep-identity" breaks "a node never votes on what it has lost"
        edit("cluster::repair::set_aside", "Files::Default(&location, &[PEERS, JOINING])", "Files::Default(&location, &[PEERS, JOINING, \"node\"])");

    /// A repair leaves a directory that counts as empty.
    JoinUnrecorded = "join-unrecorded" breaks "a damaged node never creates a cluster"
        edit("cluster::repair::set_aside", "record.set_joining(Some(&joining))", "record.set_joining(None)");

    /// A damaged node gives up its files as soon as it finds no quorum.
    RepairAlone = "repair-alone" breaks "files stay until an intact quorum is reachable"
        edit("cluster::repair::run", "sleep(PAUSE).await", "self.location.clear(&[PEERS, \"node\"]).map_err(synod_transport::store::StoreError::from)?; sleep(PAUSE).await");

    /// A leader stops if it can't read what a follower needs.
    DamageIsFatal = "damage-is-fatal" breaks "a running node survives damage"
        edit("storage::scrub::soften", "!self.damage().is_empty()", "false");

    /// A damaged snapshot is never replaced on purpose.
    KeepDamagedSnapshot = "keep-damaged-snapshot" breaks "a running node replaces damaged files"
        edit("replica::upkeep::damage::repair", "has_bad_snapshot || replica.can_purge()", "false");

    /// The purge keeps the newest entries, even if one of them is damaged.
    KeepDamagedEntries = "keep-damaged-entries" breaks "a running node replaces damaged files"
        edit("replica::upkeep::compaction::purge_with", "self.stored.purge_through.fetch_max(through, Relaxed)", "0");

    /// Damage stays until somebody reads it.
    NoScrub = "no-scrub" breaks "a running node replaces damaged files"
        edit("replica::upkeep::damage::scrub", "rate > 0", "false");

    /// Takes writes although no quorum has room.
    WriteWhenFull = "write-when-full" breaks "full disks refuse writes"
        edit("replica::upkeep::space::admit", "is_stalled || !frees_space()", "false");

    /// A leader with a full disk stays the leader.
    LeadWhenFull = "lead-when-full" breaks "a quorum with room takes writes"
        edit("replica::upkeep::handover::while_unable", "cause.is_some() || has_resigned", "has_resigned");

    /// Takes part without asking whether its data directory is a copy.
    NoIntroduction = "no-introduction" breaks "a copy is refused"
        edit("replica::safeguards::introduction::introduce",
            "lineage.introduce(peers, address, members.get(group.identity.id).map(|it| it.address)).await", "Ok(())");

    /// A disk that was full once counts as full until a restart.
    StayFull = "stay-full" breaks "writes resume without a restart"
        edit("replica::upkeep::full::measure", "available < needed", "(was_full || available < needed)");

    /// Answers a linearizable query to a group from the replica's own state.
    StaleGroupQuery = "stale-group-query" breaks "reads are linearizable"
        edit("services::groups::hosting::serve::request", "Consistency::Linearizable", "Consistency::Stale");

    /// A node that restarts runs the replicas in its last snapshot of the catalog.
    StartFromOldCatalog = "start-from-old-catalog" breaks "an erased replica never runs again"
        edit("services::groups::hosting::registration::register", "host.default.catch_up().await.is_ok()", "true");

    /// The id of the newest group becomes free when that is deleted.
    ReuseGroupId = "reuse-group-id" breaks "a deleted group is never revived"
        edit("services::groups::catalog::apply", "self.names.remove(&record.definition.name);",
            "self.names.remove(&record.definition.name); self.last_id -= u64::from(group == self.last_id);");

    /// Stops a replica, and keeps its stores.
    NeverErase = "never-erase" breaks "nothing is left of a deleted group"
        edit("services::groups::hosting::manager::follow_group", "self.unused.insert(key);", "");

    /// Overlooks the stores of groups that were deleted while the node was down.
    KeepOrphans = "keep-orphans" breaks "nothing is left of a deleted group"
        edit("services::groups::hosting::manager::new", "factory.stores.keys()", "Vec::<u64>::new()");

    /// The catalog drops a leaving replica before its group has removed it.
    DropLeavingEarly = "drop-leaving-early" breaks "a group survives the failure of one node"
        edit("services::groups::catalog::add", "self.last_member = member;", "self.last_member = member; self.replicas.retain(Assignment::stays);");

    /// A node that has lost its shared log is the same host as before.
    KeepHostId = "keep-host-id" breaks "a replica never votes on what it has lost"
        edit("services::groups::hosting::disk::claim", "self.environment.random().map_err(StartError::no_random_numbers)?", "self.identity.id.get()");

    /// A replaced node is ready before the groups are repaired.
    ReadyAtOnce = "ready-at-once" breaks "an operator who waits for readiness loses no group"
        edit("services::groups::hosting::readiness::await_share", "obstacle(host, &survey, is_rebuilding)", "obstacle(host, &survey, false)");

    /// A replaced node is ready before the autopilot has taken the vote of its former self.
    ReadyBesideFormerVoter = "ready-beside-former-voter" breaks "an operator who waits for readiness loses no group"
        edit("cluster::readiness::is_serving", "members.votes(old)", "false");

    /// A restored node starts without asking whether a peer runs another cluster.
    IgnoreRivals = "ignore-rivals" breaks "two clusters are never ready"
        edit("replica::rivalry::starting::await_facts", "Wait::load(&mut directory, own, (list, seeds), starts_unheard)", "Ok::<Option<Wait>, StartError>(None)");

    /// Continues with any database.
    ForeignDatabase = "foreign-database" breaks "a foreign database is never served"
        edit("replica::app::database::claim", "owner.judge(&content, expected)", "Ok::<_, StartError>(Verdict::Keep)");

    /// Lets an operator stop a node whichever groups need it.
    UncheckedStop = "unchecked-stop" breaks "an operator who asks first loses no group"
        edit("services::redundancy::can_stop", "require_unneeded(&survey.census, &nodes, Assumption::Pessimistic)?", "return Ok(Response::Done(Bytes::new()))");

    /// Lets an operator stop a node as long as the others answer.
    StopBesideSickDisk = "stop-beside-sick-disk" breaks "writes go on after a permitted stop"
        edit("services::redundancy::can_stop", "self.require_health(&survey.census, &nodes).await", "Ok::<(), Response>(())");

    /// Takes an idle disk for a healthy one.
    NoCheckup = "no-checkup" breaks "writes go on after a permitted stop"
        edit("services::redundancy::require_health", "Depth::Checkup { committed: self.group.handle.status().commit_index.get() }", "Depth::Patient");

    /// A cluster goes on although it was declared lost.
    NeverYield = "never-yield" breaks "two clusters never both keep serving"
        edit("replica::rivalry::replaces", "is_declared || has_no_quorum", "has_no_quorum");

    /// A restored node starts at once, and the old cluster stops for it.
    YieldWithoutFact = "yield-without-fact" breaks "no working majority stops without a declaration"
        edit("replica::rivalry::replaces", "is_declared || has_no_quorum", "is_later")
        edit("replica::rivalry::starting::missing_fact", "hosts.is_lost(is_gone)", "true");

    /// A restored node with another name waits for the old cluster.
    IgnoreName = "ignore-name" breaks "a cluster in which nothing is wrong keeps serving"
        edit("replica::rivalry::is_named_apart", "it != other.cluster_name.as_deref().unwrap_or_default()", "false");

    /// A restored node takes a silent host for an empty one.
    SilenceIsFact = "silence-is-fact" breaks "no acknowledged write is lost without a declaration"
        edit("replica::rivalry::starting::is_gone", "false", "true");

    /// A restored node goes only by the answers that it gets.
    IgnoreBeacons = "ignore-beacons" breaks "a declaration is refused while the old cluster is heard to work"
        edit("replica::rivalry::starting::ask_all", "inbox.beacons()", "Vec::<Beacon>::new()");

    /// A declaration is accepted while the old cluster works.
    AcceptAnyDeclaration = "accept-any-declaration" breaks "a declaration is refused while the old cluster is heard to work"
        edit("replica::rivalry::starting::await_facts", "answer_declaration(working.as_deref())", "answer_declaration(None)");

    /// A cluster grows although its founder would create another one.
    GrowLoneFounder = "grow-lone-founder" breaks "no acknowledged write is lost to one emptied disk"
        edit("replica::members::changes::add_learner", "!self.may_grow", "false");

    /// An operator's removal skips the safety check.
    UncheckedRemoval = "unchecked-removal" breaks "a removal loses no group"
        edit("replica::group::administer", "changes.remove(id.into(), Removal::Requested)", "changes.remove(id.into(), Removal::Forced)");

    /// The autopilot skips the safety check.
    UncheckedAutopilot = "unchecked-autopilot" breaks "a removal loses no group"
        edit("replica::members::changes::follow", "Removal::Automatic", "Removal::Forced");

    /// A node removes its former self without the safety check.
    UncheckedSuccessor = "unchecked-successor" breaks "a removal loses no group"
        edit("replica::members::changes::promote_successor", "self.remove(old, Removal::Automatic)", "self.remove(old, Removal::Forced)");

    /// Recovers a group from its marker, as if that had the state.
    RecoverFromMarker = "recover-from-marker" breaks "a recovery keeps the survivor's writes"
        edit("services::groups::hosting::recovery::prepare", "snapshots.has_marker()?", "false");

    /// Lets a group's marker stand for any database, even a missing or older one.
    AcceptOldDatabase = "accept-old-database" breaks "all replicas have the same state"
        edit("services::groups::hosting::replica::open", "self.stores.open(key.0)?",
            "let (log, mut store) = self.stores.open(key.0)?;
            if let Some(marker) = store.newest()?.filter(|it| it.synced().is_some()) {
                store.install_marker(synod_transport::store::SnapshotMeta { checksum: u32::MAX, ..marker })?;
            }
            (log, store)");
}
