//! The behavior of `Log.tla` that corresponds to a run. Each method takes the actions for one thing that the code has done.
//!
//! The new values of `promised` and `log`, and the logs that leaders send, come from the code. The module decides whether an action can produce them.

use std::collections::{BTreeMap, BTreeSet};

use crate::refine::RunError;
use synod_transport::ids::Position;
use synod_transport::replication::TermLog;

use super::log::{ballot_at, len, prefix, shared};
use super::step::{Hint, State, StepChecker};
use crate::coverage::Counts;

/// The state of the specification, and the steps that led to it.
pub(super) struct Behavior<'m> {
    checker: StepChecker<'m>,
    /// The variable `promised`. After a `LatePromise`, it is lower than the ballot on the node's disk.
    promised: BTreeMap<u64, u64>,
    logs: BTreeMap<u64, TermLog>,
    ballots: BTreeMap<u64, Ballot>,
    /// The highest index that a node has learned, and the ballot in which it was decided.
    decided: (u64, u64),
    /// The time and the number of the code's current step, for errors.
    pub(super) now: (u64, u64),
    pub(super) counts: Counts,
}

/// The messages and the `matched` of one ballot.
#[derive(Debug, Default)]
struct Ballot {
    promises: BTreeMap<u64, TermLog>,
    /// The nodes whose promises have reached the candidate.
    received: BTreeSet<u64>,
    /// The longest log that the leader has sent. It has also sent each prefix that ends with an entry of this ballot.
    sent: Option<TermLog>,
    /// The index of the leader's blank entry.
    first: u64,
    matched: BTreeMap<u64, u64>,
}

impl<'m> Behavior<'m> {
    /// Starts in `Init`.
    pub(super) fn new(checker: StepChecker<'m>) -> Self {
        let (promised, logs, ballots, counts) = Default::default();
        Self { checker, promised, logs, ballots, decided: (0, 0), now: (0, 0), counts }
    }

    pub(super) fn count(&mut self, event: &'static str) {
        *self.counts.entry(event).or_default() += 1;
    }

    /// An error for what the code does in its current step, if no action of the module corresponds to it.
    pub(super) fn unfit(&self, node: u64, text: &str) -> RunError {
        RunError::Unfit { at: self.now.0, node, text: text.to_owned() }
    }

    /// The whole log that ends with this entry, if a leader has sent it.
    pub(super) fn log_through(&self, last: Position) -> Option<TermLog> {
        let sent = self.ballots.get(&last.term.get())?.sent.as_ref()?;
        sent.contains(last).then(|| prefix(sent, last.index.get()))
    }

    /// A node has stored a ballot.
    pub(super) fn promise(&mut self, node: u64, ballot: u64) -> Result<(), RunError> {
        let before = self.state(node, ballot);
        if !before.accepts.is_empty() {
            return self.check(hint("LatePromise", node, ballot, 0), &before, &before);
        }
        let mut after = State { promised: ballot, ..before.clone() };
        after.promises.insert(node, before.log.clone());
        self.check(hint("Promise", node, ballot, 0), &before, &after)?;
        self.promised.insert(node, ballot);
        self.ballot(ballot).promises.insert(node, after.log);
        Ok(())
    }

    /// A node tells a candidate that it has promised, and that its log ends with this entry.
    pub(super) fn send_promise(&mut self, node: u64, ballot: u64, end: Position) -> Result<(), RunError> {
        let state = self.state(node, ballot);
        let hint = Hint { written: end.term.get(), ..hint("SendPromise", node, ballot, end.index.get()) };
        self.check(hint, &state, &state)
    }

    /// A promise has reached its candidate. The module is shown no other promises for `Adopt` and `Lead`, except for the candidate's own.
    pub(super) fn receive_promise(&mut self, from: u64, ballot: u64) {
        self.ballot(ballot).received.insert(from);
    }

    /// A node begins to lead with this log.
    pub(super) fn lead(&mut self, node: u64, ballot: u64, log: &TermLog) -> Result<(), RunError> {
        let before = State { log: TermLog::default(), ..self.state(node, ballot) };
        let mut after = State { promises: BTreeMap::new(), ..before.clone() };
        after.accepts.push(log.clone());
        self.check(hint("Lead", node, ballot, len(log)), &before, &after)?;
        *self.ballot(ballot) = Ballot { sent: Some(log.clone()), first: len(log), ..Ballot::default() };
        Ok(())
    }

