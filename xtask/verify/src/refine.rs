//! Checks that a specification in TLA+ allows the steps that the real code takes.
//!
//! The checks of a protocol translate each step of the code into two states of its specification, and ask a [`Checker`]
//! whether the module allows the change. A small module extends the specification for this (see
//! `raft/spec/RaftStep.tla`):
//!
//! | name | meaning |
//! |---|---|
//! | `hint` | a variable that names the action of the step, so that only this one is evaluated |
//! | `Hinted` | that action |
//! | `Specified` | a record whose field `s` is what the action makes of the server's memory, to explain a refusal |

pub(crate) mod lines;

use std::collections::BTreeMap;
use std::io;

use synod_transport::trace::ReadError;
use tla_eval::{Evaluator, Modules, Spec, State, Value};

/// A module, parsed once.
#[derive(Debug)]
pub struct Module(Spec);

struct Extended<'t>(&'t [(&'t str, &'t str)]);

impl Modules for Extended<'_> {
    fn source(&self, name: &str) -> Option<String> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, text)| (*text).to_owned())
    }
}

impl Module {
    /// Parses a module. `extended` has the name and text of each module that it extends, except for standard ones.
    ///
    /// # Errors
    /// When the text is not valid TLA+.
    pub fn parse(text: &str, extended: &[(&str, &str)]) -> Result<Self, SpecError> {
        Spec::load(text, &Extended(extended)).map(Self).map_err(SpecError::of)
    }

    /// Gives the module its constants. Each thread needs its own checker.
    ///
    /// # Errors
    /// When the constants don't fit the module.
    pub fn with<const N: usize>(&self, constants: [(&str, Value); N]) -> Result<Checker<'_>, SpecError> {
        Evaluator::new(&self.0, named(constants)).map(Checker).map_err(SpecError::of)
    }
}

/// Why a run is not allowed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The specification does not allow a step.
    #[error("at {at} ns, step {number}: {refusal}")]
    Refused {
        /// When it happened, in nanoseconds.
        at: u64,
        /// The number of the step in the run.
        number: u64,
        /// The step.
        refusal: Box<Refusal>,
    },
    /// Lines of the trace contradict each other.
    #[error("at {at} ns, node {node}: {text}")]
    Unfit {
        /// When it happened, in nanoseconds.
        at: u64,
        /// The node.
        node: u64,
        /// What is wrong.
        text: String,
    },
    /// The specification could not be evaluated.
    #[error(transparent)]
    Spec(#[from] SpecError),
}

/// Why a trace is not accepted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TraceError {
    /// It could not be written.
    #[error("the trace could not be written: {0}")]
    Write(#[source] io::Error),
    /// It is not a valid trace.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The specification does not allow the run.
    #[error(transparent)]
    Run(#[from] RunError),
}

/// The module could not be evaluated. This is a mistake in the module or in the translation, not in the code under
/// test.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the specification cannot be evaluated: {0}")]
pub struct SpecError(String);

impl SpecError {
    /// An error of the translation.
    pub fn new(text: &str) -> Self {
        Self(text.to_owned())
    }

    #[expect(clippy::needless_pass_by_value, reason = "for map_err")]
    fn of(error: tla_eval::Error) -> Self {
        Self(format!("{error:?}"))
    }
}

/// One step of one server.
#[derive(Debug)]
pub struct Step {
    /// The name of the action in the module.
    pub action: &'static str,
    /// The server that takes the step.
    pub server: u64,
    /// The state before, with the variable `hint`.
    pub before: State,
    /// The state after, with the same `hint`.
    pub after: State,
}

/// Why a step is not allowed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The action and its server.
    pub action: String,
    /// The part of the action that is false.
    pub conjunct: String,
    /// Where the server's memory differs: the field, its value in the module, and its value in the code.
    pub differences: Vec<[String; 3]>,
    /// What the step concerns, before and after it.
    pub states: [String; 2],
}

impl core::fmt::Display for Refusal {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        writeln!(f, "the specification does not allow this {}", self.action)?;
        write!(f, "  false: {}", self.conjunct)?;
        for [field, specified, actual] in &self.differences {
            write!(f, "\n  {field}: {specified} in the specification, {actual} in the code")?;
        }
        let [before, after] = &self.states;
        write!(f, "\n  before: {before}\n  after:  {after}")
    }
}

/// A module with its constants.
pub struct Checker<'m>(Evaluator<'m>);

