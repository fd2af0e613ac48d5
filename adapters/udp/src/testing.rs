//! Direct access to the decoder for fuzzing. This is not part of the API.

use synod_transport::ids::{ClusterId, NodeId};
use synod_transport::net::{Class, Frame};

use crate::keys::Keys;
use crate::packet;

/// Returns the sender, class and frame of a datagram, or `None` if it is rejected.
pub fn open(packet: &[u8], keys: &Keys, cluster: ClusterId) -> Option<(NodeId, Class, Vec<u8>)> {
    packet::open(packet, keys, cluster)
}

/// Encodes a datagram. `None` if the system has no random bits.
pub fn seal(keys: &Keys, cluster: ClusterId, from: NodeId, class: Class, frame: &Frame) -> Option<Vec<u8>> {
    let mut packet = Vec::new();
    packet::seal(&mut packet, keys, cluster, from, class, frame).ok().map(|()| packet)
}
