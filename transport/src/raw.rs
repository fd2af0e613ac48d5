//! A protocol for your own event loop, without a network, a clock or a thread.

mod output;

use core::task::{Context, Waker};
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Wake;
use std::thread::{self, Thread};

use bytes::Bytes;

use crate::host::{Host, HostError};
use crate::ids::{LogIndex, NodeId, Tag, Term};
use crate::log::{Entry, EntryKind};
use crate::machine::{Event, Machine, Refusal};
use crate::quorum::{Members, Static};
use crate::replication::{Config, ReplicatedLog};
use crate::store::{CellStore, LogStore, StoreError};
use crate::time::Instant;

pub use output::{OpenError, Output};

/// The longest frame, unless a single command is longer, and the most bytes of commands that are read at once.
const BATCH_BYTES: usize = 1 << 20;

/// One node of Raft, Multi-Paxos, gossip or any other [`Machine`], with its store.
///
/// - **Tell** it what happens: [`tick`](Self::tick), [`receive`](Self::receive), [`propose`](Self::propose), [`read`](Self::read),
///   [`command`](Self::command). Each takes the time since any fixed moment, such as `started.elapsed()`. Read it after the input has arrived.
/// - **Take** what follows, after each input or batch of inputs: call [`next_output`](Self::next_output) until it returns `None`.
/// - **Ask** the protocol: [`machine`](Self::machine).
///
/// A raw node takes no snapshots, so its log grows, and is applied from its beginning after a restart. For snapshots, use `synod-blocking`,
/// `synod-node` or a [`Host`]. After an error, the node has stopped.
#[derive(Debug)]
pub struct RawNode<M: Machine, S> {
    host: Host<M, S>,
    /// The time of the last input. `None` before the first.
    now: Option<Instant>,
    last_tag: u64,
    /// The proposals of this node that are in the log, by their index.
    proposals: BTreeMap<LogIndex, (Term, Tag)>,
    /// The reads that wait until an index is applied.
    reads: Vec<(LogIndex, Tag)>,
    outputs: VecDeque<Output<M::News>>,
    events: Vec<Event<M::News>>,
    entries: Vec<Entry>,
}

impl<M: ReplicatedLog<Static>, S: LogStore> RawNode<M, S> {
    /// Starts or restarts a member of a replicated log, with the default settings. `members` are the ids of all members, including this one.
    ///
    /// # Errors
    /// If the ids are invalid or differ from those of the first start, or the log needs a snapshot.
    pub fn new(id: u64, members: impl IntoIterator<Item = u64>, store: S) -> Result<Self, OpenError> {
        Self::with_config(Config::new(id.into()), members, store)
    }

    /// Like [`new`](Self::new), with other settings, such as a shorter election timeout. Start with
    /// `Config::new(id.into())`, and change its fields.
    ///
    /// # Errors
    /// As for [`new`](Self::new), or if the settings are invalid.
    pub fn with_config(
        config: Config,
        members: impl IntoIterator<Item = u64>,
        store: S,
    ) -> Result<Self, OpenError> {
        let members = Static::new(Members::new(members.into_iter().map(NodeId::new))?);
        Self::with_machine(M::restore(config, members, &store.summary())?, store)
    }
}

impl<M: Machine, S: CellStore> RawNode<M, S> {
    /// Like [`with_machine`](Self::with_machine), for a protocol that stores cells, such as registers.
    pub fn with_cells(machine: M, store: S) -> Self {
        Self::on(Host::with_cells(machine, store, LogIndex::ZERO))
    }
}

impl<M: Machine, S: LogStore> RawNode<M, S> {
    /// Runs a protocol that you have created, from this store if it uses one. Gossip takes a new `MemLogStore`.
    ///
    /// # Errors
    /// [`OpenError::Purged`].
    pub fn with_machine(machine: M, store: S) -> Result<Self, OpenError> {
        match store.summary().base.index {
            LogIndex::ZERO => Ok(Self::on(Host::new(machine, store, LogIndex::ZERO))),
            through => Err(OpenError::Purged { through: through.get() }),
        }
    }

