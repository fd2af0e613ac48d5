//! Replicated registers without a log and without a leader (CASPaxos).
//!
//! A replicated log decides on a sequence of commands, and needs a leader for that. If all you want is to change single values safely, you
//! can do without both: each register is decided on its own, and every node can change it. So no election is needed after a crash. If two
//! nodes change the same register at the same time, they disturb each other, and one of them has to try again.
//!
//! To change a register, a node does what a [proposer](crate::single) does, with a small difference: it may change the value that it finds.
//!
//! 1. It prepares a ballot. The promises of a quorum contain the current value.
//! 2. It applies the [`Change`] to this value, and asks all acceptors to accept the result.
//! 3. An acceptor that accepts also promises the node's next ballot. So the next change by the same node needs only one round trip.
//!
//! Reads change no register as long as a quorum has the same value. The members can change while registers are in use: see
//! [`Command::Reconfigure`].
//!
//! [`Registers`] is a [`Machine`]: run it with `synod-node`, and a store that has [cells](synod_traits::store::CellStore), such as
//! `synod-redb`. There can be more registers than fit in memory.
//!
//! See Denis Rystsov, "CASPaxos: Replicated State Machines without logs" (2018).

mod change;
mod explorable;
mod listing;
mod members;
mod message;
mod pace;
mod reconfiguration;
mod retry;
mod round;
mod view;
mod waiting;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use synod_traits::identity::Founders;
use synod_traits::ids::{Ballot, NodeId, Tag, Term, WriteId};
use synod_traits::machine::{Effects, Event, Fatal, Input, Machine, Outgoing, Refusal};
use synod_traits::quorum::{ConfigurationHistory, NodeSet, QuorumSystem as _, Static};
use synod_traits::rng::Rng;
use synod_traits::store::{Cell, HardState, LogSummary, Write};
use synod_traits::time::Instant;

pub use change::{Change, Command, News, Value};
use listing::Scan;
pub use message::{Kind, Message};
use message::{hard_state, load, numbers, save};
use pace::{PING, Pace, Resend, TICK};
use reconfiguration::Reconfiguration;
use round::{Next, Round, Waiting};
use view::{NEXT_VIEW, PREFIX, VIEW, View};

use crate::single::{Acceptor, Proposal};

/// How many registers a node changes or reads at the same time.
const MAX_ROUNDS: usize = 1024;
/// For how many registers a node remembers that it can skip the first phase, or that they were deleted.
const MAX_READY: usize = 4096;
/// The longest value that it remembers for this.
const MAX_READY_VALUE: usize = 4096;
/// No node begins this many rounds at once. A ballot that is further ahead comes from a broken node.
const MAX_ROUNDS_AHEAD: u64 = 1 << 40;

type EffectsOf<H> = Effects<Message, News<<H as ConfigurationHistory>::Configuration>>;

