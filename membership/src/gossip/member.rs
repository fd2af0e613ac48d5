//! What nodes tell each other about a member.

use core::fmt;
use core::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use synod_traits::ids::{Incarnation, NodeId};
use synod_traits::wire::{Reader, WireError, Writer};

/// How alive a member is. Of two statements about the same [`Version`], the later one in this list counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum State {
    /// It answers.
    Alive,
    /// It has not answered. It can still object.
    Suspect,
    /// It did not object in time.
    Dead,
    /// It said goodbye.
    Left,
}

impl State {
    /// Whether the member still counts as part of the cluster.
    pub const fn is_live(self) -> bool {
        matches!(self, Self::Alive | Self::Suspect)
    }

    const ALL: [Self; 4] = [Self::Alive, Self::Suspect, Self::Dead, Self::Left];
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Alive => "alive",
            Self::Suspect => "suspect",
            Self::Dead => "dead",
            Self::Left => "left",
        })
    }
}

/// Tells old statements about a member from new ones. Only the member itself creates new versions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Version {
    /// Grows with each start of the member.
    pub incarnation: Incarnation,
    /// Grows when the member objects to a suspicion or changes its metadata.
    pub change: u32,
}

/// A member, as far as one node knows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// Its id.
    pub id: NodeId,
    /// Its name, which may be empty.
    pub name: String,
    /// The version of this statement.
    pub version: Version,
    /// Whether it is alive.
    pub state: State,
    /// Where it can be reached.
    pub address: SocketAddr,
    /// What it says about itself: a role, a zone. At most [`MAX_METADATA`] bytes.
    pub metadata: Bytes,
}

/// The longest metadata, in bytes. A name and its length byte count towards that.
pub const MAX_METADATA: usize = 512;
/// The longest name, in bytes.
pub const MAX_NAME: usize = 255;
/// Added to the kind of a member's address if a name follows its metadata.
const NAMED: u8 = 0x80;

/// The id of the member with this name: a decimal number stands for itself, and any other name for its hash of 63 bits.
pub fn id_of(name: &str) -> NodeId {
    NodeId::new(name.parse().unwrap_or_else(|_| name.bytes().map(u64::from).fold(0, mix) >> 1))
}

/// The longest metadata of a member with this name.
pub(super) const fn metadata_room(name: &str) -> usize {
    if name.is_empty() { MAX_METADATA } else { MAX_METADATA.saturating_sub(1 + name.len()) }
}

impl Member {
    /// Whether this statement replaces another one about the same member. Statements are totally ordered, so it doesn't matter
    /// in which order they arrive.
    pub(super) fn replaces(&self, other: &Self) -> bool {
        self.rank() > other.rank()
    }

    pub(super) const fn rank(&self) -> Rank {
        (self.version, self.state)
    }

    /// The number of bytes that [`Member::encode`] writes.
    pub(super) fn encoded_len(&self) -> usize {
        let ip = if self.address.is_ipv4() { 4 } else { 16 };
        8 + RANK_BYTES + 1 + ip + 2 + 2 + self.metadata.len() + (MAX_METADATA - metadata_room(&self.name))
    }

    pub(super) fn encode(&self, out: &mut Writer) {
        out.u64(self.id.get());
        encode_rank(self.rank(), out);
        let named = if self.name.is_empty() { 0 } else { NAMED };
        match self.address.ip() {
            IpAddr::V4(ip) => {
                out.u8(4 | named);
                out.raw(&ip.octets());
            }
            IpAddr::V6(ip) => {
                out.u8(6 | named);
                out.raw(&ip.octets());
            }
        }
        out.u16(self.address.port());
        out.u16(u16::try_from(self.metadata.len()).unwrap_or(u16::MAX));
        out.raw(&self.metadata);
        if !self.name.is_empty() {
            out.u8(u8::try_from(self.name.len()).unwrap_or(u8::MAX));
            out.raw(self.name.as_bytes());
        }
    }

    pub(super) fn decode(from: &mut Reader) -> Result<Self, WireError> {
        let id = from.node()?;
        let (version, state) = decode_rank(from)?;
        let kind = from.u8()?;
        let ip = match kind & !NAMED {
            4 => IpAddr::from(from.u32()?.to_le_bytes()),
            6 => IpAddr::from(from.u128()?.to_le_bytes()),
            _ => return Err(WireError::Undefined { field: "address", value: kind.into() }),
        };
        let address = SocketAddr::new(ip, from.u16()?);
        let metadata = short_bytes(from, "metadata", MAX_METADATA)?;
        let name = if kind & NAMED == 0 { String::new() } else { decode_name(from, metadata.len())? };
        Ok(Self { id, name, version, state, address, metadata })
    }
}

fn decode_name(from: &mut Reader, metadata_bytes: usize) -> Result<String, WireError> {
    let len = from.u8()?;
    let name = String::from_utf8(from.bytes(len.into())?.to_vec()).ok();
    name.filter(|name| !name.is_empty() && metadata_bytes <= metadata_room(name))
        .ok_or(WireError::Undefined { field: "name", value: len.into() })
}

/// Orders the statements about one member.
pub(super) type Rank = (Version, State);

pub(super) const RANK_BYTES: usize = 13;

pub(super) fn encode_rank((version, state): Rank, out: &mut Writer) {
    out.u64(version.incarnation.get());
    out.u32(version.change);
    out.u8(state as u8);
}

pub(super) fn decode_rank(from: &mut Reader) -> Result<Rank, WireError> {
    let version = Version { incarnation: Incarnation::new(from.u64()?), change: from.u32()? };
    let value = from.u8()?;
    let state = State::ALL.get(usize::from(value)).copied();
    Ok((version, state.ok_or(WireError::Undefined { field: "state", value: value.into() })?))
}

/// Reads a length of two bytes, and then as many bytes.
pub(super) fn short_bytes(from: &mut Reader, field: &'static str, limit: usize) -> Result<Bytes, WireError> {
    let len = usize::from(from.u16()?);
    if len > limit {
        return Err(WireError::OverLimit { field, value: len as u64, limit: limit as u64 });
    }
    let shared = from.bytes(len)?;
    // A copy, because a few bytes would otherwise keep the whole packet in memory.
    Ok(if len == 0 { Bytes::new() } else { Bytes::copy_from_slice(&shared) })
}

/// Mixes a number into a hash (the finalizer of `SplitMix64`).
pub(super) fn mix(hash: u64, next: u64) -> u64 {
    let mut it = (hash ^ next).wrapping_add(0x9e37_79b9_7f4a_7c15);
    it = (it ^ (it >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    it = (it ^ (it >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    it ^ (it >> 31)
}
