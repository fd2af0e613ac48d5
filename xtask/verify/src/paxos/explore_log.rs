//! The model of `paxos/spec/Log.tla`, in which real [`MultiPaxos`] nodes take the steps.
//!
//! A running node has much more state than the specification, so their states can't be counted side by side. Here, a state only contains the
//! variables of the specification. Each step starts nodes from these, gives them inputs, and keeps what they store and answer.
//!
//! The nodes compare ballots, elect, choose and merge logs, and count acknowledgements. This module plays the
//! disk, builds the requests, tries each candidate with each set of promises, and drops a step that reports a
//! gap. It sends adopted entries as a leader would, because the specification lets more nodes copy than the
//! code does. `log_cluster` explores whole nodes with unsynced writes and a crash, but its states can't be
//! compared with TLC's.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::error::Error;

use synod_transport::ids::{Ballot, LogIndex, NodeId, Position, Tag, Term};
use synod_transport::log::{Runs, Span};
use synod_transport::machine::{Effects, Input, Machine, Outgoing, Role};
use synod_transport::quorum::{Members, Static};
use synod_transport::replication::{Command, Config, ReplicatedLog};
use synod_transport::store::{Body as Stored, HardState, LogSummary, Receipt, Write};
use synod_transport::time::Instant;

use crate::paxos::Fault;
use crate::paxos::log::{Body, Kind, Message, MultiPaxos};
use crate::paxos::run::count_states;

/// The constants of the specification. There are always three nodes.
#[derive(Clone, Copy, Debug)]
pub struct Constants {
    values: &'static [char],
    ballots: u64,
    length: usize,
}

/// Two leaders, each with a blank entry, and two values to propose as the second entry.
pub const TWO_LEADERS: Constants = Constants { values: &['v', 'w'], ballots: 2, length: 2 };
/// Three leaders, each with a blank entry.
pub const THREE_LEADERS: Constants = Constants { values: &['v'], ballots: 3, length: 1 };

/// Visits all states, perhaps with a fault, and returns their number.
///
/// # Errors
/// The shortest way to lose a decision, or to make a node fail.
pub fn explore(constants: Constants, fault: Option<Fault>) -> Result<u64, String> {
    let ballots = (1..=constants.ballots).map(|round| (round, Sent::default())).collect();
    let initial = State { ballots, ..State::default() };
    let check = |state: &State| state.check().map_err(|error| error.to_string());
    count_states(initial, |state, out| state.steps(constants, out), "no decision is lost", check, fault)
}

const NODES: usize = 3;
const BLANK: char = '-';
/// The specification doesn't say which node owns a ballot. For a node that answers, it is this other one.
const OTHER: NodeId = NodeId::new(9);

/// The round of a ballot, and a value.
type Entry = (u64, char);
type Log = Vec<Entry>;
type Checked<T> = Result<T, Box<dyn Error>>;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct State {
    disks: [Disk; NODES],
    ballots: BTreeMap<u64, Sent>,
    /// Why a node has stopped.
    failed: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Disk {
    promised: u64,
    log: Log,
}

/// The messages of a ballot.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Sent {
    promises: BTreeMap<usize, Log>,
    /// The longest log that the leader has sent. The other ones are its prefixes, one for each entry of this ballot.
    log: Log,
    matched: [u64; NODES],
}

/// An action of the specification, with its node or value.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Step {
    Promise(usize),
    Adopt(usize),
    Lead,
    Propose(char),
    Accept(usize),
    Fail,
}

type Steps = Vec<((u64, Step), State)>;

impl State {
    fn steps(&self, constants: Constants, out: &mut Steps) {
        for (&round, sent) in &self.ballots {
            let steps =
                if sent.log.is_empty() { self.phase_one(round) } else { self.phase_two(round, constants) };
            out.extend(steps.unwrap_or_else(|error| {
                vec![((round, Step::Fail), Self { failed: Some(error.to_string()), ..self.clone() })]
            }));
        }
    }

    /// `Promise`, `Adopt` and `Lead`.
    fn phase_one(&self, round: u64) -> Checked<Steps> {
        let mut steps = Vec::new();
        // The code repeats a promise if it is asked again. The specification promises once.
        let (promised, others): (Vec<_>, _) = (0..NODES).partition(|at| self.disks[*at].promised == round);
        for at in others {
            let mut node = Node::start(at, self.disks[at].clone(), OTHER)?;
            if node.ask(message(Kind::Prepare, round, OTHER, Body::Number(0)), &[], Kind::Promise)?.is_some()
            {
                steps.push(self.after(round, Step::Promise(at), |disks, sent| {
                    sent.promises.insert(at, node.disk.log.clone());
                    disks[at] = node.disk;
                }));
            }
        }
        for log in self.first_logs(round)? {
            for &at in &promised {
                for (disk, _) in self.copies(at, round, &log[..log.len() - 1])? {
                    steps.push(self.after(round, Step::Adopt(at), |disks, _| disks[at] = disk));
                }
            }
            steps.push(self.after(round, Step::Lead, |_, sent| *sent = Sent { log, ..Sent::default() }));
        }
        Ok(steps)
    }

