//! Follows the nodes through the trace of a simulation.
//!
//! A write takes effect in the specification when its receipt arrives, or when it survives a crash. A write that a crash loses never takes effect.
//! There is one exception: a candidate may lead before everything that it has copied is durable, but `Adopt` isn't enabled after `Lead`. So those of
//! its writes that will survive take effect just before `Lead`.

use std::collections::{BTreeMap, VecDeque};

use synod_transport::ids::{LogIndex, Position, Term};
use synod_transport::replication::TermLog;
use synod_transport::trace::{Line, LineGroup, Value};

use super::behavior::Behavior;
use super::log::len;
use super::step::StepChecker;
use crate::coverage::Counts;
use crate::refine::lines::{check_failure, number, numbers, pair, unfit};
use crate::refine::{Module, RunError};

/// The name under which the steps of the code are counted.
pub const STEPS: &str = "steps of the code";

const MEMBERS_CHANGE: &str = "the members change, but the specification of Multi-Paxos has fixed members";
/// Why the traces of real processes are refused.
pub const REAL_PROCESS: &str = "this is the trace of a real process; for Multi-Paxos, only simulations can be \
    checked, because their traces have the steps of all nodes in one order and say which writes a crash has lost";

/// Whether this line contains the state of a Multi-Paxos node.
pub fn is_multi_paxos(line: &Line) -> bool {
    line.state.as_ref().is_some_and(|state| state.get("ballot").is_some() && state.get("log").is_some())
}

pub(super) fn validate(module: &Module, groups: &[LineGroup]) -> Result<Counts, RunError> {
    let members = members(groups)?;
    let behavior = Behavior::new(StepChecker::new(module, members.clone())?);
    let mut run = Run { behavior, members, nodes: BTreeMap::new(), survivors: survivors(groups)? };
    for group in groups {
        match group {
            LineGroup::Alone(line) => run.event(line)?,
            LineGroup::Step { input, effects, end } => run.step(input, effects, end)?,
        }
    }
    for node in run.nodes.values_mut() {
        node.make_durable(u64::MAX, &mut run.behavior)?;
    }
    Ok(run.behavior.counts)
}

/// The members of the first node that starts. The trace must be that of a simulation, and contain them all.
fn members(groups: &[LineGroup]) -> Result<Vec<u64>, RunError> {
    let events = |name| {
        groups.iter().filter_map(move |group| match group {
            LineGroup::Alone(line) if line.event == name => Some(line),
            _ => None,
        })
    };
    if let Some(start) = events("Start").find(|line| line.get("unix_nanos").is_some()) {
        return Err(unfit(start, REAL_PROCESS));
    }
    let Some(first) = events("InitState").next() else { return Ok(Vec::new()) };
    let members = Memory::read(first)?.members;
    match members.iter().find(|id| events("InitState").all(|line| line.node != **id)) {
        Some(id) => Err(unfit(first, &format!("the trace lacks node {id}, but the check needs all members"))),
        None => Ok(members),
    }
}

/// For each node and each of its crashes: the number of the last write that survives.
fn survivors(groups: &[LineGroup]) -> Result<BTreeMap<u64, VecDeque<u64>>, RunError> {
    let (mut written, mut survivors) = (BTreeMap::new(), BTreeMap::<_, VecDeque<_>>::new());
    for group in groups {
        match group {
            LineGroup::Alone(line) if line.event == "Crash" => {
                let lost = number(line, "unsynced")?.saturating_sub(number(line, "survived")?);
                let last: u64 = written.remove(&line.node).unwrap_or(0);
                survivors.entry(line.node).or_default().push_back(last.saturating_sub(lost));
            }
            LineGroup::Step { effects, end, .. } if end.event == "Ready" => {
                for line in effects.iter().filter(|line| line.event == "Write") {
                    written.insert(line.node, number(line, "id")?);
                }
            }
            _ => {}
        }
    }
    Ok(survivors)
}

struct Run<'m> {
    behavior: Behavior<'m>,
    members: Vec<u64>,
    nodes: BTreeMap<u64, Node>,
    /// See [`survivors`]. A crash is removed when it happens.
    survivors: BTreeMap<u64, VecDeque<u64>>,
}

