//! `Raft.tla` with its constants.

use std::collections::BTreeMap;

use crate::refine::{self, Checker, SpecError, number};
use tla_eval::Value;

use super::electorate::Electorate;
use super::state::Step;

const RAFT: &str = include_str!("../../../../../raft/spec/Raft.tla");
const STEP: &str = include_str!("../../../../../raft/spec/RaftStep.tla");

/// The constants that differ between checks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Constants {
    pub(super) electorate: Electorate,
    pub(super) pre_votes: bool,
    /// The bounds of an exact check. Traces have none: they are checked with `Exact = FALSE`.
    pub(super) exact: Option<Limits>,
}

/// The bounds of an exact check, as in `Raft.tla`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Limits {
    pub(super) campaigners: Vec<u64>,
    pub(super) loss: bool,
    /// The other constants by name.
    pub(super) numbers: [(&'static str, u64); 10],
}

const NUMBERS: [&str; 10] = [
    "MaxTerm",
    "MaxLog",
    "Batch",
    "InFlight",
    "Unsynced",
    "Sealed",
    "Proposals",
    "Crashes",
    "Duplicates",
    "Intervals",
];

/// More than any run has of anything.
const PLENTY: u64 = 1 << 40;

impl Constants {
    fn values(&self) -> BTreeMap<String, Value> {
        let free = || Limits {
            campaigners: self.electorate.servers.clone(),
            loss: true,
            numbers: NUMBERS.map(|name| (name, PLENTY)),
        };
        let limits = self.exact.clone().unwrap_or_else(free);
        let set = |ids: &[u64]| Value::set(ids.iter().map(|id| number(*id)));
        let others = [
            ("Servers", set(&self.electorate.servers)),
            ("Halves", Value::set(self.electorate.halves.iter().map(|half| set(half)))),
            ("Campaigners", set(&limits.campaigners)),
            ("PreVotes", Value::Bool(self.pre_votes)),
            ("Exact", Value::Bool(self.exact.is_some())),
            ("Loss", Value::Bool(limits.loss)),
            ("Endless", Value::Bool(false)),
        ];
        let numbers = limits.numbers.map(|(name, value)| (name, number(value)));
        others.into_iter().chain(numbers).map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

/// The specification of Raft, parsed once.
#[derive(Debug)]
pub struct Module(refine::Module);

impl Module {
    /// Parses the specification.
    ///
    /// # Errors
    /// When it is not valid TLA+.
    pub fn read() -> Result<Self, SpecError> {
        refine::Module::parse(STEP, &[("Raft", RAFT)]).map(Self)
    }

    /// Each thread needs its own checker.
    pub(super) fn with(&self, constants: &Constants) -> Result<StepChecker<'_>, SpecError> {
        let checker = self.0.with(constants.values())?;
        Ok(StepChecker { checker, servers: constants.electorate.servers.clone() })
    }
}

/// A step that the specification does not allow.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}\n  before: {before}\n  after:  {after}")]
pub struct Refusal {
    /// What is wrong with it.
    pub reason: refine::Refusal,
    /// The server and the network before the step.
    pub before: String,
    /// The same after the step.
    pub after: String,
}

/// The specification with its constants.
#[derive(Debug)]
pub(super) struct StepChecker<'m> {
    checker: Checker<'m>,
    servers: Vec<u64>,
}

impl StepChecker<'_> {
    /// Returns why the step is not allowed, if so.
    pub(super) fn check(&self, step: &Step) -> Result<Option<Refusal>, SpecError> {
        let server = step.hint.server();
        let state = |state: &super::state::State| {
            let mut values = state.to_values(&self.servers);
            values.insert("hint".to_owned(), step.hint.to_value(&state.led));
            values
        };
        let asked = refine::Step {
            action: step.hint.action(),
            server: number(server),
            before: state(&step.before),
            after: state(&step.after),
        };
        let refused = self.checker.check(&asked)?;
        Ok(refused.map(|reason| Refusal {
            reason,
            before: step.before.describe(server),
            after: step.after.describe(server),
        }))
    }
}
