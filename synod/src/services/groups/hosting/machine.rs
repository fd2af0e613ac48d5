//! The protocol of one replica: it sleeps while it is idle, shows its state to the node, and takes [`Goal`]s as its commands.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use synod_membership::configuration::{ChangeError, Configuration, History, Request};
use synod_mux::Quiescent;
use synod_transport::ids::{LogIndex, NodeId, Position, Tag};
use synod_transport::machine::{Effects, Event, Fatal, Input, Machine, Message as _, Refusal};
use synod_transport::quorum::{ConfigurationHistory as _, NodeSet};
use synod_transport::replication::{Command, News, ReplicatedLog};
use synod_transport::time::Instant;

use crate::replica::connected::successor;
use crate::replica::upkeep::compaction::Stored;
use crate::services::groups::catalog::Key;
use crate::services::groups::steps::{self, Goal, Step};
use crate::services::redundancy::inventory::{LocalInventory, Membership};

/// The answer to a goal. [`News::Members`] says that no step is left, and has a committed configuration.
pub(super) type Answer = News<Configuration, ChangeError>;

/// What a node knows about a replica without asking it.
#[derive(Default)]
pub(super) struct Shown {
    /// The member that leads, or zero.
    pub(super) leader: AtomicU64,
    pub(super) is_asleep: AtomicBool,
    /// Set by every step of this replica, and cleared by the node.
    pub(super) has_worked: AtomicBool,
}

pub(super) struct Steered<L: Machine> {
    pub(super) inner: Quiescent<L, History>,
    pub(super) shown: Arc<Shown>,
    /// Set by every step of any replica, and cleared by the node.
    pub(super) any_step: Arc<AtomicBool>,
    /// Set by every durable write of any replica.
    pub(super) any_write: Arc<AtomicBool>,
    pub(super) stored: Arc<Stored>,
    pub(super) reporter: Reporter,
}

/// Keeps a replica's entry in the node's inventory up to date.
pub(super) struct Reporter {
    key: Key,
    inventory: Arc<LocalInventory>,
    /// The latest configuration, whether it is committed, and the progress.
    reported: Option<(Position, bool, u64)>,
    /// The furthest offset in any snapshot that has arrived.
    received: u64,
}

impl Reporter {
    pub(super) fn new(key: Key, inventory: Arc<LocalInventory>) -> Self {
        Self { key, inventory, reported: None, received: 0 }
    }

    fn report(&mut self, history: &History, commit: LogIndex) {
        let (at, latest) = history.latest();
        let is_learner = !latest.votes(steps::id(self.key.member()));
        let progress = if is_learner { self.received.saturating_add(commit.get()) } else { 0 };
        let (is_committed, index) = (at.index <= commit, at.index.get());
        if self.reported.replace((at, is_committed, progress)) == self.reported {
            return;
        }
        let previous = history.at(LogIndex::new(index.saturating_sub(1))).filter(|_| !is_committed);
        let sets = |of: &Configuration| {
            let member = |slot| u16::try_from(of.ids().id(slot)?.get()).ok();
            [of.incoming(), of.outgoing()].map(|set| Vec::from_iter(set.slots().filter_map(member)))
        };
        let all = previous.map(|(_, it)| it).into_iter().chain([latest]).flat_map(sets);
        let voters = all.filter(|set| !set.is_empty()).collect();
        self.inventory.update(self.key, Membership { index, voters, progress });
    }
}

impl<L: ReplicatedLog<History>> Steered<L> {
    /// The next command towards a goal, or else the answer.
    fn reconfigure(&self, tag: Tag, goal: &Goal) -> Result<Command<Request>, Event<Answer>> {
        let protocol = self.inner.protocol();
        let refused = |reason| Event::Refused { tag, reason };
        let mut now =
            protocol.situation().ok_or(refused(Refusal::NotLeader { leader: protocol.leader() }))?;
        let (at, members) = protocol.history().latest();
        if at.index > protocol.commit() || members.is_joint() {
            return Err(refused(Refusal::Busy));
        }
        if self.inner.is_asleep() {
            // A sleeping leader has contacted no member lately, so count all as live. The goal never names a leader whose node is down.
            now.live = NodeSet::first(members.ids().len());
        }
        match goal.next(members, &now) {
            Some(Step::Change(change)) => Ok(Command::Change(Request { based_on: at, change })),
            Some(Step::Transfer(to)) => Ok(Command::Transfer(to)),
            None => Err(Event::News {
                answers: Some(tag),
                news: News::Members { at, configuration: members.clone() },
            }),
        }
    }

    fn show(&mut self) {
        self.reporter.report(self.inner.protocol().history(), self.inner.protocol().commit());
        self.shown.leader.store(self.inner.protocol().leader().map_or(0, NodeId::get), Relaxed);
        self.shown.is_asleep.store(self.inner.is_asleep(), Relaxed);
        self.shown.has_worked.store(true, Relaxed);
        raise(&self.any_step);
    }
}

/// Sets a flag that many threads share. Loading it first avoids a write, which would invalidate the cache line on the other cores.
fn raise(flag: &AtomicBool) {
    if !flag.load(Relaxed) {
        flag.store(true, Relaxed);
    }
}

impl<L: ReplicatedLog<History>> Machine for Steered<L> {
    type Message = <Quiescent<L, History> as Machine>::Message;
    type Command = Box<Goal>;
    type News = Answer;

    fn id(&self) -> NodeId {
        self.inner.id()
    }

    fn configuration_at(&self, index: LogIndex) -> Option<(Position, Bytes)> {
        self.inner.configuration_at(index)
    }

    fn peer_down(&mut self, now: Instant, peer: NodeId) {
        self.inner.peer_down(now, peer);
    }

    fn resignation(&self) -> Option<Box<Goal>> {
        let leader = u16::try_from(successor(self.inner.protocol(), &self.stored)?.get()).ok();
        Some(Box::new(Goal { replicas: Vec::new(), leader }))
    }

    fn step(
        &mut self,
        now: Instant,
        input: Input<'_, Self::Message, Box<Goal>>,
        effects: &mut Effects<Self::Message, Answer>,
    ) -> Result<(), Fatal> {
        let input = match input {
            Input::Wake => Input::Wake,
            Input::Message { from, message, bytes, cell } => {
                self.reporter.received =
                    self.reporter.received.max(message.chunk().map_or(0, |it| it.offset));
                Input::Message { from, message, bytes, cell }
            }
            Input::Persisted(receipt) => {
                raise(&self.any_write);
                Input::Persisted(receipt)
            }
            Input::Propose { tag, count, bytes } => Input::Propose { tag, count, bytes },
            Input::Read { tag } => Input::Read { tag },
            Input::Snapshot { snapshot, stored } => {
                self.inner.protocol_mut().set_keep_entries(self.stored.entries_behind(&snapshot));
                Input::Snapshot { snapshot, stored }
            }
            Input::Command { tag, command: goal } => match self.reconfigure(tag, &goal) {
                Ok(command) => Input::Command { tag, command },
                Err(answer) => {
                    effects.events.push(answer);
                    return Ok(());
                }
            },
        };
        self.inner.step(now, input, effects).map(|()| self.show())
    }
}
