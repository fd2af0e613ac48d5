//! Checks every step in the trace of a run against the specification.
//!
//! Each step is checked on its own. It concerns one server, the message that it receives and those that it sends, so
//! the other servers are left out.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use synod_sim::SharedBuffer;
use synod_transport::trace::{Line, LineGroup, Value as Seen, groups, read};

use super::electorate::Electorate;
use super::incarnation::{Incarnation, Sent};
use super::message::Message;
use super::spec::StepChecker;
use super::state::{Hint, Image, Memory, Server, State, Step, base};
use super::window::narrowed;
use crate::raft::fault::Fault;
use crate::raft::registry::Plant;
use crate::raft::simulation::simulate_traced;
use crate::refine::lines::{check_failure, pair, unfit};
use crate::refine::{Module, RunError, TraceError};

/// Follows one run: the trace of a simulation, or the traces of one process after another.
struct Run<'m> {
    module: &'m Module,
    /// By the members that a server counts, and with or without pre-votes.
    checkers: BTreeMap<(Electorate, bool), StepChecker<'m>>,
    /// Whether campaigns begin with a pre-vote, once one was seen.
    pre_votes: Option<bool>,
    servers: BTreeMap<u64, Incarnation>,
    electorates: BTreeMap<u64, Electorate>,
    /// By term.
    leaders: BTreeMap<u64, u64>,
    /// All messages that were sent. Traces of single processes don't show them all.
    sent: Option<SentMessages>,
    steps: u64,
}

/// All messages that were sent, to notice if one is received that nobody sent.
#[derive(Debug, Default)]
struct SentMessages {
    /// Without appends, which may arrive in pieces.
    others: BTreeSet<Message>,
    /// By sender and receiver.
    appends: BTreeMap<(u64, u64), Vec<Message>>,
}

impl<'m> Run<'m> {
    /// `complete` means that the trace has every step of every server.
    fn new(module: &'m Module, complete: bool) -> Self {
        Self {
            module,
            checkers: BTreeMap::new(),
            pre_votes: None,
            servers: BTreeMap::new(),
            electorates: BTreeMap::new(),
            leaders: BTreeMap::new(),
            sent: complete.then(SentMessages::default),
            steps: 0,
        }
    }

    /// Checks the next group of lines.
    fn follow(&mut self, group: &LineGroup) -> Result<(), RunError> {
        match group {
            LineGroup::Alone(line) if line.event == "InitState" => self.start(line),
            LineGroup::Alone(line) if line.event == "Crash" => {
                let survived = line.get("survived").and_then(Seen::as_number).unwrap_or(0);
                if let Some(server) = self.servers.get_mut(&line.node) {
                    server.survived = survived;
                }
                Ok(())
            }
            LineGroup::Alone(_) => Ok(()),
            LineGroup::Step { input, effects, end } => self.step(input, effects, end),
        }
    }

    /// A server starts, for the first time or from what a crash has left.
    fn start(&mut self, line: &Line) -> Result<(), RunError> {
        let node = line.node;
        let found = memory(line)?;
        let electorate = electorate(line)?;
        self.electorates.insert(node, electorate.clone());
        let image = found.image();
        let base = line.state.as_ref().and_then(base).unwrap_or_default();
        if (Memory { commit: base.1, ..Memory::fresh(&image) }) != found {
            return Err(unfit(line, "the server starts with more than its disk holds"));
        }
        let mut started = Incarnation::start(image.clone());
        started.memory = found;
        let Some(mut before) = self.servers.insert(node, started) else {
            let known = image == Image::default() || self.sent.is_none();
            return if known {
                Ok(())
            } else {
                Err(unfit(line, "the first start must be from an empty disk"))
            };
        };
        before.forget_through(base);
        if before.tail_lost {
            let allowed = before.may_leave(&image);
            return if allowed { Ok(()) } else { Err(unfit(line, "the server has lost its durable vote")) };
        }
        let mut images = before.images.iter().zip(1..);
        let Some(((_, left), count)) =
            images.find(|((_, it), count)| *count > before.survived && it.is_like(&image))
        else {
            return Err(unfit(line, "the server starts with something that was not on its disk"));
        };
        let decided = before.memory.log.front(before.memory.commit);
        let state = |server: Server, crashes| State {
            servers: BTreeMap::from([(node, server)]),
            spent: [0, crashes, 0, 0],
            decided: decided.clone(),
            ..State::default()
        };
        let (before, after) = (state(before.server(), 0), state(Server::start(left.clone()), 1));
        let hint = Hint { count, ..Hint::new("Crash", node) };
        self.check(line, &Step { hint, before, after }, electorate)
    }

