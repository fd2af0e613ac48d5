use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use synod_transport::ids::{ClusterId, NodeId};

use crate::error::UdpError;
use crate::keys::Keys;
use crate::packet::OVERHEAD_BYTES;

/// The most that fits into a datagram over IPv4.
const LARGEST_DATAGRAM: usize = 65_507;

/// Whether messages may leave this host although there are no keys to authenticate them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Unauthenticated {
    /// Without keys, only loopback addresses are allowed.
    #[default]
    LoopbackOnly,
    /// Any address is allowed. Without keys, anyone who can reach the network can pose as any node.
    AcceptTheRisk,
}

/// Options of a [`UdpTransport`](crate::UdpTransport). Start with [`UdpOptions::new`] and change fields.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct UdpOptions {
    /// The cluster. Frames from nodes of other clusters are rejected.
    pub cluster: ClusterId,
    /// This node's id.
    pub id: NodeId,
    /// The address to listen on, with both UDP and TCP. With port 0, the system chooses a port.
    pub listen: SocketAddr,
    /// The keys that encrypt and authenticate frames. All nodes need the same ones.
    pub keys: Option<Keys>,
    /// The other nodes. [`Peers`](crate::Peers) can change them later.
    pub peers: BTreeMap<NodeId, SocketAddr>,
    /// How many addresses of nodes that aren't in `peers` are remembered. With 0, they are never answered.
    ///
    /// Default 256. A learned address only matters until the protocol sets one.
    pub max_learned_peers: usize,
    /// The largest datagram in bytes. Frames that are longer than this minus [`OVERHEAD_BYTES`] use TCP.
    ///
    /// Default 1400, which avoids fragmentation on Ethernet, even through most tunnels.
    pub max_datagram_bytes: usize,
    /// The size of the kernel's buffer for datagrams that nobody has read yet. The system may allow less.
    ///
    /// Default 1 MiB, which holds hundreds of datagrams. Above 208 KiB, Linux needs a higher `net.core.rmem_max`.
    pub receive_buffer_bytes: usize,
    /// The largest frame in bytes, in both directions. Should be the same on all nodes.
    ///
    /// Default 8 MiB, as for `synod-tcp`.
    pub max_frame_bytes: usize,
    /// For each peer and class, a queue of large frames. With this many bytes, it accepts no more frames. The last frame may
    /// exceed it.
    ///
    /// Default 8 MiB.
    pub queue_bytes: usize,
    /// For each class, how many large frames may be on their way at the same time, in each direction.
    ///
    /// Default 8, so at most 192 MiB are being received.
    pub max_transfers: usize,
    /// How many incoming connections may wait to send a frame. Beyond that, the oldest is closed, so idle clients
    /// can't block others.
    ///
    /// Default 64.
    pub max_handshakes: usize,
    /// How long connecting may take, and how long until the other side has introduced itself.
    ///
    /// Default 2 s, which is far above any round trip.
    pub handshake_timeout: Duration,
    /// How long a large frame may take.
    ///
    /// Default 30 s, which is about what 8 MiB take at 2 Mbit/s.
    pub transfer_timeout: Duration,
    /// Whether messages may leave this host without keys.
    pub unauthenticated: Unauthenticated,
}

impl UdpOptions {
    /// Default options without keys and peers.
    pub fn new(cluster: ClusterId, id: NodeId, listen: SocketAddr) -> Self {
        Self {
            cluster,
            id,
            listen,
            keys: None,
            peers: BTreeMap::new(),
            max_learned_peers: 256,
            max_datagram_bytes: 1400,
            receive_buffer_bytes: 1 << 20,
            max_frame_bytes: 8 << 20,
            queue_bytes: 8 << 20,
            max_transfers: 8,
            max_handshakes: 64,
            handshake_timeout: Duration::from_secs(2),
            transfer_timeout: Duration::from_secs(30),
            unauthenticated: Unauthenticated::default(),
        }
    }

    pub(crate) fn check(&self) -> Result<(), UdpError> {
        let wrong = |field, reason| Err(UdpError::Option { field, reason });
        if !(OVERHEAD_BYTES..=LARGEST_DATAGRAM).contains(&self.max_datagram_bytes) {
            return wrong("max_datagram_bytes", "must be between 50 and 65507");
        }
        if u32::try_from(self.max_frame_bytes).is_err() {
            return wrong("max_frame_bytes", "must be below 2^32");
        }
        for (field, value) in [
            ("max_frame_bytes", self.max_frame_bytes),
            ("queue_bytes", self.queue_bytes),
            ("max_transfers", self.max_transfers),
            ("max_handshakes", self.max_handshakes),
        ] {
            if value == 0 {
                return wrong(field, "must be at least 1");
            }
        }
        if !self.may_use(self.listen) {
            return Err(UdpError::UnauthenticatedListen { listen: self.listen });
        }
        self.peers.iter().try_for_each(|(&peer, &address)| self.check_peer(peer, address))
    }

    pub(crate) fn check_peer(&self, peer: NodeId, address: SocketAddr) -> Result<(), UdpError> {
        if peer == self.id {
            return Err(UdpError::Option { field: "peers", reason: "must not name this node itself" });
        }
        if self.may_use(address) { Ok(()) } else { Err(UdpError::UnauthenticatedPeer { peer, address }) }
    }

    fn may_use(&self, address: SocketAddr) -> bool {
        self.keys.is_some()
            || address.ip().to_canonical().is_loopback()
            || self.unauthenticated == Unauthenticated::AcceptTheRisk
    }
}
