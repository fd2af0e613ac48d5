//! Single-decree Paxos: several nodes agree on one value, although messages get lost and nodes crash.
//!
//! There are three roles, and a node can have all of them:
//!
//! - A [`Proposer`] wants a value to be chosen. It competes with others, so it numbers its attempt with a ballot.
//! - An [`Acceptor`] answers proposers, and never forgets what it has promised.
//! - A [`Learner`] hears what acceptors have accepted, and notices when a value is chosen.
//!
//! ```text
//!  proposer ── prepare 1 ──▶ acceptors         "May I propose something with ballot 1?"
//!           ◀── promise ────                   "Yes, and I ignore lower ballots. This is what I have accepted before."
//!           ── accept 1, X ▶ acceptors         "Then accept X."
//!                            acceptors ──▶ learner   "I have accepted X with ballot 1."
//! ```
//!
//! A value is chosen once a quorum has accepted it with the same ballot. From then on, every proposer finds it in the promises of its own quorum,
//! because the two quorums have an acceptor in common. And a proposer that finds a value must propose that one: see [`choose`].
//!
//! A *slot* is the position of an acceptor in the cluster, counted from 0. All nodes must use the same order.
//!
//! With the feature `serde`, messages and acceptors can be serialized. Here, one proposer reaches two of three acceptors:
//!
//! ```
//! use synod_paxos::single::{Acceptor, Answer, Ballot, Learner, Majority, NodeId, NodeSet, Proposer, Request};
//!
//! let quorums = Majority::new(NodeSet::first(3));
//! let mut acceptors = [Acceptor::default(), Acceptor::default()];
//! let store = |_: &Acceptor<&str>| std::io::Result::Ok(()); // write it to the disk, and sync
//!
//! let ballot = acceptors[0].next_ballot(NodeId::new(1), Ballot::ZERO, store)?.expect("the id is small");
//! let (mut proposer, mut learner) = (Proposer::new(quorums, ballot, "X"), Learner::new(quorums));
//! let (mut requests, mut chosen) = (vec![Request::Prepare(ballot)], None);
//! while let Some(request) = requests.pop() {
//!     for (slot, acceptor) in acceptors.iter_mut().enumerate() {
//!         match acceptor.answer(request.clone(), store)? {
//!             Answer::Promise(it) => requests.extend(proposer.on_promise(slot, it).cloned().map(Request::Accept)),
//!             Answer::Accepted(proposal) => chosen = learner.on_accepted(slot, proposal),
//!             Answer::Rejected(it) => println!("try again above {:?}", it.promised),
//!         }
//!     }
//! }
//! assert_eq!(chosen, Some("X"));
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! The names of the steps are those of Leslie Lamport's "Paxos Made Simple" (2001).

use std::collections::BTreeMap;

use synod_traits::ids::WriteId;
pub use synod_traits::ids::{Ballot, NodeId};
pub use synod_traits::quorum::{Majority, NodeSet};
use synod_traits::quorum::{Phase, QuorumSystem, Verdict};
use synod_traits::store::Sealed;

/// How many ballots a [`Learner`] remembers.
const MAX_BALLOTS: usize = 64;

/// A value, and the ballot with which it was proposed.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Proposal<V> {
    /// The ballot. No two proposals have the same.
    pub ballot: Ballot,
    /// The value.
    pub value: V,
}

/// An acceptor's answer to a prepare request: it will ignore lower ballots.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Promise<V> {
    /// The ballot of the request.
    pub ballot: Ballot,
    /// The proposal that the acceptor has accepted last.
    pub accepted: Option<Proposal<V>>,
}

/// The acceptor rejected the request, because it has promised a higher ballot. To try again, begin a ballot above that one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, thiserror::Error)]
#[error("the acceptor has promised ballot {promised:?}")]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Rejected {
    /// The ballot that it has promised.
    pub promised: Ballot,
}

/// What a proposer sends to all acceptors.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Request<V> {
    /// Asks for a promise (phase 1a).
    Prepare(Ballot),
    /// Asks to accept what [`Proposer::on_promise`] has returned (phase 2a).
    Accept(Proposal<V>),
}

/// What an acceptor answers.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Answer<V> {
    /// Send it to [`Proposer::on_promise`] (phase 1b).
    Promise(Promise<V>),
    /// Send it to [`Learner::on_accepted`] of all learners (phase 2b).
    Accepted(Proposal<V>),
    /// Tell the proposer, which may try a higher ballot.
    Rejected(Rejected),
}

/// Votes for proposals, and keeps its promises.
///
/// An answer may be sent only once the acceptor is stored. [`answer`](Self::answer) and [`next_ballot`](Self::next_ballot) call your function for
/// that. For a store that works in the background, the other methods return [`Sealed`] answers, which open with a receipt
/// for the write [`last_write`](Self::last_write). An acceptor that has forgotten something must not answer any more. If it has lost its
/// disk, replace it with a new member of the cluster.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Acceptor<V> {
    promised: Ballot,
    accepted: Option<Proposal<V>>,
    #[cfg_attr(feature = "serde", serde(skip))]
    last_write: WriteId,
}