    fn step(&mut self, input: &Line, effects: &[Line], end: &Line) -> Result<(), RunError> {
        let node = input.node;
        let (Some(server), Some(electorate)) =
            (self.servers.get_mut(&node), self.electorates.get(&node).cloned())
        else {
            return Err(unfit(input, "the server has not started"));
        };
        if end.event == "Failed" {
            return check_failure(end);
        }
        let after = memory(end)?;
        let received = input.event.starts_with("Receive").then(|| Message::of_line(input)).transpose()?;
        let Moved { states: [first, middle, second], sent: out, everything, durable } =
            moved(server, input, effects, (end, after))?;
        let sent: Vec<Message> = out.opened.iter().cloned().chain(out.at_once).collect();
        if let Some(message) = &received
            && self.sent.as_ref().is_some_and(|sent| !sent.contains(message))
        {
            return Err(unfit(input, "nobody has sent this message"));
        }
        let is_counted =
            |message: &Message| message.is_specified() && electorate.servers.contains(&message.from);
        let received =
            received.map(|message| if is_counted(&message) { message } else { message.without_vote() });
        self.one_leader(end, &second.memory)?;
        let next = self::electorate(end)?;
        let hint = hint(input, effects, received.as_ref(), [&first.memory, &second.memory], durable);
        let (received, is_proposal) = (received.as_slice(), hint.action == "ProposeMany");
        if next != electorate && has_grown(&first.memory, &second.memory) && !is_proposal {
            // The leader reacted to an answer or a receipt, and then went on with a change of the members.
            let messages = [received, &out.opened, &sent];
            self.check_change(input, &hint, [first, middle, second], messages, [&electorate, &next])?;
        } else {
            let counted = if is_proposal { next.clone() } else { electorate };
            self.check(input, &step_of(hint, [&first, &second], [received, &sent]), counted)?;
        }
        self.electorates.insert(node, next);
        self.note_sent(everything);
        Ok(())
    }