    fn on(host: Host<M, S>) -> Self {
        let (proposals, reads, outputs, events, entries) = Default::default();
        Self { host, now: None, last_tag: 0, proposals, reads, outputs, events, entries }
    }

    /// Lets time pass. Call it regularly, such as every 10 ms, or at [`next_tick`](Self::next_tick).
    ///
    /// # Errors
    /// If the store has failed, or the protocol has found a broken invariant.
    pub fn tick(&mut self, now: Duration) -> Result<(), HostError> {
        let now = self.begin(now)?;
        if now >= self.host.wake_at() { self.host.wake(now) } else { Ok(()) }
    }

    /// When the next tick has an effect, unless another input comes first.
    pub fn next_tick(&self) -> Duration {
        self.now.map_or_default(|_| self.host.wake_at().since(Instant::ZERO))
    }

    /// Takes the frame of an [`Output::Send`] of another node. Your network must authenticate `from`.
    ///
    /// # Errors
    /// As for [`tick`](Self::tick). A bad frame is no error, but an [`Output::Dropped`].
    pub fn receive(&mut self, now: Duration, from: u64, frame: impl Into<Bytes>) -> Result<(), HostError> {
        let now = self.begin(now)?;
        match self.host.receive(now, from.into(), frame.into()) {
            Err(error) if error.is_transient() => self.outputs.push_back(Output::Dropped(error)),
            other => other?,
        }
        let mut chunks = Vec::new();
        self.host.take_received_chunks(&mut chunks);
        if chunks.is_empty() {
            Ok(())
        } else {
            Err(StoreError::Misuse("a raw node can't take the leader's snapshot").into())
        }
    }

    /// Proposes a command on the leader. The returned tag comes back in an [`Output::Apply`] or an [`Output::Refused`].
    ///
    /// # Errors
    /// As for [`tick`](Self::tick).
    pub fn propose(&mut self, now: Duration, command: impl Into<Bytes>) -> Result<Tag, HostError> {
        self.request(now, |host, now, tag| host.propose(now, tag, &mut vec![command.into()]))
    }

    /// Starts a linearizable read on any node. The returned tag comes back in an [`Output::Read`] or an [`Output::Refused`].
    ///
    /// # Errors
    /// As for [`tick`](Self::tick).
    pub fn read(&mut self, now: Duration) -> Result<Tag, HostError> {
        self.request(now, Host::read)
    }

    /// Gives a command that only this protocol has. The returned tag comes back in an [`Output::News`] or an [`Output::Refused`].
    ///
    /// # Errors
    /// As for [`tick`](Self::tick).
    pub fn command(&mut self, now: Duration, command: M::Command) -> Result<Tag, HostError> {
        self.request(now, |host, now, tag| host.command(now, tag, command))
    }

    /// The next thing to do, or `None` if there is nothing before the next input. When only a write is left, this blocks until the store has made
    /// it durable. So a leader's frames leave while its own disk works.
    ///
    /// # Errors
    /// As for [`tick`](Self::tick).
    pub fn next_output(&mut self) -> Result<Option<Output<M::News>>, HostError> {
        if self.outputs.is_empty() {
            self.wait_until(|node| {
                let host = &node.host;
                let is_busy =
                    host.is_syncing() || host.has_outgoing() || host.applied() < host.apply_through();
                !node.outputs.is_empty() || !is_busy
            })?;
        }
        Ok(self.outputs.pop_front())
    }

    /// The protocol, which knows for example its role or the members. With Multi-Paxos, import
    /// [`ReplicatedLog`] to call `role` or `leader`.
    pub fn machine(&self) -> &M {
        self.host.machine()
    }

