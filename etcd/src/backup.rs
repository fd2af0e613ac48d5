//! The files of `etcdctl snapshot save`. That of etcd is a [bbolt file](crate::bolt) and its SHA-256. Ours is:
//!
//! ```text
//!  8  magic "synodetc"
//!     the state, as in a snapshot
//!  4  the length of the next field, little-endian. Both are missing before format version 8
//!     the id, the name and the members of the cluster
//!     zeros, so that the next field ends at a multiple of 512 bytes
//!  8  the length of the state, little-endian
//! 32  SHA-256 of all that
//! ```
//!
//! etcdctl demands that length and that hash. Synod's own backups also begin with their checksum, and so can't be sent without a temporary file.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use crc32c::crc32c_append;
use futures_util::{Stream, StreamExt as _, stream};
use prost::Message as _;
use ring::digest::{Context, Digest, SHA256};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tonic::Status;

use crate::app::Etcd;
use crate::bolt::{Bolt, Visitor, damaged};
use crate::error::SLOW_READER;
use crate::store::conversion::{Conversion, revision};
use crate::store::state::{MAX_REVISION, State};

const MAGIC: [u8; 8] = *b"synodetc";
const BLOCK_BYTES: u64 = 512;
const HASH_BYTES: u64 = 32;
const MAX_HOSTS_BYTES: u64 = 64 << 10;
const CHUNK_BYTES: usize = 64 << 10;
/// How long a client may take for one chunk.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// What `snapshot status` prints.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Summary {
    /// A CRC-32C of the records.
    pub hash: u32,
    /// The latest revision.
    pub revision: i64,
    /// The number of records, including old versions.
    pub keys: u64,
    /// The size of the file.
    pub bytes: u64,
}

/// When a file of etcd needs the right SHA-256. A copy from a data directory has none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HashCheck {
    /// For a restore.
    Always,
    /// For the status.
    IfPresent,
    /// With `--skip-hash-check`.
    Never,
}

/// Hashes and counts what passes through.
struct Hashed<W>(W, Context, u64);

/// Passes chunks from a blocking thread to a task.
struct Pipe(mpsc::Sender<Bytes>, Handle);

pub(crate) fn send(
    state: State,
    hosts: Vec<u8>,
    turn: OwnedSemaphorePermit,
) -> impl Stream<Item = Result<Bytes, Status>> {
    let (sender, mut chunks) = mpsc::channel(4);
    let out = BufWriter::with_capacity(CHUNK_BYTES, Pipe(sender, Handle::current()));
    let written = tokio::task::spawn_blocking(move || (write(&state, &hosts, out), drop(turn)).0);
    let failure = stream::once(written)
        .filter_map(async |it| (!matches!(it, Ok(Ok(())))).then(|| Err(SLOW_READER.into())));
    stream::poll_fn(move |cx| chunks.poll_recv(cx)).map(Ok).chain(failure)
}

fn write(state: &State, hosts: &[u8], out: impl Write) -> io::Result<()> {
    let mut out = Hashed(out, Context::new(&SHA256), 0);
    out.write_all(&MAGIC)?;
    state.write_to(&mut out)?;
    let length = out.2 - MAGIC.len() as u64;
    out.write_all(&u32::try_from(hosts.len()).map_err(io::Error::other)?.to_le_bytes())?;
    out.write_all(hosts)?;
    let end = out.2 + 8;
    io::copy(&mut io::repeat(0).take(end.next_multiple_of(BLOCK_BYTES) - end), &mut out)?;
    out.write_all(&length.to_le_bytes())?;
    out.0.write_all(out.1.finish().as_ref())?;
    out.0.flush()
}

/// Reads and verifies such a file, and also returns its cluster's hosts, which are empty in an older file. `None` if it is a file of another kind. This blocks.
///
/// # Errors
/// If it can't be read, or is damaged.
pub fn read_snapshot(path: &Path) -> io::Result<Option<(Etcd, Vec<u8>)>> {
    let (mut file, mut magic) = (File::open(path)?, Vec::new());
    (&file).take(MAGIC.len() as u64).read_to_end(&mut magic)?;
    if magic != MAGIC {
        return Ok(None);
    }
    let (covered, mut length) = (file.metadata()?.len().saturating_sub(HASH_BYTES), [0; 8]);
    check_hash(&mut file, covered)?;
    file.seek(SeekFrom::Start(covered.saturating_sub(8)))?;
    file.read_exact(&mut length)?;
    file.seek(SeekFrom::Start(MAGIC.len() as u64))?;
    let length = u64::from_le_bytes(length);
    let state = State::read_from(&mut (&file).take(length))?;
    let (start, mut rest) = (length.saturating_add(MAGIC.len() as u64), Vec::new());
    file.seek(SeekFrom::Start(start))?;
    file.take(covered.saturating_sub(8).saturating_sub(start).min(MAX_HOSTS_BYTES)).read_to_end(&mut rest)?;
    // An older file has only zeros here, and perhaps fewer than four.
    let (size, rest) = rest.split_first_chunk().unwrap_or((&[0; 4], &[]));
    let hosts = rest
        .get(..u32::from_le_bytes(*size) as usize)
        .ok_or_else(|| damaged("its list of members is wrong"))?;
    Ok(Some((Etcd(state.into()), hosts.to_vec())))
}