    /// Checks a step in which a leader did two things. The commit index in between isn't in the trace, so any is fine that the
    /// specification allows.
    fn check_change(
        &mut self,
        line: &Line,
        hint: &Hint,
        [first, mut middle, last]: [Server; 3],
        [received, opened, sent]: [&[Message]; 3],
        [electorate, next]: [&Electorate; 2],
    ) -> Result<(), RunError> {
        let (log, matched) = (first.memory.log.clone(), last.memory.matched.clone());
        let mut commits: BTreeSet<u64> =
            matched.values().copied().chain([last.memory.commit, log.len()]).collect();
        commits.retain(|commit| (first.memory.commit..=last.memory.commit).contains(commit));
        commits.insert(first.memory.commit);
        let mut known = first.memory.matched.clone();
        known.extend(matched.into_iter().filter(|(id, _)| electorate.servers.contains(id)));
        let mut outcome = Ok(());
        for commit in commits.into_iter().rev() {
            middle.memory =
                Memory { log: log.clone(), commit, matched: known.clone(), ..last.memory.clone() };
            let reaction = step_of(hint.clone(), [&first, &middle], [received, opened]);
            let proposal = Hint { count: 1, ..Hint::new("ProposeMany", line.node) };
            let change = step_of(proposal, [&middle, &last], [opened, sent]);
            outcome = self.check(line, &reaction, electorate.clone());
            outcome = outcome.and_then(|()| self.check(line, &change, next.clone()));
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    fn check(&mut self, line: &Line, step: &Step, electorate: Electorate) -> Result<(), RunError> {
        if step.hint.action == "Campaign" && self.pre_votes.is_none() {
            let role = step.after.servers.get(&step.hint.server).map(|server| server.memory.role.as_str());
            let has_asked = step.after.net.iter().any(|message| message.kind == "PreVote");
            // A server that is alone wins the pre-vote at once.
            self.pre_votes =
                (electorate.servers.len() > 1).then_some(has_asked || role == Some("PreCandidate"));
        }
        let pre_votes = self.pre_votes.unwrap_or(true);
        let checker = match self.checkers.entry((electorate, pre_votes)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let checker = StepChecker::new(self.module, &new.key().0, pre_votes, None)?;
                new.insert(checker)
            }
        };
        self.steps += 1;
        let Some(refusal) = checker.check(&narrowed(step))? else { return Ok(()) };
        Err(RunError::Refused { at: line.at, number: self.steps, refusal: Box::new(refusal) })
    }

    fn note_sent(&mut self, sent: Vec<Message>) {
        let Some(all) = &mut self.sent else { return };
        for message in sent {
            if message.kind == "Append" {
                all.appends.entry((message.from, message.to)).or_default().push(message);
            } else {
                all.others.insert(message);
            }
        }
    }

    /// "At most one leader can be elected in a given term."
    fn one_leader(&mut self, line: &Line, memory: &Memory) -> Result<(), RunError> {
        if memory.role != "Leader" {
            return Ok(());
        }
        let first = *self.leaders.entry(memory.term).or_insert(line.node);
        if first == line.node {
            return Ok(());
        }
        Err(unfit(line, &format!("nodes {first} and {} both lead term {}", line.node, memory.term)))
    }
}

/// Checks every step in the trace of a simulation. Returns the number of steps.
///
/// # Errors
/// When a step is not allowed, or the trace is invalid.
pub fn validate_simulation(module: &Module, lines: impl io::BufRead) -> Result<u64, TraceError> {
    let mut run = Run::new(module, true);
    for group in groups(read(lines)) {
        run.follow(&group?)?;
    }
    Ok(run.steps)
}

/// Simulates a cluster and checks every step. Returns the number of steps.
///
/// # Errors
/// When a step is not allowed, or the trace is invalid.
pub fn simulated(module: &Module, seed: u64, nodes: u64, plant: Option<Fault>) -> Result<u64, TraceError> {
    let trace = SharedBuffer::default();
    simulate_traced(seed, nodes, plant.map(Plant::Core), Box::new(trace.clone()))
        .map_err(TraceError::Write)?;
    validate_simulation(module, trace.take().as_slice())
}

/// Simulates a cluster with this fault and compares its trace with the specification. Returns the reason if a step is not
/// allowed.
///
/// # Errors
/// When the trace or the specification cannot be read.
pub fn rejected(module: &Module, fault: Fault, seed: u64) -> Result<Option<String>, TraceError> {
    match simulated(module, seed, if seed.is_multiple_of(2) { 3 } else { 5 }, Some(fault)) {
        Ok(_) => Ok(None),
        Err(TraceError::Run(error)) if !matches!(error, RunError::Spec(_)) => Ok(Some(error.to_string())),
        Err(error) => Err(error),
    }
}

/// Checks every step in the traces of one cluster's processes, one after another. A process that was killed may have
/// lost the end of its trace, so less is known about what the next one finds on its disk. Returns the number of steps,
/// and how many traces end in the middle of a line.
///
/// # Errors
/// The first step that is not allowed, or what is wrong with a trace.
pub fn validate_processes<R: io::BufRead>(
    module: &Module,
    traces: impl IntoIterator<Item = R>,
) -> Result<(u64, u64), TraceError> {
    let (mut run, mut cut) = (Run::new(module, false), 0);
    for trace in traces {
        for group in groups(read(trace)) {
            match group {
                Ok(group) => run.follow(&group)?,
                Err(error) if error.is_cut() => cut += 1,
                Err(error) => return Err(error.into()),
            }
        }
        // A kill may lose lines even if the file ends with a whole one.
        run.servers.values_mut().for_each(|server| server.tail_lost = true);
    }
    Ok((run.steps, cut))
}

impl SentMessages {
    fn contains(&self, message: &Message) -> bool {
        if message.kind != "Append" {
            return self.others.contains(message);
        }
        let sent = self.appends.get(&(message.from, message.to));
        sent.is_some_and(|sent| sent.iter().rev().any(|whole| message.is_piece_of(whole)))
    }
}

/// What a step does to a server.
struct Moved {
    /// Before the step, after what the disk reported, and after the step.
    states: [Server; 3],
    /// The messages that the specification has, and all messages.
    sent: Sent,
    everything: Vec<Message>,
    /// How many more writes are durable.
    durable: u64,
}

/// Applies a step to a server, which ends with this line and memory.
fn moved(
    server: &mut Incarnation,
    input: &Line,
    effects: &[Line],
    (end, after): (&Line, Memory),
) -> Result<Moved, RunError> {
    server.forget_through(end.state.as_ref().and_then(base).unwrap_or_default());
    let mut first = server.server();
    let through = input.get("through").and_then(Seen::as_number);
    let durable = through.map_or(0, |through| server.receipt(through));
    let mut middle = server.server();
    let out = server.take(input, effects, after)?;
    let everything = out.opened.iter().chain(&out.at_once).cloned().collect();
    let specified = |messages: Vec<Message>| messages.into_iter().filter(Message::is_specified).collect();
    let sent = Sent { opened: specified(out.opened), at_once: specified(out.at_once) };
    middle.seals.drain(..sent.opened.len().min(middle.seals.len()));
    // See `Incarnation::server` about messages that still wait although their write is durable.
    for (after, _) in first.seals.iter_mut().skip(sent.opened.len()) {
        *after = (*after).max(durable + 1);
    }
    if !end.state.as_ref().is_some_and(|state| server.agrees_with(state)) {
        return Err(unfit(end, "the server's view of its disk differs from its writes and receipts"));
    }
    Ok(Moved { states: [first, middle, server.server()], sent, everything, durable })
}

/// The members that a server counts after a line.
fn electorate(line: &Line) -> Result<Electorate, RunError> {
    let known = line.state.as_ref().and_then(|state| Electorate::read(line.node, state));
    known.ok_or_else(|| unfit(line, "the state has no members"))
}

/// What a server holds in memory after a line.
fn memory(line: &Line) -> Result<Memory, RunError> {
    let known = line.state.as_ref().and_then(|state| Memory::read(state, false));
    known.ok_or_else(|| unfit(line, "this is not a state of Raft"))
}

/// The step of a server that receives and sends these messages.
fn step_of(hint: Hint, [before, after]: [&Server; 2], [received, sent]: [&[Message]; 2]) -> Step {
    let state = |server: &Server, knows: &Memory, net: &[Message]| State {
        servers: BTreeMap::from([(hint.server, server.clone())]),
        net: net.to_vec(),
        decided: knows.log.front(knows.commit),
        ..State::default()
    };
    let knows_more = if after.memory.commit > before.memory.commit { after } else { before };
    Step {
        before: state(before, &before.memory, received),
        after: state(after, &knows_more.memory, sent),
        hint,
    }
}

/// Whether a leader has appended something.
fn has_grown(before: &Memory, after: &Memory) -> bool {
    before.role == "Leader" && after.role == "Leader" && after.log.len() > before.log.len()
}

/// Names the action that the step should be. The specification decides whether it is.
fn hint(
    input: &Line,
    effects: &[Line],
    received: Option<&Message>,
    [before, after]: [&Memory; 2],
    durable: u64,
) -> Hint {
    let action = |name| Hint::new(name, input.node);
    let silent = !effects.iter().any(|line| line.event.starts_with("Send") || line.event == "Seal");
    let proposed = after.log.len().saturating_sub(before.log.len());
    match (input.event.as_str(), received) {
        (_, Some(message))
            if message.kind == "Vote" && message.term() > before.term && before == after && silent =>
        {
            Hint::on("Ignore", message)
        }
        (_, Some(message)) => Hint::on("Receive", message),
        ("Snapshot", _) if input.get("stored") == input.get("len") => Hint {
            at: Some(input.get("through").and_then(pair).unwrap_or_default()),
            ..action("StoreSnapshot")
        },
        ("Persisted", _) => Hint { count: durable, ..action("Persist") },
        ("Propose" | "Wake" | "Command", _) if has_grown(before, after) => {
            Hint { count: proposed, ..action("ProposeMany") }
        }
        ("Wake", _) if before.role == "Leader" && after.role != "Leader" => action("Resign"),
        ("Wake" | "Command", _) if silent && *after == Memory { leader: 0, ..before.clone() } => {
            action("Quiet")
        }
        ("Wake" | "Command", _) if before.role != "Leader" && (!silent || before != after) => {
            action("Campaign")
        }
        _ => action("Quiet"),
    }
}
