//! How long the next part of a snapshot is, and when a part is sent again.
//!
//! A peer gets one part per round trip. A part that is too long for the link fills its queues and delays heartbeats, and a part that is
//! repeated too early only waits behind the original. Only the driver knows the lengths, so it adapts both to each peer.

use core::time::Duration;
use std::collections::BTreeMap;

use synod_transport::ids::{NodeId, Position};
use synod_transport::store::snapshot::Chunk;
use synod_transport::time::Instant;

const FIRST_BYTES: usize = 32 << 10;
const LEAST_BYTES: usize = 16 << 10;

/// Parts grow while they take at most this much longer than the fastest one, and shrink otherwise. With a long round trip, up to twice that is
/// allowed, because TCP spreads a part over a round trip.
const QUEUEING: Duration = Duration::from_millis(125);

const SHORTEST_TIMEOUT: Duration = Duration::from_millis(500);
const LONGEST_TIMEOUT: Duration = Duration::from_secs(8);

/// A transfer without a request for this long has ended.
const IDLE: Duration = Duration::from_secs(30);

/// The transfers to all peers.
#[derive(Default)]
pub(crate) struct ChunkSizes(BTreeMap<NodeId, Transfer>);

struct Transfer {
    /// The snapshot and the offset of the last part.
    part: (Position, u64),
    /// When it was requested, and then when it was sent.
    at: Instant,
    is_repeated: bool,
    bytes: usize,
    fastest: Duration,
    timeout: Duration,
}

impl ChunkSizes {
    /// The protocol wants to send this part. Returns its length, or `None` if it is probably still on its way.
    pub(crate) fn admit(&mut self, to: NodeId, chunk: &Chunk, now: Instant, most: usize) -> Option<usize> {
        self.0.retain(|_, transfer| now < transfer.at.plus(IDLE));
        let part = (chunk.snapshot.at, chunk.offset);
        let Some(transfer) = self.0.get_mut(&to) else {
            let (bytes, fastest, timeout) = (FIRST_BYTES.min(most), Duration::MAX, SHORTEST_TIMEOUT);
            // A copy of the first part may still be queued from an earlier attempt.
            self.0.insert(to, Transfer { part, at: now, is_repeated: true, bytes, fastest, timeout });
            return Some(bytes);
        };
        let took = now.since(transfer.at);
        if part == transfer.part {
            if took < transfer.timeout {
                return None;
            }
            (transfer.timeout, transfer.bytes) =
                ((2 * transfer.timeout).min(LONGEST_TIMEOUT), transfer.bytes / 2);
        } else if part.0 == transfer.part.0 && part.1 > transfer.part.1 && !transfer.is_repeated {
            transfer.acknowledged(took);
        }
        (transfer.is_repeated, transfer.part, transfer.at) = (part == transfer.part, part, now);
        transfer.bytes = transfer.bytes.max(LEAST_BYTES).min(most);
        Some(transfer.bytes)
    }

    /// The part was read, and is passed to the network.
    pub(crate) fn sent(&mut self, to: NodeId, now: Instant) {
        if let Some(transfer) = self.0.get_mut(&to) {
            transfer.at = now;
        }
    }
}

impl Transfer {
    fn acknowledged(&mut self, took: Duration) {
        self.fastest = self.fastest.min(took);
        self.timeout = took.saturating_mul(4).clamp(SHORTEST_TIMEOUT, LONGEST_TIMEOUT);
        if took - self.fastest <= self.fastest.clamp(QUEUEING, 2 * QUEUEING) {
            self.bytes = self.bytes.saturating_add(self.bytes / 2);
        } else if self.bytes > LEAST_BYTES {
            self.bytes -= self.bytes / 4;
        } else {
            // The round trip itself has become longer.
            self.fastest += (took - self.fastest) / 4;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOST: usize = 1 << 20;

    /// Sends 30 parts while the protocol repeats its request every 200 ms. Returns the last length, and how many parts were repeated.
    fn transfer(bytes_per_second: u64, round_trip_ms: u64) -> (usize, usize) {
        let (mut sizes, mut chunk, mut now, mut last, mut repeated) =
            (ChunkSizes::default(), Chunk::default(), 0, 0, 0);
        for _ in 0..30 {
            let mut admit = |at| sizes.admit(NodeId::new(2), &chunk, Instant::from_millis(at), MOST);
            last = admit(now).unwrap();
            let end = now + round_trip_ms + last as u64 * 1000 / bytes_per_second;
            repeated += (now + 200..end).step_by(200).filter_map(admit).count();
            (now, chunk.offset) = (end, chunk.offset + last as u64);
        }
        (last, repeated)
    }

    #[test]
    fn parts_fit_the_link() {
        assert_eq!(transfer(125_000_000, 0), (MOST, 0));
        assert_eq!(transfer(125_000_000, 200), (MOST, 0));
        let (bytes, repeated) = transfer(250_000, 200);
        assert!((60 << 10..150 << 10).contains(&bytes) && repeated == 0, "{bytes} {repeated}");
    }

    #[test]
    fn a_lost_part_is_repeated_less_and_less_often() {
        let mut sizes = ChunkSizes::default();
        let mut admit = |at| sizes.admit(NodeId::new(2), &Chunk::default(), Instant::from_millis(at), MOST);
        let sent: Vec<_> = (0..25_000).step_by(100).filter(|at| admit(*at).is_some()).collect();
        assert_eq!(sent, [0, 500, 1500, 3500, 7500, 15_500, 23_500]);
    }
}
