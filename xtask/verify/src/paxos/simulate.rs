//! Registers in a simulated cluster whose nodes crash and lose messages, and what their clients saw.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use synod_membership::configuration::{Configuration, History, Member, StoreId};
use synod_membership::quorum::Flexible;
use synod_sim::history::{self, Request, Status};
use synod_sim::invariants::BoundedMessages;
use synod_sim::linear::{self, Answer, Kind, Operation};
use synod_sim::load::Load;
use synod_sim::options::Options;
use synod_sim::simulation::Simulation;
use synod_sim::{Outcome, run};
use synod_transport::ids::{NodeId, Position};
use synod_transport::quorum::{ConfigurationHistory, Majority, Members, NodeSet, QuorumSystem, Static};
use synod_transport::rng::Rng;

use crate::coverage::Counts;
use crate::paxos::Fault;
use crate::paxos::registers::{Change, Command, News, Registers, Value};
use crate::paxos::run::count_events;
use crate::raft::repeats;
use crate::raft::setup::fixed;

/// Three of these nodes found a cluster whose members change. The others wait until they are added.
const NODES: u64 = 7;
const ANSWERED: &str = "registers: answered operations";
const CHANGED: &str = "registers: members changed";
const UNDONE: &str = "registers: change of members undone";
const CONTINUED: &str = "registers: change of members continued";

/// What the clients have seen.
#[derive(Default)]
struct Notes {
    /// The value and whether it was as expected, by operation.
    answers: BTreeMap<u64, (Value, bool)>,
    /// Operations that were about the members, or went to a node that isn't one.
    others: BTreeSet<u64>,
    events: Vec<&'static str>,
}

/// Changes the members at random, without waiting for earlier changes.
struct Operator<C> {
    rng: Rng,
    version: u64,
    current: C,
    target: Option<C>,
    highest: NodeId,
    goal: fn(&mut Self) -> Option<C>,
}

/// Clients change registers. After the faults, a change must succeed, and an unfinished change of the members must end.
struct Clients<C> {
    notes: Rc<RefCell<Notes>>,
    keys: u64,
    operator: Option<Operator<C>>,
    tests: std::ops::Range<u64>,
}

/// What an operation does.
fn command(operation: u64, keys: u64) -> (Bytes, Change) {
    let value = Some(Bytes::from(operation.to_string()));
    let change = match operation / 3 % 5 {
        0 | 1 => Change::Read,
        2 => Change::Write(value),
        3 => Change::Write(None),
        _ => Change::CompareAndSet { expect: None, new: value },
    };
    (Bytes::from(format!("register {}", operation % keys)), change)
}

impl<H: ConfigurationHistory<Configuration: Eq> + Clone + Eq> Load<Registers<H>>
    for Clients<H::Configuration>
{
    fn request(&mut self, _: &mut Rng) -> Request {
        Request::Command
    }

    fn command(&mut self, _node: NodeId, operation: u64) -> Option<Command<H::Configuration>> {
        if let Some(operator) = &mut self.operator {
            let goal = match operator.rng.below(24) {
                _ if !self.tests.is_empty() => operator.target.clone(),
                0 => (operator.goal)(operator),
                1 => operator.target.clone(),
                _ => None,
            };
            if let Some(goal) = goal {
                let mut notes = self.notes.borrow_mut();
                notes.others.insert(operation);
                notes.events.extend((operator.target.as_ref() == Some(&goal)).then_some(CONTINUED));
                return Some(Command::Reconfigure { based_on: operator.version, goal });
            }
        }
        let (key, change) = command(operation, self.keys);
        Some(Command::Register(key, change))
    }

    fn news(&mut self, _: NodeId, answers: Option<u64>, news: News<H::Configuration>) {
        let mut notes = self.notes.borrow_mut();
        match (news, &mut self.operator) {
            (News::Done { value, changed }, _) => notes.answers.extend(answers.zip(Some((value, changed)))),
            (News::NotMember, _) => notes.others.extend(answers),
            (News::Members { version, current, target, highest }, Some(known)) if version > known.version => {
                if target.is_none() {
                    notes.events.push(if current == known.current { UNDONE } else { CHANGED });
                }
                (known.version, known.current, known.target, known.highest) =
                    (version, current, target, highest);
            }
            _ => {}
        }
    }

    fn recovered(
        &mut self,
        simulation: &Simulation<Registers<H>>,
        ask: &mut Vec<(NodeId, Request)>,
    ) -> Result<(), String> {
        let is_settled = self.operator.as_ref().is_none_or(|operator| operator.target.is_none());
        if is_settled && self.notes.borrow().answers.range(self.tests.clone()).next().is_some() {
            return Ok(());
        }
        let next = simulation.history().len() as u64;
        if self.tests.is_empty() {
            self.tests = next..next;
        }
        self.tests.end = next + 1;
        ask.push((NodeId::new(1 + next % simulation.node_ids().count() as u64), Request::Command));
        Err(if is_settled { "no change has succeeded" } else { "the members are still changing" }.to_owned())
    }
}