    /// `Propose` and `Accept`.
    fn phase_two(&self, round: u64, constants: Constants) -> Checked<Steps> {
        let mut steps = Vec::new();
        let log = &self.ballots[&round].log;
        for &value in constants.values.iter().filter(|_| log.len() < constants.length) {
            let mut leader = Node::leader_with(0, round, log)?;
            leader.propose(value)?;
            steps.push(self.after(round, Step::Propose(value), |_, sent| sent.log = leader.disk.log));
        }
        for at in 0..NODES {
            for (disk, matched) in self.copies(at, round, log)? {
                steps.push(self.after(round, Step::Accept(at), |disks, sent| {
                    disks[at] = disk;
                    sent.matched[at] = matched.max(sent.matched[at]);
                }));
            }
        }
        Ok(steps)
    }

    fn after(
        &self,
        round: u64,
        step: Step,
        change: impl FnOnce(&mut [Disk], &mut Sent),
    ) -> ((u64, Step), Self) {
        let mut next = self.clone();
        change(&mut next.disks, next.ballots.entry(round).or_default());
        ((round, step), next)
    }

    /// The logs with which a leader can begin: any node that has promised campaigns, and reaches any of the others.
    fn first_logs(&self, round: u64) -> Checked<BTreeSet<Log>> {
        let mut logs = BTreeSet::new();
        let promises = &self.ballots[&round].promises;
        for subset in 1..1 << promises.len() {
            let reached = promises.iter().enumerate().filter(|(bit, _)| subset & (1 << bit) != 0);
            let reached: Vec<_> = reached.map(|(_, (at, log))| (*at, log.as_slice())).collect();
            for (candidate, _) in &reached {
                logs.extend(Node::elect(*candidate, round, &reached)?.map(|leader| leader.disk.log));
            }
        }
        Ok(logs)
    }

    /// Offers a node each entry of a log. For those that it accepts, returns its disk and how much it acknowledges.
    fn copies(&self, at: usize, round: u64, log: &[Entry]) -> Checked<Vec<(Disk, u64)>> {
        let (mut copies, mut after) = (Vec::new(), Position::ZERO);
        for (written, _) in log {
            let span = Span { after, runs: Runs::one(ballot(*written, OTHER).into(), 1) };
            let mut node = Node::start(at, self.disks[at].clone(), OTHER)?;
            let matched =
                node.ask(message(Kind::Accept, round, OTHER, Body::Entries(span)), log, Kind::Accepted)?;
            copies.extend(matched.map(|matched| (node.disk, matched)));
            after = span.last();
        }
        Ok(copies)
    }

    /// `NothingIsLost`, which implies `AtMostOne`.
    fn check(&self) -> Checked<()> {
        if let Some(failure) = &self.failed {
            return Err(failure.as_str().into());
        }
        let end = |log: &Log| (log.last().map(|(round, _)| *round), log.len());
        for (round, sent) in self.ballots.iter().filter(|(_, sent)| !sent.log.is_empty()) {
            let decided = sent.decided(*round)?;
            for Disk { log, .. } in &self.disks {
                let not_newer = self.disks.iter().filter(|other| end(&other.log) <= end(log)).count();
                if not_newer > NODES / 2 && !log.starts_with(decided) {
                    return Err(format!("{decided:?} is decided, but a leader may adopt {log:?}").into());
                }
            }
        }
        Ok(())
    }
}

impl Sent {
    /// What a leader decides after these acknowledgements.
    fn decided(&self, round: u64) -> Checked<&[Entry]> {
        // A leader counts its whole log. For the node that has accepted most, that doesn't change what a majority has.
        let own = (0..NODES).max_by_key(|at| self.matched[*at]).unwrap_or_default();
        let mut leader = Node::leader_with(own, round, &self.log)?;
        for at in (0..NODES).filter(|at| *at != own) {
            let accepted = message(Kind::Accepted, round, id(own), Body::Number(self.matched[at]));
            leader.step(Input::message(id(at), accepted), &[])?;
        }
        Ok(&self.log[..usize::try_from(leader.paxos.commit().get())?])
    }
}

/// A real node with a disk that syncs at once.
struct Node {
    paxos: MultiPaxos,
    disk: Disk,
}