/// Like [`read_snapshot`], for a file of etcd.
///
/// # Errors
/// If it can't be read whole.
pub fn read_etcd_snapshot(input: impl Read + Seek, check: HashCheck) -> io::Result<Option<Etcd>> {
    let mut conversion = Conversion::default();
    let summary = walk(input, check, &mut |bucket, entry| conversion.add(bucket, entry))?;
    summary.map(|_| Ok(Etcd(conversion.finish()?.into()))).transpose()
}

fn walk(
    mut input: impl Read + Seek,
    check: HashCheck,
    visit: &mut Visitor<'_>,
) -> io::Result<Option<Summary>> {
    if !Bolt::recognises(&mut input)? {
        return Ok(None);
    }
    let len = input.seek(SeekFrom::End(0))?;
    let has_hash = len % BLOCK_BYTES == HASH_BYTES;
    if has_hash && check != HashCheck::Never {
        check_hash(&mut input, len - HASH_BYTES)?;
    }
    let file = Bolt::open(input, len)?;
    if !has_hash && check == HashCheck::Always {
        return Err(damaged("it has no SHA-256; a copy of member/snap/db needs --skip-hash-check"));
    }
    let mut summary = Summary { hash: 0, revision: 0, keys: 0, bytes: file.used_bytes() };
    file.walk(&mut |bucket, entry| {
        let (key, value) = entry.unwrap_or((bucket, &[]));
        summary.hash = crc32c_append(crc32c_append(summary.hash, key), value);
        summary.keys += u64::from(entry.is_some());
        if bucket == b"key" && entry.is_some() {
            summary.revision = revision(key)?.0;
        }
        visit(bucket, entry)
    })?;
    Ok(Some(summary))
}

/// Raises the revision and compacts there, unless `count` is zero. Returns how much of the quota the state takes, or `None` after an overflow.
pub fn skip_revisions(Etcd(store): &mut Etcd, count: u64) -> Option<u64> {
    let history = &mut store.state.keys.history;
    if count > 0 {
        history.revision = history.revision.checked_add_unsigned(count).filter(|it| *it <= MAX_REVISION)?;
        history.compacted = history.revision;
    }
    Some(store.state.bytes())
}

impl Summary {
    /// Verifies a file of etcd, and keeps none of it in memory. `None` if it is a file of another kind.
    ///
    /// # Errors
    /// If it can't be read whole.
    pub fn of_etcd(input: impl Read + Seek) -> io::Result<Option<Self>> {
        walk(input, HashCheck::IfPresent, &mut |_, _| Ok(()))
    }

    /// For a file of synod-etcd with this state and size.
    pub fn of(Etcd(store): &Etcd, bytes: u64) -> Self {
        let history = &store.state.keys.history;
        let hash = history.records.values().fold(0, |hash, it| crc32c_append(hash, &it.kv.encode_to_vec()));
        Self { hash, revision: history.revision, keys: history.records.len() as u64, bytes }
    }
}

fn check_hash(file: &mut (impl Read + Seek), covered: u64) -> io::Result<()> {
    let mut stored = Vec::new();
    file.rewind()?;
    let hash = sha256(file.take(covered))?;
    file.read_to_end(&mut stored)?;
    if hash.as_ref() == stored { Ok(()) } else { Err(damaged("its SHA-256 is wrong")) }
}

/// Hashes all of the input.
///
/// # Errors
/// If it can't be read.
pub fn sha256(mut input: impl Read) -> io::Result<Digest> {
    let mut hashed = Hashed(io::sink(), Context::new(&SHA256), 0);
    io::copy(&mut input, &mut hashed).map(|_| hashed.1.finish())
}

impl<W: Write> Write for Hashed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(bytes)?;
        self.1.update(bytes);
        self.2 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = bytes.get(..CHUNK_BYTES).unwrap_or(bytes);
        let sent = self.1.block_on(self.0.send_timeout(Bytes::copy_from_slice(chunk), SEND_TIMEOUT));
        sent.map(|()| chunk.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
