//! Two proposers want different values, and only one can win. Prints every message.
//!
//! ```sh
//! cargo run -p synod-paxos --example roles
//! ```
#![allow(clippy::expect_used, reason = "nothing in this story can fail")]

use std::convert::Infallible;

use synod_paxos::single::{
    Acceptor, Answer, Ballot, Learner, Majority, NodeId, NodeSet, Promise, Proposal, Proposer, Request,
};

type Value = &'static str;

/// An acceptor that says what it does, and "stores" its state in memory.
struct Talking {
    slot: usize,
    acceptor: Acceptor<Value>,
}

impl Talking {
    fn ask(&mut self, request: Request<Value>) -> Answer<Value> {
        let Ok(answer) = self.acceptor.answer(request, |_stored| Ok::<_, Infallible>(()));
        let words = match &answer {
            Answer::Promise(Promise { ballot, accepted: None }) => format!("I promise {ballot:?}"),
            Answer::Promise(Promise { ballot, accepted: Some(it) }) => {
                format!("I promise {ballot:?}, but have accepted {}", it.value)
            }
            Answer::Accepted(it) => format!("I accept {} with {:?}", it.value, it.ballot),
            Answer::Rejected(rejected) => format!("no, {rejected}"),
        };
        println!("  acceptor {}: {words}", self.slot);
        answer
    }

    fn prepare(&mut self, ballot: Ballot) -> Result<Promise<Value>, Answer<Value>> {
        match self.ask(Request::Prepare(ballot)) {
            Answer::Promise(promise) => Ok(promise),
            other => Err(other),
        }
    }

    fn accept(&mut self, proposal: Proposal<Value>) -> Result<Proposal<Value>, Answer<Value>> {
        match self.ask(Request::Accept(proposal)) {
            Answer::Accepted(proposal) => Ok(proposal),
            other => Err(other),
        }
    }
}

fn main() -> Result<(), Answer<Value>> {
    let majority = Majority::new(NodeSet::first(3));
    let [mut one, mut two, mut three] = [1, 2, 3].map(|slot| Talking { slot, acceptor: Acceptor::default() });
    let mut learner = Learner::new(majority);
    let mut learn = |slot: usize, accepted| {
        if let Some(value) = learner.on_accepted(slot - 1, accepted) {
            println!("  learner: {value} is chosen");
        }
    };
    let first = Ballot::ZERO.next(NodeId::new(1)).expect("a small id");
    let second = first.next(NodeId::new(2)).expect("a small id");

    println!("Ann wants X and prepares ballot {first:?}.");
    let mut ann = Proposer::new(majority, first, "X");
    ann.on_promise(0, one.prepare(first)?);
    let x = ann.on_promise(1, two.prepare(first)?).cloned().expect("two of three have promised");

    println!(
        "Nobody has accepted anything yet, so Ann proposes {}. The message to acceptor 3 is late.",
        x.value
    );
    learn(1, one.accept(x.clone())?);
    learn(2, two.accept(x.clone())?);

    println!("Bob wants Y and prepares ballot {second:?}. He doesn't reach acceptor 1.");
    let mut bob = Proposer::new(majority, second, "Y");
    bob.on_promise(2, three.prepare(second)?);
    let again = bob.on_promise(1, two.prepare(second)?).cloned().expect("two of three have promised");

    println!("Ann's message reaches acceptor 3, which has promised Bob to ignore it.");
    assert!(three.accept(x).is_err());

    println!("X may have been chosen, so Bob has to propose {}.", again.value);
    learn(2, two.accept(again.clone())?);
    learn(3, three.accept(again)?);
    Ok(())
}
