//! Everything that can happen in a small cluster: two values, and proposers that use each ballot once.
//!
//! Messages are never removed, so they can arrive late, twice or never. This is the model of `paxos/spec/Paxos.tla`, with the code of
//! `synod-paxos`.

use std::collections::BTreeSet;
use std::fmt;

use synod_membership::quorum::Flexible;
use synod_transport::ids::{Ballot, NodeId};
use synod_transport::store::{Receipt, Sealed};

use crate::paxos::Fault;
use crate::paxos::run::count_states;
use crate::paxos::single::{Acceptor, Choice, Learner, Promise, Proposal, choose};

/// Which acceptors form a quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum System {
    /// Two of three.
    Majority,
    /// Two rows of two. A row accepts. A row and a node of the other row promise.
    Grid,
    /// Three of four promise, and two accept.
    Thresholds,
}

impl System {
    fn quorums(self) -> (usize, Flexible) {
        let quorums = match self {
            Self::Majority => Flexible::threshold(0..3, 2, 2),
            Self::Grid => Flexible::grid([[0, 1], [2, 3]]),
            Self::Thresholds => Flexible::threshold(0..4, 3, 2),
        };
        (if self == Self::Majority { 3 } else { 4 }, quorums.expect("valid quorums"))
    }
}

const VALUES: [char; 2] = ['v', 'w'];

struct Cluster {
    acceptors: usize,
    quorums: Flexible,
    ballots: Vec<Ballot>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    acceptors: Vec<Acceptor<char>>,
    messages: BTreeSet<Message>,
}

/// A message, or a step that sends it. Acceptors are numbered from 0.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
enum Message {
    Prepare(Ballot),
    Promise(usize, Promise<char>),
    Accept(Proposal<char>),
    Accepted(usize, Proposal<char>),
}

impl State {
    /// Lets an acceptor answer.
    fn answer<T: fmt::Debug, E>(
        &self,
        at: usize,
        answer: impl FnOnce(&mut Acceptor<char>) -> Result<Sealed<T>, E>,
        message: impl FnOnce(usize, T) -> Message,
        out: &mut Vec<(Message, Self)>,
    ) {
        let mut next = self.clone();
        let acceptor = &mut next.acceptors[at];
        let Ok(answer) = answer(acceptor) else { return };
        // The acceptor is stored before the answer leaves.
        let stored = Receipt::attest(acceptor.last_write());
        let message = message(at, answer.open(&stored).expect("stored"));
        *acceptor = Acceptor::restore(acceptor.promised(), acceptor.accepted().cloned());
        next.messages.insert(message.clone());
        out.push((message, next));
    }

    fn send(&self, message: Message, out: &mut Vec<(Message, Self)>) {
        let mut next = self.clone();
        next.messages.insert(message.clone());
        out.push((message, next));
    }
}

impl Cluster {
    /// What the proposer with this ballot may propose, if it has heard of some of the promises.
    fn proposals(&self, state: &State, ballot: Ballot) -> BTreeSet<char> {
        let promises = state.messages.iter().filter_map(|message| match message {
            Message::Promise(at, promise) if promise.ballot == ballot => Some((*at, promise.clone())),
            _ => None,
        });
        let promises: Vec<_> = promises.collect();
        let mut values = BTreeSet::new();
        for heard in 0..1 << promises.len() {
            let some = promises.iter().enumerate().filter(|(at, _)| heard & (1 << at) != 0);
            match choose(&self.quorums, &some.map(|(_, promise)| promise.clone()).collect::<Vec<_>>()) {
                Choice::Pending => {}
                Choice::Free => values.extend(VALUES),
                Choice::Forced(value) => drop(values.insert(value)),
            }
        }
        values
    }

    fn steps_of(&self, state: &State, out: &mut Vec<(Message, State)>) {
        for ballot in &self.ballots {
            if !state.messages.contains(&Message::Prepare(*ballot)) {
                state.send(Message::Prepare(*ballot), out);
            }
            let is_used =
                state.messages.iter().any(|it| matches!(it, Message::Accept(it) if it.ballot == *ballot));
            if !is_used {
                for value in self.proposals(state, *ballot) {
                    state.send(Message::Accept(Proposal { ballot: *ballot, value }), out);
                }
            }
        }
        for message in &state.messages {
            for at in 0..self.acceptors {
                match message {
                    Message::Prepare(ballot) => {
                        state.answer(at, |it| it.prepare(*ballot), Message::Promise, out);
                    }
                    Message::Accept(proposal) => {
                        state.answer(at, |it| it.accept(proposal.clone()), Message::Accepted, out);
                    }
                    Message::Promise(..) | Message::Accepted(..) => {}
                }
            }
        }
    }

    fn check(&self, state: &State) -> Result<(), String> {
        let mut learner = Learner::new(self.quorums.clone());
        let mut chosen = BTreeSet::new();
        for message in &state.messages {
            if let Message::Accepted(at, proposal) = message {
                chosen.extend(learner.on_accepted(*at, proposal.clone()));
            }
        }
        if chosen.len() <= 1 { Ok(()) } else { Err(format!("{chosen:?} are chosen")) }
    }
}

/// Visits all states, and returns their number.
///
/// # Errors
/// The shortest way to two chosen values.
pub fn explore(system: System, ballots: usize, fault: Option<Fault>) -> Result<u64, String> {
    let (acceptors, quorums) = system.quorums();
    let next = |ballot: &Ballot| ballot.next(NodeId::new(1));
    let ballots = std::iter::successors(next(&Ballot::ZERO), next).take(ballots).collect();
    let cluster = Cluster { acceptors, quorums, ballots };
    let initial = State { acceptors: vec![Acceptor::default(); acceptors], messages: BTreeSet::new() };
    let check = |state: &State| cluster.check(state);
    count_states(initial, |it, out| cluster.steps_of(it, out), "at most one value is chosen", check, fault)
}