/// A node that stores registers and changes them for its callers.
///
/// It runs one round at a time for each register. Further commands wait, and all waiting reads share one round. A command that has waited
/// for 2 s, or behind 4096 others on this node, is refused as [`Refusal::Busy`]. A command ends as [`News::Unknown`] if no
/// quorum has answered for 2 s (longer for large values), or after 30 s.
///
/// - Prefer a log for atomic changes of several values, for watches, and under contention. With majority
///   quorums, the node that last changed a register can change it again in one round trip.
/// - To change the members, start the nodes with a `History` of `synod-membership`, and send any member
///   [`Command::Reconfigure`]. Writes need both the old and the new members until all registers are copied.
/// - The drivers drop and log the frames of a node that has other founders.
/// - A node that has lost its disk must return with a new id and `History::joining`. This crate can't always
///   tell a wiped node from a first start; the crate `synod` can.
/// - A deletion frees a register once all members have accepted it. If a member is down, the others keep the
///   key until you delete it again or the members change.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Registers<H = Static> {
    id: NodeId,
    view: View<H>,
    /// The version on disk at the start. The node does nothing until it has loaded that view.
    stored_version: u64,
    /// The write that stores the view.
    view_write: WriteId,
    reconfiguration: Option<Reconfiguration<H>>,
    /// The pages of keys that this node is collecting, and for whom.
    scans: BTreeMap<NodeId, Scan>,
    pace: Pace,
    is_disk_full: bool,
    last_write: WriteId,
    durable: WriteId,
    rounds: BTreeMap<Bytes, Round>,
    waiting: Waiting,
    /// Registers that nobody else has changed since this node did: the ballot that a quorum has promised, and the value.
    ready: BTreeMap<Bytes, (Ballot, Value)>,
    /// Deleted registers: the ballot of the deletion, and which nodes have accepted it so far.
    deleted: BTreeMap<Bytes, (Ballot, NodeSet)>,
    /// The ballot that this node has promised for every register that it has forgotten.
    floor: Ballot,
    next_tick: Instant,
    /// How many rounds this node has started. Together with the seed, this distinguishes the answers to a read from those to earlier reads.
    started: u64,
    /// Depends on `starts` as it was stored.
    seed: u64,
    /// How many starts of this node have written or sent a read.
    starts: u64,
    /// The write that counts this start.
    start_write: Option<WriteId>,
    /// Stored, so that a restart with another list is noticed.
    founders: Founders,
    /// Whether frames name the founders. Release 7 can't read those, so only a node that this version has started first does.
    names_founders: bool,
}

impl<H: ConfigurationHistory + Clone + Eq> Registers<H> {
    /// Creates a node. `members` are those that the cluster was founded with: [`Static`] ones, or a `History` of `synod-membership` if they can
    /// change. A node that is added later starts with `History::joining`. `seed` determines how long rivals wait for each other, so give each node
    /// its own. Any seed is safe, also the same one after a restart. `stored` is what the node's store contains.
    ///
    /// Returns `None` if the node isn't one of `members`, if an id is above 65535, or if the store was written with other founders
    /// or quorums and the members haven't changed since.
    pub fn new(id: NodeId, members: H, seed: u64, stored: &LogSummary) -> Option<Self> {
        members.members().slot(id)?;
        let is_founder = !members.quorum().voters().is_empty();
        let state @ [floor, stored_version, starts, founders, names_founders] =
            numbers(&stored.hard_state.unwrap_or_default());
        let (founders, given) = (Founders::from_number(founders), Founders::of(&members));
        // Any later version of the members is stored, and replaces the caller's list.
        if stored_version <= 1 && founders.contradict(given) {
            return None;
        }
        Some(Self {
            id,
            view: View::new(is_founder.into(), id, members, None)?,
            stored_version,
            view_write: WriteId::ZERO,
            reconfiguration: None,
            scans: BTreeMap::new(),
            pace: Pace::default(),
            is_disk_full: false,
            last_write: WriteId::ZERO,
            durable: WriteId::ZERO,
            rounds: BTreeMap::new(),
            waiting: Waiting::default(),
            ready: BTreeMap::new(),
            deleted: BTreeMap::new(),
            floor: Term::new(floor).into(),
            next_tick: Instant::MAX,
            started: 0,
            seed: Rng::new(seed).fork(starts).next_u64(),
            starts,
            start_write: None,
            founders: founders.or(given),
            names_founders: names_founders == 1 || state == [0; 5],
        })
    }

    /// Declares that no earlier start of this node had the same seed, for example because it is random. Call it before the first step.
    ///
    /// Without this, the first read after a start waits until the node has stored a counter, so that no late answer to an earlier start
    /// completes it. A node that starts with a full disk then can't read for its own callers. With this, it doesn't compare its founders with its peers'.
    pub fn trust_seed(&mut self) {
        self.start_write = Some(WriteId::ZERO);
        // Such a node of release 7 has left no hard state, so it looks new.
        self.names_founders &= self.starts > 0;
    }

