//! The planted faults of `synod-paxos`. Each one breaks a test of `paxos/tests/paper.rs`, or lets clients of registers see something
//! impossible.

synod_plant::faults! {
    /// Ignores what acceptors have accepted.
    IgnoreAccepted = "ignore-accepted" breaks "the latest accepted value must be proposed"
        edit("single::choose", "latest.map_or(Choice::Free, |latest| Choice::Forced(latest.value.clone()))", "Choice::Free");

    /// Takes any accepted value, not the latest.
    AnyAccepted = "any-accepted" breaks "the latest accepted value must be proposed"
        edit("single::choose", "accepted.max_by_key(|proposal| proposal.ballot)", "accepted.min_by_key(|proposal| proposal.ballot)");

    /// A single promise is enough.
    NoQuorum = "no-quorum" breaks "the latest accepted value must be proposed"
        edit("single::choose", "quorums.verdict(Phase::One, answered, NodeSet::EMPTY) != Verdict::Won", "answered.is_empty()");

    /// Accepts a proposal without promising its ballot.
    AcceptWithoutPromise = "accept-without-promise" breaks "accepting is a promise"
        edit("single::vote", "self.raise(proposal.ballot)?;", "self.clone().raise(proposal.ballot)?;");

    /// Breaks its promise.
    AcceptAnyway = "accept-anyway" breaks "an acceptor keeps its promise"
        edit("single::raise", "ballot < self.promised", "false");

    /// Answers before the acceptor is stored.
    AnswerFirst = "answer-first" breaks "an answer waits until the acceptor is stored"
        edit("single::sealed", "self.last_write", "WriteId::ZERO");

    /// Uses a ballot again after a restart.
    ReuseBallot = "reuse-ballot" breaks "a ballot is never used again"
        edit("single::promise_next", "self.promised.max(above)", "above");

    /// Counts promises for other ballots.
    CountOldPromises = "count-old-promises" breaks "a proposer waits for a quorum of its own ballot"
        edit("single::on_promise", "promise.ballot == self.ballot", "true");

    /// Counts votes for different proposals together.
    MixVotes = "mix-votes" breaks "a value is chosen by votes for one proposal"
        edit("single::on_accepted", "self.votes.entry(proposal.ballot)", "self.votes.entry(Ballot::ZERO)");

    // Registers.

    /// Returns the latest value that it hears of, although it may never be chosen.
    ReadAnything = "read-anything" breaks "registers are linearizable"
        edit("registers::round::compare", "is_quorum(Phase::One, same) && is_quorum(Phase::Two, same)", "is_quorum(Phase::One, all)");

    /// Counts answers to earlier reads.
    OldReads = "old-reads" breaks "registers are linearizable"
        edit("registers::round::new", "Ballot::from(Term::new(number))", "Ballot::from(Term::new(1))");

    /// A node that restarts with the same seed numbers its reads as before.
    RestartRepeatsReads = "restart-repeats-reads" breaks "registers are linearizable"
        edit("registers::new", "Rng::new(seed).fork(starts)", "Rng::new(seed)");

    /// Repeats a change that may have taken effect.
    RepeatChange = "repeat-change" breaks "registers are linearizable"
        edit("registers::round::may_have_changed", "matches!(self.step, Step::Accept { changed: true, .. }) && self.change != Change::Read", "false");

    /// Skips the first phase although nobody has promised the next ballot.
    NextWithoutPromise = "next-without-promise" breaks "registers are linearizable"
        edit("registers::answer", "acceptor.vote(proposal).and_then(|()| acceptor.promise(asked.accepted)).map(|_| None)", "acceptor.vote(proposal).map(|()| None)");

    /// Uses a ballot again, because its own acceptor doesn't know it.
    ForgetBallot = "forget-ballot" breaks "registers are linearizable"
        edit("registers::round::on_answer", "votes.contains(own)", "true");

    /// Changes the value that it would like to find.
    IgnoreValue = "ignore-value" breaks "registers are linearizable"
        edit("registers::round::on_answer", "self.propose(self.ballot, &current);", "self.propose(self.ballot, &None);");

    /// A node forgets a deleted register together with its promise.
    ForgetWithPromise = "forget-with-promise" breaks "registers are linearizable"
        edit("registers::forget", "self.floor = self.floor.max(acceptor.promised());", "");

    /// Nodes forget a deleted register although one of them may still have a value.
    ForgetEarly = "forget-early" breaks "registers are linearizable"
        edit("registers::on_deleted", "votes.len() == self.view.members.len()", "votes.len() >= 2");

    /// The members change, but the registers aren't copied.
    NoCopy = "no-copy" breaks "registers are linearizable"
        edit("registers::members::advance", "work.cursor.is_some()", "false");

    /// The change of the members ends while registers are still being copied.
    SwitchEarly = "switch-early" breaks "registers are linearizable"
        edit("registers::members::advance", "!work.copying.is_empty()", "false");

    /// Writes don't need the new members until the change is complete.
    AcceptLate = "accept-late" breaks "registers are linearizable"
        edit("registers::view::verdict", "phase == Phase::Two && *key != NEXT_VIEW", "false");

    /// Only the keys of a single node are copied.
    ListAlone = "list-alone" breaks "registers are linearizable"
        edit("registers::members::copy_next", "work.has_quorum(&self.view.current, Phase::One)", "!work.listed.is_empty()");

    /// A register isn't listed if it was written again during the change, although that write may never be chosen.
    OmitRewritten = "omit-rewritten" breaks "registers are linearizable"
        edit("registers::message::save", "created_in(before).unwrap_or(version)", "version");

    /// The next page begins after the longest of the pages, not the shortest.
    SkipKeys = "skip-keys" breaks "registers are linearizable"
        edit("registers::reconfiguration::take_pages", "ends.min()", "ends.max()");

    /// Requests of earlier versions are answered.
    OldVersion = "old-version" breaks "registers are linearizable"
        edit("registers::on_message", "message.version != self.view.version", "message.version > self.view.version");

    /// Ballots of different versions are compared.
    BallotsOnly = "ballots-only" breaks "registers are linearizable"
        edit("registers::round::on_answer", "promises.iter_mut().for_each(|(_, promise)| promise.accepted = None);", "");

    /// A read trusts a value that was accepted with other quorums.
    ReadOldVersion = "read-old-version" breaks "registers are linearizable"
        edit("registers::round::on_answer", "(1..view.version).contains(&answer.accepted_in)", "false");

    /// A node answers before its view is durable.
    ViewNotDurable = "view-not-durable" breaks "registers are linearizable"
        edit("registers::reply", "self.view_write > self.durable", "false");

    /// A node forgets its view in a crash.
    ForgetView = "forget-view" breaks "registers are linearizable"
        edit("registers::step", "self.view.version < self.stored_version", "false");

    /// A member that has lost its disk takes part again.
    WipedAcceptor = "wiped-acceptor" breaks "registers are linearizable"
        edit("registers::members::install", "self.id <= view.highest", "false");

    /// A removed node is added again, with its old values.
    ReuseId = "reuse-id" breaks "registers are linearizable"
        edit("registers::members::reconfigure", "goal.members().ids().iter().all(is_allowed)", "true");

    // The log.

    /// A leader keeps its own log, although another one is newer.
    KeepOwnLog = "keep-own-log" breaks "leader completeness"
        edit("log::election::choose", "*end > self.replica.log.last()", "end.index.get() == u64::MAX");

    /// A leader adopts the longest log, not the newest.
    AdoptLongest = "adopt-longest" breaks "leader completeness"
        edit("log::election::choose", "preparing.promises.iter().max_by_key(|(_, end)| **end)", "preparing.promises.iter().max_by_key(|(_, end)| end.index)");

    /// A single promise makes a leader.
    LeadWithoutQuorum = "lead-without-quorum" breaks "leader completeness"
        edit("log::election::choose", "self.replica.history.quorum().verdict(Phase::One, promised, NodeSet::EMPTY) != Verdict::Won", "promised.is_empty()");

    /// Promises for an earlier ballot count.
    CountOldLogs = "count-old-logs" breaks "leader completeness"
        edit("log::step::on_message", "matches!(kind, Kind::Polled | Kind::Ask)", "matches!(kind, Kind::Polled | Kind::Ask | Kind::Promise)");

    /// A node forgets its promise in a crash, and uses its ballots again.
    ForgetPromise = "forget-promise" breaks "election safety"
        edit("log::state::promise", "self.replica.write(effects).hard_state = Some(encode(ballot));", "")
        edit("log::state::new", "log.last().term > promised.into()", "false");

    /// A node without its disk promises like everybody else.
    PromiseWithoutDisk = "promise-without-disk" breaks "a node without its log promises nothing"
        edit("log::election::on_prepare", "self.knows_members()", "true");

    /// Entries of earlier ballots are decided by counting nodes.
    DecideOldEntries = "decide-old-entries" breaks "leader completeness"
        edit("replica::followers::advance_commit", "replica.log.term_at(reached) == Some(term)", "true");

    /// A node accepts entries of a leader that was replaced.
    AcceptOldLeader = "accept-old-leader" breaks "committed is durable"
        edit("log::step::on_message", "ballot < self.promised", "ballot < self.promised && kind != Kind::Accept")
        edit("log::replication::on_accept", "self.promised.node() == from && from != self.config.id", "from != self.config.id");

    /// A node accepts entries without raising its promise.
    AcceptWithoutRaising = "accept-without-raising" breaks "invariants of the core"
        edit("log::step::on_message", "ballot > self.promised", "ballot > self.promised && kind != Kind::Accept");

    /// A node accepts entries that don't connect to its log.
    AcceptGap = "accept-gap" breaks "log matching"
        edit("replica::log::merge", "!self.log.contains(span.after)", "span.after.index > self.log.last().index");

    /// A node answers before its disk has the entries.
    AnswerBeforeSync = "answer-before-sync" breaks "committed is durable"
        edit("replica::log::acknowledge", "matched <= self.writes.persisted", "true");

    /// A leader counts itself before its disk has the entries.
    CountUnsynced = "count-unsynced" breaks "committed is durable"
        edit("replica::followers::advance_commit", "replica.writes.persisted", "replica.log.last().index");

    /// Followers hear of decisions that their log doesn't contain.
    DecideBeyondMatch = "decide-beyond-match" breaks "leader completeness"
        edit("replica::followers::commit_for", "replica.commit.min(matched)", "replica.commit")
        edit("replica::log::commit_acknowledged", "index > self.log.last().index", "false")
        edit("replica::log::commit_acknowledged", "self.commit_through(index);",
            "self.commit_through(index.min(self.log.last().index));");

    /// The log is truncated before the snapshot contains its entries.
    PurgeTooMuch = "purge-too-much" breaks "store"
        edit("replica::snapshots::compact", "self.log.purgeable(through, config)", "Some(self.log.last())");

    /// A snapshot replaces the log, but the receipts for the old one still count.
    KeepOldReceipts = "keep-old-receipts" breaks "machine"
        edit("replica::snapshots::install", "self.writes.truncated(LogIndex::ZERO);", "");

    /// A configuration stays in force although its entry was replaced.
    KeepReplacedMembers = "keep-replaced-members" breaks "leader completeness"
        edit("replica::log::truncate", "self.history.truncated(from);", "");

    /// A read is answered without a quorum.
    ReadAlone = "read-alone" breaks "read freshness"
        edit("log::reads::read_index", "self.is_quorum_with_self(phase, answered)", "true");

    /// A new leader tells a reader its last decided entry before it knows what earlier leaders have decided.
    EarlyReport = "early-report" breaks "read freshness"
        edit("log::reads::on_ask", "self.has_committed_own_entry()", "true");

    /// A read counts answers that it got in another configuration.
    ReadAcrossChanges = "read-across-changes" breaks "read freshness"
        edit("log::reads::continue_round", "self.forget_outdated_answers(round);", "");

    /// A poll counts answers for the members that have taken the slots of their senders.
    PollAcrossChanges = "poll-across-changes" breaks "answers to a poll do not count for other members"
        edit("log::snapshots::on_snapshot", "matches!(self.state, State::Polling { .. })", "false");

    /// A leader goes on after its own demotion is decided.
    LearnerKeepsLeading = "learner-keeps-leading" breaks "leader votes"
        edit("log::members::continue_change", "self.replica.history.may_campaign(id)", "true");

    /// A leader without a vote asks successors forever, although they are down.
    LearnerWaitsForever = "learner-waits-forever" breaks "liveness"
        edit("log::members::continue_handover", "!self.replica.history.may_campaign(self.config.id)", "false");

    /// A leader's reads count answers to earlier heartbeats.
    OldHeartbeats = "old-heartbeats" breaks "read freshness"
        edit("log::reads::on_alive", "(round.number..=last).contains(&number)", "number <= last");

    /// A node that restarts with the same seed numbers its questions as before.
    RestartRepeatsQuestions = "restart-repeats-questions" breaks "read freshness"
        edit("replica::log::write_before_questions", "self.writes.ballot == WriteId::ZERO", "false");

    /// A leader sends a part of a snapshot for every answer that differs from the last one.
    OldAnswersSendChunks = "old-answers-send-chunks" breaks "bounded messages"
        edit("replica::followers::snapshot_stored", "progress.snapshot_stored(stored)",
            "match &mut progress.flow {
                Flow::Snapshot { stored: known, waiting } if *known != stored => {
                    (*known, *waiting) = (stored, false);
                    true
                }
                _ => false,
            }");

    /// A leader learns nothing from answers to heartbeats, and repeats messages only when its timer expires. Raft shares this code.
    WaitForTimer = "wait-for-timer" breaks "timeliness"
        edit("replica::followers::repeat_lost", "progress.detect_loss(log, *matched, (round, snapshot_len), config)", "false");

    /// A lease lasts as long as the election timeout, whatever the clocks do.
    LeaseIgnoresClocks = "lease-ignores-clocks" breaks "read freshness"
        edit("log::reads::has_lease", "2 * drift", "0 * drift");

    /// A node forgets that its leader relies on it, because the network reports that the leader is down.
    ReportEndsLease = "report-ends-the-lease" breaks "read freshness"
        edit("log::election::on_leader_down", "self.leader = None;", "(self.leader, self.heard_at) = (None, None);");

    /// A node promises another ballot although its leader relies on it.
    PromiseDuringLease = "promise-during-lease" breaks "read freshness"
        edit("log::election::has_recent_leader", "self.now < heard_at.plus(self.config.election_timeout)", "false");
}
