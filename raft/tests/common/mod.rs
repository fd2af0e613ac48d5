//! A single node whose effects are all visible to the test: messages sent at once, messages that wait for a write, the write
//! itself, and events for the caller.
#![allow(dead_code, unreachable_pub, reason = "also used by xtask/verify, which needs a part of it")]

mod messages;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use synod_membership::configuration::{Change, Configuration, History, Member, Request, StoreId};
use synod_raft::{Ballot, Command, Config, Message, News};
use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term, WriteId};
use synod_transport::machine::{self, Effects, Fatal, Input, Machine, Outgoing, Role};
use synod_transport::quorum::{ConfigurationHistory, Members, Static};
use synod_transport::store::{Body, HardState, LogSummary, Receipt, Sealed, SnapshotMeta, Write};
use synod_transport::time::Instant;

use crate::Raft;
pub use messages::*;

pub type Event<C = Infallible, R = Infallible> = machine::Event<News<C, R>>;

/// The effects of a node whose members can change.
pub type Managed = Out<Configuration, <History as ConfigurationHistory>::Refusal>;
type OutOf<H> = Out<<H as ConfigurationHistory>::Configuration, <H as ConfigurationHistory>::Refusal>;
type MessageOf<H> = Message<<H as ConfigurationHistory>::Configuration>;
type CommandOf<H> = Command<<H as ConfigurationHistory>::Request>;
type NewsOf<H> = News<<H as ConfigurationHistory>::Configuration, <H as ConfigurationHistory>::Refusal>;

/// The result of a scenario. An error says what went wrong.
pub type Verdict = Result<(), Box<dyn Error>>;

/// Returns an error unless `holds` is true.
pub fn require(holds: bool, what: &str) -> Verdict {
    if holds { Ok(()) } else { Err(what.into()) }
}

/// The settings and the disk of a node that is about to start.
#[derive(Clone, Debug)]
pub struct Setup<H = Static> {
    config: Config,
    history: H,
    disk: Disk,
}

/// Node `id` of a cluster of three with an empty disk.
pub fn node(id: u64) -> Setup {
    Setup { config: Config::new(NodeId::new(id)), history: fixed(3), disk: Disk::default() }
}

fn fixed(members: u64) -> Static {
    Static::new(Members::new((1..=members).map(NodeId::new)).unwrap())
}

/// Node `id` of a cluster whose members can change, with an empty disk. If it isn't one of the first members, it waits to be added.
pub fn managed(id: u64, voters: &[u64], learners: &[u64]) -> Setup<History> {
    let first = configuration(voters, learners);
    let history = match first.get(NodeId::new(id)) {
        Some(_) => History::new(Position::ZERO, first),
        None => History::joining(NodeId::new(id), member(id)),
    };
    Setup { config: Config::new(NodeId::new(id)), history, disk: Disk::default() }
}

/// A learner with this id.
pub fn member(id: u64) -> Member {
    Member::learner(StoreId(1000 + id), address(id))
}

fn address(id: u64) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, u16::try_from(7000 + id).unwrap()).into()
}

pub fn configuration(voters: &[u64], learners: &[u64]) -> Configuration {
    let voter = |id: &u64| (NodeId::new(*id), Member::voter(StoreId(1000 + id), address(*id)));
    let learner = |id: &u64| (NodeId::new(*id), member(*id));
    Configuration::new(voters.iter().map(voter).chain(learners.iter().map(learner))).unwrap()
}

pub fn add(id: u64) -> Change {
    Change::AddLearner { id: NodeId::new(id), store: StoreId(1000 + id), address: address(id) }
}

pub fn set_voters(voters: &[u64]) -> Change {
    Change::SetVoters { voters: voters.iter().copied().map(NodeId::new).collect(), leaves_itself: true }
}

impl Setup {
    /// A cluster of nodes 1 to `members`.
    pub fn of(mut self, members: u64) -> Self {
        self.history = fixed(members);
        self
    }
}

impl<H: ConfigurationHistory + Clone> Setup<H> {
    /// Fills the log with entries of these terms. The last one becomes the current term.
    pub fn log(mut self, terms: &[u64]) -> Self {
        self.disk.log = terms.to_vec();
        self.ballot(terms.last().copied().unwrap_or(0), None)
    }

