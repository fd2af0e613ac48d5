//! The model `paxos/spec/registers-counted.cfg`, with real nodes as acceptors and proposers. Both must have the same number of states.
//!
//! As in the specification, messages are never removed. This module decides when a proposer may skip the first phase, and when acceptors may forget
//! a register. The simulation checks how real nodes decide that.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_transport::ids::{Ballot, NodeId, Tag, Term, WriteId};
use synod_transport::machine::{Effects, Input, Machine};
use synod_transport::quorum::{Majority, Members, NodeSet, Static};
use synod_transport::store::{Cell, HardState, LogSummary, Receipt};
use synod_transport::time::Instant;

use crate::paxos::Fault;
use crate::paxos::registers::{Change, Command, Kind, Message, Registers, Value};
use crate::paxos::run::count_states;

/// Nodes 1 to 3 vote, and this one has all ballots.
const PROPOSER: u64 = 4;
const QUORUMS: [&[u64]; 3] = [&[1, 2], &[1, 3], &[2, 3]];
/// The round that deletes the register.
const DELETES: u64 = 1;
/// The cell of the empty key.
const KEY: Bytes = Bytes::from_static(&[2]);

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct State {
    /// The promise and the accepted proposal of each acceptor, as its cell.
    cells: [Cell; 3],
    messages: BTreeSet<(u64, Message)>,
}

fn message(kind: Kind, round: u64) -> Message {
    Message { ballot: Term::new(round << 16 | PROPOSER).into(), ..Message::new(kind, 1, KEY) }
}

fn node(id: u64) -> Registers {
    let members = Members::new([1, 2, 3, PROPOSER].map(NodeId::new)).expect("four members");
    let members = Static::with_quorums(members, Majority::new(NodeSet::first(3))).expect("three voters");
    Registers::new(NodeId::new(id), members, 0, &LogSummary::default()).expect("a member")
}

/// Delivers a message, and returns the first one that the node sends.
fn deliver(node: &mut Registers, cell: &mut Cell, from: u64, message: Message) -> Option<Message> {
    let mut out = Effects::default();
    let input = Input::Message { from: NodeId::new(from), message, bytes: 0, cell: Some(cell) };
    node.step(Instant::ZERO, input, &mut out).expect("no broken invariant");
    if let Some(written) = out.cells.pop() {
        *cell = written;
    }
    // The specification has one promise, whether it is in a cell or, for a forgotten register, in the hard state.
    if let Some(state) = out.write.and_then(|write| write.hard_state).filter(|_| cell.is_empty()) {
        cell.head = HardState::new(&[&state.as_bytes()[..8], &[0; 16]].concat()).expect("24 bytes");
    }
    let stored = Receipt::attest(WriteId::new(u64::MAX));
    let sealed = out.sealed.into_iter().map(|sealed| sealed.open(&stored).expect("stored"));
    out.send.into_iter().chain(sealed).next().map(|outgoing| outgoing.message)
}

impl State {
    fn sent(&self, from: u64, kind: Kind, round: u64) -> Option<&Message> {
        let mut own = self.messages.iter().filter(|(sender, _)| *sender == from).map(|(_, it)| it);
        own.find(|it| it.kind == kind && it.ballot.round() == round)
    }

    fn all_accepted(&self, nodes: &[u64], round: u64) -> bool {
        nodes.iter().all(|id| self.sent(*id, Kind::Accepted, round).is_some())
    }

    /// The value that a real proposer finds in these promises. A comparison that fails proposes it unchanged.
    fn found(&self, quorum: &[u64], round: u64) -> Option<Value> {
        let promises = quorum.iter().map(|id| Some((*id, self.sent(*id, Kind::Promise, round)?.clone())));
        let promises: Vec<_> = promises.collect::<Option<_>>()?;
        let mut proposer = node(PROPOSER);
        let change = Change::CompareAndSet { expect: Some("never".into()), new: None };
        let input = Input::Command { tag: Tag::ZERO, command: Command::Register(Bytes::new(), change) };
        proposer.step(Instant::ZERO, input, &mut Effects::default()).expect("no broken invariant");
        let all = [(PROPOSER, message(Kind::Promise, round))].into_iter().chain(promises);
        let mut sent = all.filter_map(|(from, it)| deliver(&mut proposer, &mut Cell::default(), from, it));
        sent.find(|it| it.kind == Kind::Accept).map(|it| it.value)
    }

    /// The last round builds on what was chosen before.
    fn check(&self) -> Result<(), String> {
        let Some(last) = self.sent(PROPOSER, Kind::Accept, 3) else { return Ok(()) };
        let is_chosen = QUORUMS.iter().any(|quorum| self.all_accepted(quorum, 2));
        if is_chosen && last.value.as_deref() != Some(&[2, 3]) {
            return Err("a chosen value is lost".to_owned());
        }
        Ok(())
    }

    /// What the proposer of a round can send next.
    fn requests(&self, round: u64) -> Vec<Message> {
        let mut requests = vec![message(Kind::Prepare, round)];
        if self.sent(PROPOSER, Kind::Accept, round).is_some() {
            return requests;
        }
        let is_ready = round == 3 && QUORUMS.iter().any(|quorum| self.all_accepted(quorum, 1));
        let known = self.sent(PROPOSER, Kind::Accept, 1).filter(|_| is_ready).map(|it| it.value.clone());
        let next: Ballot = message(Kind::Accept, if round == 1 { 3 } else { round }).ballot;
        for value in QUORUMS.iter().filter_map(|quorum| self.found(quorum, round)).chain(known) {
            let longer = [&value.unwrap_or_default(), &round.to_le_bytes()[..1]].concat();
            let value = (round != DELETES).then(|| longer.into());
            requests.push(Message { accepted: next, value, ..message(Kind::Accept, round) });
        }
        requests
    }

    fn steps(&self, out: &mut Vec<((), Self)>) {
        for request in (1..=3).flat_map(|round| self.requests(round)) {
            let mut next = self.clone();
            if next.messages.insert((PROPOSER, request)) {
                out.push(((), next));
            }
        }
        let forget = self.all_accepted(&[1, 2, 3], DELETES).then(|| message(Kind::Forget, DELETES));
        let requests = self.messages.iter().filter(|(from, _)| *from == PROPOSER).map(|(_, it)| it);
        for request in requests.chain(&forget) {
            for (at, id) in (1..=3).enumerate() {
                let mut cell = self.cells[at].clone();
                let answer = deliver(&mut node(id), &mut cell, PROPOSER, request.clone());
                // The specification has no rejections and no repeated answers.
                if cell != self.cells[at] {
                    let mut next = self.clone();
                    next.cells[at] = cell;
                    next.messages.extend(answer.map(|answer| (id, answer)));
                    out.push(((), next));
                }
            }
        }
    }
}

/// Visits all states, and returns their number.
///
/// # Errors
/// The shortest way to a wrong value.
pub fn explore(fault: Option<Fault>) -> Result<u64, String> {
    count_states(State::default(), State::steps, "nothing is lost", State::check, fault)
}
