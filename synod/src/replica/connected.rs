//! Passes on who the members are: to the network, and to whoever operates the node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use synod_membership::autopilot::Action;
use synod_membership::configuration::{ChangeError, Configuration, History, Request};
use synod_node::{CommandError, Control};
use synod_tcp::Peers;
use synod_transport::ids::{LogIndex, NodeId, Position};
use synod_transport::machine::{Effects, Event, Fatal, Input, Machine};
use synod_transport::quorum::{NodeSet, Situation};
use synod_transport::replication::{Command, News, ReplicatedLog};
use synod_transport::store::HardState;
use synod_transport::time::Instant;
use synod_transport::trace::Value;
use tokio::sync::watch;

use super::autopilot::Autopilot;
use super::metrics::meter::ProtocolMeter;
use super::upkeep::compaction::Stored;

/// What this node knows about the cluster.
#[derive(Clone, Debug)]
pub(crate) struct View {
    /// The latest configuration, and the entry that contains it.
    pub(crate) members: (Position, Configuration),
    /// On a leader: up to which index the log of each member is known to match.
    pub(crate) matched: BTreeMap<NodeId, LogIndex>,
    /// On a leader with an autopilot: what to do next, in the order of preference.
    pub(super) advice: Vec<Action>,
    /// On a leader: the other voters that answer and have caught up. A change of this field alone doesn't notify watchers.
    pub(super) caught_up: Vec<NodeId>,
}

/// Tells the network where a member is.
pub(crate) fn point_to(peers: &Peers, id: NodeId, address: SocketAddr) {
    // A restored snapshot has port 0 as a placeholder for its node. Keep the address that the node's connection has announced.
    if address.port() == 0 {
        return;
    }
    if let Err(error) = peers.set(id, address) {
        tracing::warn!("member {id} can't be reached: {error}");
    }
}

/// The voter that takes over from a stalled leader. Until it is known which voters are stalled too, leadership rotates in the order of the ids.
pub(crate) fn successor(protocol: &impl ReplicatedLog<History>, stored: &Stored) -> Option<NodeId> {
    let candidates = match stored.successors() {
        // These have just answered, which the leader of a sleeping group doesn't know.
        Some(answered) => {
            voters_in(protocol, |now| now.caught_up).filter(|id| answered.contains(id)).collect()
        }
        None => caught_up(protocol),
    };
    candidates.into_iter().min_by_key(|id| (*id < protocol.id(), *id))
}

/// The voters that could take over from this leader.
fn caught_up(protocol: &impl ReplicatedLog<History>) -> Vec<NodeId> {
    voters_in(protocol, |now| now.live.and(now.caught_up)).collect()
}

/// The other voters in a set that a leader chooses.
fn voters_in(
    protocol: &impl ReplicatedLog<History>,
    choose: fn(&Situation) -> NodeSet,
) -> impl Iterator<Item = NodeId> {
    let ((_, members), own) = (protocol.history().latest(), protocol.id());
    let slots = protocol.situation().map_or(NodeSet::EMPTY, |now| choose(&now)).slots();
    slots.filter_map(|slot| members.ids().id(slot)).filter(move |id| *id != own && members.votes(*id))
}

/// A protocol, connected to the network's address book.
pub(super) struct Connected<L> {
    protocol: L,
    peers: Peers,
    view: watch::Sender<View>,
    /// Members that are gone once the latest configuration is committed.
    leaving: Vec<NodeId>,
    autopilot: Option<Autopilot>,
    meter: ProtocolMeter,
    stored: Arc<Stored>,
}

type Told = News<Configuration, ChangeError>;

/// Gives commands to a protocol, whichever it is.
#[async_trait]
pub(super) trait Operate: Send + Sync {
    async fn command(&self, command: Command<Request>) -> Result<Told, CommandError>;
}

#[async_trait]
impl<L: ReplicatedLog<History>> Operate for Control<Connected<L>> {
    async fn command(&self, command: Command<Request>) -> Result<Told, CommandError> {
        Control::command(self, command).await
    }
}

