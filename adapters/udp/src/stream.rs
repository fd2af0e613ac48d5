//! A large frame over a TCP connection of its own.
//!
//! ```text
//! sender                            receiver
//!    │ ◀────────── challenge ────────── │   random, so an old connection can't be replayed
//!    │ ────────── header, tag ────────▶ │   allocates memory only after this
//!    │ ────────── frame, tag ─────────▶ │
//!    │ ◀─────────── received ────────── │
//! ```

use std::hash::{BuildHasher, RandomState};
use std::io;

use synod_transport::ids::{ClusterId, NodeId};
use synod_transport::net::Class;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::yield_now;

use crate::keys::{Key, Keys, TAG_BYTES, Tag};
use crate::packet::{ENCRYPTED, SIGNED};

const HEADER_BYTES: usize = 16;
const RECEIVED: u8 = 1;

/// Come first in the bytes that a tag covers, so that no tag can take the place of another.
const HEADER: &[u8] = b"header";
pub(crate) const FRAME: &[u8] = b"frame";

/// How much is sent or received at a time. Other tasks run in between, such as the one that sends small frames.
const CHUNK_BYTES: usize = 64 << 10;

/// Makes the tags of one connection different from those of all others.
pub(crate) type Challenge = [u8; 16];

/// Describes the frame that follows.
#[derive(Clone, Copy)]
pub(crate) struct Header {
    pub(crate) from: NodeId,
    pub(crate) class: Class,
    /// Where the sender listens. The connection comes from another port.
    pub(crate) port: u16,
    /// The frame's length in bytes, with what encryption adds.
    pub(crate) len: u32,
    pub(crate) is_encrypted: bool,
}

impl Header {
    fn encode(&self) -> [u8; HEADER_BYTES] {
        let [a, b, c, d, e, f, g, h] = self.from.get().to_le_bytes();
        let ([i, j], [k, l, m, n]) = (self.port.to_le_bytes(), self.len.to_le_bytes());
        let form = if self.is_encrypted { ENCRYPTED } else { SIGNED };
        [form, self.class.number(), a, b, c, d, e, f, g, h, i, j, k, l, m, n]
    }

    fn decode(bytes: &[u8; HEADER_BYTES]) -> Option<Self> {
        let &[form @ (SIGNED | ENCRYPTED), class, a, b, c, d, e, f, g, h, i, j, k, l, m, n] = bytes else {
            return None;
        };
        Some(Self {
            from: NodeId::new(u64::from_le_bytes([a, b, c, d, e, f, g, h])),
            class: Class::from_number(class)?,
            port: u16::from_le_bytes([i, j]),
            len: u32::from_le_bytes([k, l, m, n]),
            is_encrypted: form == ENCRYPTED,
        })
    }
}

/// The sender's first step.
pub(crate) async fn read_challenge(stream: &mut TcpStream) -> io::Result<Challenge> {
    let mut challenge = Challenge::default();
    stream.read_exact(&mut challenge).await?;
    Ok(challenge)
}

/// Sends a frame, and waits until it was received.
pub(crate) async fn send(
    stream: &mut TcpStream,
    key: &Key,
    cluster: ClusterId,
    challenge: Challenge,
    header: &Header,
    frame: &[u8],
) -> io::Result<()> {
    let (cluster, header) = (cluster.0.to_le_bytes(), header.encode());
    stream.write_all(&header).await?;
    stream.write_all(&key.start(&[HEADER, &cluster, &challenge, &header]).finish()).await?;
    let mut tag = key.start(&[FRAME, &cluster, &challenge, &header]);
    for chunk in frame.chunks(CHUNK_BYTES) {
        tag.add(chunk);
        stream.write_all(chunk).await?;
        yield_now().await;
    }
    stream.write_all(&tag.finish()).await?;
    if stream.read_u8().await? == RECEIVED { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// Sends a challenge, and reads the header. Returns it with the tag of the frame, to which only the frame must be added.
pub(crate) async fn receive_header(
    stream: &mut TcpStream,
    keys: &Keys,
    cluster: ClusterId,
) -> io::Result<(Header, Tag)> {
    let challenge = u128::from(random()) << 64 | u128::from(random());
    let (cluster, challenge) = (cluster.0.to_le_bytes(), challenge.to_le_bytes());
    stream.write_all(&challenge).await?;
    let (mut header, mut tag) = ([0; HEADER_BYTES], [0; TAG_BYTES]);
    stream.read_exact(&mut header).await?;
    let decoded = Header::decode(&header).ok_or(io::ErrorKind::InvalidData)?;
    stream.read_exact(&mut tag).await?;
    let key = keys.verify(&[HEADER, &cluster, &challenge, &header], &tag);
    let key = key.ok_or(io::ErrorKind::PermissionDenied)?;
    Ok((decoded, key.start(&[FRAME, &cluster, &challenge, &header])))
}

/// Reads the frame. The caller has checked its length.
pub(crate) async fn receive_frame(stream: &mut TcpStream, len: usize, mut tag: Tag) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; len];
    for chunk in frame.chunks_mut(CHUNK_BYTES) {
        stream.read_exact(chunk).await?;
        tag.add(chunk);
        yield_now().await;
    }
    let mut expected = [0; TAG_BYTES];
    stream.read_exact(&mut expected).await?;
    if tag.matches(&expected) { Ok(frame) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// Tells the sender that the frame was received.
pub(crate) async fn confirm(stream: &mut TcpStream) -> io::Result<()> {
    stream.write_u8(RECEIVED).await
}

/// The standard library seeds its hash tables with random keys from the system. The hash of nothing is as unpredictable.
fn random() -> u64 {
    RandomState::new().hash_one(())
}