    /// Tells the node whether its store is waiting for space. As long as it is, the node takes part in reads only, so no writes pile up.
    /// Commands that need a write end as [`News::Unknown`].
    pub fn set_disk_full(&mut self, is_full: bool) {
        self.is_disk_full = is_full;
        if is_full {
            // So a change ends before any other node has heard of it.
            self.ready.clear();
        }
    }

    fn is_member(&self) -> bool {
        self.view.version > 0 && self.view.members.slot(self.id).is_some()
    }

    fn on_command(
        &mut self,
        now: Instant,
        tag: Tag,
        command: Command<H::Configuration>,
        out: &mut EffectsOf<H>,
    ) {
        match command {
            _ if !self.is_member() => {
                // Either side may have missed the end of a change.
                self.view.members.ids().iter().for_each(|id| self.send_view(*id, out));
                out.report(Some(tag), News::NotMember);
            }
            Command::Register(key, change) => {
                self.submit(now, tag, [PREFIX, &key].concat().into(), change, out);
            }
            Command::Members => match self.view.news() {
                Some(news) => out.report(Some(tag), news),
                None => out.events.push(Event::Refused { tag, reason: Refusal::Unsupported }),
            },
            Command::Reconfigure { based_on, goal } if based_on == self.view.version => {
                self.reconfigure(now, tag, self.view.interpret(goal), out);
            }
            Command::Reconfigure { .. } => out.report(Some(tag), News::Unknown),
        }
        self.next_tick = self.next_tick.min(now.plus(TICK));
    }

    fn on_message(
        &mut self,
        now: Instant,
        from: NodeId,
        message: Message,
        cell: &Cell,
        out: &mut EffectsOf<H>,
    ) {
        if matches!(message.kind, Kind::Seen | Kind::Promise | Kind::Accepted | Kind::Rejected | Kind::Listed)
        {
            self.pace.on_answer(now, from, &message);
        }
        match message.kind {
            Kind::View if message.version > self.view.version => {
                self.install(now, message.version, message.value.unwrap_or_default(), out);
            }
            _ if message.version != self.view.version => self.send_view(from, out),
            Kind::List => self.on_list(from, message, cell, out),
            Kind::Listed => self.on_listed(now, from, message, out),
            _ if self.view.members.slot(from).is_none() || message.key == VIEW => {}
            // An answer to a ping would make others wait for votes.
            Kind::Look if self.is_disk_full && message.key == PING => {}
            Kind::Prepare | Kind::Accept | Kind::Forget if self.is_disk_full => {}
            Kind::Look | Kind::Prepare | Kind::Accept | Kind::Forget => self.answer(from, message, cell, out),
            _ => {
                self.on_answer(now, from, &message, out);
                self.start_waiting(now, &message.key, out);
            }
        }
    }