    /// A leader has appended the entries of this log from the index `first` on.
    pub(super) fn propose(
        &mut self,
        node: u64,
        ballot: u64,
        log: &TermLog,
        first: u64,
    ) -> Result<(), RunError> {
        for index in first..=len(log) {
            let accepts = self.ballot(ballot).sent.iter().cloned().collect();
            let before = State { accepts, ..State::default() };
            let mut after = before.clone();
            after.accepts.push(prefix(log, index));
            self.check(hint("Propose", node, ballot, index), &before, &after)?;
            self.ballot(ballot).sent = after.accepts.pop();
        }
        Ok(())
    }

    /// A node has stored this log on behalf of a ballot, and `promised` is the ballot on its disk.
    pub(super) fn store(
        &mut self,
        node: u64,
        ballot: u64,
        promised: u64,
        log: &TermLog,
    ) -> Result<(), RunError> {
        let stored = self.logs.entry(node).or_default();
        let common = shared(stored, log);
        if common < len(stored) {
            self.count("log truncated");
        } else if common == len(log) {
            return Ok(());
        }
        // If the log has only become shorter, the module is asked whether copying its last entry can do that.
        let first = common.saturating_add(1).min(len(log));
        (first..=len(log))
            .try_for_each(|index| self.copy(node, ballot, (promised, prefix(log, index)), index))
    }

    /// A node acknowledges the leader's log up to this index, and `promised` is the ballot on its disk.
    pub(super) fn acknowledge(
        &mut self,
        node: u64,
        ballot: u64,
        promised: u64,
        index: u64,
    ) -> Result<(), RunError> {
        if index <= self.ballot(ballot).matched.get(&node).copied().unwrap_or(0) {
            return Ok(());
        }
        // The node hasn't stored this entry for this ballot, so it must have had the entry before.
        let log = self.logs.entry(node).or_default().clone();
        self.copy(node, ballot, (promised, log), index)
    }

    /// `Accept` or `Adopt` of the entry with this index, after which the node has this ballot and log.
    fn copy(
        &mut self,
        node: u64,
        ballot: u64,
        (promised, log): (u64, TermLog),
        index: u64,
    ) -> Result<(), RunError> {
        let before = self.state(node, ballot);
        let mut after = State { promised, log, ..before.clone() };
        let action = if before.accepts.is_empty() { "Adopt" } else { "Accept" };
        if action == "Accept" {
            let matched = after.matched.entry(node).or_default();
            *matched = index.max(*matched);
        }
        self.check(hint(action, node, ballot, index), &before, &after)?;
        self.promised.insert(node, after.promised);
        self.logs.insert(node, after.log);
        self.ballot(ballot).matched.extend(after.matched);
        Ok(())
    }

    /// A node with this ballot and log has raised its commit index.
    pub(super) fn learn(
        &mut self,
        node: u64,
        ballot: u64,
        log: &TermLog,
        index: u64,
    ) -> Result<(), RunError> {
        // One message suffices to show a decision. If nobody has learned this index before, the node must have decided it in its own ballot.
        let (end, ballot) = if index <= self.decided.0 { self.decided } else { (index, ballot) };
        let Ballot { sent, first, matched, .. } = self.ballot(ballot);
        let accepts = sent.iter().map(|sent| prefix(sent, end.max(*first))).collect();
        let state = State { accepts, matched: matched.clone(), ..State::default() };
        self.check(
            Hint { written: ballot_at(log, index), ..hint("Learn", node, ballot, index) },
            &state,
            &state,
        )?;
        self.decided = (end, ballot);
        Ok(())
    }

    /// What a node's actions in a ballot depend on.
    fn state(&mut self, node: u64, ballot: u64) -> State {
        let promised = self.promised.get(&node).copied().unwrap_or(0);
        let log = self.logs.get(&node).cloned().unwrap_or_default();
        let Ballot { promises, received, sent, matched, .. } = self.ballot(ballot);
        let known = promises.iter().filter(|(from, _)| **from == node || received.contains(from));
        State {
            promised,
            log,
            matched: matched.get(&node).map(|index| (node, *index)).into_iter().collect(),
            promises: known.map(|(from, log)| (*from, log.clone())).collect(),
            accepts: sent.iter().cloned().collect(),
        }
    }

    fn ballot(&mut self, ballot: u64) -> &mut Ballot {
        self.ballots.entry(ballot).or_default()
    }

    fn check(&mut self, hint: Hint, before: &State, after: &State) -> Result<(), RunError> {
        self.count(hint.action);
        let Some(refusal) = self.checker.check(hint, [before, after])? else { return Ok(()) };
        let (at, number) = self.now;
        Err(RunError::Refused { at, number, refusal: Box::new(refusal) })
    }
}

fn hint(action: &'static str, node: u64, ballot: u64, index: u64) -> Hint {
    Hint { action, node, ballot, index, written: 0 }
}
