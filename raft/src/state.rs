//! The state of a node and the operations that all rules share.

use std::collections::VecDeque;
use std::time::Duration;

use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term, WriteId};
use synod_transport::log::{Runs, Span};
use synod_transport::machine::{Effects, Event, Fatal, Refusal, Role};
use synod_transport::quorum::{ConfigurationHistory, NodeSet, QuorumSystem, Situation, Static};
use synod_transport::replication::{
    self, Arrival, Config, ConfigError, DiskLatency, Failover, News, Progress, ReplicatedLog, RestoreError,
    TermLog, Writes,
};
use synod_transport::rng::Rng;
use synod_transport::store::{Append, Body, HardState, LogSummary, SnapshotMeta, Write};
use synod_transport::time::Instant;

use crate::ballot::Ballot;
use crate::message::Message;

/// A configuration of the members, as log entries and messages contain it.
pub(crate) type ConfigurationOf<H> = <H as ConfigurationHistory>::Configuration;
/// A message of a node with these configurations.
pub(crate) type MessageOf<H> = Message<ConfigurationOf<H>>;
/// The news of such a node.
pub(crate) type NewsOf<H> = News<ConfigurationOf<H>, <H as ConfigurationHistory>::Refusal>;
/// The effects of its steps.
pub(crate) type EffectsOf<H> = Effects<MessageOf<H>, NewsOf<H>>;

/// One node of a Raft cluster.
///
/// - **Create** it with [`Raft::new`] from the contents of its store.
/// - **Drive** it with [`Machine::step`](synod_transport::machine::Machine::step), usually through a
///   [`Host`](synod_transport::host::Host).
/// - **Inspect** it with [`role`](Raft::role), [`term`](Raft::term), [`leader`](Raft::leader),
///   [`commit`](Raft::commit), [`log`](Raft::log) and [`check_invariants`](Raft::check_invariants).
///
/// `H` provides the members and the quorum rule.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Raft<H = Static> {
    pub(crate) config: Config,
    pub(crate) history: H,
    pub(crate) ballot: Ballot,
    pub(crate) log: TermLog,
    /// Invariant: never decreases, never beyond the end of the log.
    pub(crate) commit: LogIndex,
    pub(crate) writes: Writes,
    pub(crate) state: State,
    /// The leader of the current term, if known. Reset when this node starts an election.
    pub(crate) leader: Option<NodeId>,
    /// When a leader was certainly still alive.
    pub(crate) leader_heard_at: Option<Instant>,
    pub(crate) arrival: Arrival,
    /// When to start an election, unless this node leads. `None` before the first step.
    pub(crate) election_deadline: Option<Instant>,
    pub(crate) failover: Failover,
    pub(crate) disks: DiskLatency,
    pub(crate) now: Instant,
    pub(crate) rng: Rng,
    /// The latest snapshot here. A leader sends it to followers that are too far behind.
    pub(crate) snapshot: Option<SnapshotMeta>,
    /// The snapshot that the leader is sending, and how many bytes of it are stored.
    pub(crate) receiving: Option<(SnapshotMeta, u64)>,
    /// Reads that wait for an answer of the leader.
    pub(crate) asked: VecDeque<Asked>,
    /// The last role, term and leader reported to the caller.
    pub(crate) reported: (Role, Term, Option<NodeId>),
    /// The entry with the last configuration reported to the caller.
    pub(crate) reported_members: Option<Position>,
    /// The broken invariant that stopped this node.
    pub(crate) failed: Option<Fatal>,
}

/// The role, with the data that only this role needs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum State {
    Follower,
    PreCandidate(Votes),
    Candidate(Votes),
    Leader(Box<Leader>),
}

/// The answers to an election, by slot, so that a repeated answer counts once (raft_s08).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub(crate) struct Votes {
    pub(crate) granted: NodeSet,
    pub(crate) denied: NodeSet,
}