    /// Answers another node, or this one.
    fn answer(&mut self, from: NodeId, asked: Message, cell: &Cell, out: &mut EffectsOf<H>) {
        let (mut acceptor, accepted_in) = load(cell, self.floor);
        let before = acceptor.last_write();
        let is_own = from == self.id && asked.ballot == Ballot::ZERO;
        let highest = asked.ballot.max(asked.accepted).round();
        let is_possible = (is_own || asked.ballot.node() == from)
            && highest <= acceptor.promised().round().saturating_add(MAX_ROUNDS_AHEAD);
        // In a `Look`, the ballot only identifies the question.
        if !is_possible && asked.kind != Kind::Look {
            return;
        }
        if asked.kind == Kind::Forget {
            return self.forget(asked, &acceptor, out);
        }
        let answer = match asked.kind {
            Kind::Look => Ok(None),
            Kind::Prepare if is_own => {
                let Some(promise) = acceptor.promise_next(from, asked.accepted) else { return };
                Ok(Some(promise))
            }
            Kind::Prepare => acceptor.promise(asked.ballot).map(Some),
            // A repeated request. The acceptor has promised a higher ballot since, but that was part of the answer.
            _ if acceptor.accepted().is_some_and(|it| it.ballot == asked.ballot) => Ok(None),
            _ => {
                let proposal = Proposal { ballot: asked.ballot, value: asked.value.clone() };
                acceptor.vote(proposal).and_then(|()| acceptor.promise(asked.accepted)).map(|_| None)
            }
        };
        let (kind, ballot) = match (&answer, asked.kind) {
            (Err(_), _) => (Kind::Rejected, asked.ballot),
            (Ok(Some(promise)), _) => (Kind::Promise, promise.ballot),
            (Ok(None), Kind::Look) => (Kind::Seen, asked.ballot),
            (Ok(None), _) => (Kind::Accepted, asked.ballot),
        };
        let current = acceptor.accepted();
        let accepted = match answer {
            Err(rejected) => rejected.promised,
            Ok(_) => current.map_or(Ballot::ZERO, |current| current.ballot),
        };
        let value = if kind == Kind::Accepted { None } else { current.and_then(|it| it.value.clone()) };
        let accepted_in = if kind == Kind::Accepted { asked.version } else { accepted_in };
        let reply = Message { kind, key: asked.key.clone(), ballot, accepted, accepted_in, value, ..asked };
        if acceptor.last_write() == before {
            // The host still waits until the cell is durable.
            return self.reply(from, reply, out);
        }
        self.ready.remove(&asked.key);
        let write = self.write(save(asked.key, &acceptor, accepted_in, cell), out);
        out.send_after(write, from, reply);
    }

    /// Adds a cell to a page of keys. Only messages come with a cell, so the node asks itself for the next one until the page is complete.
    fn on_list(&mut self, from: NodeId, request: Message, cell: &Cell, out: &mut EffectsOf<H>) {
        let (asker, mut scan) = match Scan::continued_for(&request).filter(|_| from == self.id) {
            Some(asker) => match self.scans.entry(asker) {
                Entry::Occupied(scan) if scan.get().is_at(&request.key) => (asker, scan.remove()),
                _ => return,
            },
            None => (from, Scan::new(request)),
        };
        if let Some(answer) = scan.visit(cell) {
            return self.reply(asker, answer, out);
        }
        out.send(self.id, scan.continuation(asker));
        self.scans.insert(asker, scan);
    }

    /// Every answer promises to ignore earlier versions, so the view must be durable first.
    fn reply(&self, to: NodeId, message: Message, out: &mut EffectsOf<H>) {
        if self.view_write > self.durable {
            out.send_after(self.view_write, to, message);
        } else {
            out.send(to, message);
        }
    }

    fn write(&mut self, cell: Cell, out: &mut EffectsOf<H>) -> WriteId {
        self.last_write = self.last_write.next();
        // Count this start with its first write, so that reads still work if the disk fills later.
        let is_first = self.start_write.is_none();
        if is_first {
            (self.starts, self.start_write) = (self.starts.wrapping_add(1), Some(self.last_write));
        }
        let has_state = is_first
            || self.last_write == WriteId::new(1)
            || out.write.as_ref().is_some_and(|write| write.hard_state.is_some());
        let hard_state = (has_state || cell.is_empty() || cell.key == VIEW).then(|| self.hard_state());
        out.write = Some(Write { hard_state, ..Write::new(self.last_write) });
        out.cells.push(cell);
        self.last_write
    }

    fn hard_state(&self) -> HardState {
        let (floor, founders) = (Term::from(self.floor).get(), self.founders.to_number());
        hard_state([floor, self.view.version, self.starts, founders, self.names_founders.into()])
    }

