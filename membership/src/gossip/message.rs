//! The messages between nodes.

use synod_traits::ids::{ClusterId, NodeId};
use synod_traits::machine::Message;
use synod_traits::net::Class;
use synod_traits::trace::Value;
use synod_traits::wire::{Reader, WireError, Writer};

use super::member::{Member, RANK_BYTES, Rank, State, decode_rank, encode_rank};
use super::store::BUCKETS;
use super::value::{Dot, Entry, Slice, Write};

/// The length of one line of a digest.
pub(super) const LINE_BYTES: usize = 8 + RANK_BYTES;

/// A message. Each also carries news about members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Packet {
    /// The sender's cluster. Nodes of other clusters ignore the packet.
    pub(super) cluster: ClusterId,
    /// Sums up what the sender knows. Two nodes that know the same have the same fingerprint.
    pub(super) fingerprint: u64,
    pub(super) body: Body,
    pub(super) members: Vec<Rumor>,
    /// Values from or for a member of release 7.
    pub(super) entries: Vec<Entry>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Body {
    /// Only carries news.
    News,
    /// A direct probe.
    Ping { probe: u32 },
    /// Answers a `Ping`, or a `PingFor` whose target has answered the helper.
    Ack { probe: u32 },
    /// Asks the receiver to probe `target` on the sender's behalf (SWIM's ping-req).
    PingFor { probe: u32, target: NodeId },
    /// The target of a `PingFor` hasn't answered yet. This shows that the helper itself can be reached.
    Nack { probe: u32 },
    /// A page of what the sender knows, with one line per member. The receiver sends what is newer, and asks for what is older.
    Digest { known: Vec<(NodeId, Rank)>, values: u64 },
    /// The answer to a digest. Its news are what the other node lacks.
    Delta { wanted: Vec<NodeId>, wants_values: bool },
    /// Sums up the sender's values. The receiver lists those that differ.
    Summary { buckets: Box<[u64; BUCKETS]>, is_answer: bool },
    /// A part of a broadcast, or of an exchange of values.
    Values(Box<Values>),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Values {
    /// Sums up the values of the node that has made this message.
    pub(super) fingerprint: u64,
    /// Sums up the keys that have a value there.
    pub(super) keys: u64,
    /// The receiver passes the message on to the members whose ids follow its own, up to this one.
    pub(super) relay_through: NodeId,
    pub(super) writes: Vec<Write>,
    pub(super) slices: Vec<Slice>,
    /// The writes that the sender asks for.
    pub(super) wanted: Vec<Dot>,
    /// Obsolete writes of keys of which the sender has nothing any more, not even a tombstone.
    pub(super) gone: Vec<Dot>,
}

/// A statement about a member. If it is suspected, `accuser` got no answer from it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Rumor {
    pub(super) member: Member,
    pub(super) accuser: Option<NodeId>,
}

impl Rumor {
    pub(super) fn encoded_len(&self) -> usize {
        self.member.encoded_len() + if self.accuser.is_some() { 8 } else { 0 }
    }
}

impl Packet {
    /// The number of bytes of a message without its body and its news.
    pub(super) const HEAD_BYTES: usize = 16 + 8 + 2 + 2;

    /// The most news in one message.
    const MAX_NEWS: u16 = u16::MAX;
}

impl Message for Packet {
    fn class(&self) -> Class {
        match self.body {
            Body::Digest { .. } | Body::Delta { .. } | Body::Summary { .. } | Body::Values(_) => Class::Data,
            _ => Class::Control,
        }
    }

    fn encode(&self, out: &mut Writer) {
        out.u128(self.cluster.0);
        out.u64(self.fingerprint);
        self.body.encode(out);
        out.u16(u16::try_from(self.members.len()).unwrap_or(Self::MAX_NEWS));
        for rumor in self.members.iter().take(Self::MAX_NEWS.into()) {
            rumor.member.encode(out);
            if rumor.member.state == State::Suspect {
                out.u64(rumor.accuser.unwrap_or_default().get());
            }
        }
        encode_list(&self.entries, Entry::encode, out);
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let cluster = ClusterId(from.u128()?);
        let fingerprint = from.u64()?;
        let body = Body::decode(from)?;
        let mut members = Vec::new();
        for _ in 0..from.u16()? {
            let member = Member::decode(from)?;
            let accuser = if member.state == State::Suspect { Some(from.node()?) } else { None };
            members.push(Rumor { member, accuser });
        }
        Ok(Self { cluster, fingerprint, body, members, entries: decode_list(from, Entry::decode)? })
    }

    fn name(&self) -> &'static str {
        match self.body {
            Body::News => "News",
            Body::Ping { .. } => "Ping",
            Body::Ack { .. } => "Ack",
            Body::PingFor { .. } => "PingFor",
            Body::Nack { .. } => "Nack",
            Body::Digest { .. } => "Digest",
            Body::Delta { .. } => "Delta",
            Body::Summary { .. } => "Summary",
            Body::Values(_) => "Values",
        }
    }

    fn observe(&self) -> Value {
        let id = |rumor: &Rumor| Value::from(rumor.member.id);
        Value::record([("news", Value::List(self.members.iter().map(id).collect()))])
    }
}

