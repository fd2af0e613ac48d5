//! Passes on what the protocol learns: addresses to the network, and members to the application.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use synod_membership::gossip::{Change, Command, Entry, Gossip, Member, News, Packet};
use synod_transport::ids::{NodeId, Tag};
use synod_transport::machine::{Effects, Event, Fatal, Input, Machine};
use synod_transport::time::Instant;
use synod_transport::trace::Value;
use tokio::sync::watch;

use crate::address::{is_global, source_for};

/// What this node knows.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub(crate) members: BTreeMap<NodeId, Member>,
    pub(crate) values: BTreeMap<Bytes, Entry>,
    /// Whether the first sync has ended.
    pub(crate) is_joined: bool,
    /// The command that has begun the goodbye, until it is answered.
    pub(crate) leaving: Option<Tag>,
}

/// The addresses that a network sends to.
pub(crate) trait AddressBook: Send {
    fn set(&self, id: NodeId, address: SocketAddr) -> Result<(), String>;
    fn remove(&self, id: NodeId);
    /// Where the network has really found a member.
    fn found_at(&self, id: NodeId) -> Option<SocketAddr>;
}

macro_rules! address_book {
    ($peers:ty, $found_at:ident) => {
        impl AddressBook for $peers {
            fn set(&self, id: NodeId, address: SocketAddr) -> Result<(), String> {
                <$peers>::set(self, id, address).map_err(|error| error.to_string())
            }

            fn remove(&self, id: NodeId) {
                <$peers>::remove(self, id);
            }

            fn found_at(&self, id: NodeId) -> Option<SocketAddr> {
                self.$found_at(id)
            }
        }
    };
}

address_book!(synod_udp::Peers, learned);
address_book!(synod_tcp::Peers, reached);

/// The protocol, connected to the network's address book and to the application.
pub(crate) struct Connected {
    gossip: Gossip,
    peers: Box<dyn AddressBook>,
    view: watch::Sender<View>,
    /// Where this node listens, if it may correct the address that it announces.
    listen: Option<SocketAddr>,
    /// The real addresses of members on other hosts that announce a loopback address.
    found: BTreeMap<NodeId, SocketAddr>,
    /// Whether time is virtual, so that the system's wall clock means nothing.
    is_simulated: bool,
}

impl Connected {
    pub(crate) fn new(
        gossip: Gossip,
        peers: Box<dyn AddressBook>,
        listen: Option<SocketAddr>,
        is_simulated: bool,
    ) -> Self {
        let connected = Self {
            gossip,
            peers,
            view: watch::Sender::default(),
            listen,
            found: BTreeMap::new(),
            is_simulated,
        };
        connected.show_own();
        connected
    }

    pub(crate) fn view(&self) -> watch::Receiver<View> {
        self.view.subscribe()
    }

    /// Copies this node's own member record and all values into the view. The protocol reports no `News` for local changes.
    fn show_own(&self) {
        self.view.send_modify(|view| {
            let me = self.gossip.member(self.gossip.id());
            view.members.extend(me.map(|me| (me.id, me.clone())));
            view.values = self.gossip.values().map(|entry| (entry.key.clone(), entry.clone())).collect();
        });
    }

    /// Shows that the first sync has ended, and that a goodbye has begun or ended. `leave` is this step's command to leave.
    fn show_phase(&self, leave: Option<Tag>, events: &[Event<News>]) {
        let is_answered = |wanted: &Tag| {
            events.iter().any(|event| {
                matches!(event, Event::News { answers: Some(tag), .. } | Event::Refused { tag, .. } if tag == wanted)
            })
        };
        self.view.send_if_modified(|view| {
            let before = (view.is_joined, view.leaving);
            view.is_joined = self.gossip.is_joined();
            view.leaving = view.leaving.or(leave).filter(|tag| !is_answered(tag));
            before != (view.is_joined, view.leaving)
        });
    }

    fn reach(&self, id: NodeId, address: SocketAddr) {
        // The address may be forbidden, for example because there are no keys. Then this member can't be reached.
        if let Err(error) = self.peers.set(id, address) {
            tracing::warn!("member {id} can't be reached: {error}");
        }
    }

    /// Replaces loopback addresses that turn out to be on different hosts, because each maps its own name to loopback or had no route.
    fn correct_addresses(&mut self, effects: &mut Effects<Packet, News>) {
        let Some(me) = self.gossip.member(self.gossip.id()).map(|it| (it.id, it.address)) else { return };
        let mut elsewhere = None;
        for member in self.gossip.members().filter(|it| it.id != me.0 && it.state.is_live()) {
            let found = || self.peers.found_at(member.id).filter(|it| is_global(*it));
            let Some(address) = Some(member.address).filter(|it| is_global(*it)).or_else(found) else {
                continue;
            };
            elsewhere = Some(address);
            if address != member.address && self.found.insert(member.id, address) != Some(address) {
                let member = Member { address, ..member.clone() };
                self.view.send_modify(|view| drop(view.members.insert(member.id, member.clone())));
                effects.report(None, News::Member(Change::Updated, member));
            }
        }
        let Some((listen, other)) = self.listen.zip(elsewhere).filter(|_| !is_global(me.1)) else { return };
        let own = if listen.ip().is_unspecified() { source_for(listen, other) } else { Some(listen.ip()) };
        if let Some(own) = own.map(|ip| SocketAddr::new(ip, me.1.port())).filter(|it| is_global(*it)) {
            self.gossip.set_address(own);
            self.show_own();
        }
    }

    fn show(&mut self, news: &mut News) {
        match news {
            News::Member(change, member) => {
                self.reach(member.id, member.address);
                if is_global(member.address) || matches!(change, Change::Joined | Change::Restarted) {
                    self.found.remove(&member.id);
                }
                member.address = self.found.get(&member.id).copied().unwrap_or(member.address);
                self.view.send_modify(|view| drop(view.members.insert(member.id, member.clone())));
            }
            News::Forgotten(id) => {
                self.found.remove(id);
                self.peers.remove(*id);
                self.view.send_modify(|view| drop(view.members.remove(id)));
            }
            News::Value(entry) => self.view.send_modify(|view| {
                view.values.remove(&entry.key);
                view.values.extend((!entry.is_deleted()).then(|| (entry.key.clone(), entry.clone())));
            }),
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
        if !self.is_simulated {
            self.gossip.set_wall_clock(now, since_1970());
        }
        let is_command = matches!(input, Input::Command { .. });
        let leave = match input {
            Input::Command { tag, command: Command::Leave } => Some(tag),
            _ => None,
        };
        let before = effects.events.len();
        let is_wake = matches!(input, Input::Wake);
        self.gossip.step(now, input, effects)?;
        for event in effects.events.iter_mut().skip(before) {
            if let Event::News { news, .. } = event {
                self.show(news);
            }
        }
        if is_wake {
            self.correct_addresses(effects);
        }
        if is_command {
            self.show_own();
        }
        self.show_phase(leave, effects.events.get(before..).unwrap_or_default());
        Ok(())
    }
}

/// Zero if the clock shows an earlier date.
pub(crate) fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
