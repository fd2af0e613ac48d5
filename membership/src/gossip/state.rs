//! The state of a node, and what it reports.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_traits::ids::{NodeId, Tag};
use synod_traits::machine::Effects;
use synod_traits::rng::Rng;
use synod_traits::time::Instant;

use super::member::{MAX_NAME, Member, State, Version, metadata_room, mix};
use super::message::Packet;
use super::options::Options;
use super::recent::Recent;
use super::spread::Spread;
use super::store::Store;
use super::table::{Change, Table};
use super::value::{Dot, Entry, Origin};
use crate::detector::Accusations;

/// The most members that a node tells of its start or its new metadata itself. Gossip reaches the others.
pub(super) const MAX_DIRECT: usize = 128;

/// What an application asks of its node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Changes what this node says about itself.
    SetMetadata(Bytes),
    /// Sets a value that all nodes will know. The [module](super#values) says which of two writes wins.
    Set {
        /// The key.
        key: Bytes,
        /// The new value.
        value: Bytes,
    },
    /// Deletes a key on all nodes, whoever has set it. It is ordered against other writes like [`Set`](Self::Set).
    Delete(Bytes),
    /// Tests this member next, because something else suggests that it has failed, such as a lost connection.
    Test(NodeId),
    /// Forgets a dead member that will not return. Do this on every node.
    Forget(NodeId),
    /// Says goodbye to every live member, and hands this node's writes to some of them. The answer comes once all have confirmed
    /// the goodbye, after 0.3 periods if only some have, and otherwise after a period. Stop the node then. The writes aren't
    /// acknowledged, and they are lost if the node knows no other member.
    Leave,
}

/// What a node reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum News {
    /// A member has changed.
    Member(Change, Member),
    /// A member is no longer known. It was dead or had left.
    Forgotten(NodeId),
    /// Another node has set a value, or has [deleted](Entry::is_deleted) it. A key that is evicted because there are [too many](super::MAX_KEYS)
    /// is reported as deleted too.
    Value(Entry),
    /// The health of this node, from 0 (good) to 8. The worse it is, the more time the others get to answer. Don't trust this node's
    /// view of the cluster while it isn't 0.
    Health(u32),
    /// The command is done.
    Done,
    /// The command is too large, or refers to a member that is unknown or not dead. Nothing was done.
    Rejected(&'static str),
    /// Another process runs with the id of this node. This one has stopped taking part.
    Replaced,
}

/// Whether a node takes part.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    Running,
    /// Has said goodbye, and waits until the others have heard it.
    Leaving {
        tag: Tag,
        /// The id of the messages that say goodbye.
        probe: u32,
        until: Instant,
    },
    /// Ignores everything.
    Gone,
}

/// The live members that a leaving node has to tell.
#[derive(Clone, Debug, Default)]
pub(super) struct Recipients {
    pub(super) unconfirmed: BTreeSet<NodeId>,
    pub(super) confirmed: BTreeSet<NodeId>,
    /// The members that were sent the values, and the fingerprint of all values at that time.
    pub(super) heirs: Vec<NodeId>,
    pub(super) handed_over: u64,
    /// Until then, another member may still ask for values.
    pub(super) quiet_at: Instant,
    pub(super) attempts: u32,
    pub(super) next_attempt: Instant,
}

/// The first sync of a process.
#[derive(Clone, Debug)]
pub(super) struct Joining {
    pub(super) peers: BTreeMap<NodeId, Progress>,
    pub(super) pause: Duration,
    /// [`Instant::MAX`] until the first answer, like `until`.
    pub(super) next_check: Instant,
    pub(super) until: Instant,
}

/// How far the first sync with one node is.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    /// Whether that node has answered a digest.
    pub(super) has_answered: bool,
    /// Whether this node has all values that the other one has shown.
    pub(super) is_synced: bool,
}

/// One of [`Options::seeds`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Seed {
    /// This may be an alias that only the network knows.
    pub(super) id: NodeId,
    /// The id of all pings to this seed. An ack repeats it, and so reveals the member behind an alias.
    pub(super) probe: u32,
    /// The member that has answered last.
    pub(super) member: Option<NodeId>,
}

/// A probe of a member that is in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Probe {
    pub(super) id: u32,
    pub(super) target: NodeId,
    /// The id with which helpers answer, once they were asked.
    pub(super) indirect_id: Option<u32>,
    pub(super) deadline: Instant,
    /// How many others were asked to help; `None` before that.
    pub(super) helpers: Option<u32>,
    pub(super) nacks: u32,
}

/// An indirect probe that this node runs for another node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Relay {
    pub(super) id: u32,
    pub(super) target: NodeId,
    pub(super) asked_by: NodeId,
    pub(super) their_id: u32,
    pub(super) deadline: Instant,
}