impl Body {
    /// The fingerprint of the sender's values, if the message has one.
    pub(super) fn values_fingerprint(&self) -> Option<u64> {
        match self {
            Self::Digest { values, .. } => Some(*values),
            Self::Summary { buckets, .. } => Some(buckets.iter().fold(0, |all, it| all ^ it)),
            Self::Values(values) => Some(values.fingerprint),
            _ => None,
        }
    }

    /// The number of bytes that [`Body::encode`] writes.
    pub(super) fn encoded_len(&self) -> usize {
        1 + match self {
            Self::News => 0,
            Self::Ping { .. } | Self::Ack { .. } | Self::Nack { .. } => 4,
            Self::PingFor { .. } => 4 + 8,
            Self::Digest { known, .. } => 8 + 4 + known.len() * LINE_BYTES,
            Self::Delta { wanted, .. } => 1 + 4 + wanted.len() * 8,
            Self::Summary { .. } => 1 + BUCKETS * 8,
            Self::Values(it) => {
                let items =
                    it.writes.iter().map(Write::encoded_len).chain(it.slices.iter().map(Slice::encoded_len));
                3 * 8 + 4 * 2 + items.sum::<usize>() + (it.wanted.len() + it.gone.len()) * Dot::BYTES
            }
        }
    }

    fn encode(&self, out: &mut Writer) {
        match self {
            Self::News => out.u8(6),
            Self::Ping { probe } => {
                out.u8(0);
                out.u32(*probe);
            }
            Self::Ack { probe } => {
                out.u8(1);
                out.u32(*probe);
            }
            Self::PingFor { probe, target } => {
                out.u8(2);
                out.u32(*probe);
                out.u64(target.get());
            }
            Self::Nack { probe } => {
                out.u8(3);
                out.u32(*probe);
            }
            Self::Digest { known, values } => {
                out.u8(4);
                out.u64(*values);
                out.u32(u32::try_from(known.len()).unwrap_or(u32::MAX));
                for (id, rank) in known {
                    out.u64(id.get());
                    encode_rank(*rank, out);
                }
            }
            Self::Delta { wanted, wants_values } => {
                out.u8(5);
                out.bool(*wants_values);
                out.u32(u32::try_from(wanted.len()).unwrap_or(u32::MAX));
                for id in wanted {
                    out.u64(id.get());
                }
            }
            Self::Summary { buckets, is_answer } => {
                out.u8(7);
                out.bool(*is_answer);
                buckets.iter().for_each(|bucket| out.u64(*bucket));
            }
            Self::Values(values) => {
                out.u8(8);
                out.u64(values.fingerprint);
                out.u64(values.keys);
                out.u64(values.relay_through.get());
                encode_list(&values.writes, Write::encode, out);
                encode_list(&values.slices, Slice::encode, out);
                encode_list(&values.wanted, Dot::encode, out);
                encode_list(&values.gone, Dot::encode, out);
            }
        }
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        Ok(match from.u8()? {
            0 => Self::Ping { probe: from.u32()? },
            1 => Self::Ack { probe: from.u32()? },
            2 => Self::PingFor { probe: from.u32()?, target: from.node()? },
            3 => Self::Nack { probe: from.u32()? },
            4 => {
                let values = from.u64()?;
                let count = count(from, LINE_BYTES)?;
                let known = (0..count).map(|_| Ok((from.node()?, decode_rank(from)?)));
                Self::Digest { known: known.collect::<Result<_, _>>()?, values }
            }
            5 => {
                let wants_values = from.bool("wants values")?;
                let count = count(from, 8)?;
                let wanted = (0..count).map(|_| from.node()).collect::<Result<_, _>>()?;
                Self::Delta { wanted, wants_values }
            }
            6 => Self::News,
            7 => {
                let (is_answer, mut buckets) = (from.bool("is answer")?, Box::new([0; BUCKETS]));
                buckets.iter_mut().try_for_each(|bucket| from.u64().map(|it| *bucket = it))?;
                Self::Summary { buckets, is_answer }
            }
            8 => Self::Values(Box::new(Values {
                fingerprint: from.u64()?,
                keys: from.u64()?,
                relay_through: from.node()?,
                writes: decode_list(from, Write::decode)?,
                slices: decode_list(from, Slice::decode)?,
                wanted: decode_list(from, Dot::decode)?,
                gone: decode_list(from, Dot::decode)?,
            })),
            kind => return Err(WireError::Undefined { field: "kind of message", value: kind.into() }),
        })
    }
}

fn encode_list<T>(items: &[T], encode: fn(&T, &mut Writer), out: &mut Writer) {
    out.u16(u16::try_from(items.len()).unwrap_or(Packet::MAX_NEWS));
    items.iter().take(Packet::MAX_NEWS.into()).for_each(|item| encode(item, out));
}

fn decode_list<T>(
    from: &mut Reader,
    decode: fn(&mut Reader) -> Result<T, WireError>,
) -> Result<Vec<T>, WireError> {
    (0..from.u16()?).map(|_| decode(from)).collect()
}

/// Reads the length of a list, which can't be longer than the rest of the message.
fn count(from: &mut Reader, item_bytes: usize) -> Result<u32, WireError> {
    let limit = u32::try_from(from.remaining() / item_bytes).unwrap_or(u32::MAX);
    from.count("length of a list", limit)
}