    /// Purges the entries up to this position. [`Setup::log`] sets the entries after it.
    pub fn base(mut self, term: u64, index: u64) -> Self {
        self.disk.base = Position::new(term, index);
        self
    }

    /// Sets the current term and the vote.
    pub fn ballot(mut self, term: u64, vote: Option<u64>) -> Self {
        self.disk.hard = Some(Ballot { term: Term::new(term), vote: vote.map(NodeId::new) }.encode());
        self
    }

    pub fn config(mut self, change: impl FnOnce(&mut Config)) -> Self {
        change(&mut self.config);
        self
    }

    /// Turns off pre-vote and check-quorum, which are in the thesis but not in the paper.
    pub fn plain(self) -> Self {
        self.config(|config| {
            config.pre_vote = false;
            config.check_quorum = false;
        })
    }

    pub fn start(self) -> Node<H> {
        let raft = Raft::new(self.config.clone(), self.history.clone(), &self.disk.summary());
        let mut node = Node {
            raft: raft.unwrap(),
            now: Instant::ZERO,
            disk: self.disk.clone(),
            unsynced: VecDeque::new(),
            setup: self,
            effects: Effects::default(),
            sealed: VecDeque::new(),
        };
        node.wake();
        if let Some(snapshot) = node.disk.snapshot.clone() {
            node.store_snapshot(snapshot);
        }
        node
    }

    /// Starts the node, lets it campaign, and syncs its vote.
    pub fn candidate(self) -> Node<H> {
        let mut node = self.start();
        node.campaign();
        node.persist();
        node
    }

    /// Starts the node, lets it win an election, and syncs its first entry.
    pub fn lead(self) -> Node<H> {
        let mut node = self.start();
        node.elect();
        node.persist();
        node
    }
}

/// The durable contents of a disk: the term of each entry, and the hard state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    base: Position,
    /// The terms of the entries after the base.
    pub log: Vec<u64>,
    hard: Option<HardState>,
    configurations: Vec<(Position, Bytes)>,
    snapshot: Option<SnapshotMeta>,
}

impl Disk {
    pub fn ballot(&self) -> Ballot {
        self.hard.map_or(Ballot::default(), |hard| Ballot::decode(&hard).unwrap())
    }

    fn apply(&mut self, (write, configuration): &(Write, Bytes)) {
        if let Some(from) = write.truncate_from {
            let keep = from.previous().since(self.base.index);
            self.log.truncate(usize::try_from(keep).unwrap());
            self.configurations.retain(|(at, _)| at.index < from);
        }
        if let Some(append) = &write.append {
            let next = self.base.index.plus(self.log.len() as u64).next();
            assert_eq!(append.span.first(), next, "an append leaves a gap");
            self.log.extend(append.span.positions().map(|position| position.term.get()));
            if append.body == Body::Configuration {
                self.configurations.push((append.span.last(), configuration.clone()));
            }
        }
        if let Some(through) = write.purge_through {
            let gone = usize::try_from(through.index.since(self.base.index)).unwrap();
            let holds = gone.checked_sub(1).and_then(|at| self.log.get(at)) == Some(&through.term.get());
            self.log.drain(..if holds { gone } else { self.log.len() });
            self.configurations.retain(|(at, _)| holds && at.index > through.index);
            self.base = through;
        }
        self.hard = write.hard_state.or(self.hard);
    }

    fn summary(&self) -> LogSummary {
        let mut summary = LogSummary { base: self.base, hard_state: self.hard, ..LogSummary::default() };
        self.log.iter().for_each(|term| summary.push(Term::new(*term)));
        summary.configurations = self.configurations.clone();
        summary.with_snapshot(self.snapshot.as_ref())
    }
}

/// The effects of one step.
#[derive(Clone, Debug)]
pub struct Out<C = Infallible, R = Infallible> {
    /// Messages that were sent at once.
    pub send: Vec<(u64, Message<C>)>,
    /// For each message that waits: the write that it waits for.
    pub sealed: Vec<WriteId>,
    /// Messages whose write became durable in this step.
    pub opened: Vec<(u64, Message<C>)>,
    pub write: Option<Write>,
    pub events: Vec<Event<C, R>>,
    /// Whether to store the part of a snapshot that came with the message.
    pub store_chunk: bool,
}