impl Run<'_> {
    /// A line between steps.
    fn event(&mut self, line: &Line) -> Result<(), RunError> {
        self.behavior.now.0 = line.at;
        match line.event.as_str() {
            "InitState" => {
                let node = self.nodes.entry(line.node).or_default();
                let (promised, log) = (node.promised, node.stored.clone());
                *node = Node { id: line.node, promised, stored: log.clone(), log, ..Node::default() };
                let memory = Memory::of(line, &self.members)?;
                if memory.ballot == node.promised && memory.has_log(&node.log) {
                    return Ok(());
                }
                Err(unfit(line, "the node starts with something other than its durable writes"))
            }
            "Crash" => {
                let through = self.survivors.get_mut(&line.node).and_then(VecDeque::pop_front).unwrap_or(0);
                let Some(node) = self.nodes.get_mut(&line.node) else { return Ok(()) };
                node.sealed.clear();
                node.make_durable(through, &mut self.behavior)?;
                node.writes.drain(..).for_each(|_| self.behavior.count("write lost in a crash"));
                Ok(())
            }
            "Violation" => {
                let text = line.get("text").and_then(Value::as_text).unwrap_or_default();
                Err(unfit(line, &format!("the simulation has failed: {text}")))
            }
            _ => Ok(()),
        }
    }

    fn step(&mut self, input: &Line, effects: &[Line], end: &Line) -> Result<(), RunError> {
        let behavior = &mut self.behavior;
        behavior.now = (input.at, behavior.now.1 + 1);
        behavior.count(STEPS);
        let node = self.nodes.get_mut(&input.node).ok_or_else(|| unfit(input, "the node has not started"))?;
        if end.event == "Failed" {
            return check_failure(end);
        }
        let memory = Memory::of(end, &self.members)?;
        let received = input.message.is_some().then(|| Message::read(input)).transpose()?;
        // A write is made on behalf of the node's own ballot, unless a message has brought the entries.
        let ballot = received.as_ref().filter(|it| it.kind == "Accept").map_or(memory.ballot, |it| it.ballot);
        if let Some(promise) = received.filter(|message| message.kind == "Promise") {
            behavior.receive_promise(promise.peer, promise.ballot);
        }
        if input.event == "Persisted" {
            node.make_durable(number(input, "through")?, behavior)?;
        }
        let survives = self.survivors.get(&input.node).and_then(VecDeque::front).copied().unwrap_or(u64::MAX);
        for line in effects {
            match line.event.as_str() {
                "Write" => node.write(line, ballot, survives, behavior)?,
                "Seal" => {
                    node.sealed.insert(number(line, "seal")?, (number(line, "after")?, Message::read(line)?));
                }
                event if !event.starts_with("Send") => {}
                _ if line.get("seal").is_none() => node.send(&Message::read(line)?, behavior)?,
                _ if node.sealed.contains_key(&number(line, "seal")?) => {
                    return Err(unfit(line, "a sealed message leaves before its write is durable"));
                }
                _ => {}
            }
        }
        if !memory.has_log(&node.log) {
            return Err(unfit(end, "the node's log differs from what it has written"));
        }
        if memory.commit > node.commit {
            behavior.learn(node.id, memory.ballot, &node.log, memory.commit)?;
        }
        node.commit = memory.commit;
        Ok(())
    }
}

/// A node, as its lines describe it. Its logs include the entries that it has purged.
#[derive(Default)]
struct Node {
    id: u64,
    /// The durable ballot.
    promised: u64,
    /// The durable log.
    stored: TermLog,
    /// The log in memory.
    log: TermLog,
    commit: u64,
    /// The writes that aren't durable yet.
    writes: VecDeque<Write>,
    /// By the number of its seal: each message that waits for a write, and the number of that write.
    sealed: BTreeMap<u64, (u64, Message)>,
}

struct Write {
    id: u64,
    promises: Option<u64>,
    /// The ballot on whose behalf the log changes.
    ballot: u64,
    /// The log after this write.
    log: TermLog,
}

impl Node {
    /// The node begins a write. Its writes up to the number `survives` will become durable.
    fn write(
        &mut self,
        line: &Line,
        ballot: u64,
        survives: u64,
        behavior: &mut Behavior<'_>,
    ) -> Result<(), RunError> {
        if line.get("truncate_from").is_some() {
            self.log.truncate(LogIndex::new(number(line, "truncate_from")?));
        }
        if let Some(append) = line.get("append") {
            let first = len(&self.log).saturating_add(1);
            let fits = append.get("after").and_then(position) == Some(self.log.last());
            let runs = append.get("runs").and_then(runs).filter(|_| fits);
            for (ballot, count) in runs.ok_or_else(|| unfit(line, "the write doesn't continue the log"))? {
                self.log.push(ballot, u32::try_from(count).map_err(|_| unfit(line, "too many entries"))?);
            }
            match append.get("body").and_then(Value::as_text) {
                Some("Blank") => {
                    if !self.writes.is_empty() {
                        behavior.count("leader elected with unsynced writes");
                    }
                    self.make_durable(survives, behavior)?;
                    behavior.lead(self.id, ballot, &self.log)?;
                }
                Some("Proposed") => behavior.propose(self.id, ballot, &self.log, first)?,
                Some("Configuration") => return Err(unfit(line, MEMBERS_CHANGE)),
                _ => {}
            }
        }
        match line.get("purge_through").and_then(position) {
            Some(last) if self.log.contains(last) => behavior.count("log purged"),
            Some(last) => {
                behavior.count("snapshot installed");
                let log = behavior.log_through(last);
                self.log =
                    log.ok_or_else(|| unfit(line, "no leader has written the snapshot's last entry"))?;
            }
            None => {}
        }
        let promises = line.get("hard_state").map(|_| number(line, "hard_state")).transpose()?;
        self.writes.push_back(Write { id: number(line, "id")?, promises, ballot, log: self.log.clone() });
        Ok(())
    }