impl Checker<'_> {
    /// Checks a step. Returns why it is not allowed, if so, with the states that `describe` shows.
    ///
    /// # Errors
    /// When the module cannot be evaluated.
    pub fn check(
        &self,
        step: &Step,
        describe: impl FnOnce() -> [String; 2],
    ) -> Result<Option<Refusal>, SpecError> {
        let Step { action, server, before, after } = step;
        if self.0.step_allowed("Hinted", before, after).map_err(SpecError::of)? {
            return Ok(None);
        }
        let blocked = self.0.why_not("Hinted", before, after).map_err(SpecError::of)?;
        let closest = blocked.iter().find(|blocked| blocked.action.starts_with(action)).or(blocked.first());
        Ok(Some(Refusal {
            action: format!("{action} of server {server}"),
            conjunct: closest.map_or_else(|| "everything".to_owned(), |blocked| blocked.conjunct.clone()),
            differences: self.differences(step),
            states: describe(),
        }))
    }

    fn differences(&self, step: &Step) -> Vec<[String; 3]> {
        let Ok(Value::Record(outcome)) = self.0.value_of("Specified", &step.before) else {
            return Vec::new();
        };
        let actual = step.after.get("node").and_then(|nodes| nodes.apply(&number(step.server)));
        let (Some(Value::Record(specified)), Some(Value::Record(actual))) = (outcome.get("s"), actual) else {
            return Vec::new();
        };
        let show = |value: Option<&Value>| value.map_or_else(|| "nothing".to_owned(), ToString::to_string);
        let differs = specified.iter().filter(|(name, value)| actual.get(*name) != Some(value));
        let mut found: Vec<_> =
            differs.map(|(name, value)| [name.clone(), value.to_string(), show(actual.get(name))]).collect();
        if found.is_empty() {
            found.push(["messages".to_owned(), show(outcome.get("sends")), show(step.after.get("net"))]);
        }
        found
    }
}

/// A number.
pub fn number(value: u64) -> Value {
    Value::Int(i64::try_from(value).unwrap_or(i64::MAX))
}

/// A set of numbers.
pub fn set(values: &[u64]) -> Value {
    Value::set(values.iter().copied().map(number))
}

/// Variables or constants.
pub fn named<const N: usize>(values: [(&str, Value); N]) -> BTreeMap<String, Value> {
    values.map(|(name, value)| (name.to_owned(), value)).into()
}

/// A record.
pub fn record<const N: usize>(fields: [(&str, Value); N]) -> Value {
    Value::record(fields.into_iter().map(|(name, value)| (name.to_owned(), value)))
}

/// A function on numbers.
pub fn function(domain: &[u64], value: impl Fn(u64) -> Value) -> Value {
    Value::function(domain.iter().map(|key| (number(*key), value(*key))).collect())
}

/// A bag: a function from each value to how often it is there.
pub fn bag(values: impl Iterator<Item = Value>) -> Value {
    let mut counts: BTreeMap<Value, u64> = BTreeMap::new();
    for value in values {
        *counts.entry(value).or_insert(0) += 1;
    }
    Value::function(counts.into_iter().map(|(value, count)| (value, number(count))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNTER: &str = "---- MODULE Counter ----
EXTENDS Naturals
CONSTANT Limit
VARIABLE node
Count(n) == node[n].value < Limit /\\ node' = [node EXCEPT ![n].value = @ + 1]
====";
    const STEP: &str = "---- MODULE CounterStep ----
EXTENDS Counter
VARIABLE hint
Hinted == \\E n \\in {hint} : Count(n)
Specified == [s |-> [value |-> node[hint].value + 1], sends |-> <<>>]
====";

    #[test]
    fn a_step_that_is_not_allowed_is_explained() {
        let module = Module::parse(STEP, &[("Counter", COUNTER)]).expect("a module");
        let checker = module.with([("Limit", number(5))]).expect("constants");
        let state = |value| {
            let node =
                function(&[1, 2], |server| record([("value", number(if server == 1 { value } else { 0 }))]));
            named([("node", node), ("hint", number(1))])
        };
        let check = |from, to| {
            let step = Step { action: "Count", server: 1, before: state(from), after: state(to) };
            checker.check(&step, Default::default).expect("it can be evaluated")
        };
        assert_eq!(check(3, 4), None);
        let refusal = check(3, 5).expect("refused");
        assert_eq!(refusal.differences, [["value", "4", "5"].map(str::to_owned)]);
        assert!(check(5, 6).is_some_and(|refusal| refusal.conjunct.contains("Limit")));
    }
}