/// One node of a group whose members test each other and spread the news.
///
/// - Create it with [`Gossip::new`], and let a driver call its [`step`](synod_traits::machine::Machine::step).
/// - Ask it to do something: [`Command`], [`set_address`](Self::set_address).
/// - Look at what it knows: [`members`](Self::members), [`values`](Self::values), [`health`](Self::health), [`is_joined`](Self::is_joined).
/// - Hear what changes: [`News`].
#[derive(Clone, Debug)]
pub struct Gossip {
    pub(super) options: Options,
    pub(super) phase: Phase,
    pub(super) table: Table,
    /// The time of the current step.
    pub(super) now: Instant,
    /// When the wall clock was read, and its time since 1970. `None` before the first step.
    pub(super) wall_clock: Option<(Instant, Duration)>,
    pub(super) values: Store,
    /// The latest write of this process. The first has the number 1.
    pub(super) last_dot: Dot,
    /// The number of the first write that wasn't broadcast yet.
    pub(super) first_unsent: Option<u64>,
    /// The earliest times for another broadcast of writes, and for another exchange of values.
    pub(super) next_writes: Instant,
    pub(super) next_summary: Instant,
    pub(super) recent: Recent,
    /// The members that are known to run release 7.
    pub(super) of_release_7: BTreeSet<NodeId>,
    /// How many more messages will say something new about this node itself.
    pub(super) own_news: u32,
    pub(super) news: Spread<NodeId>,
    /// The live members that are still to be tested in this round, in random order.
    pub(super) round: Vec<NodeId>,
    pub(super) probe: Option<Probe>,
    pub(super) last_probe_id: u32,
    /// `None` once the first sync has ended.
    pub(super) joining: Option<Joining>,
    pub(super) introductions_left: usize,
    /// Empty unless this node is leaving.
    pub(super) goodbye: Recipients,
    pub(super) relays: Vec<Relay>,
    pub(super) suspicions: BTreeMap<NodeId, Accusations>,
    pub(super) health: u32,
    pub(super) next_period: Instant,
    /// When to send news that are still waiting; [`Instant::MAX`] if there are none.
    pub(super) next_news: Instant,
    /// Whether the application has changed this node's record since the last broadcast.
    pub(super) must_broadcast: bool,
    /// The earliest time for another broadcast.
    pub(super) next_broadcast: Instant,
    pub(super) seeds: Vec<Seed>,
    /// When to ping lost seeds; [`Instant::MAX`] if there are none, or if other members do it.
    pub(super) next_seed_poll: Instant,
    /// The earliest time to ping another seed that seems to be in the group.
    pub(super) next_seed_check: Instant,
    pub(super) next_reconnect: Instant,
    pub(super) reconnect_periods: u32,
    /// How many more syncs the acks of lost members may start in this round.
    pub(super) syncs_left: u32,
    pub(super) differs_since: Option<Instant>,
    /// Whether another process seemed to have the id of this node, which has claimed it back.
    pub(super) has_claimed_id: bool,
    pub(super) wake_at: Instant,
    pub(super) rng: Rng,
}

/// What this protocol wants its driver to do.
pub(super) type Out = Effects<Packet, News>;

impl Gossip {
    /// Creates a node that knows only itself. A name or metadata that is too long is cut off.
    pub fn new(mut options: Options) -> Self {
        options.name.truncate(options.name.floor_char_boundary(MAX_NAME));
        options.metadata.truncate(metadata_room(&options.name));
        options.period = options.period.clamp(Duration::from_millis(1), Duration::from_secs(3600));
        options.message_bytes = options.message_bytes.max(1200);
        // The zone of an address means nothing to others, and isn't sent.
        options.address = SocketAddr::new(options.address.ip(), options.address.port());
        let me = Member {
            id: options.id,
            name: options.name.clone(),
            version: Version { incarnation: options.incarnation, change: 0 },
            state: State::Alive,
            address: options.address,
            metadata: options.metadata.clone(),
        };
        let mut rng = Rng::new(options.seed);
        let mut last_probe_id = u32::try_from(rng.below(1 << 31)).unwrap_or(0);
        let seed = |id: &NodeId| {
            last_probe_id = last_probe_id.saturating_add(1);
            Seed { id: *id, probe: last_probe_id, member: None }
        };
        let seeds = options.seeds.iter().map(seed).collect();
        let (peers, never) = (BTreeMap::new(), Instant::MAX);
        Self {
            phase: Phase::Running,
            table: Table::new(me, options.max_members),
            now: Instant::ZERO,
            wall_clock: None,
            values: Store::default(),
            last_dot: Dot { origin: origin(&options), number: 0 },
            first_unsent: None,
            next_writes: Instant::ZERO,
            next_summary: Instant::ZERO,
            recent: Recent::default(),
            of_release_7: BTreeSet::new(),
            own_news: Self::sends(1),
            news: Spread::new(),
            round: Vec::new(),
            probe: None,
            last_probe_id,
            joining: Some(Joining { peers, pause: Duration::ZERO, next_check: never, until: never }),
            introductions_left: MAX_DIRECT,
            goodbye: Recipients::default(),
            relays: Vec::new(),
            suspicions: BTreeMap::new(),
            health: 0,
            next_period: Instant::ZERO,
            next_news: Instant::MAX,
            must_broadcast: false,
            next_broadcast: Instant::ZERO,
            seeds,
            next_seed_poll: Instant::MAX,
            next_seed_check: Instant::ZERO,
            next_reconnect: Instant::ZERO,
            reconnect_periods: 1,
            syncs_left: 0,
            differs_since: None,
            has_claimed_id: false,
            wake_at: Instant::ZERO,
            rng,
            options,
        }
    }