    /// Holds back the reads of this step until this start is counted on disk. So the next start numbers its reads differently, even with the
    /// same seed (`spec/Questions.tla`).
    fn hold_reads(&mut self, out: &mut EffectsOf<H>) {
        let is_read = |it: &Outgoing<Message>| it.message.kind == Kind::Look && it.message.key != PING;
        if self.start_write.is_some_and(|write| write <= self.durable) || !out.send.iter().any(is_read) {
            return;
        }
        if self.is_disk_full {
            // They would pile up behind that write.
            return out.send.retain(|it| !is_read(it));
        }
        if self.start_write.is_none() {
            self.starts = self.starts.wrapping_add(1);
            let state = self.hard_state();
            let write = out.write.get_or_insert_with(|| {
                self.last_write = self.last_write.next();
                Write::new(self.last_write)
            });
            (write.hard_state, self.start_write) = (Some(state), Some(write.id));
        }
        let (reads, others): (Vec<_>, _) = out.send.drain(..).partition(is_read);
        out.send = others;
        reads.into_iter().for_each(|read| out.send_after(self.last_write, read.to, read.message));
    }

    /// Frees the space of a register that no node has a value for. The promise stays: otherwise, a message that is still on its way could bring back an
    /// old value.
    fn forget(&mut self, asked: Message, acceptor: &Acceptor<Value>, out: &mut EffectsOf<H>) {
        if acceptor.accepted() == Some(&Proposal { ballot: asked.ballot, value: None }) {
            self.floor = self.floor.max(acceptor.promised());
            // The floor may be above the next ballot now.
            self.ready.remove(&asked.key);
            self.write(Cell::empty(asked.key), out);
        }
    }

    /// A node may have accepted a deletion. Once all nodes have, they can forget the register.
    fn on_deleted(&mut self, slot: usize, answer: &Message, out: &mut EffectsOf<H>) {
        let Some((ballot, votes)) = self.deleted.get_mut(&answer.key) else { return };
        if answer.kind == Kind::Accepted && answer.ballot == *ballot {
            votes.insert(slot);
            if votes.len() == self.view.members.len() {
                let forget = Message { kind: Kind::Forget, value: None, ..answer.clone() };
                self.deleted.remove(&answer.key);
                self.view.members.ids().iter().for_each(|peer| out.send(*peer, forget.clone()));
            }
        }
    }

    /// Starts a round for a caller and the `readers` that share it, or without a `tag` one that copies the register.
    fn start(
        &mut self,
        now: Instant,
        tag: Option<Tag>,
        readers: Vec<Tag>,
        key: Bytes,
        change: Change,
        out: &mut EffectsOf<H>,
    ) {
        if (tag.is_none() && self.rounds.contains_key(&key)) || self.rounds.len() >= MAX_ROUNDS {
            out.events.extend(
                tag.into_iter().chain(readers).map(|tag| Event::Refused { tag, reason: Refusal::Busy }),
            );
            return;
        }
        let is_read = change == Change::Read;
        self.started += 1;
        let mut round = Round::new(tag, change, now, self.seed.wrapping_add(self.started));
        round.readers = readers;
        if !is_read && let Some((ballot, value)) = self.ready.remove(&key) {
            round.propose(ballot, &value);
        }
        self.send(now, &key, &mut round, out);
        self.rounds.insert(key, round);
    }

    /// Sends a new request of a round.
    fn send(&mut self, now: Instant, key: &Bytes, round: &mut Round, out: &mut EffectsOf<H>) {
        let (message, own) =
            (round.request(self.id, self.view.version, key), self.view.members.slot(self.id));
        // With a full disk, this node misses changes. Its outdated value would make a read write.
        let excused = own.filter(|own| {
            self.is_disk_full
                && self.view.works_without(key, self.pace.suspects(now, &self.view.members).with(*own))
        });
        round.resend = Resend::new(now);
        for (slot, peer) in self.view.members.ids().iter().enumerate() {
            if round.awaits(slot, own) && Some(slot) != excused {
                self.pace.on_request(now, *peer);
                out.send(*peer, message.clone());
            }
        }
    }