impl Node {
    /// Starts a node. All ballots on its disk belong to `owner`.
    fn start(at: usize, disk: Disk, owner: NodeId) -> Checked<Self> {
        let promised = Term::from(ballot(disk.promised, owner)).get().to_le_bytes();
        let mut stored =
            LogSummary { hard_state: Some(HardState::from_array(promised)), ..LogSummary::default() };
        disk.log.iter().for_each(|(round, _)| stored.push(ballot(*round, owner).into()));
        let config = Config { pre_vote: false, check_quorum: false, max_batch: 1, ..Config::new(id(at)) };
        let members = Static::new(Members::new((0..NODES).map(id))?);
        Ok(Self { paxos: MultiPaxos::new(config, members, &stored)?, disk })
    }

    /// Runs an election among nodes with these logs. Returns the candidate as soon as it leads.
    fn elect(candidate: usize, round: u64, logs: &[(usize, &[Entry])]) -> Checked<Option<Self>> {
        let (owner, mut nodes) = (id(candidate), BTreeMap::new());
        for (at, log) in logs {
            nodes.insert(id(*at), Self::start(*at, Disk { promised: round - 1, log: log.to_vec() }, owner)?);
        }
        let campaign = Input::Command { tag: Tag::ZERO, command: Command::Campaign };
        let mut inputs = VecDeque::from([(owner, campaign, Log::new())]);
        // Far more steps than an election needs.
        for _ in 0..1000 {
            let Some((to, input, payloads)) = inputs.pop_front() else { return Ok(None) };
            let Some(node) = nodes.get_mut(&to) else { continue };
            for sent in node.step(input, &payloads)? {
                inputs.push_back((sent.to, Input::message(to, sent.message), node.disk.log.clone()));
            }
            if node.paxos.role() == Role::Leader {
                return Ok(nodes.remove(&to));
            }
        }
        Err("an election doesn't end".into())
    }

    /// The leader that has sent this log: it is elected again, and repeats its proposals.
    fn leader_with(at: usize, round: u64, log: &[Entry]) -> Checked<Self> {
        let (adopted, own) = log.split_at(log.partition_point(|(written, _)| *written < round));
        let leader = Self::elect(at, round, &[(at, adopted), ((at + 1) % NODES, &[])])?;
        let mut leader = leader.ok_or("a majority doesn't elect a leader")?;
        own.iter().skip(1).try_for_each(|(_, value)| leader.propose(*value))?;
        Ok(leader)
    }

    fn propose(&mut self, value: char) -> Checked<()> {
        self.step(Input::Propose { tag: Tag::ZERO, count: 1, bytes: 0 }, &[(0, value)]).map(drop)
    }

    /// Returns the number in the answer, if there is one of this kind.
    fn ask(&mut self, request: Message, payloads: &[Entry], answer: Kind) -> Checked<Option<u64>> {
        let sent = self.step(Input::message(OTHER, request), payloads)?;
        Ok(sent.iter().find(|it| it.message.kind == answer).map(|it| it.message.number()))
    }

    /// Returns what the node sends. It never sees values, so the disk takes them from `payloads`: the sender's log, or a proposal.
    fn step(
        &mut self,
        input: Input<'_, Message, Command>,
        payloads: &[Entry],
    ) -> Checked<Vec<Outgoing<Message>>> {
        let mut effects = Effects::default();
        self.paxos.step(Instant::ZERO, input, &mut effects)?;
        if let Some(write) = effects.write.take() {
            self.disk.write(&write, payloads)?;
            let receipt = Receipt::attest(write.id);
            self.paxos.step(Instant::ZERO, Input::Persisted(receipt), &mut effects)?;
            effects.send.extend(effects.sealed.into_iter().filter_map(|sealed| sealed.open(&receipt).ok()));
        }
        Ok(effects.send)
    }
}

impl Disk {
    fn write(&mut self, write: &Write, payloads: &[Entry]) -> Checked<()> {
        if let Some(state) = write.hard_state {
            self.promised = Ballot::from(Term::new(u64::from_le_bytes(state.as_bytes().try_into()?))).round();
        }
        if let Some(from) = write.truncate_from {
            self.log.truncate(usize::try_from(from.previous().get())?);
        }
        let Some(append) = write.append else { return Ok(()) };
        for position in append.span.positions() {
            let value = match append.body {
                Stored::Proposed => payloads[0].1,
                Stored::Received => payloads[self.log.len()].1,
                Stored::Blank | Stored::Configuration => BLANK,
            };
            self.log.push((Ballot::from(position.term).round(), value));
        }
        Ok(())
    }
}

fn id(at: usize) -> NodeId {
    NodeId::new(at as u64 + 1)
}

fn ballot(round: u64, owner: NodeId) -> Ballot {
    (0..round).fold(Ballot::ZERO, |ballot, _| ballot.next(owner).expect("a small ballot"))
}

fn message(kind: Kind, round: u64, owner: NodeId, body: Body) -> Message {
    Message { kind, ballot: ballot(round, owner), at: Position::ZERO, decided: LogIndex::ZERO, body }
}