impl<C, R> Default for Out<C, R> {
    fn default() -> Self {
        let (send, opened) = (Vec::new(), Vec::new());
        Self { send, sealed: Vec::new(), opened, write: None, events: Vec::new(), store_chunk: false }
    }
}

impl<C: Clone, R> Out<C, R> {
    /// Whether nothing was sent or written.
    pub fn is_silent(&self) -> bool {
        self.send.is_empty() && self.sealed.is_empty() && self.opened.is_empty() && self.write.is_none()
    }

    /// The messages sent to this peer at once.
    pub fn to(&self, peer: u64) -> Vec<Message<C>> {
        self.send
            .iter()
            .filter(|(to, _)| *to == peer)
            .map(|(_, message)| without_time(message.clone()))
            .collect()
    }

    /// The term and vote that were written.
    pub fn ballot(&self) -> Option<(u64, Option<u64>)> {
        let hard = self.write.as_ref()?.hard_state?;
        let ballot = Ballot::decode(&hard).unwrap();
        Some((ballot.term.get(), ballot.vote.map(NodeId::get)))
    }

    /// The entries that were written, as (term, index).
    pub fn appended(&self) -> Vec<(u64, u64)> {
        let append = self.write.as_ref().and_then(|write| write.append);
        append.map_or(Vec::new(), |append| append.span.positions().map(pair).collect())
    }

    /// The first index that was truncated.
    pub fn truncated(&self) -> Option<u64> {
        self.write.as_ref()?.truncate_from.map(LogIndex::get)
    }

    /// The id of the write.
    pub fn write_id(&self) -> WriteId {
        self.write.as_ref().expect("the step writes").id
    }

    /// The answer to a command.
    pub fn answer(&self) -> Option<&News<C, R>> {
        self.events.iter().find_map(|event| match event {
            Event::News { answers: Some(_), news } => Some(news),
            _ => None,
        })
    }

    pub fn and(&mut self, later: Self) {
        self.send.extend(later.send);
        self.sealed.extend(later.sealed);
        self.opened.extend(later.opened);
        self.events.extend(later.events);
        self.write = later.write.or(self.write);
        self.store_chunk |= later.store_chunk;
    }
}

/// A node, its disk, and the messages that wait for the disk.
#[derive(Clone)]
pub struct Node<H: ConfigurationHistory = Static> {
    pub raft: Raft<H>,
    pub now: Instant,
    /// What survives a crash.
    pub disk: Disk,
    /// Writes that are not durable yet.
    pub unsynced: VecDeque<(Write, Bytes)>,
    setup: Setup<H>,
    effects: Effects<MessageOf<H>, NewsOf<H>>,
    sealed: VecDeque<Sealed<Outgoing<MessageOf<H>>>>,
}

impl<H: ConfigurationHistory + Clone> Node<H> {
    pub fn id(&self) -> u64 {
        self.raft.id().get()
    }

    pub fn role(&self) -> Role {
        self.raft.role()
    }

    pub fn term(&self) -> u64 {
        self.raft.term().get()
    }

    pub fn commit(&self) -> u64 {
        self.raft.commit().get()
    }

    pub fn vote(&self) -> Option<u64> {
        self.raft.ballot().vote.map(NodeId::get)
    }

    pub fn last(&self) -> (u64, u64) {
        pair(self.raft.log().last())
    }

    /// The terms of the entries after the base.
    pub fn log(&self) -> Vec<u64> {
        let first = self.raft.log().base().index.next().get();
        (first..=self.last().1)
            .map(|index| self.raft.log().term_at(LogIndex::new(index)).expect("in the log").get())
            .collect()
    }

    /// The last index that is known to match on each member.
    pub fn matched(&self) -> Vec<u64> {
        self.raft.matched().expect("a leader").iter().map(|index| index.get()).collect()
    }

    pub fn apply_through(&self) -> u64 {
        self.effects.apply_through.get()
    }

    /// The time until the node wants to be woken.
    pub fn wait(&self) -> Duration {
        self.effects.wake_at.since(self.now)
    }

    /// The number of messages that wait for the disk.
    pub fn sealed(&self) -> usize {
        self.sealed.len()
    }

