//! `Raft.tla` with its constants.

use crate::refine::{self, Checker, Module, Refusal, SpecError, number, set};
use tla_eval::Value;

use super::electorate::Electorate;
use super::state::Step;
use crate::raft::small_cluster::Setup;

const RAFT: &str = include_str!("../../../../../raft/spec/Raft.tla");
const STEP: &str = include_str!("../../../../../raft/spec/RaftStep.tla");

/// More than any run has of anything.
const PLENTY: u64 = 1 << 40;

/// Parses the specification of Raft.
///
/// # Errors
/// When it is not valid TLA+.
pub fn specification() -> Result<Module, SpecError> {
    Module::parse(STEP, &[("Raft", RAFT)])
}

/// The specification with its constants.
pub(super) struct StepChecker<'m> {
    checker: Checker<'m>,
    servers: Vec<u64>,
}

impl<'m> StepChecker<'m> {
    /// An exact check has the bounds of an exploration. Traces have none: they are checked with `Exact = FALSE`.
    pub(super) fn new(
        module: &'m Module,
        Electorate { servers, halves }: &Electorate,
        pre_votes: bool,
        exact: Option<&Setup>,
    ) -> Result<Self, SpecError> {
        let bound = |of: fn(&Setup) -> u64| number(exact.map_or(PLENTY, of));
        let campaigns = |slot| exact.is_none_or(|it| it.bounds.campaigners.contains(slot));
        let campaigners = servers.iter().enumerate().filter(|(slot, _)| campaigns(*slot));
        let checker = module.with([
            ("Servers", set(servers)),
            ("Halves", Value::set(halves.iter().map(|half| set(half)))),
            ("Campaigners", Value::set(campaigners.map(|(_, id)| number(*id)))),
            ("PreVotes", Value::Bool(pre_votes)),
            ("Exact", Value::Bool(exact.is_some())),
            ("Loss", Value::Bool(exact.is_none_or(|it| it.bounds.loss))),
            ("Endless", Value::Bool(false)),
            ("MaxTerm", bound(|it| it.bounds.max_term)),
            ("MaxLog", bound(|it| it.bounds.max_log)),
            ("Batch", bound(|it| it.max_batch.into())),
            ("InFlight", bound(|it| it.bounds.in_flight as u64)),
            ("Unsynced", bound(|it| it.bounds.unsynced as u64)),
            ("Sealed", bound(|it| it.bounds.sealed as u64)),
            ("Proposals", bound(|it| it.bounds.proposals.into())),
            ("Crashes", bound(|it| it.bounds.crashes.into())),
            ("Duplicates", bound(|it| it.bounds.duplicates.into())),
            ("Intervals", bound(|it| it.bounds.intervals.into())),
        ])?;
        Ok(Self { checker, servers: servers.clone() })
    }

    /// Returns why the step is not allowed, if so.
    pub(super) fn check(&self, step: &Step) -> Result<Option<Refusal>, SpecError> {
        let (hint, states) = (&step.hint, [&step.before, &step.after]);
        let [before, after] = states.map(|state| state.to_values(&self.servers, hint));
        let asked = refine::Step { action: hint.action, server: hint.server, before, after };
        self.checker.check(&asked, || states.map(|state| state.describe(hint.server)))
    }
}
