//! One action of `Log.tla`: its two states, and whether the module allows it.
//!
//! Logs have thousands of entries, and evaluating long sequences is slow. So the module sees only the indexes that can make a difference, numbered
//! from 1. These are the index that the action names, the last index of each log, the index before each of those, every value of `matched`, the end of
//! the prefix that all logs share, and the last entry of each ballot after that prefix. The module only compares indexes and entries, and logs that
//! differ also differ at one of these indexes, so the result is the same.

use std::collections::{BTreeMap, BTreeSet};

use crate::refine::{self, Checker, Module, Refusal, SpecError, function, named, number, record, set};
use synod_transport::replication::TermLog;
use tla_eval::Value;

use super::log::{ballot_at, len, run_ends, shared};

const CONSENSUS: &str = include_str!("../../../../../paxos/spec/Consensus.tla");
const LOG: &str = include_str!("../../../../../paxos/spec/Log.tla");
const STEP: &str = include_str!("../../../../../paxos/spec/LogStep.tla");

/// The value of every entry except a leader's first. Traces don't contain payloads.
const COMMAND: &str = "command";

/// Parses the specification of Multi-Paxos.
///
/// # Errors
/// When it is not valid TLA+.
pub fn specification() -> Result<Module, SpecError> {
    Module::parse(STEP, &[("Log", LOG), ("Consensus", CONSENSUS)])
}

/// The variable `hint` of `LogStep.tla`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Hint {
    pub(super) action: &'static str,
    pub(super) node: u64,
    pub(super) ballot: u64,
    /// The index of the entry that the action is about, or zero.
    pub(super) index: u64,
    /// The ballot of that entry, if the action needs it.
    pub(super) written: u64,
}

/// The part of a state that concerns one node and one ballot. `L` is the type of logs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct State<L = TermLog> {
    pub(super) promised: u64,
    pub(super) log: L,
    /// By node. Zero if it is missing.
    pub(super) matched: BTreeMap<u64, u64>,
    /// The log in the promise of each node.
    pub(super) promises: BTreeMap<u64, L>,
    /// The logs that the leader has sent.
    pub(super) accepts: Vec<L>,
}

/// The ballot of each entry, and whether it is blank.
type ShortLog = Vec<(u64, bool)>;

/// The module for one cluster.
pub(super) struct StepChecker<'m> {
    checker: Checker<'m>,
    nodes: Vec<u64>,
    /// The steps that the module has allowed. Most steps are equal to an earlier one once their logs are shortened.
    allowed: BTreeSet<(Hint, [State<ShortLog>; 2])>,
}

impl<'m> StepChecker<'m> {
    pub(super) fn new(module: &'m Module, nodes: Vec<u64>) -> Result<Self, SpecError> {
        let checker = module.with([
            ("Values", Value::set([Value::string(COMMAND)])),
            ("Nodes", set(&nodes)),
            // The hint names the ballot, so no action reads this set.
            ("Ballots", Value::set([])),
            ("Length", number(u64::MAX)),
            ("Fault", Value::string("none")),
        ])?;
        Ok(Self { checker, nodes, allowed: BTreeSet::new() })
    }

    /// Returns why the step is not allowed, if so.
    pub(super) fn check(&mut self, hint: Hint, states: [&State; 2]) -> Result<Option<Refusal>, SpecError> {
        let kept = kept_indexes(hint, states);
        let short = (Hint { index: rank(&kept, hint.index), ..hint }, states.map(|it| it.shortened(&kept)));
        if self.allowed.contains(&short) {
            return Ok(None);
        }
        let [before, after] = short.1.each_ref().map(|state| state.to_values(short.0, &self.nodes));
        let step = refine::Step { action: hint.action, server: hint.node, before, after };
        let refusal = self.checker.check(&step, || states.map(|state| state.describe(hint)))?;
        if refusal.is_none() {
            self.allowed.insert(short);
        }
        Ok(refusal)
    }
}