    pub fn try_step(&mut self, input: Input<'_, MessageOf<H>, CommandOf<H>>) -> Result<OutOf<H>, Fatal> {
        self.raft.step(self.now, input, &mut self.effects)?;
        let mut out = Out { write: self.effects.write.take(), ..Out::default() };
        out.send.extend(self.effects.send.drain(..).map(|it| (it.to.get(), it.message)));
        out.sealed.extend(self.effects.sealed.iter().map(Sealed::after));
        out.events.append(&mut self.effects.events);
        out.store_chunk = std::mem::take(&mut self.effects.store_chunk);
        self.unsynced.extend(out.write.map(|write| (write, self.effects.configuration.clone())));
        self.sealed.extend(self.effects.sealed.drain(..));
        Ok(out)
    }

    pub fn step(&mut self, input: Input<'_, MessageOf<H>, CommandOf<H>>) -> OutOf<H> {
        self.try_step(input).expect("a valid step")
    }

    pub fn wake(&mut self) -> OutOf<H> {
        self.step(Input::Wake)
    }

    pub fn advance(&mut self, millis: u64) -> OutOf<H> {
        self.now = self.now.plus(Duration::from_millis(millis));
        self.wake()
    }

    /// Lets time pass until the node wants to be woken, and wakes it.
    pub fn time_out(&mut self) -> OutOf<H> {
        self.now = self.now.max(self.effects.wake_at);
        self.wake()
    }

    pub fn campaign(&mut self) -> OutOf<H> {
        self.step(Input::Command { tag: Tag::ZERO, command: Command::Campaign })
    }

    pub fn try_deliver(&mut self, from: u64, message: MessageOf<H>) -> Result<OutOf<H>, Fatal> {
        self.try_step(Input::message(NodeId::new(from), message))
    }

    pub fn deliver(&mut self, from: u64, message: MessageOf<H>) -> OutOf<H> {
        self.step(Input::message(NodeId::new(from), message))
    }

    pub fn propose(&mut self, tag: u64, count: u32) -> OutOf<H> {
        self.step(Input::Propose { tag: Tag::new(tag), count, bytes: 0 })
    }

    /// The driver has stored a whole snapshot.
    pub fn try_store_snapshot(&mut self, snapshot: SnapshotMeta) -> Result<OutOf<H>, Fatal> {
        self.disk.snapshot = Some(snapshot.clone());
        let stored = snapshot.len;
        self.try_step(Input::Snapshot { snapshot, stored })
    }

    pub fn store_snapshot(&mut self, snapshot: SnapshotMeta) -> OutOf<H> {
        self.try_store_snapshot(snapshot).expect("a valid step")
    }

    /// Takes a snapshot of everything up to this index.
    pub fn snapshot(&mut self, index: u64) -> OutOf<H> {
        let index = LogIndex::new(index);
        let at = Position { term: self.raft.log().term_at(index).expect("in the log"), index };
        let configuration = self.raft.configuration_at(index);
        self.store_snapshot(SnapshotMeta { at, len: 10, configuration, ..SnapshotMeta::default() })
    }

    pub fn transfer(&mut self, to: u64) -> OutOf<H> {
        let command = Command::Transfer(Some(NodeId::new(to)));
        self.step(Input::Command { tag: Tag::new(50), command })
    }

    pub fn read(&mut self, tag: u64) -> OutOf<H> {
        self.step(Input::Read { tag: Tag::new(tag) })
    }

    /// Makes everything written so far durable.
    pub fn try_persist(&mut self) -> Result<OutOf<H>, Fatal> {
        match self.unsynced.back() {
            None => Ok(Out::default()),
            Some((newest, _)) => self.try_persist_through(newest.id),
        }
    }

    pub fn persist(&mut self) -> OutOf<H> {
        self.try_persist().expect("a valid step")
    }

    /// Makes only the oldest write durable.
    pub fn persist_one(&mut self) -> OutOf<H> {
        let oldest = self.unsynced.front().expect("an unsynced write").0.id;
        self.try_persist_through(oldest).expect("a valid step")
    }