    /// The writes up to this number take effect. A sealed message is checked right after its write, because a later one may replace what it reports.
    fn make_durable(&mut self, through: u64, behavior: &mut Behavior<'_>) -> Result<(), RunError> {
        while self.writes.front().is_some_and(|write| write.id <= through) {
            let Some(write) = self.writes.pop_front() else { break };
            // A node that counts its starts stores the same ballot again.
            if let Some(ballot) = write.promises.filter(|ballot| *ballot != self.promised) {
                if ballot < self.promised {
                    return Err(
                        behavior.unfit(self.id, "the node stores a lower ballot than it has promised")
                    );
                }
                self.promised = ballot;
                behavior.promise(self.id, ballot)?;
            }
            behavior.store(self.id, write.ballot, self.promised, &write.log)?;
            self.stored = write.log;
            for (seal, (after, message)) in std::mem::take(&mut self.sealed) {
                if after <= write.id {
                    self.send(&message, behavior)?;
                } else {
                    self.sealed.insert(seal, (after, message));
                }
            }
        }
        Ok(())
    }

    /// Checks what a message says about the node's disk.
    fn send(&self, message: &Message, behavior: &mut Behavior<'_>) -> Result<(), RunError> {
        match message.kind.as_str() {
            // A candidate repeats its own promise with the adopted log. `Lead` checks that log.
            "Promise" if message.peer != self.id => {
                behavior.send_promise(self.id, message.ballot, message.at)?;
                // Once the ballot has a leader, the module doesn't record promises.
                if message.ballot > self.promised {
                    return Err(behavior.unfit(self.id, "the node sends a promise that it hasn't stored"));
                }
                Ok(())
            }
            "Accepted" => behavior.acknowledge(self.id, message.ballot, self.promised, message.number),
            _ => Ok(()),
        }
    }
}

/// The `state` of a line.
struct Memory {
    ballot: u64,
    commit: u64,
    base: Position,
    runs: Vec<(Term, u64)>,
    members: Vec<u64>,
}

impl Memory {
    /// Reads the state of a node that must have these members, and be one of them.
    fn of(line: &Line, members: &[u64]) -> Result<Self, RunError> {
        let memory = Self::read(line)?;
        let is_fixed = memory.members == members && members.contains(&line.node);
        if is_fixed { Ok(memory) } else { Err(unfit(line, MEMBERS_CHANGE)) }
    }

    fn read(line: &Line) -> Result<Self, RunError> {
        let read = |state: &Value| {
            Some(Self {
                ballot: state.get("ballot")?.as_number()?,
                commit: state.get("commit")?.as_number()?,
                base: position(state.get("log")?.get("base")?)?,
                runs: runs(state.get("log")?.get("runs")?)?,
                members: numbers(state.get("members")?)?,
            })
        };
        line.state.as_ref().and_then(read).ok_or_else(|| unfit(line, "this is not a state of Multi-Paxos"))
    }

    /// Whether the node has this log, apart from purged entries.
    fn has_log(&self, whole: &TermLog) -> bool {
        if !whole.contains(self.base) {
            return false;
        }
        let mut rest = whole.clone();
        rest.purge(self.base);
        rest.runs().eq(self.runs.iter().copied())
    }
}

struct Message {
    kind: String,
    peer: u64,
    ballot: u64,
    number: u64,
    at: Position,
}

impl Message {
    fn read(line: &Line) -> Result<Self, RunError> {
        let read = |message: &Value| {
            Some(Self {
                kind: message.get("kind")?.as_text()?.to_owned(),
                peer: line.peer?,
                ballot: message.get("ballot")?.as_number()?,
                number: message.get("number")?.as_number()?,
                at: position(message.get("at")?)?,
            })
        };
        line.message
            .as_ref()
            .and_then(read)
            .ok_or_else(|| unfit(line, "this is not a message of Multi-Paxos"))
    }
}

fn position(value: &Value) -> Option<Position> {
    pair(value).map(|(ballot, index)| Position::new(ballot, index))
}

fn runs(value: &Value) -> Option<Vec<(Term, u64)>> {
    value.as_list()?.iter().map(|run| position(run).map(|run| (run.term, run.index.get()))).collect()
}