/// Simulates fixed members with these quorums. Returns the outcome, and the history for the linearizability checker.
pub fn simulate<Q>(seed: u64, options: &Options, quorums: Q) -> (Outcome, Vec<Operation>)
where
    Q: QuorumSystem + Clone + Eq + 'static,
{
    let members = Members::new((1..=options.nodes).map(NodeId::new));
    let members = members.and_then(|members| Static::with_quorums(members, quorums)).ok();
    simulate_with(seed, options, move |_| members.clone(), None, false)
}

fn simulate_changing_members(seed: u64, has_repeats: bool) -> (Outcome, Vec<Operation>) {
    let member = |id: NodeId| Member::voter(StoreId(id.get()), ([127, 0, 0, 1], 1).into());
    let founders = Configuration::new([1, 2, 3].map(NodeId::new).map(|id| (id, member(id)))).ok();
    let (rng, highest) = (Rng::new(seed), NodeId::new(3));
    let operator =
        founders.clone().map(|current| Operator { rng, version: 1, current, target: None, highest, goal });
    let history = move |id| {
        Some(if id <= highest {
            History::new(Position::ZERO, founders.clone()?)
        } else {
            History::joining(id, member(id))
        })
    };
    simulate_with(seed, &Options::new(NODES), history, operator, has_repeats)
}

/// Keeps about two thirds of the members, and adds up to two.
fn goal(operator: &mut Operator<Configuration>) -> Option<Configuration> {
    let Operator { rng, current, highest, .. } = operator;
    let (_, template) = current.iter().next()?;
    let added = highest.get() + 1..=NODES.min(highest.get() + rng.below(3));
    let ids = current.iter().map(|(id, _)| id.get()).filter(|_| rng.below(3) > 0).chain(added);
    Configuration::new(ids.map(|id| (NodeId::new(id), Member { store: StoreId(id), ..*template }))).ok()
}

/// With `has_repeats`, the network [repeats] messages, and each node has the same seed in all its starts.
fn simulate_with<H: ConfigurationHistory<Configuration: Eq> + Clone + Eq + 'static>(
    seed: u64,
    options: &Options,
    members: impl Fn(NodeId) -> Option<H> + 'static,
    operator: Option<Operator<H::Configuration>>,
    has_repeats: bool,
) -> (Outcome, Vec<Operation>) {
    let start = move |id: NodeId, _incarnation, seed, stored: &_| {
        members(id)
            .and_then(|it| Registers::new(id, it, if has_repeats { id.get() } else { seed }, stored))
            .ok_or_else(|| "invalid members".to_owned())
    };
    // With few registers, the clients themselves would copy all of them to new members.
    let keys = if operator.is_some() { 11 } else { 3 };
    let notes = Rc::default();
    let clients = Clients { notes: Rc::clone(&notes), keys, operator, tests: 0..0 };
    let mut simulation = Simulation::with_load(seed, options, Box::new(start), Box::new(clients));
    if has_repeats {
        simulation = repeats::repeating(simulation);
    }
    let mut outcome = run(&mut simulation, &mut [Box::new(BoundedMessages::default())]);
    let Notes { answers, others, events } = notes.take();
    events.into_iter().for_each(|event| *outcome.counts.entry(event).or_default() += 1);
    let history = (0..)
        .zip(simulation.history())
        .filter(|(number, asked)| asked.status != Status::Refused && !others.contains(number))
        .map(|(number, asked)| operation(command(number, keys), asked, answers.get(&number)));
    (outcome, history.collect())
}

