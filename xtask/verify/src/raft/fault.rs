//! The faults that are planted in a copy of `synod-raft`, to show that the checkers notice them.
//!
//! Each one breaks a property that is checked in simulations or by visiting all states of a small cluster. `machine` means
//! that the core itself stops with a broken invariant.

synod_plant::faults! {
    /// A vote is sent at once and never written (raft_s01).
    VoteNotPersisted = "vote-not-persisted" breaks "election safety"
        edit("election::on_vote", "self.write_ballot(effects);", "")
        edit("election::on_vote",
            "self.replica.send_after_ballot(from, Message::VoteReply { term, granted }, effects);",
            "if granted {
                effects.send(from, Message::VoteReply { term, granted });
            } else {
                self.replica.send_after_ballot(from, Message::VoteReply { term, granted }, effects);
            }");
    /// A follower acknowledges entries before they are durable (raft_s05).
    AckBeforeSync = "ack-before-sync" breaks "committed is durable"
        edit("replica::log::acknowledge", "self.send_after(write, to, message, effects);", "effects.send(to, message);");
    /// A leader counts its own entries before they are durable (raft_s06).
    SelfAckBeforeSync = "self-ack-before-sync" breaks "committed is durable"
        edit("replica::followers::advance_commit", "replica.writes.persisted", "replica.log.last().index");
    /// A leader commits entries of earlier terms by counting replicas (raft_s09, figure 8).
    CommitOlderTerm = "commit-older-term" breaks "leader completeness"
        edit("replica::followers::advance_commit", "replica.log.term_at(reached) == Some(term)", "true");
    /// A follower truncates its log after the previous entry even if nothing conflicts (raft_s14).
    TruncateUnconditionally = "truncate-unconditionally" breaks "invariants of the core"
        edit("replica::log::merge", "self.log.first_difference(&span)", "Some(span.first())")
        edit("replica::log::merge", "at <= self.commit", "false");
    /// A vote that arrives twice counts twice (raft_s08).
    CountDuplicateVotes = "count-duplicate-votes" breaks "election safety"
        edit("election::record", "votes.insert(slot);",
            "if !votes.insert(slot) && granted {
                let unused = (0..64).find(|unused| !votes.contains(*unused));
                unused.map(|unused| votes.insert(unused));
            }");
    /// A read is answered without asking a quorum (raft_s30).
    ReadWithoutQuorum = "read-without-quorum" breaks "read freshness"
        edit("reads::add_read", "self.has_lease()", "true");
    /// A new leader answers reads before it has committed an entry of its term (raft_s29).
    ReadBeforeOwnCommit = "read-before-own-commit" breaks "read freshness"
        edit("reads::has_committed_own_entry", "self.replica.log.term_at(self.replica.commit) == Some(self.term())", "true");
    /// A read is confirmed by answers to an earlier round of heartbeats (raft_s27).
    ReuseReadToken = "reuse-read-token" breaks "read freshness"
        edit("reads::start_read_round", "leader.start_round(self.config.check_quorum, now);",
            "if leader.round == 0 {
                leader.start_round(self.config.check_quorum, now);
            }")
        edit("reads::start_read_round", "ReadRound { round: leader.round, index, count }",
            "ReadRound { round: if self.config.check_quorum { leader.round } else { 1 }, index, count }");
    /// Votes are granted without comparing the logs (section 5.4.1).
    IgnoreLogInVote = "ignore-log-in-vote" breaks "leader completeness"
        edit("election::is_up_to_date", "last >= self.replica.log.last()", "true");
    /// A node that steps down or follows a leader within a term forgets its vote (raft_s02).
    ForgetVote = "forget-vote" breaks "election safety"
        edit("state::become_follower",
            "if leader.is_some() {
                self.leader = leader;
            }",
            "if self.ballot.vote.is_some() {
                self.ballot.vote = None;
                self.write_ballot(effects);
            }
            if leader.is_some() {
                self.leader = leader;
            }");
    /// A denied vote counts as granted (raft_s04).
    DenialCountsAsVote = "denial-counts-as-vote" breaks "election safety"
        edit("election::on_vote_reply", "votes.record(slot, granted);", "votes.record(slot, true);");
    /// The hint of a refusal counts as an acknowledgement (raft_s13).
    HintCountsAsMatch = "hint-counts-as-match" breaks "committed is durable"
        edit("replica::followers::refused", "progress.probe_from(guess.max(*known).next());",
            "*known = guess.max(*known);
            progress.probe_from(known.next());")
        edit("replication::on_conflict", "leader.followers.refused(slot, refused, hint, &self.replica)",
            "let is_new = leader.followers.refused(slot, refused, hint, &self.replica);
            self.advance_commit(effects);
            is_new");
    /// A follower commits what the leader has, not what both have (section 5.3).
    CommitBeyondMatch = "commit-beyond-match" breaks "leader completeness"
        edit("replication::on_append", "commit.min(matched)", "commit.min(self.replica.log.last().index)")
        edit("replica::followers::commit_for", "replica.commit.min(matched)", "replica.commit")
        edit("replica::log::commit_acknowledged", "index > self.log.last().index", "false")
        edit("replica::log::commit_acknowledged", "self.commit_through(index);",
            "self.commit_through(index.min(self.log.last().index));");
    /// The previous entry is not compared (section 5.3, log matching).
    SkipPreviousCheck = "skip-previous-check" breaks "log matching"
        edit("replica::log::merge", "self.log.contains(span.after)",
            "self.log.contains(span.after) || span.after.index <= self.log.last().index");
    /// The receipt for a write still counts after its entries were truncated (raft_s18).
    StaleDurableIndex = "stale-durable-index" breaks "invariants of the core"
        edit("replica::log::truncate", "self.writes.truncated(from.previous());", "");
    /// A leader truncates its own log when a follower refuses an append (figure 3, leader append-only).
    LeaderTruncates = "leader-truncates" breaks "leader append-only"
        // Keeps what any other node is known to have, and the first entry of the term.
        edit("replication::on_conflict", "self.replicate_to(slot, effects);",
            "let (own, before) = (self.only_self(), self.term().previous());
            let before = self.replica.log.last_at_most(self.replica.log.last().index, before).index;
            let State::Leader(leader) = &mut self.state else { return };
            let others = leader.followers.matched.iter().enumerate().filter(|(slot, _)| !own.contains(*slot));
            let keep = others.map(|(_, matched)| *matched).max().unwrap_or_default();
            let keep = keep.max(self.replica.commit).max(before.next());
            if keep < self.replica.log.last().index {
                for (progress, matched) in leader.followers.peers.iter_mut().zip(&mut leader.followers.matched) {
                    *matched = keep.min(*matched);
                    progress.probe_from(progress.next.min(keep.next()));
                }
                self.replica.truncate(keep.next(), effects);
            }
            self.advance_commit(effects);
            self.replicate_to(slot, effects);");
    /// Logs are compared by length first, then by term (raft_s20).
    CompareLengthFirst = "compare-length-first" breaks "leader completeness"
        edit("election::is_up_to_date", "last >= self.replica.log.last()",
            "(last.index, last.term) >= (self.replica.log.last().index, self.replica.log.last().term)");
    /// A new term is not written before the node acts in it (raft_s07).
    TermNotPersisted = "term-not-persisted" breaks "machine"
        edit("state::become_follower", "self.write_ballot(effects);", "");
    /// An acknowledgement from an earlier term counts in this one (raft_s11).
    OldAcknowledgementCounts = "old-acknowledgement-counts" breaks "committed is durable"
        edit("step::on_message", "message.term() < self.term()",
            "message.term() < self.term() && !matches!(message, Message::Appended { .. })");
    /// The commit index is one place too high among the matched indexes (raft_s10).
    QuorumOffByOne = "quorum-off-by-one" breaks "committed is durable"
        edit("replica::followers::advance_commit", "replica.history.quorum().committed(&self.matched)",
            "let reached = replica.history.quorum().committed(&self.matched);
            self.matched.iter().copied().filter(|matched| *matched > reached).min().unwrap_or(reached)");
    /// A follower compares an append with entries that it has purged (raft_s15).
    ComparePurgedEntries = "compare-purged-entries" breaks "machine"
        edit("replica::log::merge", "self.log.skip_purged(*span)", "Some(*span)");
    /// A configuration stays in force although its entry was truncated (raft_s23).
    KeepTruncatedConfiguration = "keep-truncated-configuration" breaks "leader completeness"
        edit("replica::log::truncate", "self.history.truncated(from);", "");
    /// A node that installs a snapshot keeps its old configuration (raft_s24).
    SnapshotWithoutConfiguration = "snapshot-without-configuration" breaks "leader completeness"
        edit("replica::snapshots::install", "self.history.installed(at, configuration);", "");
    /// A node that doesn't know yet that it may vote refuses to (raft_s25).
    LearnerRefusesToVote = "learner-refuses-to-vote" breaks "liveness"
        edit("election::on_vote", "self.knows_members()", "self.replica.history.may_campaign(self.config.id)");
    /// A learner gets a vote before it knows any configuration, so it can't use it (raft_s25).
    PromoteTheUnaware = "promote-the-unaware" breaks "liveness"
        edit("replica::followers::caught_up", "matched >= latest", "true");
    /// A new member counts as if it had all entries of another one (raft_s10).
    NewMemberHasEverything = "new-member-has-everything" breaks "machine"
        edit("replica::followers::change_members", "slot.and_then(|slot| matched.get(slot).copied())",
            "slot.and_then(|slot| matched.get(slot).copied()).or(matched.iter().copied().max())");
    /// A leader goes on after it has committed its own demotion (thesis, section 4.2.2).
    LearnerKeepsLeading = "learner-keeps-leading" breaks "leader votes"
        edit("members::continue_change", "!self.replica.history.may_campaign(self.config.id)", "false")
        edit("transfer::continue_handover", "!self.replica.history.may_campaign(self.config.id)", "false");
    /// A leader probes again and again for an entry that it has purged (raft_l03).
    ProbeForPurgedEntry = "probe-for-purged-entry" breaks "liveness"
        edit("replica::log::last_common", "entry.index < self.log.base().index", "false");
    /// A snapshot replaces the log, but the receipts for the old log still count (raft_s32).
    SnapshotKeepsReceipts = "snapshot-keeps-receipts" breaks "machine"
        edit("replica::snapshots::install", "self.writes.truncated(LogIndex::ZERO);", "");
    /// A node continues after a snapshot of which it has only a part (raft_s31).
    SnapshotInstalledEarly = "snapshot-installed-early" breaks "machine"
        edit("snapshots::on_snapshot_stored", "stored < snapshot.len", "false");
    /// A snapshot is stored before its term is (raft_s31).
    SnapshotBeforeTerm = "snapshot-before-term" breaks "invariants of the core"
        edit("replica::snapshots::receive_chunk", "self.writes.ballot <= self.writes.durable", "true");
    /// A leader answers reads from its lease while another node takes over (raft_s28).
    LeaseDuringTransfer = "lease-during-transfer" breaks "read freshness"
        edit("reads::has_lease", "leader.gave_up_lease || leader.transfer.is_some()", "false");
    /// A lease lasts as long as the election timeout, whatever the clocks do (thesis, section 6.4.1).
    LeaseIgnoresDrift = "lease-ignores-drift" breaks "read freshness"
        edit("reads::has_lease", "2 * drift", "0 * drift");
    /// A new leader uses its lease before it knows what is committed (raft_s29).
    LeaseBeforeOwnCommit = "lease-before-own-commit" breaks "read freshness"
        edit("reads::has_lease", "!self.has_committed_own_entry()", "false");
    /// A node votes although a leader relies on its promise (thesis, section 6.4.1).
    VoteDuringLease = "vote-during-lease" breaks "read freshness"
        edit("election::has_recent_leader", "self.now < heard_at.plus(timeout)", "false");
    /// After a restart, a node forgets that a leader may rely on its promise.
    RestartForgetsLease = "restart-forgets-lease" breaks "read freshness"
        edit("step::start", "self.leader_heard_at = Some(self.now);", "");
    /// A node forgets its promise because the network reports that the leader is down.
    ReportEndsLease = "report-ends-lease" breaks "read freshness"
        edit("election::on_leader_down", "self.leader = None;", "(self.leader, self.leader_heard_at) = (None, None);");
    /// A node's promise not to vote begins before it has answered the heartbeat.
    PromiseBeginsEarly = "promise-begins-early" breaks "read freshness"
        edit("replication::follow_leader", "self.config.lease_drift_ppm.is_none()", "true");
    /// A follower answers reads without asking the leader (raft_s33).
    FollowerReadsAlone = "follower-reads-alone" breaks "read freshness"
        edit("reads::ask_leader", "self.replica.send_after(write, leader, Message::Read { term: self.term(), number }, effects);",
            "self.on_read_reply(number, Some(self.replica.commit), effects);");
    /// A follower numbers its questions so that the answer to an earlier one fits (raft_s27).
    ReuseQuestion = "reuse-question" breaks "read freshness"
        edit("reads::ask_leader", "self.rng.next_u64()", "self.term().get()");
    /// A follower that restarts with the same seed numbers its questions as before.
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
    /// A read that arrives during a round of heartbeats is confirmed by it (raft_s27).
    JoinRunningRound = "join-running-round" breaks "read freshness"
        edit("reads::confirm_reads", "0..count", "0..usize::MAX");
    /// Any follower's request confirms its read, also among five voters (raft_s30).
    AnyTwoConfirmRead = "any-two-confirm-read" breaks "read freshness"
        edit("reads::on_read_request", "self.is_quorum_with_self(NodeSet::EMPTY.with(slot))",
            "use synod_transport::quorum::QuorumSystem as _;
            self.replica.history.quorum().voters().contains(slot)");
    /// A learner's request confirms its read like a voter's (raft_s30).
    LearnerConfirmsRead = "learner-confirms-read" breaks "read freshness"
        edit("reads::on_read_request", "self.is_quorum_with_self(NodeSet::EMPTY.with(slot))",
            "use synod_transport::quorum::QuorumSystem as _;
            let voters = self.replica.history.quorum().voters();
            let other = voters.slots().find(|other| !self.is_self(*other)).filter(|_| !voters.contains(slot));
            self.is_quorum_with_self(NodeSet::EMPTY.with(other.unwrap_or(slot)))");
    /// In a joint configuration, a request confirms its read if the two nodes decide only one half (raft_s30).
    HalfConfirmsRead = "half-confirms-read" breaks "read freshness"
        edit("reads::on_read_request", "self.is_quorum_with_self(NodeSet::EMPTY.with(slot))",
            "use synod_transport::quorum::{Phase, QuorumSystem as _, Verdict};
            let pair = self.only_self().with(slot);
            self.replica.history.quorum().verdict(Phase::One, NodeSet::EMPTY, pair) == Verdict::Lost");
    /// A new leader answers a follower at once, before it has committed an entry of its term (raft_s29).
    RequestBeforeOwnCommit = "request-before-own-commit" breaks "read freshness"
        edit("reads::on_read_request", "!self.has_committed_own_entry()", "false");
    /// A follower takes the index for a read as committed, although its log may differ from the leader's (section 5.3).
    ReadCommitsOtherLog = "read-commits-other-log" breaks "leader completeness"
        edit("reads::on_read_reply", "last.term == self.term()", "true");
}