/// The volatile state of a leader (figure 2), by slot.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Leader {
    /// The slot of this node, if it is a member.
    pub(crate) own: Option<usize>,
    pub(crate) peers: Vec<Progress>,
    /// The last index that is known to match and to be durable. Includes this node.
    pub(crate) matched: Vec<LogIndex>,
    /// The peers that sent something since the last quorum check.
    pub(crate) active: NodeSet,
    pub(crate) heartbeat_at: Instant,
    pub(crate) check_at: Instant,
    /// The peers that sent something in the interval before that check.
    pub(crate) active_before: NodeSet,
    /// The number of the last round of heartbeats.
    pub(crate) round: u64,
    /// The round that confirms the oldest reads.
    pub(crate) read_round: Option<ReadRound>,
    pub(crate) reads: VecDeque<Asker>,
    pub(crate) transfer: Option<Transfer>,
    /// Whether another node may have been asked to start an election. It doesn't wait for this leader's lease.
    pub(crate) gave_up_lease: bool,
    /// The request whose change isn't committed yet.
    pub(crate) change: Option<Tag>,
}

/// Who waits for a read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Asker {
    Caller(Tag),
    Follower { id: NodeId, number: u64 },
}

/// A round of heartbeats that confirms reads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct ReadRound {
    pub(crate) round: u64,
    /// The commit index when the round began.
    pub(crate) index: LogIndex,
    /// How many of the oldest reads it confirms.
    pub(crate) count: usize,
}

/// A read for which a follower has asked the leader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Asked {
    pub(crate) tag: Tag,
    pub(crate) number: u64,
    pub(crate) until: Instant,
}

/// A transfer in progress.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Transfer {
    /// The next leader.
    pub(crate) to: NodeId,
    /// The request, if a caller has asked for this.
    pub(crate) tag: Option<Tag>,
    /// When to give up.
    pub(crate) until: Instant,
    /// Whether that node knows.
    pub(crate) is_asked: bool,
}

impl<H: ConfigurationHistory> Raft<H> {
    /// Creates a node from its settings and the contents of its store.
    ///
    /// # Errors
    /// When the settings are invalid, or the store contains something that this crate did not write.
    pub fn new(config: Config, mut history: H, stored: &LogSummary) -> Result<Self, RestoreError> {
        let log = replication::restore(&config, &mut history, stored)?;
        let quorum = history.quorum();
        if !quorum.voters().is_empty() && !quorum.election_safe() {
            return Err(ConfigError::UnsafeElections.into());
        }
        let ballot = match &stored.hard_state {
            None => Ballot::default(),
            Some(state) if *state == HardState::default() => Ballot { term: log.last().term, vote: None },
            Some(state) => Ballot::decode(state).ok_or(RestoreError::HardState)?,
        };
        if log.last().term > ballot.term {
            return Err(RestoreError::TermBehindLog);
        }
        Ok(Self {
            rng: Rng::new(config.seed),
            config,
            history,
            ballot,
            commit: log.base().index,
            writes: Writes { persisted: log.last().index, ..Writes::default() },
            log,
            state: State::Follower,
            leader: None,
            leader_heard_at: None,
            arrival: Arrival::default(),
            election_deadline: None,
            failover: Failover::default(),
            disks: DiskLatency::default(),
            now: Instant::ZERO,
            snapshot: None,
            receiving: None,
            asked: VecDeque::new(),
            reported: (Role::Follower, Term::ZERO, None),
            reported_members: None,
            failed: None,
        })
    }

    /// The current role.
    pub fn role(&self) -> Role {
        match self.state {
            State::Follower => Role::Follower,
            State::PreCandidate(_) => Role::PreCandidate,
            State::Candidate(_) => Role::Candidate,
            State::Leader(_) => Role::Leader,
        }
    }

    /// The current term.
    pub fn term(&self) -> Term {
        self.ballot.term
    }

    /// The current term and the vote in it.
    pub fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// The leader of the current term, if known.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// The commit index.
    pub fn commit(&self) -> LogIndex {
        self.commit
    }

    /// The last index that is durable on this node.
    pub fn persisted(&self) -> LogIndex {
        self.writes.persisted
    }

