//! The file of `etcdctl snapshot save`.
//!
//! ```text
//!  8  magic "synodetc"
//!     the state, as in a snapshot
//!     zeros, so that the next field ends at a multiple of 512 bytes
//!  8  the length of the state, little-endian
//! 32  SHA-256 of all that
//! ```
//!
//! etcdctl demands that length and that hash. Synod's own backups also begin with their checksum, and so can't be sent without a temporary file.

use std::fs::File;
use std::io::{self, BufWriter, Read as _, Seek as _, SeekFrom, Write};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use ring::digest::{Context, SHA256};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tonic::Status;

use crate::app::Etcd;
use crate::error::SLOW_READER;
use crate::store::state::State;
use crate::wire::kv::Header;

const MAGIC: [u8; 8] = *b"synodetc";
const BLOCK_BYTES: u64 = 512;
const HASH_BYTES: u64 = 32;
const CHUNK_BYTES: usize = 64 << 10;
/// How long a client may take for one chunk.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// Hashes and counts what passes through.
struct Hashed<W>(W, Context, u64);

/// Passes chunks from a blocking thread to a task.
struct Pipe(mpsc::Sender<Bytes>, Handle);

pub(crate) fn send(state: State, turn: OwnedSemaphorePermit) -> impl Stream<Item = Result<Bytes, Status>> {
    let (sender, mut chunks) = mpsc::channel(4);
    let out = BufWriter::with_capacity(CHUNK_BYTES, Pipe(sender, Handle::current()));
    let written = tokio::task::spawn_blocking(move || (write(&state, out), drop(turn)).0);
    let failure = stream::once(written)
        .filter_map(async |it| (!matches!(it, Ok(Ok(())))).then(|| Err(SLOW_READER.into())));
    stream::poll_fn(move |cx| chunks.poll_recv(cx)).map(Ok).chain(failure)
}

fn write(state: &State, out: impl Write) -> io::Result<()> {
    let mut out = Hashed(out, Context::new(&SHA256), 0);
    out.write_all(&MAGIC)?;
    state.write_to(&mut out)?;
    let (length, end) = (out.2 - MAGIC.len() as u64, out.2 + 8);
    io::copy(&mut io::repeat(0).take(end.next_multiple_of(BLOCK_BYTES) - end), &mut out)?;
    out.write_all(&length.to_le_bytes())?;
    out.0.write_all(out.1.finish().as_ref())?;
    out.0.flush()
}

/// Reads and verifies such a file, and also returns its cluster and its revision. `None` if it is a file of another kind. This blocks.
///
/// # Errors
/// If it can't be read, or is damaged.
pub fn read_snapshot(path: &Path) -> io::Result<Option<(Etcd, Header)>> {
    let (mut file, mut magic) = (File::open(path)?, Vec::new());
    (&file).take(MAGIC.len() as u64).read_to_end(&mut magic)?;
    if magic != MAGIC {
        return Ok(None);
    }
    let covered = file.metadata()?.len().saturating_sub(HASH_BYTES);
    let (mut hashed, mut hash, mut length) =
        (Hashed(io::sink(), Context::new(&SHA256), 0), Vec::new(), [0; 8]);
    file.rewind()?;
    io::copy(&mut (&file).take(covered), &mut hashed)?;
    file.read_to_end(&mut hash)?;
    if hashed.1.finish().as_ref() != hash {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "it is truncated or damaged: its SHA-256 is wrong",
        ));
    }
    file.seek(SeekFrom::Start(covered.saturating_sub(8)))?;
    file.read_exact(&mut length)?;
    file.seek(SeekFrom::Start(MAGIC.len() as u64))?;
    let state = State::read_from(&mut file.take(u64::from_le_bytes(length)))?;
    let header =
        Header { cluster_id: state.cluster, revision: state.keys.history.revision, ..Header::default() };
    Ok(Some((Etcd(state.into()), header)))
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
