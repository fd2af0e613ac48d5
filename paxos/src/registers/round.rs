//! One change of a register, from the caller's request to its answer.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use synod_traits::ids::{Ballot, NodeId, Tag, Term};
use synod_traits::machine::Effects;
use synod_traits::quorum::{ConfigurationHistory, NodeSet, Phase, Verdict};
use synod_traits::rng::Rng;
use synod_traits::time::Instant;

use super::change::{Change, Value};
use super::message::{Kind, Message};
use super::pace::{Resend, TICK};
use super::view::View;
use crate::single::{Choice, Promise, Proposal, choose};

/// The commands that wait for a round.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Waiting {
    /// The commands for each register, and when they arrived, oldest first. Invariant: no queue is empty.
    pub(super) queues: BTreeMap<Bytes, VecDeque<(Tag, Change, Instant)>>,
    pub(super) len: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Round {
    /// `None` if the round is part of a change of the members.
    pub(super) tag: Option<Tag>,
    /// Further callers that get the result of a read.
    pub(super) readers: Vec<Tag>,
    pub(super) begun_at: Instant,
    /// The length of the longest value that it has sent or received.
    pub(super) bytes: usize,
    pub(super) resend: Resend,
    change: Change,
    /// Zero until this node has promised it to itself.
    ballot: Ballot,
    step: Step,
    /// Who has rejected the current request.
    rejected: NodeSet,
    /// The highest ballot that anybody has promised.
    highest: Ballot,
    /// Different for each round.
    number: u64,
    /// When the next attempt begins, if the last one has failed.
    paused_until: Option<Instant>,
    attempts: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Step {
    /// Asks whether a quorum has the same value. The ballot is only a number that identifies the question.
    Look(Vec<(usize, Ballot, Value)>),
    /// The promises, and the latest version in which one of their values was accepted.
    Prepare(Vec<(usize, Promise<Value>)>, u64),
    Accept {
        value: Value,
        changed: bool,
        votes: NodeSet,
    },
}

/// What to do after an answer.
pub(super) enum Next {
    Wait,
    /// Send the next request.
    Ask,
    Done {
        value: Value,
        changed: bool,
        /// The next ballot, if a quorum has promised it.
        ready: Option<Ballot>,
        /// If there is no value any more: the ballot that has deleted it, and who has accepted that.
        deleted: Option<(Ballot, NodeSet)>,
    },
}

impl Round {
    /// `number` tells the answers to a read from those to earlier ones.
    pub(super) fn new(tag: Option<Tag>, change: Change, now: Instant, number: u64) -> Self {
        let (step, ballot) = match change {
            Change::Read => (Step::Look(Vec::new()), Ballot::from(Term::new(number))),
            _ => (Step::Prepare(Vec::new(), 0), Ballot::ZERO),
        };
        let (rejected, highest) = (NodeSet::EMPTY, Ballot::ZERO);
        Self {
            tag,
            readers: Vec::new(),
            begun_at: now,
            bytes: 0,
            resend: Resend::new(now),
            change,
            ballot,
            step,
            rejected,
            highest,
            number,
            paused_until: None,
            attempts: 0,
        }
    }

    /// Changes the current value, and asks acceptors to accept the result.
    pub(super) fn propose(&mut self, ballot: Ballot, current: &Value) {
        let (value, changed) = self.change.apply(current);
        (self.ballot, self.rejected) = (ballot, NodeSet::EMPTY);
        self.bytes = self.bytes.max(value.as_ref().map_or(0, Bytes::len));
        self.step = Step::Accept { value, changed, votes: NodeSet::EMPTY };
    }

    /// Whether the current request is for the acceptor in this slot, and it hasn't replied. `own` is the slot of this node.
    pub(super) fn awaits(&self, slot: usize, own: Option<usize>) -> bool {
        let is_asked = self.paused_until.is_none() && (!self.is_choosing_ballot() || Some(slot) == own);
        is_asked && !self.has_answer(slot) && !self.rejected.contains(slot)
    }

    /// Such a request must not be repeated: this node would hear it twice, and begin another ballot.
    pub(super) fn is_choosing_ballot(&self) -> bool {
        self.ballot == Ballot::ZERO && matches!(self.step, Step::Prepare(..))
    }

    pub(super) fn writes(&self) -> bool {
        !matches!(self.step, Step::Look(_))
    }

    fn has_answer(&self, slot: usize) -> bool {
        match &self.step {
            Step::Look(seen) => seen.iter().any(|(known, ..)| *known == slot),
            Step::Prepare(promises, _) => promises.iter().any(|(known, _)| *known == slot),
            Step::Accept { votes, .. } => votes.contains(slot),
        }
    }

    /// The request that this round waits for.
    pub(super) fn request(&self, id: NodeId, version: u64, key: &Bytes) -> Message {
        let (key, ballot) = (key.clone(), self.ballot);
        let (kind, accepted, value) = match &self.step {
            Step::Look(_) => (Kind::Look, Ballot::ZERO, None),
            Step::Prepare(..) => (Kind::Prepare, self.highest, None),
            Step::Accept { value, .. } => (Kind::Accept, ballot.next(id).unwrap_or(ballot), value.clone()),
        };
        Message { ballot, accepted, value, ..Message::new(kind, version, key) }
    }

    /// Answers the callers, if there are any.
    pub(super) fn report<N: Clone>(&self, news: &N, out: &mut Effects<Message, N>) {
        self.tag.iter().chain(&self.readers).for_each(|tag| out.report(Some(*tag), news.clone()));
    }

    /// Takes the answer of the acceptor in this slot. `own` is the slot of this node.
    pub(super) fn on_answer(
        &mut self,
        slot: usize,
        own: usize,
        answer: &Message,
        view: &View<impl ConfigurationHistory + Clone>,
    ) -> Next {
        let is_quorum = |phase, yes| view.verdict(&answer.key, phase, yes, NodeSet::EMPTY) == Verdict::Won;
        if answer.kind == Kind::Rejected {
            self.on_rejected(slot, answer);
            return Next::Wait;
        }
        // The first promise of this node brings the ballot.
        let begins = self.is_choosing_ballot() && slot == own;
        if begins && answer.kind == Kind::Promise {
            (self.ballot, self.paused_until) = (answer.ballot, None);
        }
        if self.ballot == Ballot::ZERO || answer.ballot != self.ballot || self.has_answer(slot) {
            return Next::Wait;
        }
        let (accepted, value) = (answer.accepted, answer.value.clone());
        self.bytes = self.bytes.max(value.as_ref().map_or(0, Bytes::len));
        match (&mut self.step, answer.kind) {
            // Other quorums applied when this value was accepted, so it has to be written again.
            (Step::Look(_), Kind::Seen) if (1..view.version).contains(&answer.accepted_in) => {
                self.begin();
                Next::Ask
            }
            (Step::Look(seen), Kind::Seen) => {
                seen.push((slot, accepted, value));
                self.compare(is_quorum)
            }
            (Step::Prepare(promises, latest), Kind::Promise) => {
                // New members haven't heard of earlier ballots. So a later version wins, even with a lower ballot.
                if answer.accepted_in > *latest {
                    *latest = answer.accepted_in;
                    promises.iter_mut().for_each(|(_, promise)| promise.accepted = None);
                }
                let counts = accepted > Ballot::ZERO && answer.accepted_in == *latest;
                let accepted = counts.then_some(Proposal { ballot: accepted, value });
                promises.push((slot, Promise { ballot: answer.ballot, accepted }));
                let current = match choose(view.current.quorum(), promises) {
                    Choice::Pending if begins => return Next::Ask,
                    Choice::Pending => return Next::Wait,
                    Choice::Free => None,
                    Choice::Forced(value) => value,
                };
                self.propose(self.ballot, &current);
                Next::Ask
            }
            (Step::Accept { value, changed, votes }, Kind::Accepted) => {
                votes.insert(slot);
                if !is_quorum(Phase::Two, *votes) {
                    return Next::Wait;
                }
                // Without its own promise, this node could use the same ballot again.
                let is_ready = votes.contains(own) && is_quorum(Phase::One, *votes);
                let ready = self.ballot.next(self.ballot.node()).filter(|_| is_ready);
                let deleted = value.is_none().then_some((self.ballot, *votes));
                Next::Done { value: value.clone(), changed: *changed, ready, deleted }
            }
            _ => Next::Wait,
        }
    }

    /// A read is complete if a quorum has accepted the same proposal, and no later one can have been chosen.
    fn compare(&mut self, is_quorum: impl Fn(Phase, NodeSet) -> bool) -> Next {
        let Step::Look(seen) = &self.step else { return Next::Wait };
        let Some((_, latest, value)) = seen.iter().max_by_key(|(_, ballot, _)| *ballot) else {
            return Next::Wait;
        };
        let same = seen.iter().filter(|(_, ballot, _)| ballot == latest);
        let same = same.fold(NodeSet::EMPTY, |same, (slot, ..)| same.with(*slot));
        let all = seen.iter().fold(NodeSet::EMPTY, |all, (slot, ..)| all.with(*slot));
        if is_quorum(Phase::One, same) && is_quorum(Phase::Two, same) {
            return Next::Done { value: value.clone(), changed: true, ready: None, deleted: None };
        }
        // As long as all agree, others have to answer, too. A change would also need them.
        if !is_quorum(Phase::One, all) || all == same {
            return Next::Wait;
        }
        // Somebody changes the register right now, or never finished. Make sure that the value stays.
        self.begin();
        Next::Ask
    }

    fn on_rejected(&mut self, slot: usize, answer: &Message) {
        if answer.ballot == self.ballot && self.ballot != Ballot::ZERO {
            self.highest = self.highest.max(answer.accepted);
            self.rejected.insert(slot);
        }
    }

    /// Whether a rival has taken the quorum. Acceptors that seem to be down count as rejections, because they may never answer.
    pub(super) fn is_overtaken(
        &self,
        key: &Bytes,
        view: &View<impl ConfigurationHistory + Clone>,
        suspects: impl FnOnce() -> NodeSet,
    ) -> bool {
        if self.rejected.is_empty() {
            return false;
        }
        let no = suspects().slots().filter(|slot| !self.has_answer(*slot)).fold(self.rejected, NodeSet::with);
        let phase = if matches!(self.step, Step::Accept { .. }) { Phase::Two } else { Phase::One };
        view.verdict(key, phase, NodeSet::EMPTY, no) == Verdict::Lost
    }

    /// Rivals try again after different times, which grow with the time that a phase takes.
    pub(super) fn back_off(&mut self, now: Instant) {
        self.attempts += 1;
        let unit = TICK.max(now.since(self.resend.asked_at) / 2);
        let units = Rng::new(self.number.wrapping_add(self.attempts)).between(1, 5);
        self.begin();
        self.paused_until = Some(now.plus(unit.saturating_mul(u32::try_from(units).unwrap_or(1))));
    }

    /// Returns whether the next attempt begins now.
    pub(super) fn resumes(&mut self, now: Instant) -> bool {
        self.paused_until.take_if(|until| *until <= now).is_some()
    }

    /// Another node may have found our value and kept it. Then repeating the change could apply it twice.
    pub(super) fn may_have_changed(&self) -> bool {
        matches!(self.step, Step::Accept { changed: true, .. }) && self.change != Change::Read
    }

    /// Starts with a new ballot.
    pub(super) fn begin(&mut self) {
        (self.ballot, self.rejected, self.paused_until) = (Ballot::ZERO, NodeSet::EMPTY, None);
        self.step = Step::Prepare(Vec::new(), 0);
    }
}