/// The indexes that the module sees, in ascending order.
fn kept_indexes(hint: Hint, states: [&State; 2]) -> Vec<u64> {
    let logs = || states.into_iter().flat_map(State::logs).filter(|log| len(log) > 0);
    let common = logs().zip(logs().skip(1)).map(|(one, other)| shared(one, other)).min().unwrap_or(0);
    let mut kept: Vec<u64> = logs().flat_map(run_ends).filter(|end| *end > common).chain([common]).collect();
    kept.extend(logs().map(len).chain([hint.index]).flat_map(|index| [index.saturating_sub(1), index]));
    kept.extend(states.iter().flat_map(|state| state.matched.values()));
    kept.retain(|index| *index > 0);
    kept.sort_unstable();
    kept.dedup();
    kept
}

/// What the module sees instead of an index.
fn rank(kept: &[u64], index: u64) -> u64 {
    kept.partition_point(|it| *it <= index) as u64
}

impl State {
    fn logs(&self) -> impl Iterator<Item = &TermLog> {
        self.promises.values().chain(&self.accepts).chain([&self.log])
    }

    fn shortened(&self, kept: &[u64]) -> State<ShortLog> {
        let shorten = |log: &TermLog| {
            let entry = |index| (ballot_at(log, index), ballot_at(log, index) != ballot_at(log, index - 1));
            kept.iter().copied().take_while(|index| *index <= len(log)).map(entry).collect()
        };
        State {
            promised: self.promised,
            log: shorten(&self.log),
            matched: self.matched.iter().map(|(node, index)| (*node, rank(kept, *index))).collect(),
            promises: self.promises.iter().map(|(node, log)| (*node, shorten(log))).collect(),
            accepts: self.accepts.iter().map(shorten).collect(),
        }
    }

    /// Shows each log as runs of (ballot, count), with the real indexes.
    fn describe(&self, Hint { action, ballot, index, written, .. }: Hint) -> String {
        let runs =
            |log: &TermLog| log.runs().map(|(ballot, count)| (ballot.get(), count)).collect::<Vec<_>>();
        let promises: BTreeMap<_, _> = self.promises.iter().map(|(id, log)| (id, runs(log))).collect();
        let accepts: Vec<_> = self.accepts.iter().map(runs).collect();
        let node = match action {
            "Lead" | "Propose" => String::new(),
            "Learn" => format!("the node's entry has ballot {written}; "),
            _ => format!("promised {}, log {:?}; ", self.promised, runs(&self.log)),
        };
        let matched = &self.matched;
        format!(
            "index {index}; {node}ballot {ballot} has promises {promises:?}, sent logs {accepts:?}, matched {matched:?}"
        )
    }
}

impl State<ShortLog> {
    fn to_values(&self, hint: Hint, nodes: &[u64]) -> tla_eval::State {
        let (kind, ballot) = (|name| ("kind", Value::string(name)), || ("ballot", number(hint.ballot)));
        let promises = self.promises.iter().map(|(from, log)| {
            record([kind("promise"), ballot(), ("from", number(*from)), ("log", sequence(log))])
        });
        let accepts =
            self.accepts.iter().map(|log| record([kind("accept"), ballot(), ("log", sequence(log))]));
        let matched = |_| function(nodes, |node| number(self.matched.get(&node).copied().unwrap_or(0)));
        let hinted = record([
            ("action", Value::string(hint.action)),
            ("node", number(hint.node)),
            ballot(),
            ("index", number(hint.index)),
            ("written", number(hint.written)),
        ]);
        named([
            ("promised", function(&[hint.node], |_| number(self.promised))),
            ("log", function(&[hint.node], |_| sequence(&self.log))),
            ("matched", function(&[hint.ballot], matched)),
            ("messages", Value::set(promises.chain(accepts))),
            ("hint", hinted),
        ])
    }
}

fn sequence(log: &ShortLog) -> Value {
    let entry = |(ballot, is_blank): &(u64, bool)| {
        Value::Seq(vec![number(*ballot), Value::string(if *is_blank { "blank" } else { COMMAND })])
    };
    Value::Seq(log.iter().map(entry).collect())
}