    /// All known members, this node included, sorted by id. Dead members are remembered for a while.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.table.iter()
    }

    /// A member, if it is known.
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.table.get(id)
    }

    /// All values, sorted by key.
    pub fn values(&self) -> impl Iterator<Item = &Entry> {
        self.values.iter().map(|it| &it.entry).filter(|entry| !entry.is_deleted())
    }

    /// The health of this node, from 0 (good) to 8.
    pub const fn health(&self) -> u32 {
        self.health
    }

    /// Tells the others from the next step on that they reach this node at another address.
    pub fn set_address(&mut self, address: SocketAddr) {
        if self.phase == Phase::Running {
            self.announce(|me| me.address = SocketAddr::new(address.ip(), address.port()));
            self.must_broadcast = true;
        }
    }

    /// Tells this node the time since 1970, which orders concurrent writes. Otherwise it counts from [`Options::started_at`], and misses
    /// corrections of the clock and suspensions of the host. `now` is the time that you pass to `step`.
    pub const fn set_wall_clock(&mut self, now: Instant, since_1970: Duration) {
        self.wall_clock = Some((now, since_1970));
    }

    /// How often a message about something new is repeated, in a group of this size.
    pub(super) const fn sends(group: usize) -> u32 {
        // Four times the number of decimal digits.
        4 * (match group.checked_ilog10() {
            Some(log) => log + 1,
            None => 1,
        })
    }

    /// Sums up everything that this node knows.
    pub(super) fn fingerprint(&self) -> u64 {
        self.table.fingerprint() ^ self.values.fingerprint()
    }

    /// Scales a timeout by this node's health score (Lifeguard's local health multiplier).
    pub(super) fn scaled_by_health(&self, base: Duration) -> Duration {
        base * (self.health + 1)
    }

    pub(super) fn set_health(&mut self, health: u32, effects: &mut Out) {
        let health = if self.options.lifeguard { health.min(8) } else { 0 };
        if health != self.health {
            self.health = health;
            effects.report(None, News::Health(health));
        }
    }

    /// Carries out a command that needs no message.
    pub(super) fn command(&mut self, command: Command) -> News {
        match command {
            Command::SetMetadata(metadata) if metadata.len() > metadata_room(&self.options.name) => {
                News::Rejected("the metadata is too long")
            }
            Command::SetMetadata(metadata) => {
                self.announce(|me| me.metadata = metadata);
                self.must_broadcast = true;
                News::Done
            }
            Command::Set { key, value } => {
                self.write(Entry { key, value, version: 0, set_by: self.options.id })
            }
            Command::Delete(key) => self.write(Entry::tombstone(key)),
            Command::Test(id)
                if id != self.options.id && self.table.get(id).is_some_and(|it| it.state.is_live()) =>
            {
                self.round.retain(|next| *next != id);
                self.round.push(id);
                News::Done
            }
            Command::Forget(id) if self.table.forget(id) => News::Forgotten(id),
            Command::Test(_) => News::Rejected("the member is not alive"),
            Command::Forget(_) => News::Rejected("the member is unknown or not dead"),
            Command::Leave => {
                self.announce(|me| me.state = State::Left);
                News::Done
            }
        }
    }
}

/// Differs for each start of each node.
fn origin(options: &Options) -> Origin {
    let started_ms = u64::try_from(options.started_at.as_millis()).unwrap_or(u64::MAX);
    let parts =
        [options.id.get(), options.incarnation.get(), options.seed, options.started_at.subsec_nanos().into()];
    Origin { started_ms, hash: parts.into_iter().fold(0, mix) }
}
