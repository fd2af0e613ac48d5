//! Wraps the protocol, and shows its members, its leader and its progress to the node.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use synod_transport::ids::{LogIndex, NodeId, Position, Term};
use synod_transport::machine::{Effects, Fatal, Input, Machine, Message as _};
use synod_transport::net::Class;
use synod_transport::replication::ReplicatedLog;
use synod_transport::time::Instant;

use super::roster::RosterHistory;
use super::shared::Node;
use crate::internal::view::{Occasion, Tracker, View};

pub(crate) struct Observed<L> {
    protocol: L,
    node: Weak<Node>,
    tracker: Tracker,
    store: u64,
    term: Term,
}

impl<L: ReplicatedLog<RosterHistory>> Observed<L> {
    pub(super) fn new(protocol: L, node: &Arc<Node>, store: u64) -> Self {
        let (term, tracker) = (protocol.term(), Tracker::default());
        node.state().first_term = term;
        let mut this = Self { protocol, node: Arc::downgrade(node), tracker, store, term };
        this.show(true);
        this
    }

    fn show(&mut self, is_timer: bool) {
        let (history, term) = (self.protocol.history(), self.protocol.term());
        let (at, members) = history.history.latest();
        let has_news = std::mem::replace(&mut self.term, term) != term;
        let occasion = Occasion { is_timer, is_asleep: false, has_news };
        self.tracker.observe(&self.protocol, (at, members), occasion, |update| {
            let Some(node) = self.node.upgrade() else { return };
            let mut state = node.state();
            update(state.view.get_or_insert_with(|| View::new((at, members))));
            state.term = term;
            if is_timer {
                state.last = self.protocol.log().last();
            }
            if state.peers.at != at || state.peers.roster.is_none() {
                state.peers.set_roster(at, history.latest().cloned());
            }
        });
    }
}

impl<L: ReplicatedLog<RosterHistory>> Machine for Observed<L> {
    type Message = L::Message;
    type Command = L::Command;
    type News = L::News;

    fn id(&self) -> NodeId {
        self.protocol.id()
    }

    /// Adds this node's store as the snapshot's author. Protocols ignore what follows a configuration.
    fn configuration_at(&self, index: LogIndex) -> Option<(Position, Bytes)> {
        let (at, roster) = self.protocol.configuration_at(index)?;
        Some((at, [&roster, self.store.to_le_bytes().as_slice()].concat().into()))
    }

    fn resignation(&self) -> Option<L::Command> {
        self.protocol.resignation()
    }

    fn step(
        &mut self,
        now: Instant,
        input: Input<'_, L::Message, L::Command>,
        effects: &mut Effects<L::Message, L::News>,
    ) -> Result<(), Fatal> {
        // A follower has no timeouts while it hears heartbeats, so those count too.
        let is_timer = match &input {
            Input::Message { message, .. } => message.class() == Class::Control,
            input => matches!(input, Input::Wake),
        };
        self.protocol.step(now, input, effects)?;
        self.show(is_timer);
        Ok(())
    }
}
