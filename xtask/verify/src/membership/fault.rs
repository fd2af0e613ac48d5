//! The planted faults of `synod-membership`. Each one breaks a rule of `membership/tests/rules`.

#[macro_use]
#[path = "value_faults.rs"]
mod value_faults;

faults_of_values_and! {
    // Quorums.

    /// Counts the votes of both halves together, so a majority of all nodes wins.
    OneCounter = "one-counter" breaks "c05: both halves of a joint configuration must agree"
        edit("quorum::joint::verdict",
            "(self.incoming.verdict(phase, yes, no), self.outgoing.verdict(phase, yes, no))",
            "{
                let all = Majority::new(self.voters()).verdict(phase, yes, no);
                (all, all)
            }");

    /// Lets the new voters commit alone.
    NewHalfCommits = "new-half-commits" breaks "c05: both halves of a joint configuration must agree"
        edit("quorum::joint::committed", "incoming.min(self.outgoing.committed(reached))", "incoming");

    /// Counts everybody who answers.
    LearnersVote = "learners-vote" breaks "c18: learners are not counted"
        edit("quorum::expression::holds",
            "total(parts.iter().filter(|(_, part)| part.holds(yes)))",
            "yes.len() as u64");

    /// Is content with half of the votes.
    HalfIsEnough = "half-is-enough" breaks "quorum systems agree with a list of their quorums"
        edit("quorum::expression::weighted", "total(&parts) / 2 + 1", "total(&parts).div_ceil(2)");

    /// Gives up when a node refuses after it agreed.
    LastAnswerCounts = "last-answer-counts" breaks "quorum systems agree with a list of their quorums"
        edit("quorum::expression::verdict", "self.holds(yes)", "self.holds(yes.without(no))");

    /// Commits with a quorum of phase one.
    WrongPhaseCommits = "wrong-phase-commits" breaks "quorum systems agree with a list of their quorums"
        edit("quorum::flexible::committed", "self.two.committed(reached)", "self.one.committed(reached)");

    /// Calls every valid system safe for Raft.
    PaxosIsRaft = "paxos-is-raft" breaks "a system with disjoint quorums is rejected"
        edit("quorum::flexible::new",
            "analysis.disjoint(Phase::One, Phase::One).is_none()",
            "analysis.disjoint(Phase::One, Phase::Two).is_none()");

    /// Accepts two quorums that share out all votes between them.
    ExactlyAllVotes = "exactly-all-votes" breaks "a system with disjoint quorums is rejected"
        edit("quorum::expression::shares_a_part",
            "one.saturating_add(*two) > total(parts)",
            "one.saturating_add(*two) >= total(parts)");

    /// Thinks that a node without votes must agree when all votes are needed.
    NeedsPowerless = "needs-powerless" breaks "a system with disjoint quorums is rejected"
        edit("quorum::expression::conditions", "*votes > 0", "true");

    /// Trusts systems that are too large to try all sets.
    TrustLarge = "trust-large" breaks "large systems are checked too"
        edit("quorum::flexible::new",
            "if proven { Ok(system) } else { Err(system.guess_disjoint()) }",
            "Ok(system)");

    /// Looks only at writes.
    ElectionsStuck = "elections-stuck" breaks "resilience is the number of failures that always leave a quorum"
        edit("quorum::analysis::resilience", "[Phase::One, Phase::Two]", "[Phase::Two, Phase::Two]");

    /// Sends all requests to the first quorum.
    FirstQuorumWorks = "first-quorum-works" breaks "load is the smallest share that the busiest node can have"
        edit("quorum::analysis::most_requests", "0..MAXIMUM_STEPS", "0..1");

    // Robustness.

    /// Takes any process with a higher incarnation for a running one.
    AnyRivalRuns = "any-rival-runs" breaks "f01: news of several earlier processes don't stop a node"
        edit("gossip::learning::hear_about_self", "said.version.incarnation == mine.incarnation.next()", "true");

    /// Objects to each suspicion only once.
    ObjectOnce = "object-once" breaks "f15: lost messages rarely make a node look dead"
        edit("gossip::learning::hear_about_self", "self.own_news = self.own_news.max(1);", "");

    /// Tests a member as often as it is asked to.
    CountHints = "count-hints" breaks "f16: hints don't keep a node from testing others"
        edit("gossip::state::command", "self.round.retain(|next| *next != id);", "");

    /// Believes that it has slept since a deadline that was moved.
    DeadlineInThePast = "deadline-in-the-past" breaks "f17: a second accuser is not mistaken for a pause"
        edit("gossip::step::step", "self.next_deadline().max(now)", "self.next_deadline()");

    /// Accepts every rumour about itself.
    NeverObject = "never-object" breaks "after random faults, all nodes soon agree"
        edit("gossip::learning::hear_about_self", "self.phase != Phase::Running", "true");

    /// Accepts commands while it leaves.
    CommandsWhileLeaving = "commands-while-leaving" breaks "a node that has stopped refuses commands"
        edit("gossip::step::step", "self.phase == Phase::Running", "self.phase != Phase::Gone");

    /// Has an address that others can't repeat.
    KeepZone = "keep-zone" breaks "the zone of an address stays on its computer"
        edit("gossip::state::new", "SocketAddr::new(options.address.ip(), options.address.port())", "options.address");

    /// Never begins the next period.
    EndlessPeriod = "endless-period" breaks "even the longest period ends"
        edit("gossip::state::new", "Duration::from_secs(3600)", "Duration::from_secs(1 << 33)");

    /// Tries again and again to send what doesn't fit.
    TooShortMessages = "too-short-messages" breaks "the longest news fit into the shortest messages"
        edit("gossip::state::new", "options.message_bytes.max(1200)", "options.message_bytes");

    /// Runs out of versions.
    LastVersion = "last-version" breaks "a node can object to the highest version"
        edit("gossip::learning::hear_about_self", "version.change == u32::MAX", "false");

    // Restarts.

    /// Takes an answer from any process for one from the target.
    AnyAck = "any-ack" breaks "a new id at the address of a crashed member doesn't keep it alive"
        edit("gossip::probing::on_ack", "probe.target == from", "true");

    /// Uses the same id for the ping and for the helpers.
    OneProbeId = "one-probe-id" breaks "a late answer from a reused address isn't taken for a helper's"
        edit("gossip::probing::check_probe", "self.new_probe_id()", "probe.id");

    /// Stops as soon as anybody has answered its goodbye.
    GoodbyeToAnybody = "goodbye-to-anybody" breaks "an answer from a reused address doesn't confirm a goodbye"
        edit("gossip::leaving::on_goodbye_ack", "self.goodbye.unconfirmed.remove(&from)", "self.goodbye.unconfirmed.pop_first().is_some()");

    /// Takes its own digest for another node's.
    SyncWithItself = "sync-with-itself" breaks "a node that is its own seed doesn't sync with itself"
        edit("gossip::step::on_packet", "from == self.options.id", "false");

    /// Believes that equal versions have equal metadata.
    SameVersionSameMetadata = "same-version-same-metadata" breaks "new metadata win although the incarnation is the same"
        edit("gossip::table::contradicts", "it.metadata != said.metadata", "false");

    // Deploys.

    /// Says goodbye to only three members.
    FewGoodbyes = "few-goodbyes" breaks "members that leave together are gone within a second"
        edit("gossip::leaving::say_goodbye", "self.table.live_ids().iter()", "self.table.live_ids()[..heirs.len()].iter()");

    /// Leaves it to gossip to tell most members of a large group.
    CappedGoodbyes = "capped-goodbyes" breaks "most of 100 members leave within a second"
        edit("gossip::leaving::say_goodbye", "self.table.live_ids().iter()", "self.table.live_ids()[..self.table.live().min(32)].iter()");

    /// Says goodbye only once.
    OneGoodbye = "one-goodbye" breaks "a lost goodbye is repeated"
        edit("gossip::leaving::continue_leaving", "self.goodbye.attempts >= ATTEMPTS", "true");

    /// Forgets members while old news about them are still around.
    ForgetAtOnce = "forget-at-once" breaks "old news don't bring back members that have left together"
        edit("gossip::table::forget_one", "now.since(since) < retention", "false");

    /// Backs off although it is alone.
    LoneBackoff = "lone-backoff" breaks "an instance finds a late seed within a second"
        edit("gossip::reconnect::poll_seeds", "self.table.live() <= 1", "false");

    /// Doesn't ask again for the values that got lost.
    SyncOnce = "sync-once" breaks "a node has all values when it has joined, although messages get lost"
        edit("gossip::joining::check_join", "behind.is_empty()", "true");

    /// Is content with the first seed that answers.
    FirstSeedOnly = "first-seed-only" breaks "a seed that has just started doesn't complete a join"
        edit("gossip::joining::track_join", "it.member.is_some()", "true");

    /// Leaves it to gossip to tell the others of its start.
    JoinSilently = "join-silently" breaks "each step of a rolling deploy is known within a second"
        edit("gossip::joining::introduce", "self.send_own_record(to, Body::News, effects);", "");

    /// Leaves it to gossip to tell the others of its metadata.
    NoBroadcast = "no-broadcast" breaks "a restart and new metadata are known within a second"
        edit("gossip::contact::broadcast", "self.table.live() <= MAX_DIRECT", "false");

    /// Treats a lost seed like any lost member.
    NoSeedPolls = "no-seed-polls" breaks "the only seed is found within a second, however many have gone"
        edit("gossip::reconnect::poll_seeds", "it.id != self.options.id", "true");

    /// Waits for the group to notice that it has restarted.
    NoSyncWhenProbed = "no-sync-when-probed" breaks "a seed that restarts unnoticed is found within 10 s"
        edit("gossip::step::on_packet", "was_alone && !is_echo", "false");

    /// Pings one dead member in each round, however many there are.
    OneLostMember = "one-lost-member" breaks "a partition heals within 20 s, however many have gone"
        edit("gossip::reconnect::reconnect", "self.sample(dead, share)", "self.sample(dead, 1)");

    /// Gives a suspect more time the more members have gone.
    GoneMembersCount = "gone-members-count" breaks "a crash is known within 15 s, however many have gone"
        edit("gossip::learning::suspicion", "self.table.live()", "self.table.live() + self.table.gone()");

    /// Slows down without a limit while it gets no answers.
    EndlessDoubt = "endless-doubt" breaks "the rest of a group notices within 3 minutes that most have crashed"
        edit("gossip::state::set_health", "health.min(8)", "health.min(800)");

    /// Looks for members that have left as eagerly as for dead ones.
    PingAllDeparted = "ping-all-departed" breaks "a group is quiet again after a deploy"
        edit("gossip::reconnect::reconnect", "self.sample(left, 1)", "left.clone()");

    // Datagrams.

    /// Sends its digest in one message.
    OneDigest = "one-digest" breaks "nodes compare many members in datagrams"
        edit("gossip::sync::send_digest", "rest.len() > most", "false");

    /// Takes each page for a whole digest.
    IgnoreBounds = "ignore-bounds" breaks "a page of a digest is answered only for its own range"
        edit("gossip::sync::covered", "before == last", "false");

    // Gossip.

    /// Ignores other processes that claim the id.
    IgnoreRivals = "ignore-rivals" breaks "f01: a node returns although its clock was set back"
        edit("gossip::learning::hear_about_self", "said.version.incarnation > mine.incarnation", "false")
        edit("gossip::learning::hear_about_self",
            "!is_rival && said.rank() <= me.rank()",
            "said.version.incarnation != mine.incarnation || said.rank() <= me.rank()");

    /// Believes every sign of life, however old.
    AliveWins = "alive-wins" breaks "f02: old news never replace newer ones"
        edit("gossip::member::replaces",
            "self.rank() > other.rank()",
            "self.state == State::Alive && other.state == State::Dead || self.rank() > other.rank()");

    /// Reports only whether members are alive.
    SilentUpdates = "silent-updates" breaks "f03: new metadata are reported"
        edit("gossip::table::change", "(&new.address, &new.metadata) != (&old.address, &old.metadata)", "false");

    /// Talks to everybody.
    AnyCluster = "any-cluster" breaks "f04: other clusters are ignored"
        edit("gossip::step::on_packet", "packet.cluster != self.options.cluster", "false");

    /// Adds members that it only knows from rumours about their death.
    AddSuspects = "add-suspects" breaks "f05: only a live member can be added"
        edit("gossip::table::merge", "new.state != State::Alive", "false");

    /// Looks for others only once.
    ReconnectOnce = "reconnect-once" breaks "f08: two nodes find each other again"
        edit("gossip::reconnect::reconnect", "now.plus(wait / 2 + self.part_of(wait))", "Instant::MAX")
        edit("gossip::reconnect::poll_seeds", "it.id != self.options.id", "true");

    /// Blames the new process for the silence of the old one.
    BlameNewProcess = "blame-new-process" breaks "f09: a restart during a test isn't held against the new process"
        edit("gossip::learning::merge", "state == State::Alive", "false");

    /// Lets a failure replace a goodbye.
    FailureWins = "failure-wins" breaks "f10: a goodbye counts more than a failure"
        edit("gossip::member::replaces",
            "self.rank() > other.rank()",
            "self.version == other.version && self.state == State::Dead && other.state == State::Left
                || self.rank() > other.rank()");

    /// Doesn't introduce itself.
    NoIntroduction = "no-introduction" breaks "f14: a restart is noticed at once"
        edit("gossip::state::new", "Self::sends(1)", "0")
        edit("gossip::step::on_packet", "was_alone && !is_echo", "false");

    /// Takes a message from a dead member for a sign that it can be reached.
    ReviveSender = "revive-sender" breaks "f15: a one-way link doesn't disturb the group for long"
        edit("gossip::step::on_packet", "self.send(from, Body::Ack { probe }, effects);",
            "self.send(from, Body::Ack { probe }, effects);
            if let Some(mut member) = self.table.get(from).filter(|it| !it.state.is_live()).cloned() {
                member.version.change += 1;
                member.state = super::member::State::Alive;
                self.learn(now, super::message::Rumor { member, accuser: None }, 0, effects);
            }");

    /// Tests a member in its turn, whatever the application has noticed.
    IgnoreHints = "ignore-hints" breaks "f16: a hint starts a test"
        edit("gossip::state::command", "self.round.push(id);", "self.round.insert(0, id);");

    /// Counts the time that it slept through.
    CountPauses = "count-pauses" breaks "f17: a paused node blames nobody"
        edit("gossip::step::notice_pause", "pause < self.options.period / 4", "true");

    /// Is sure as soon as one node gets no answer.
    OneAccuser = "one-accuser" breaks "f18: one of three nodes can't condemn another one quickly"
        edit("detector::accusations::new", "group.saturating_sub(2).min(3)", "group.saturating_sub(3).min(3)");

    /// Lets its own objections wait in line.
    ObjectLast = "object-last" breaks "f19: an objection goes before all other news"
        edit("gossip::learning::hear_about_self",
            "self.announce(|me| me.version = Version { change: version.change.saturating_add(1), ..version });",
            "self.announce(|me| me.version = Version { change: version.change.saturating_add(1), ..version });
            self.own_news = 0;
            self.news.add(self.options.id, 1);");

    /// Never decides that a member is dead.
    NeverJudge = "never-judge" breaks "a crash is found and told to everybody"
        edit("gossip::learning::judge", "State::Dead", "State::Suspect");

    /// Asks nobody for help.
    NoHelpers = "no-helpers" breaks "a broken link is bridged by others"
        edit("gossip::probing::check_probe", "self.some_others(HELPERS, probe.target)", "Vec::new()");

    /// Always trusts itself.
    AlwaysHealthy = "always-healthy" breaks "a node with problems doubts itself"
        edit("gossip::state::set_health", "health.min(8)", "health.min(0)");

    /// Thinks that a lost member that answers knows nothing new.
    NothingToTell = "nothing-to-tell" breaks "groups that never met become one"
        edit("gossip::reconnect::on_reconnect", "theirs != self.fingerprint()", "false");

    /// Doesn't tell lost members that it believes them dead.
    NothingToObject = "nothing-to-object" breaks "divided groups become one again"
        edit("gossip::reconnect::on_reconnect", "theirs != self.fingerprint()", "false")
        edit("gossip::telling::add_news", "self.table.gone() == 0", "true")
        edit("gossip::telling::own_record", "it.member.state != State::Alive", "false");

    /// Believes the other side of a partition, which has declared everybody dead.
    BelieveOtherSide = "believe-other-side" breaks "a partition turns nobody against its own side"
        edit("gossip::learning::could_object", "member.state.is_live()", "false");

    /// Doesn't look for a member that has just been declared dead.
    ReconnectLate = "reconnect-late" breaks "a short partition is over soon"
        edit("gossip::reconnect::reconnect_soon", "self.next_reconnect.min(now.plus(pause / 2 + self.part_of(pause)))", "self.next_reconnect")
        edit("gossip::reconnect::poll_seeds", "it.id != self.options.id", "true");

    /// The same for a member that has said goodbye.
    ReconnectLateAfterGoodbye = "reconnect-late-after-goodbye" breaks "the only seed is found soon after it has left and restarted"
        edit("gossip::reconnect::reconnect_soon", "self.next_reconnect.min(now.plus(pause / 2 + self.part_of(pause)))", "self.next_reconnect")
        edit("gossip::reconnect::poll_seeds", "it.id != self.options.id", "true");

    /// Never compares what it knows with others.
    NeverCompare = "never-compare" breaks "news that got lost are repeated"
        edit("gossip::contact::compare", "theirs == self.fingerprint()", "true")
        edit("gossip::reconnect::on_reconnect", "theirs != self.fingerprint()", "false");

    /// Leaves without a word.
    LeaveSilently = "leave-silently" breaks "a goodbye is heard at once"
        edit("gossip::leaving::continue_leaving", "self.goodbye.unconfirmed.is_empty()", "true");

    /// Always claims its id back.
    ClaimForever = "claim-forever" breaks "one of two processes with the same id stops"
        edit("gossip::learning::hear_about_self", "self.has_claimed_id = true;", "");

    // Configurations.

    /// Lets a new leader change the members before it has committed an entry of its own term.
    ChangeAtOnce = "change-at-once" breaks "c01: a new leader commits an entry before it changes the members"
        edit("configuration::guard::own_term_is_committed", "now.committed_own_term", "true");

    /// Accepts a change while the last one is not committed.
    OverlappingChanges = "overlapping-changes" breaks "c01: a change waits until the last one is committed"
        edit("configuration::guard::previous_is_committed", "latest.index <= committed", "true");

    /// Leaves a joint configuration only if it was committed just now, so a later leader never does.
    LeaveOnlyAtOnce = "leave-only-at-once" breaks "c02: every later leader leaves a joint configuration"
        edit("configuration::history::committed", "based_on.index <= self.committed", "based_on.index == through");

    /// Leaves a joint configuration before it is committed.
    LeaveEarly = "leave-early" breaks "c03: a joint configuration is committed before it is left"
        edit("configuration::guard::joint_is_committed", "latest.index <= committed", "true");

    /// Removes a voter without demoting it first.
    RemoveVoter = "remove-voter" breaks "c04: a voter is demoted before it is removed"
        edit("configuration::guard::no_longer_votes", "!current.votes(id)", "true");

    /// Keeps a configuration whose entry was truncated.
    KeepTruncated = "keep-truncated" breaks "c08: a truncation undoes exactly the changes after it"
        edit("configuration::history::truncated", "at.index < from", "true");

    /// Uses a configuration only once it is committed.
    ApplyLate = "apply-late" breaks "c08: a configuration applies before it is committed"
        edit("configuration::history::latest",
            "self.later.last()",
            "self.later.iter().rev().find(|(at, _)| at.index <= self.committed)");

    /// Silences a voter as soon as its own log demotes it.
    SilentWhenDemoted = "silent-when-demoted" breaks "c09: a voter may campaign until its demotion is committed"
        edit("configuration::history::may_campaign",
            "self.in_force().any(|configuration| configuration.votes(id))",
            "self.latest().1.votes(id)");

    /// Gives a vote to a learner that has no log.
    PhantomVoter = "phantom-voter" breaks "c11: a learner catches up before it votes"
        edit("configuration::guard::new_voters_caught_up", "new.without(now.caught_up)", "NodeSet::EMPTY");

    /// Changes the voters within a joint configuration.
    ChangeWhileJoint = "change-while-joint" breaks "c12: a joint configuration is left before the next change"
        edit("configuration::guard::is_not_joint", "!current.is_joint()", "true");

    /// Adds a node whose id belonged to an earlier member.
    ReuseId = "reuse-id" breaks "c13: ids are never reused"
        edit("configuration::guard::id_is_free", "id >= next", "true");

    /// Lets a node without the member's disk take its place.
    AnyStore = "any-store" breaks "c14: an address changes only for the same store"
        edit("configuration::guard::store_is_the_same", "member.store == store", "true");

    /// Demotes a live voter while a dead one stays.
    KeepTheDead = "keep-the-dead" breaks "c16: dead voters are demoted before live ones"
        edit("configuration::guard::dead_voters_go_first", "new.len() < old.len()", "false");

    /// Demotes the leader.
    DemoteLeader = "demote-leader" breaks "c17: the leader keeps its vote"
        edit("configuration::guard::leader_votes", "next.votes(now.leader)", "true");

    /// Counts learners.
    CountLearners = "count-learners" breaks "c18: learners are in no quorum"
        edit("configuration::value::assemble",
            "slots(&members, Seat::is_incoming)",
            "slots(&members, |seat| seat != Seat::Outgoing)");

    /// Puts the latest configuration into every snapshot.
    LatestInSnapshot = "latest-in-snapshot" breaks "c19: a snapshot has the configuration of its own index"
        edit("configuration::history::at", "at.index <= index", "true");

    /// Makes a change although too few of the new voters are alive.
    DeadMajority = "dead-majority" breaks "a change keeps a live majority in both halves"
        edit("configuration::guard::quorum_is_live", "verdict == Verdict::Won", "true");

    /// Changes any number of votes in a single step.
    SingleStep = "single-step" breaks "several votes change through a joint configuration"
        edit("configuration::change::set_voters", "changed > 1", "false");

    /// Accepts a request whatever it is based on.
    IgnoreBase = "ignore-base" breaks "a request for an older configuration is refused"
        edit("configuration::guard::based_on_latest", "based_on == latest", "true");

    /// Lets one disk vote as two members.
    TwoVotesPerStore = "two-votes-per-store" breaks "each member has its own store"
        edit("configuration::value::build", "a.0 == b.0", "false");

    /// Accepts the highest id, so that none is left for later members.
    AnyId = "any-id" breaks "ids do not run out"
        edit("configuration::value::check_new_id",
            "id.get().saturating_sub(next.get()) > Self::MOST_SKIPPED_IDS",
            "false");

    // Autopilot.

    /// Keeps dead voters, even if others could replace them.
    KeepDeadVoters = "keep-dead-voters" breaks "a dead voter is replaced"
        edit("autopilot::best_voters", "voters.without(self.dead)", "voters");

    /// Forgets to remove dead learners.
    KeepDeadLearners = "keep-dead-learners" breaks "dead learners are removed"
        edit("autopilot::next_step", "self.configuration.learners().and(self.dead)", "NodeSet::EMPTY");

    /// Doesn't finish joint changes.
    StayJoint = "stay-joint" breaks "a joint change is finished"
        edit("autopilot::next_step", "self.configuration.is_joint()", "false");

    /// Doesn't count learners that are still catching up, and adds more and more.
    ImpatientAdding = "impatient-adding" breaks "one learner is added for each missing voter"
        edit("autopilot::fill_up", "left + self.candidates.len() < goal.voters", "left < goal.voters");

    /// Is happy with an even number of voters.
    EvenIsFine = "even-is-fine" breaks "a fourth voter is pointed out"
        edit("autopilot::fill_up", "voters.len().is_multiple_of(2)", "false");

    /// Says that everything is fine although a voter may have failed.
    HideDoubts = "hide-doubts" breaks "f16: a voter that may still run keeps its vote"
        edit("autopilot::fill_up", "voters.without(self.working).without(self.dead)", "NodeSet::EMPTY");

    /// Suggests changes without asking the guards.
    NoGuards = "no-guards" breaks "c01: there is no advice during another change"
        edit("autopilot::request", "history.next(&request, situation)", "Ok(history.latest().1.clone())");

    /// Chooses a learner that hasn't caught up, although another one has.
    PromoteTooEarly = "promote-too-early" breaks "c11: only learners that have caught up are promoted"
        edit("autopilot::best_voters",
            "self.candidates.and(self.working).and(caught_up)",
            "self.candidates.and(self.working)");

    /// Mistakes a node without its disk for the member that it was.
    IgnoreStores = "ignore-stores" breaks "c13: a member that lost its disk is dead"
        edit("autopilot::new", "node.store == member.store", "true");

    /// Keeps the voters with the lowest ids, even if they work badly.
    LowestIdsStay = "lowest-ids-stay" breaks "c16: voters that work badly are dropped first"
        edit("autopilot::best_voters", "voters.and(self.working).and(caught_up)", "voters");

    /// Treats the leader like any other voter.
    LeaderIsNothingSpecial = "leader-is-nothing-special" breaks "c17: no advice takes the vote of the leader"
        edit("autopilot::best_voters", "voters.and(leader.unwrap_or_default())", "NodeSet::EMPTY");

    /// Gives up when a change would take the vote of the leader.
    NeverTransfer = "never-transfer" breaks "c17: leadership is transferred before the leader loses its vote"
        edit("autopilot::request", "refused == ChangeError::LeaderLosesVote", "false");

    /// Replaces voters without a live quorum.
    ActWithoutQuorum = "act-without-quorum" breaks "f13: a minority does nothing"
        edit("autopilot::new", "verdict == Verdict::Won", "true");

    /// Trusts an unhealthy node.
    TrustTheUnhealthy = "trust-the-unhealthy" breaks "f15: an unhealthy leader does nothing"
        edit("autopilot::new", "view.health > WORST_HEALTH", "false");

    /// Reacts to every change of a member's state.
    NoSettlingTime = "no-settling-time" breaks "f15: flapping members cause no change"
        edit("autopilot::is_settled", "view.now.since(node.since) >= goal.settling", "true");

    /// Prefers low ids to current voters, so a node that returns replaces its replacement.
    TakePlaceBack = "take-place-back" breaks "f15: a voter that returns does not get its place back"
        edit("autopilot::best_voters",
            "voters.and(self.working).and(caught_up)",
            "voters.union(self.candidates).and(self.working).and(caught_up)");

    /// Removes dead voters that nobody can replace.
    ShrinkBelowGoal = "shrink-below-goal" breaks "the number of voters never falls below the goal"
        edit("autopilot::best_voters", "best.len() < count", "best.len() < count && !self.dead.contains(slot)");

    /// Adds spare nodes in any order. That retires those with lower ids.
    WasteSpares = "waste-spares" breaks "all spare nodes are useful"
        edit("autopilot::spares", "spares.sort_unstable_by_key(|node| node.id);", "");

    /// Drops voters that answer the leader before those that don't. The guards refuse that for ever.
    DropLiveFirst = "drop-live-first" breaks "every situation leads to the goal"
        edit("autopilot::best_voters", "voters.and(live)", "NodeSet::EMPTY");
}