    /// The members and the quorum rule.
    pub fn history(&self) -> &H {
        &self.history
    }

    /// The term of every entry in the log.
    pub fn log(&self) -> &TermLog {
        &self.log
    }

    /// On a leader: the last index that is known to match on each member, by slot.
    pub fn matched(&self) -> Option<&[LogIndex]> {
        match &self.state {
            State::Leader(leader) => Some(&leader.matched),
            _ => None,
        }
    }

    /// Checks what must be true after every step. O(members + unsynced writes).
    ///
    /// # Errors
    /// The first broken invariant.
    pub fn check_invariants(&self) -> Result<(), Fatal> {
        let require = |holds: bool, invariant| if holds { Ok(()) } else { Err(Fatal(invariant)) };
        let last = self.log.last();
        require(self.commit <= last.index, "commit index within the log")?;
        require(self.commit >= self.log.base().index, "commit index not before the log's base")?;
        require(self.writes.persisted <= last.index, "durable index within the log")?;
        require(self.writes.durable <= self.writes.last, "durable write was requested")?;
        require(last.term <= self.ballot.term, "log's last term not beyond the current")?;
        require(
            self.writes.appends.iter().all(|(_, end)| *end <= last.index),
            "pending appends within the log",
        )?;
        if let State::Leader(leader) = &self.state {
            require(self.ballot.vote == Some(self.config.id), "a leader voted for itself")?;
            require(last.term == self.ballot.term, "a leader's log ends in its term")?;
            let peers = leader.peers.iter().zip(&leader.matched).enumerate();
            for (slot, (peer, matched)) in peers {
                require(*matched <= last.index, "matched index within the log")?;
                require(self.is_self(slot) || *matched < peer.next, "matched before next")?;
                require(peer.next <= last.index.next(), "next index within the log")?;
            }
        }
        Ok(())
    }

    pub(crate) fn is_self(&self, slot: usize) -> bool {
        self.history.members().id(slot) == Some(self.config.id)
    }

    /// The set that contains only this node.
    pub(crate) fn only_self(&self) -> NodeSet {
        self.history.members().slot(self.config.id).map_or(NodeSet::EMPTY, |slot| NodeSet::EMPTY.with(slot))
    }