/// Simulates all of these seeds, perhaps with a fault. Returns how often everything happened.
///
/// # Errors
/// The first seed whose clients see something impossible, or whose cluster doesn't recover.
pub fn simulate_all(seeds: std::ops::Range<u64>, fault: Option<&Fault>) -> Result<Counts, String> {
    let grid = Flexible::grid([[0, 1], [2, 3]]).map_err(|error| error.to_string())?;
    count_events(seeds, fault, &[CHANGED, UNDONE, CONTINUED], |seed| {
        check(match seed % 5 {
            0 | 1 => simulate(seed, &Options::new(3), Majority::new(NodeSet::first(3))),
            2 => simulate(seed, &Options::new(4), grid.clone()),
            _ => simulate_changing_members(seed, false),
        })
    })
}

/// The same for clusters whose network [repeats] messages.
///
/// # Errors
/// The first seed whose clients see something impossible, whose messages multiply, or whose cluster doesn't recover.
pub fn simulate_all_with_repeats(
    seeds: std::ops::Range<u64>,
    fault: Option<&Fault>,
) -> Result<Counts, String> {
    let simulate = |seed| match seed % 5 {
        4 => simulate_changing_members(seed, true),
        _ => simulate_with(seed, &repeats::options(seed), |_| fixed(repeats::NODES).ok(), None, true),
    };
    count_events(seeds, fault, &[], |seed| check(simulate(seed)))
        .map_err(|violation| format!("registers with repeats, {violation}"))
}

fn check((mut outcome, history): (Outcome, Vec<Operation>)) -> Result<Counts, String> {
    if let Some(violation) = outcome.violation {
        return Err(violation.to_string());
    }
    linear::check(&history).map_err(|failure| failure.to_string())?;
    let answered = history.iter().filter(|operation| operation.complete.is_some()).count();
    outcome.counts.insert(ANSWERED, answered as u64);
    Ok(outcome.counts)
}

fn operation(
    (key, change): (Bytes, Change),
    asked: &history::Operation,
    answer: Option<&(Value, bool)>,
) -> Operation {
    let text = |value: &Value| value.as_deref().map(|value| String::from_utf8_lossy(value).into_owned());
    // The client may have given up before the answer came.
    let answer = answer.filter(|_| matches!(asked.status, Status::Done(_)));
    let done = answer.map(|(value, changed)| (text(value), *changed));
    let complete = asked.completed_order.filter(|_| done.is_some());
    let (kind, result) = match &change {
        Change::Read => (Kind::Get, done.map(|(value, _)| Answer::Value(value))),
        Change::Write(None) => (Kind::Delete, done.map(|_| Answer::Done)),
        Change::Write(new) => (Kind::Put(text(new).unwrap_or_default()), done.map(|_| Answer::Done)),
        Change::CompareAndSet { expect, new } => {
            let kind = Kind::CompareAndSet { expect: text(expect), new: text(new).unwrap_or_default() };
            (kind, done.map(|(_, changed)| Answer::Swapped(changed)))
        }
    };
    Operation {
        client: asked.client,
        key: String::from_utf8_lossy(&key).into_owned(),
        kind,
        invoke: asked.invoked_order,
        complete,
        result: result.unwrap_or(Answer::Unknown),
    }
}