impl<V> Default for Acceptor<V> {
    fn default() -> Self {
        Self::restore(Ballot::ZERO, None)
    }
}

impl<V> Acceptor<V> {
    /// Continues with what was stored before a restart.
    pub fn restore(promised: Ballot, accepted: Option<Proposal<V>>) -> Self {
        Self { promised, accepted, last_write: WriteId::ZERO }
    }

    /// The highest ballot that it has promised. Store this.
    pub fn promised(&self) -> Ballot {
        self.promised
    }

    /// What it has accepted last. Store this, too.
    pub fn accepted(&self) -> Option<&Proposal<V>> {
        self.accepted.as_ref()
    }

    /// The number of the write that stores the current state. It grows with each change, and begins again after a restart.
    pub fn last_write(&self) -> WriteId {
        self.last_write
    }

    fn sealed<T>(&self, answer: T) -> Sealed<T> {
        Sealed::new(self.last_write, answer)
    }
}

impl<V: Clone> Acceptor<V> {
    /// Returns the answer to send. If the request changes the acceptor, this first calls `store`, which must make the new state durable.
    ///
    /// # Errors
    /// That of `store`. The acceptor is unchanged then.
    pub fn answer<E>(
        &mut self,
        request: Request<V>,
        store: impl FnOnce(&Self) -> Result<(), E>,
    ) -> Result<Answer<V>, E> {
        let answer = self.stored(store, |acceptor| match request {
            Request::Prepare(ballot) => acceptor.promise(ballot).map(Answer::Promise),
            Request::Accept(proposal) => acceptor.vote(proposal.clone()).map(|()| Answer::Accepted(proposal)),
        })?;
        Ok(answer.unwrap_or_else(Answer::Rejected))
    }

    /// Like [`begin`](Self::begin), but calls `store` as [`answer`](Self::answer) does, and returns the ballot for a [`Proposer`].
    ///
    /// # Errors
    /// That of `store`. The acceptor is unchanged then.
    pub fn next_ballot<E>(
        &mut self,
        node: NodeId,
        above: Ballot,
        store: impl FnOnce(&Self) -> Result<(), E>,
    ) -> Result<Option<Ballot>, E> {
        self.stored(store, |acceptor| Some(acceptor.promise_next(node, above)?.ballot))
    }

    /// Changes a copy, so that a repeated request isn't answered from a state that failed to be stored.
    fn stored<T, E>(
        &mut self,
        store: impl FnOnce(&Self) -> Result<(), E>,
        change: impl FnOnce(&mut Self) -> T,
    ) -> Result<T, E> {
        let mut changed = self.clone();
        let result = change(&mut changed);
        if changed.last_write != self.last_write {
            store(&changed)?;
            *self = changed;
        }
        Ok(result)
    }

    /// Begins a ballot for the proposer on the same node, and promises it to itself. Since the promise is stored before anybody hears of the
    /// ballot, no ballot is ever used twice, not even after a crash. `above` is the highest ballot in a rejection, if there was one.
    ///
    /// Returns `None` if the node's id is above 65535.
    pub fn begin(&mut self, node: NodeId, above: Ballot) -> Option<Sealed<Promise<V>>> {
        let promise = self.promise_next(node, above)?;
        Some(self.sealed(promise))
    }

    pub(crate) fn promise_next(&mut self, node: NodeId, above: Ballot) -> Option<Promise<V>> {
        let ballot = self.promised.max(above).next(node)?;
        self.promise(ballot).ok()
    }

    /// Answers a prepare request (phase 1b). A repeated request gets the same answer.
    ///
    /// # Errors
    /// [`Rejected`] if the acceptor has promised a higher ballot.
    pub fn prepare(&mut self, ballot: Ballot) -> Result<Sealed<Promise<V>>, Rejected> {
        let promise = self.promise(ballot)?;
        Ok(self.sealed(promise))
    }

    /// The same, for a host that seals the answer.
    pub(crate) fn promise(&mut self, ballot: Ballot) -> Result<Promise<V>, Rejected> {
        self.raise(ballot)?;
        Ok(Promise { ballot, accepted: self.accepted.clone() })
    }

    /// Answers an accept request (phase 2b). Send the answer to all learners.
    ///
    /// # Errors
    /// [`Rejected`] if the acceptor has promised a higher ballot.
    pub fn accept(&mut self, proposal: Proposal<V>) -> Result<Sealed<Proposal<V>>, Rejected> {
        self.vote(proposal.clone())?;
        Ok(self.sealed(proposal))
    }