    /// The slots and ids of all other members.
    pub(crate) fn peers(&self) -> impl Iterator<Item = (usize, NodeId)> + use<'_, H> {
        let members = self.history.members().ids().iter().copied().enumerate();
        members.filter(|(_, id)| *id != self.config.id)
    }

    /// The write of this step. All changes of a step go into the same atomic write.
    pub(crate) fn write<'e>(&mut self, effects: &'e mut EffectsOf<H>) -> &'e mut Write {
        effects.write.get_or_insert_with(|| {
            self.writes.last = self.writes.last.next();
            Write::new(self.writes.last)
        })
    }

    /// Writes the current term and vote.
    pub(crate) fn write_ballot(&mut self, effects: &mut EffectsOf<H>) {
        let state = self.ballot.encode();
        self.write(effects).hard_state = Some(state);
        self.writes.ballot = self.writes.last;
        self.disks.ballot_written(self.now);
        self.failover.end();
    }

    /// Appends entries with this many bytes to the log and writes them.
    pub(crate) fn append(&mut self, runs: Runs, body: Body, bytes: u64, effects: &mut EffectsOf<H>) {
        let span = Span { after: self.log.last(), runs };
        for run in runs.as_slice() {
            self.log.push(run.term, run.count);
        }
        self.log.add_bytes(bytes);
        self.write(effects).append = Some(Append { span, body });
        self.writes.appended(self.log.last().index);
    }

    /// Deletes the entries from this index on, in the log and in the store.
    pub(crate) fn truncate(&mut self, from: LogIndex, effects: &mut EffectsOf<H>) {
        self.log.truncate(from);
        self.history.truncated(from);
        self.write(effects).truncate_from = Some(from);
        self.writes.truncated(from.previous());
    }

    /// Sends a message once the current term and vote are durable.
    pub(crate) fn send_after_ballot(&self, to: NodeId, message: MessageOf<H>, effects: &mut EffectsOf<H>) {
        self.send_after(self.writes.ballot, to, message, effects);
    }

    /// Sends a message once everything written so far is durable.
    pub(crate) fn send_after_writes(&self, to: NodeId, message: MessageOf<H>, effects: &mut EffectsOf<H>) {
        self.send_after(self.writes.last, to, message, effects);
    }

    fn send_after(&self, write: WriteId, to: NodeId, message: MessageOf<H>, effects: &mut EffectsOf<H>) {
        if write <= self.writes.durable {
            effects.send(to, message);
        } else {
            effects.send_after(write, to, message);
        }
    }

    /// Draws a new election timeout from `[T, 2T)` (section 5.2), which begins at this time.
    pub(crate) fn reset_election_deadline(&mut self, from: Instant) {
        let timeout = self.config.election_timeout;
        let spread = u64::try_from(timeout.as_nanos()).unwrap_or(u64::MAX / 2);
        let extra = Duration::from_nanos(self.rng.below(spread));
        let usual = from.plus(timeout).plus(extra).plus(self.config.election_delay);
        self.election_deadline = Some(self.failover.next_attempt(self.now, &self.config).unwrap_or(usual));
    }

    /// Becomes a follower because of a later term, a leader of this term, or a lost election (figure 2, "all servers").
    /// The vote is kept unless the term is new (raft_s02).
    pub(crate) fn become_follower(&mut self, term: Term, leader: Option<NodeId>, effects: &mut EffectsOf<H>) {
        if term > self.ballot.term {
            self.ballot = Ballot { term, vote: None };
            self.leader = None;
            self.write_ballot(effects);
        }
        if let State::Leader(led) = &mut self.state {
            self.leader = None;
            led.end(leader, effects);
        }
        if !matches!(self.state, State::Follower) {
            self.state = State::Follower;
            self.reset_election_deadline(self.now);
        }
        if leader.is_some() {
            self.leader = leader;
        }
    }

    /// Refuses a request that only the leader can fulfil.
    pub(crate) fn refuse(&self, tag: Tag, effects: &mut EffectsOf<H>) {
        effects.events.push(Event::Refused { tag, reason: Refusal::NotLeader { leader: self.leader } });
    }
}

impl<H: ConfigurationHistory> ReplicatedLog<H> for Raft<H> {
    fn restore(config: Config, history: H, stored: &LogSummary) -> Result<Self, RestoreError> {
        Self::new(config, history, stored)
    }

    fn set_keep_entries(&mut self, count: u64) {
        self.config.keep_entries = count;
    }

    fn role(&self) -> Role {
        self.role()
    }

    fn term(&self) -> Term {
        self.term()
    }

    fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    fn commit(&self) -> LogIndex {
        self.commit
    }

    fn log(&self) -> &TermLog {
        &self.log
    }

    fn history(&self) -> &H {
        &self.history
    }

    fn matched(&self) -> Option<&[LogIndex]> {
        self.matched()
    }

    fn situation(&self) -> Option<Situation> {
        self.situation()
    }

    fn check_invariants(&self) -> Result<(), Fatal> {
        self.check_invariants()
    }
}

impl Leader {
    /// Answers everybody who waits for this leader.
    fn end<M, C, R>(&mut self, successor: Option<NodeId>, effects: &mut Effects<M, News<C, R>>) {
        let reason = Refusal::NotLeader { leader: successor };
        let own = self.reads.drain(..).filter_map(|reader| match reader {
            Asker::Caller(tag) => Some(tag),
            // A follower asks the next leader.
            Asker::Follower { .. } => None,
        });
        effects.events.extend(own.chain(self.change.take()).map(|tag| Event::Refused { tag, reason }));
        if let Some(tag) = self.transfer.take().and_then(|transfer| transfer.tag) {
            effects.report(Some(tag), News::Transferred);
        }
    }
}
