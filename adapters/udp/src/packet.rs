//! A small frame as a single datagram.
//!
//! All numbers are little-endian. The right side is for the module `stream`.
//!
//! ```text
//!  datagram                                      TCP connection
//!   0  0xD1          1   magic and version       ◀─ random challenge        16
//!   1  class 0, 1, 2 1                           ─▶ 0xD1, class, sender     10   as in a datagram
//!   2  sender        8                              sender's port            2
//!  10  frame         n                              length n                 4
//!      tag          16                              tag                     16   checked before allocating
//!                                                   frame                    n
//!                                                   tag                     16
//!                                                ◀─ 1 = received             1
//! ```
//!
//! A tag is the first half of an HMAC-SHA-256 over these bytes:
//!
//! - For a datagram: `datagram`, the cluster's id (16 bytes), and everything before the tag.
//! - For a TCP header: `header`, the cluster's id, the challenge and the header.
//! - For a TCP frame: `frame`, the cluster's id, the challenge, the header and the frame.
//!
//! Without keys, the key is 64 zero bytes, so the tag is only a checksum.
//!
//! With keys, the first byte is `0xD3` instead, and the frame is encrypted with XChaCha20-Poly1305: a random nonce of 24 bytes, the ciphertext,
//! and a tag of 16 bytes. The cipher's key is the HMAC of `encryption`. In a datagram, that tag replaces the HMAC, and also covers
//! `datagram`, the cluster's id and the header. Over TCP, these three parts take the place of the frame, and the cipher's tag covers `frame`.

use std::io;

use synod_transport::ids::{ClusterId, NodeId};
use synod_transport::net::{Class, Frame};

use crate::keys::{CIPHER_BYTES, Keys, TAG_BYTES, append};

/// The first byte of a datagram or a stream that is only signed. It also tells our protocol from others.
pub(crate) const SIGNED: u8 = 0xD1;
/// The same if the frame is encrypted.
pub(crate) const ENCRYPTED: u8 = 0xD3;

/// How many bytes a datagram has besides the frame, at most.
pub const OVERHEAD_BYTES: usize = HEADER_BYTES + CIPHER_BYTES;

const HEADER_BYTES: usize = 10;

/// Comes first in the bytes that a tag covers, so that a datagram's tag is never valid in a stream.
const PURPOSE: &[u8] = b"datagram";

/// Writes a datagram with this frame to `packet`.
pub(crate) fn seal(
    packet: &mut Vec<u8>,
    keys: &Keys,
    cluster: ClusterId,
    from: NodeId,
    class: Class,
    frame: &Frame,
) -> io::Result<()> {
    let (key, encrypts) = (keys.signing(), keys.encrypts());
    packet.clear();
    packet.extend_from_slice(&[if encrypts { ENCRYPTED } else { SIGNED }, class.number()]);
    packet.extend_from_slice(&from.get().to_le_bytes());
    if encrypts {
        return key.encrypt(&[PURPOSE, &cluster.0.to_le_bytes(), packet].concat(), frame, packet);
    }
    append(frame, packet);
    let tag = key.start(&[PURPOSE, &cluster.0.to_le_bytes(), packet]).finish();
    packet.extend_from_slice(&tag);
    Ok(())
}

/// Returns the sender, class and frame of a datagram, or `None` unless its tag is right.
pub(crate) fn open(packet: &[u8], keys: &Keys, cluster: ClusterId) -> Option<(NodeId, Class, Vec<u8>)> {
    let (header @ [form, class, from @ ..], rest) = packet.split_first_chunk::<HEADER_BYTES>()?;
    let (class, cluster) = (Class::from_number(*class)?, cluster.0.to_le_bytes());
    let frame = match *form {
        ENCRYPTED => keys.decrypt(&[PURPOSE, &cluster, header].concat(), rest)?,
        SIGNED => {
            let (frame, tag) = rest.split_last_chunk()?;
            keys.verify(&[PURPOSE, &cluster, header, frame], tag).map(|_| frame.to_vec())?
        }
        _ => return None,
    };
    Some((NodeId::new(u64::from_le_bytes(*from)), class, frame))
}

/// The tag of a packet that has the form of a datagram, whether it is right or not.
pub(crate) fn tag_of(packet: &[u8]) -> Option<&[u8; TAG_BYTES]> {
    let (signed, tag) = packet.split_last_chunk()?;
    let ([SIGNED | ENCRYPTED, class, ..], _) = signed.split_first_chunk::<HEADER_BYTES>()? else {
        return None;
    };
    Class::from_number(*class).map(|_| tag)
}

#[cfg(test)]
mod tests {
    use synod_transport::rng::Rng;

    use super::*;

    const CLUSTER: ClusterId = ClusterId(7);

    #[synod_slow::slow]
    #[test]
    fn no_changed_packet_is_accepted() {
        let keys = Keys::new([7; 32]).unwrap();
        let mut rng = Rng::new(1);
        let (mut packet, mut changed) = (Vec::new(), Vec::new());
        for round in 0..300_000 {
            if round % 30 == 0 {
                let frame = Frame::new(vec![byte(&mut rng); round / 30 % 60].into());
                keys.set_encryption(round % 60 == 0);
                seal(&mut packet, &keys, CLUSTER, NodeId::new(rng.next_u64()), Class::Data, &frame).unwrap();
                assert!(open(&packet, &keys, CLUSTER).is_some());
            }
            changed.clone_from(&packet);
            let at = usize::try_from(rng.below(packet.len() as u64)).unwrap();
            match rng.below(4) {
                0 => changed.iter_mut().skip(at).for_each(|it| *it = byte(&mut rng)),
                1 => changed.truncate(at),
                2 => changed.insert(at, byte(&mut rng)),
                _ => changed[at] = byte(&mut rng),
            }
            assert_eq!(open(&changed, &keys, CLUSTER).is_some(), changed == packet);
        }
    }

    fn byte(rng: &mut Rng) -> u8 {
        rng.next_u64().to_le_bytes()[0]
    }
}