impl<L: ReplicatedLog<History>> Connected<L> {
    pub(crate) fn new(
        protocol: L,
        peers: Peers,
        autopilot: Option<Autopilot>,
        meter: ProtocolMeter,
        stored: Arc<Stored>,
    ) -> (Self, watch::Receiver<View>) {
        let (at, configuration) = protocol.history().latest();
        let members = (at, configuration.clone());
        let (view, reader) = watch::channel(View {
            members,
            matched: BTreeMap::new(),
            advice: Vec::new(),
            caught_up: Vec::new(),
        });
        let mut connected = Self { protocol, peers, view, leaving: Vec::new(), autopilot, meter, stored };
        connected.reach_members();
        (connected, reader)
    }

    /// Tells the network where the members are.
    fn reach_members(&mut self) {
        let view = self.view.borrow();
        let (_, members) = &view.members;
        for (id, member) in members.iter().filter(|(id, _)| *id != self.protocol.id()) {
            point_to(&self.peers, id, member.address);
            self.peers.expect_store(id, member.store.0);
        }
    }

    fn change_members(&mut self, members: (Position, Configuration)) {
        let before = self.view.borrow().members.1.clone();
        self.leaving.extend(before.iter().map(|(id, _)| id));
        self.leaving.retain(|id| members.1.get(*id).is_none());
        self.view.send_modify(|view| view.members = members);
        self.reach_members();
    }

    /// Disconnects removed members, but only once the removal is committed. Until then, a removed member may still be the leader.
    fn forget_former_members(&mut self) {
        if !self.leaving.is_empty() && self.protocol.history().latest().0.index <= self.protocol.commit() {
            self.leaving.drain(..).for_each(|id| self.peers.remove(id));
        }
    }

    fn show_progress(&mut self, now: Instant) {
        let advice = self
            .autopilot
            .as_mut()
            .map(|autopilot| autopilot.advise(now, &self.protocol))
            .unwrap_or_default();
        let matched = self.protocol.matched().unwrap_or_default().iter().copied();
        let ids = self.view.borrow().members.1.ids().ids().to_vec();
        let matched = ids.into_iter().zip(matched).collect();
        self.view.send_if_modified(|view| {
            let is_new = view.matched != matched || view.advice != advice;
            (view.matched, view.advice, view.caught_up) = (matched, advice, caught_up(&self.protocol));
            is_new
        });
    }
}

impl<L: ReplicatedLog<History>> Machine for Connected<L> {
    type Message = L::Message;
    type Command = Command<Request>;
    type News = Told;

    fn id(&self) -> NodeId {
        self.protocol.id()
    }

    fn configuration_at(&self, index: LogIndex) -> Option<(Position, Bytes)> {
        self.protocol.configuration_at(index)
    }

    fn observe(&self) -> Value {
        self.protocol.observe()
    }

    fn observe_command(&self, command: &Command<Request>) -> Value {
        self.protocol.observe_command(command)
    }

    fn observe_news(&self, news: &Told) -> Value {
        self.protocol.observe_news(news)
    }

    fn observe_hard_state(&self, state: &HardState) -> Value {
        self.protocol.observe_hard_state(state)
    }

    fn peer_down(&mut self, now: Instant, peer: NodeId) {
        self.protocol.peer_down(now, peer);
    }

    fn resignation(&self) -> Option<Command<Request>> {
        successor(&self.protocol, &self.stored).map(|id| Command::Transfer(Some(id)))
    }

    fn step(
        &mut self,
        now: Instant,
        input: Input<'_, L::Message, Command<Request>>,
        effects: &mut Effects<L::Message, Told>,
    ) -> Result<(), Fatal> {
        let is_heartbeat = matches!(input, Input::Wake);
        let before = effects.events.len();
        if let Input::Snapshot { snapshot, .. } = &input {
            self.protocol.set_keep_entries(self.stored.entries_behind(snapshot));
        }
        self.protocol.step(now, input, effects)?;
        for event in effects.events.iter().skip(before) {
            if let Event::News { news: News::Members { at, configuration }, .. } = event {
                self.change_members((*at, configuration.clone()));
            }
        }
        self.meter.observe(now, effects.events.get(before..).unwrap_or_default(), self.protocol.commit());
        self.forget_former_members();
        if is_heartbeat {
            self.show_progress(now);
        }
        Ok(())
    }
}