    fn on_answer(&mut self, now: Instant, from: NodeId, answer: &Message, out: &mut EffectsOf<H>) {
        let [Some(slot), Some(own)] = [from, self.id].map(|id| self.view.members.slot(id)) else { return };
        self.on_deleted(slot, answer, out);
        let Some(mut round) = self.rounds.remove(&answer.key) else { return };
        match round.on_answer(slot, own, answer, &self.view) {
            Next::Wait => {}
            Next::Ask => self.send(now, &answer.key, &mut round, out),
            Next::Done { value: Some(view), .. } if answer.key == NEXT_VIEW => {
                return self.install(now, self.view.version.saturating_add(1), view, out);
            }
            Next::Done { value, changed, ready, deleted } => {
                if self.ready.len() >= MAX_READY {
                    // Dropping the next key, or all, would miss every time if the keys are written in turn.
                    let before = self.ready.range(..answer.key.clone()).next_back();
                    let dropped = before.or(self.ready.last_key_value()).map(|(key, _)| key.clone());
                    dropped.and_then(|key| self.ready.remove(&key));
                }
                if self.deleted.len() >= MAX_READY {
                    self.deleted.clear();
                }
                let is_deletion = deleted.is_some();
                self.deleted.extend(deleted.map(|deleted| (answer.key.clone(), deleted)));
                // In a small cluster, this was the last answer.
                self.on_deleted(slot, answer, out);
                let is_forgotten = is_deletion && !self.deleted.contains_key(&answer.key);
                let is_short = value.as_ref().is_none_or(|value| value.len() <= MAX_READY_VALUE);
                if let Some(ballot) = ready.filter(|_| is_short && !is_forgotten) {
                    self.ready.insert(answer.key.clone(), (ballot, value.clone()));
                }
                round.report(&News::Done { value, changed }, out);
                return self.on_copied(now, &answer.key, out);
            }
        }
        if self.survives_rivals(now, &answer.key, &mut round, out) {
            self.rounds.insert(answer.key.clone(), round);
        }
    }
}

impl<H: ConfigurationHistory + Clone + Eq> Machine for Registers<H> {
    type Message = Message;
    type Command = Command<H::Configuration>;
    type News = News<H::Configuration>;
    const CELLS: bool = true;

    fn id(&self) -> NodeId {
        self.id
    }

    /// Once the members have changed, a node may have been started with any list.
    fn founders(&self) -> Option<u64> {
        Some(if self.names_founders && self.stored_version <= 1 { self.founders.to_number() } else { 0 })
    }

    fn step(
        &mut self,
        now: Instant,
        input: Input<'_, Message, Self::Command>,
        out: &mut EffectsOf<H>,
    ) -> Result<(), Fatal> {
        let is_loading = self.view.version < self.stored_version;
        match input {
            // Only messages come with a cell.
            Input::Wake if is_loading => self.send_view(self.id, out),
            Input::Message { cell: Some(cell), .. } if is_loading && cell.key == VIEW => {
                let stored = self.view.decode(self.stored_version, cell.body.clone());
                self.view = stored.ok_or(Fatal("the stored members can be read"))?;
                self.view.news().into_iter().for_each(|news| out.report(None, news));
            }
            _ if is_loading => return Err(Fatal("a node is woken before any other input")),
            Input::Command { tag, command } => self.on_command(now, tag, command, out),
            Input::Message { from, message, cell: Some(cell), .. } => {
                self.on_message(now, from, message, cell, out);
            }
            Input::Persisted(receipt) => {
                if self.durable < self.view_write && self.view_write <= receipt.through() {
                    self.view.news().into_iter().for_each(|news| out.report(None, news));
                }
                self.durable = receipt.through();
                self.pace.on_durable(now, self.durable);
            }
            Input::Propose { tag, .. } | Input::Read { tag } => {
                out.events.push(Event::Refused { tag, reason: Refusal::Unsupported });
            }
            _ => {}
        }
        if now >= self.next_tick {
            self.on_tick(now, out);
        }
        self.hold_reads(out);
        if self.last_write > self.durable {
            self.pace.on_write(now, self.last_write);
        }
        out.wake_at = self.next_tick;
        Ok(())
    }
}
