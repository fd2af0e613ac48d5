//! The stored form of the state: a head, then each lease, then each record in the order of the history.
//!
//! Each of them is a message of Protocol Buffers after its length, a little-endian `u32`. The indexes are rebuilt while it is read, so neither
//! direction needs a second copy of the state in memory.

use std::io::{self, Read, Write};
use std::sync::Arc;

use prost::Message;

use super::history::KeyVersion;
use super::reservations::Reservations;
use super::state::State;
use crate::wire::cluster::Member;
use crate::wire::kv::KeyValue;
use crate::wire::log::{Accounts, Lease, Reservation};

/// Format 2 adds accounts and reservations. A state without them keeps format 1, which release 2078c7b4 reads.
const FORMAT: u32 = 2;

#[derive(Message)]
struct Head {
    #[prost(uint32, tag = 1)]
    format: u32,
    #[prost(uint64, tag = 2)]
    index: u64,
    #[prost(int64, tag = 3)]
    revision: i64,
    #[prost(int64, tag = 4)]
    compacted: i64,
    #[prost(int64, tag = 5)]
    swept: i64,
    #[prost(int64, optional, tag = 6)]
    sweeping_revision: Option<i64>,
    #[prost(uint64, tag = 7)]
    sweeping_sequence: u64,
    #[prost(uint64, tag = 8)]
    sequence: u64,
    #[prost(uint64, tag = 9)]
    epoch: u64,
    #[prost(uint64, tag = 10)]
    cluster: u64,
    #[prost(uint64, tag = 11)]
    import: u64,
    #[prost(message, repeated, tag = 12)]
    members: Vec<Member>,
    #[prost(uint64, repeated, tag = 13)]
    alarms: Vec<u64>,
    #[prost(uint64, tag = 14)]
    leases: u64,
    #[prost(uint64, tag = 15)]
    records: u64,
    #[prost(message, optional, tag = 16)]
    accounts: Option<Accounts>,
    #[prost(message, repeated, tag = 17)]
    reservations: Vec<Reservation>,
}

#[derive(Message)]
struct StoredRecord {
    #[prost(message, required, tag = 1)]
    kv: KeyValue,
    #[prost(uint64, tag = 2)]
    sequence: u64,
}

impl State {
    pub(crate) fn write_to(&self, out: &mut dyn Write) -> io::Result<()> {
        let (history, mut out, mut buffer) = (&self.keys.history, io::BufWriter::new(out), Vec::new());
        let accounts = Some(Accounts::clone(&self.accounts)).filter(|it| *it != Accounts::default());
        let head = Head {
            format: if accounts.is_none() && self.reservations.0.is_empty() { 1 } else { FORMAT },
            accounts,
            reservations: self.reservations.including_undone().cloned().collect(),
            index: self.index,
            revision: history.revision,
            compacted: history.compacted,
            swept: history.swept,
            sweeping_revision: self.keys.sweeping.map(|(revision, _)| revision),
            sweeping_sequence: self.keys.sweeping.map_or(0, |(_, sequence)| sequence),
            sequence: self.keys.sequence,
            epoch: self.epoch,
            cluster: self.cluster,
            import: self.import,
            members: self.members.values().map(|it| Member::clone(it)).collect(),
            alarms: self.alarms.keys().copied().collect(),
            leases: self.leases.len() as u64,
            records: history.records.len() as u64,
        };
        write(&mut out, &mut buffer, &head)?;
        self.leases.values().try_for_each(|lease| write(&mut out, &mut buffer, lease))?;
        for record in history.records.values() {
            // Encode the fields of a `StoredRecord` directly. Cloning the key and the value would permanently add a reference count to each.
            buffer.clear();
            prost::encoding::message::encode(1, &record.kv, &mut buffer);
            prost::encoding::uint64::encode(2, &record.sequence, &mut buffer);
            write_bytes(&mut out, &buffer)?;
        }
        out.flush()
    }

    pub(crate) fn read_from(input: &mut dyn Read) -> io::Result<Self> {
        let (mut input, mut buffer) = (io::BufReader::new(input), Vec::new());
        let head: Head = read(&mut input, &mut buffer)?;
        if !(1..=FORMAT).contains(&head.format) {
            return Err(invalid(format!(
                "it has format {}, and this program reads up to format {FORMAT}",
                head.format
            )));
        }
        let mut state = Self {
            index: head.index,
            epoch: head.epoch,
            cluster: head.cluster,
            import: head.import,
            accounts: Arc::new(head.accounts.unwrap_or_default()),
            reservations: Reservations(
                head.reservations.into_iter().map(|it| (it.id, Arc::new(it))).collect(),
            ),
            members: head.members.into_iter().map(|it| (it.id, Arc::new(it))).collect(),
            alarms: head.alarms.into_iter().map(|member| (member, ())).collect(),
            ..Self::default()
        };
        for _ in 0..head.leases {
            let lease: Lease = read(&mut input, &mut buffer)?;
            state.leases.insert(lease.id, lease);
        }
        let (keys, mut last) = (&mut state.keys, (0, 0));
        for _ in 0..head.records {
            let StoredRecord { kv, sequence } = read(&mut input, &mut buffer)?;
            // Require ascending positions. Otherwise the versions of a key could form a cycle.
            if (kv.mod_revision, sequence) <= last || sequence > head.sequence {
                return Err(invalid("its records are out of order"));
            }
            last = (kv.mod_revision, sequence);
            let (key, previous) = keys.shared_key(&kv.key).unwrap_or_else(|| (kv.key.clone(), (0, 0)));
            keys.insert(KeyVersion { kv: KeyValue { key, ..kv }, sequence, previous });
        }
        (keys.history.revision, keys.history.compacted, keys.history.swept) =
            (head.revision, head.compacted, head.swept);
        keys.sequence = head.sequence;
        keys.sweeping = head.sweeping_revision.map(|revision| (revision, head.sweeping_sequence));
        if input.read(&mut [0])? > 0 {
            return Err(invalid("it continues after its last record"));
        }
        Ok(state)
    }
}

fn write(out: &mut impl Write, buffer: &mut Vec<u8>, message: &impl Message) -> io::Result<()> {
    buffer.clear();
    message.encode(buffer)?;
    write_bytes(out, buffer)
}

fn write_bytes(out: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    out.write_all(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_le_bytes())?;
    out.write_all(bytes)
}

fn read<M: Message + Default>(input: &mut impl Read, buffer: &mut Vec<u8>) -> io::Result<M> {
    let mut length = [0; 4];
    input.read_exact(&mut length)?;
    let length = u64::from(u32::from_le_bytes(length));
    buffer.clear();
    if input.take(length).read_to_end(buffer)? as u64 != length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    M::decode(buffer.as_slice()).map_err(invalid)
}

fn invalid(why: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the state of synod-etcd can't be read: {why}"))
}