    pub(crate) fn vote(&mut self, proposal: Proposal<V>) -> Result<(), Rejected> {
        // This is also a promise. Otherwise a lower ballot could still be accepted afterwards.
        self.raise(proposal.ballot)?;
        let is_repeated = self.accepted.as_ref().is_some_and(|accepted| accepted.ballot == proposal.ballot);
        if !is_repeated {
            self.accepted = Some(proposal);
            self.last_write = self.last_write.next();
        }
        Ok(())
    }

    fn raise(&mut self, ballot: Ballot) -> Result<(), Rejected> {
        if ballot < self.promised {
            return Err(Rejected { promised: self.promised });
        }
        if ballot > self.promised {
            self.promised = ballot;
            self.last_write = self.last_write.next();
        }
        Ok(())
    }
}

/// What a proposer may propose.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Choice<V> {
    /// It has to wait for more promises.
    Pending,
    /// No value can have been chosen, so it may propose any.
    Free,
    /// This value may have been chosen. It must propose the same.
    Forced(V),
}

/// Decides what a proposer may propose, given the promises for its ballot. Each comes with the slot of its acceptor.
///
/// This is the heart of Paxos. If a value was chosen with a lower ballot, a quorum has accepted it. One of these acceptors is among those that have
/// promised. Its promise shows that proposal or a later one. Later ones have the same value, because their proposers followed this rule, too.
pub fn choose<V: Clone>(quorums: &impl QuorumSystem, promises: &[(usize, Promise<V>)]) -> Choice<V> {
    let answered = promises.iter().fold(NodeSet::EMPTY, |all, (slot, _)| all.with(*slot));
    if quorums.verdict(Phase::One, answered, NodeSet::EMPTY) != Verdict::Won {
        return Choice::Pending;
    }
    let accepted = promises.iter().filter_map(|(_, promise)| promise.accepted.as_ref());
    let latest = accepted.max_by_key(|proposal| proposal.ballot);
    latest.map_or(Choice::Free, |latest| Choice::Forced(latest.value.clone()))
}

/// Makes one attempt to get a value chosen. For another attempt, [begin](Acceptor::begin) a higher ballot.
#[derive(Clone, Debug)]
pub struct Proposer<V, Q> {
    quorums: Q,
    ballot: Ballot,
    wish: V,
    promises: Vec<(usize, Promise<V>)>,
    proposal: Option<Proposal<V>>,
}

impl<V: Clone, Q: QuorumSystem> Proposer<V, Q> {
    /// Starts with a new ballot, which no other attempt has used. Send a prepare request with it to all acceptors (phase 1a).
    ///
    /// `wish` is the value that this proposer would like, but it may have to propose another one.
    pub fn new(quorums: Q, ballot: Ballot, wish: V) -> Self {
        Self { quorums, ballot, wish, promises: Vec::new(), proposal: None }
    }

    /// The ballot of this attempt.
    pub fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// Takes the promise of the acceptor in this slot. Once a quorum has promised, this returns a proposal: ask all acceptors to accept it
    /// (phase 2a). Later promises return the same, so you can repeat the request.
    pub fn on_promise(&mut self, slot: usize, promise: Promise<V>) -> Option<&Proposal<V>> {
        let is_new = self.promises.iter().all(|(known, _)| *known != slot);
        // A late answer to an earlier attempt says nothing about this one.
        if self.proposal.is_none() && is_new && promise.ballot == self.ballot {
            self.promises.push((slot, promise));
            let value = match choose(&self.quorums, &self.promises) {
                Choice::Pending => return None,
                Choice::Free => self.wish.clone(),
                Choice::Forced(value) => value,
            };
            self.proposal = Some(Proposal { ballot: self.ballot, value });
        }
        self.proposal.as_ref()
    }
}

/// Finds out which value was chosen.
#[derive(Clone, Debug)]
pub struct Learner<V, Q> {
    quorums: Q,
    /// Who has accepted each proposal.
    votes: BTreeMap<Ballot, (V, NodeSet)>,
}

impl<V: Clone, Q: QuorumSystem> Learner<V, Q> {
    /// A learner that knows nothing yet.
    pub fn new(quorums: Q) -> Self {
        Self { quorums, votes: BTreeMap::new() }
    }

    /// Records that the acceptor in this slot has accepted a proposal. Returns its value if a quorum has done so.
    pub fn on_accepted(&mut self, slot: usize, proposal: Proposal<V>) -> Option<V> {
        if !self.quorums.voters().contains(slot) {
            return None;
        }
        let (value, voters) = self.votes.entry(proposal.ballot).or_insert((proposal.value, NodeSet::EMPTY));
        voters.insert(slot);
        let is_chosen = self.quorums.verdict(Phase::Two, *voters, NodeSet::EMPTY) == Verdict::Won;
        let chosen = is_chosen.then(|| value.clone());
        if self.votes.len() > MAX_BALLOTS {
            // Later ballots have the same value, if it was chosen.
            self.votes.pop_first();
        }
        chosen
    }
}