    fn request(
        &mut self,
        now: Duration,
        ask: impl FnOnce(&mut Host<M, S>, Instant, Tag) -> Result<(), HostError>,
    ) -> Result<Tag, HostError> {
        let now = self.begin(now)?;
        self.last_tag += 1;
        let tag = Tag::new(self.last_tag);
        ask(&mut self.host, now, tag).map(|()| tag)
    }

    /// Prepares the host for an input, and returns its time, which never goes back.
    fn begin(&mut self, now: Duration) -> Result<Instant, HostError> {
        let now = Instant::ZERO.plus(now).max(self.now.unwrap_or(Instant::ZERO));
        if self.now.replace(now).is_none() {
            self.host.wake(now)?;
        }
        if !self.host.has_room() {
            self.wait_until(|node| node.host.has_room())?;
        }
        Ok(now)
    }

    /// Collects outputs until a condition holds, and sleeps while the store works.
    fn wait_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<(), HostError> {
        self.collect(Waker::noop())?;
        if !is_done(self) {
            let waker = Waker::from(Arc::new(Unpark(thread::current())));
            self.collect(&waker)?;
            while !is_done(self) {
                thread::park();
                self.collect(&waker)?;
            }
        }
        Ok(())
    }

    fn collect(&mut self, waker: &Waker) -> Result<(), HostError> {
        let now = self.now.unwrap_or(Instant::ZERO);
        while self.host.poll_durable(now, &mut Context::from_waker(waker))?.is_ready() {}
        self.host.drain_frames(BATCH_BYTES, |to, _, frame| {
            self.outputs.push_back(Output::Send { to: to.get(), frame: frame.join() });
        });
        let mut events = core::mem::take(&mut self.events);
        self.host.take_events(&mut events);
        events.drain(..).for_each(|event| self.on_event(event));
        self.events = events;
        // A batch that has only the protocol's own entries gives no output.
        while self.host.take_committed(BATCH_BYTES, &mut self.entries)? {
            if self.apply() {
                break;
            }
        }
        let applied = self.host.applied();
        self.outputs
            .extend(self.reads.extract_if(.., |read| read.0 <= applied).map(|(_, tag)| Output::Read(tag)));
        self.host.failed().cloned().map_or(Ok(()), Err)
    }

    fn on_event(&mut self, event: Event<M::News>) {
        match event {
            Event::Accepted { tag, term, first, .. } => {
                let replaced = self.proposals.insert(first, (term, tag));
                self.outputs.extend(replaced.map(|(_, tag)| unknown(tag)));
            }
            Event::Refused { tag, reason } => self.outputs.push_back(Output::Refused { tag, reason }),
            Event::ReadReady { tag, index } => self.reads.push((index, tag)),
            Event::Role { term, leader, .. } => {
                // Another leader may keep or replace what wasn't committed.
                let committed = self.host.machine().committed_through();
                let lost = self.proposals.extract_if(committed.next().., |_, _| true);
                self.outputs.extend(lost.map(|(_, (_, tag))| unknown(tag)));
                self.outputs.push_back(Output::Leader { term: term.get(), leader: leader.map(NodeId::get) });
            }
            Event::News { answers, news } => self.outputs.push_back(Output::News { answers, news }),
        }
    }

    /// Turns the committed entries into outputs, and returns whether there are any outputs.
    fn apply(&mut self) -> bool {
        for Entry { position, kind, payload } in self.entries.drain(..) {
            let mut proposal = None;
            match self.proposals.remove(&position.index) {
                Some((term, tag)) if term == position.term => proposal = Some(tag),
                replaced => self.outputs.extend(replaced.map(|(_, tag)| unknown(tag))),
            }
            if kind == EntryKind::Command {
                self.outputs.push_back(Output::Apply {
                    index: position.index.get(),
                    command: payload,
                    proposal,
                });
            }
        }
        !self.outputs.is_empty()
    }
}

fn unknown<N>(tag: Tag) -> Output<N> {
    Output::Refused { tag, reason: Refusal::Unknown }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