    fn try_persist_through(&mut self, through: WriteId) -> Result<OutOf<H>, Fatal> {
        while self.unsynced.front().is_some_and(|(write, _)| write.id <= through) {
            let write = self.unsynced.pop_front().expect("just seen");
            self.disk.apply(&write);
        }
        let receipt = Receipt::attest(through);
        let mut opened = Vec::new();
        while let Some(sealed) = self.sealed.pop_front() {
            match sealed.open(&receipt) {
                Ok(outgoing) => opened.push((outgoing.to.get(), outgoing.message)),
                Err(sealed) => {
                    self.sealed.push_front(sealed);
                    break;
                }
            }
        }
        let mut out = self.try_step(Input::Persisted(receipt))?;
        out.opened = opened;
        Ok(out)
    }

    /// The same node after a crash. Writes that were not durable are lost, and so are the messages that waited for them.
    pub fn crash(&self) -> Self {
        self.crash_with_seed(self.setup.config.seed.wrapping_add(100))
    }

    pub fn crash_with_seed(&self, seed: u64) -> Self {
        let mut setup = self.setup.clone();
        (setup.disk, setup.config.seed) = (self.disk.clone(), seed);
        let mut node = setup.start();
        node.now = self.now;
        node.wake();
        node
    }

    /// Runs an election in which every other node votes for this one. Returns the effects of the step that won. The
    /// leader's first entry is not durable yet.
    pub fn elect(&mut self) -> OutOf<H> {
        let mut out = self.campaign();
        out.and(self.persist());
        let proposed = self.raft.term().next();
        for peer in self.peers() {
            if self.role() == Role::PreCandidate {
                let term = self.raft.term();
                out = self.deliver(peer, Message::PreVoteReply { term, proposed, granted: true });
                out.and(self.persist());
            }
        }
        for peer in self.peers() {
            if self.role() == Role::Candidate {
                out = self.deliver(peer, granted(self.term()));
            }
        }
        assert_eq!(self.role(), Role::Leader);
        out
    }

    /// Delivers a follower's acknowledgement.
    pub fn ack(&mut self, peer: u64, matched: u64) -> OutOf<H> {
        self.deliver(peer, appended(self.term(), matched))
    }

    pub fn acks(&mut self, peers: &[u64], matched: u64) {
        peers.iter().for_each(|peer| drop(self.ack(*peer, matched)));
    }

    pub fn peers(&self) -> Vec<u64> {
        let members = self.raft.history().members().ids().iter().map(|id| id.get());
        members.filter(|peer| *peer != self.id()).collect()
    }
}

impl Node<History> {
    /// Asks for a change, based on the latest configuration.
    pub fn change(&mut self, change: Change) -> Managed {
        let based_on = self.raft.history().latest().0;
        self.step(Input::Command {
            tag: Tag::new(60),
            command: Command::Change(Request { based_on, change }),
        })
    }

    /// The members that vote now.
    pub fn voters(&self) -> Vec<u64> {
        let (_, latest) = self.raft.history().latest();
        latest.iter().map(|(id, _)| id).filter(|id| latest.votes(*id)).map(NodeId::get).collect()
    }
}

/// Delivers messages between two nodes and syncs their disks until nothing is left to do. Returns the number of messages.
pub fn settle(a: &mut Node, b: &mut Node, from_a: Vec<(u64, Message)>) -> usize {
    let mut network: VecDeque<(u64, u64, Message)> =
        from_a.into_iter().map(|(to, message)| (a.id(), to, message)).collect();
    let mut count = 0;
    while let Some((from, to, message)) = network.pop_front() {
        let receiver = if to == a.id() { &mut *a } else { &mut *b };
        if receiver.id() != to {
            continue;
        }
        count += 1;
        assert!(count < 200, "the nodes never stop sending messages");
        let mut out = receiver.deliver(from, message);
        out.and(receiver.persist());
        let sent = out.send.into_iter().chain(out.opened);
        network.extend(sent.map(|(next, message)| (to, next, message)));
    }
    count
}

fn pair(position: Position) -> (u64, u64) {
    (position.term.get(), position.index.get())
}

/// With check-quorum, heartbeats are numbered by the time, which most tests don't care about.
fn without_time<C>(message: Message<C>) -> Message<C> {
    match message {
        Message::Heartbeat { term, commit, round: 1_000_000.. } => {
            Message::Heartbeat { term, commit, round: 0 }
        }
        other => other,
    }
}
