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
use super::error::{RunError, TraceError, unfit};
use super::incarnation::{Incarnation, Sent};
use super::message::{Message, pair};
use super::spec::{Constants, Module, StepChecker};
use super::state::{Hint, Image, Memory, Server, State, Step, base};
use super::window::narrowed;
use crate::raft::fault::Fault;
use crate::raft::setup::Plant;
use crate::raft::simulation::simulate_traced;

/// Follows one run: the trace of a simulation, or the traces of one process after another.
#[derive(Debug)]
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
        let state = line.state.as_ref().and_then(|state| Memory::read(state, false));
        let Some(found) = state else { return Err(unfit(line, "this is not a state of Raft")) };
        let electorate = electorate(line)?;
        self.electorates.insert(node, electorate.clone());
        let (image, server) = (found.image(), Incarnation::start(found.image()));
        let base = line.state.as_ref().and_then(base).unwrap_or_default();
        if (Memory { commit: base.1, ..server.memory.clone() }) != found {
            return Err(unfit(line, "the server starts with more than its disk holds"));
        }
        let mut started = server.clone();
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
        let (before, after) =
            (state(before.server(), 0), state(Incarnation::start(left.clone()).server(), 1));
        self.check(line, &Step { hint: Hint::Crash { server: node, count }, before, after }, &[], electorate)
    }

    fn step(&mut self, input: &Line, effects: &[Line], end: &Line) -> Result<(), RunError> {
        let node = input.node;
        let (Some(server), Some(electorate)) =
            (self.servers.get_mut(&node), self.electorates.get(&node).cloned())
        else {
            return Err(unfit(input, "the server has not started"));
        };
        if end.event == "Failed" {
            // A disk error just ends the incarnation. A broken invariant is a bug.
            let error = end.get("error").and_then(Seen::as_text).unwrap_or("nothing");
            return if error.starts_with("invariant broken") { Err(unfit(end, error)) } else { Ok(()) };
        }
        let Some(after) = end.state.as_ref().and_then(|state| Memory::read(state, false)) else {
            return Err(unfit(end, "this is not a state of Raft"));
        };
        let received = match input.event.starts_with("Receive") {
            true => {
                Some(Message::of_line(input).ok_or_else(|| unfit(input, "this is not a message of Raft"))?)
            }
            false => None,
        };
        let Moved { states: [first, middle, second], sent: out, everything, durable } =
            moved(server, input, effects, (end, after))?;
        let sent: Vec<Message> = out.opened.iter().cloned().chain(out.at_once).collect();
        if let Some(message) = &received {
            if self.sent.as_ref().is_some_and(|sent| !sent.contains(message)) {
                return Err(unfit(input, "nobody has sent this message"));
            }
        }
        let is_counted =
            |message: &Message| message.is_specified() && electorate.servers.contains(&message.from);
        let received =
            received.map(|message| if is_counted(&message) { message } else { message.without_vote() });
        self.one_leader(end, &second.memory)?;
        let named: Vec<&Message> = received.iter().chain(&sent).collect();
        let next = self::electorate(end)?;
        let received_net: Vec<Message> = received.iter().cloned().collect();
        let hint = hint(input, effects, received.as_ref(), [&first.memory, &second.memory], durable);
        if next != electorate
            && has_grown(&first.memory, &second.memory)
            && !matches!(hint, Hint::ProposeMany { .. })
        {
            // The leader reacted to an answer or a receipt, and then went on with a change of the members.
            let change = Hint::ProposeMany { server: node, count: 1 };
            self.check_change(
                input,
                [hint, change],
                [first, middle, second],
                [received_net, out.opened, sent.clone()],
                [electorate, next.clone()],
            )?;
        } else {
            let counted = if matches!(hint, Hint::ProposeMany { .. }) { next.clone() } else { electorate };
            let step = Step {
                hint,
                before: state(node, &first, &first.memory, received_net),
                after: state(node, &second, newer(&first.memory, &second.memory), sent.clone()),
            };
            self.check(input, &step, &named, counted)?;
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
        [first_hint, second_hint]: [Hint; 2],
        [first, mut middle, last]: [Server; 3],
        [received, opened, sent]: [Vec<Message>; 3],
        [electorate, next]: [Electorate; 2],
    ) -> Result<(), RunError> {
        let node = line.node;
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
            let steps = [
                (first_hint.clone(), [&first, &middle], [&received, &opened], &electorate),
                (second_hint.clone(), [&middle, &last], [&opened, &sent], &next),
            ];
            outcome = steps.into_iter().try_for_each(|(hint, [before, after], [arrived, left], counted)| {
                let named: Vec<&Message> = arrived.iter().chain(left).collect();
                let step = Step {
                    hint,
                    before: state(node, before, &before.memory, arrived.clone()),
                    after: state(node, after, newer(&before.memory, &after.memory), left.clone()),
                };
                self.check(line, &step, &named, counted.clone())
            });
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    fn check(
        &mut self,
        line: &Line,
        step: &Step,
        named: &[&Message],
        electorate: Electorate,
    ) -> Result<(), RunError> {
        if let (Hint::Campaign { server }, None) = (&step.hint, self.pre_votes) {
            let role = step.after.servers.get(server).map(|server| server.memory.role.as_str());
            let has_asked = named.iter().any(|message| message.kind == "PreVote");
            // A server that is alone wins the pre-vote at once.
            self.pre_votes =
                (electorate.servers.len() > 1).then_some(has_asked || role == Some("PreCandidate"));
        }
        let pre_votes = self.pre_votes.unwrap_or(true);
        let checker = match self.checkers.entry((electorate, pre_votes)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let constants = Constants { electorate: new.key().0.clone(), pre_votes, exact: None };
                new.insert(self.module.with(&constants)?)
            }
        };
        self.steps += 1;
        match checker.check(&narrowed(step, named))? {
            None => Ok(()),
            Some(refusal) => {
                Err(RunError::Refused { at: line.at, number: self.steps, refusal: Box::new(refusal) })
            }
        }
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

fn state(node: u64, server: &Server, knows: &Memory, net: Vec<Message>) -> State {
    State {
        servers: BTreeMap::from([(node, server.clone())]),
        net,
        decided: knows.log.front(knows.commit),
        ..State::default()
    }
}

/// The one that knows more committed entries.
fn newer<'a>(before: &'a Memory, after: &'a Memory) -> &'a Memory {
    if after.commit > before.commit { after } else { before }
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
    let server = input.node;
    let silent = !effects.iter().any(|line| line.event.starts_with("Send") || line.event == "Seal");
    let proposed = after.log.len().saturating_sub(before.log.len());
    match (input.event.as_str(), received) {
        (_, Some(message))
            if message.kind == "Vote" && message.term() > before.term && before == after && silent =>
        {
            Hint::Ignore { message: message.clone() }
        }
        (_, Some(message)) => Hint::Receive { message: message.clone() },
        ("Snapshot", _) if input.get("stored") == input.get("len") => {
            Hint::StoreSnapshot { server, at: input.get("through").and_then(pair).unwrap_or_default() }
        }
        ("Persisted", _) => Hint::Persist { server, count: durable },
        ("Propose" | "Wake" | "Command", _) if has_grown(before, after) => {
            Hint::ProposeMany { server, count: proposed }
        }
        ("Wake", _) if before.role == "Leader" && after.role != "Leader" => Hint::Resign { server },
        ("Wake" | "Command", _) if silent && *after == Memory { leader: 0, ..before.clone() } => {
            Hint::Quiet { server }
        }
        ("Wake" | "Command", _) if before.role != "Leader" && (!silent || before != after) => {
            Hint::Campaign { server }
        }
        _ => Hint::Quiet { server },
    }
}
