//! Passes on what the protocol learns: addresses to the network, and members to the application.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use synod_membership::gossip::{Command, Entry, Gossip, Member, News, Packet};
use synod_transport::ids::NodeId;
use synod_transport::machine::{Effects, Event, Fatal, Input, Machine};
use synod_transport::time::Instant;
use synod_transport::trace::Value;
use tokio::sync::watch;

/// What this node knows.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub(crate) members: BTreeMap<NodeId, Member>,
    pub(crate) values: BTreeMap<Bytes, Entry>,
}

/// The addresses that a network sends to.
pub(crate) trait AddressBook: Send {
    fn set(&self, id: NodeId, address: SocketAddr) -> Result<(), String>;
    fn remove(&self, id: NodeId);
}

macro_rules! address_book {
    ($peers:ty) => {
        impl AddressBook for $peers {
            fn set(&self, id: NodeId, address: SocketAddr) -> Result<(), String> {
                <$peers>::set(self, id, address).map_err(|error| error.to_string())
            }

            fn remove(&self, id: NodeId) {
                <$peers>::remove(self, id);
            }
        }
    };
}

address_book!(synod_udp::Peers);
address_book!(synod_tcp::Peers);

/// The protocol, connected to the network's address book and to the application.
pub(crate) struct Connected {
    gossip: Gossip,
    peers: Box<dyn AddressBook>,
    view: watch::Sender<View>,
}

impl Connected {
    pub(crate) fn new(gossip: Gossip, peers: Box<dyn AddressBook>) -> (Self, watch::Receiver<View>) {
        let (view, reader) = watch::channel(View::default());
        let connected = Self { gossip, peers, view };
        connected.show_own();
        (connected, reader)
    }

    /// Copies this node's own member record and all values into the view. The protocol reports no `News` for local changes.
    fn show_own(&self) {
        self.view.send_modify(|view| {
            let me = self.gossip.member(self.gossip.id());
            view.members.extend(me.map(|me| (me.id, me.clone())));
            view.values = self.gossip.values().map(|entry| (entry.key.clone(), entry.clone())).collect();
        });
    }

    /// Whether the view has the current version of every value. A message can change the version of a local write without any `News`.
    fn is_shown(&self) -> bool {
        let versions = self.gossip.values().map(|entry| entry.version);
        versions.eq(self.view.borrow().values.values().map(|entry| entry.version))
    }

    fn reach(&self, id: NodeId, address: SocketAddr) {
        // The address may be forbidden, for example because there are no keys. Then this member can't be reached.
        if let Err(error) = self.peers.set(id, address) {
            tracing::warn!("member {id} can't be reached: {error}");
        }
    }

    fn show(&self, news: &News) {
        match news {
            News::Member(_, member) => {
                self.reach(member.id, member.address);
                self.view.send_modify(|view| drop(view.members.insert(member.id, member.clone())));
            }
            News::Forgotten(id) => {
                self.peers.remove(*id);
                self.view.send_modify(|view| drop(view.members.remove(id)));
            }
            News::Value(_) => self.show_own(),
            News::Health(_) | News::Done | News::Rejected(_) | News::Replaced => {}
        }
    }
}

impl Machine for Connected {
    type Message = Packet;
    type Command = Command;
    type News = News;

    fn id(&self) -> NodeId {
        self.gossip.id()
    }

    fn observe(&self) -> Value {
        self.gossip.observe()
    }

    fn step(
        &mut self,
        now: Instant,
        input: Input<'_, Packet, Command>,
        effects: &mut Effects<Packet, News>,
    ) -> Result<(), Fatal> {
        let is_command = matches!(input, Input::Command { .. });
        let before = effects.events.len();
        self.gossip.step(now, input, effects)?;
        for event in effects.events.iter().skip(before) {
            if let Event::News { news, .. } = event {
                self.show(news);
            }
        }
        if is_command || !self.is_shown() {
            self.show_own();
        }
        Ok(())
    }
}
