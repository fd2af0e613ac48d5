//! How long the next part of a snapshot is, how many parts are in flight, and when a part is sent again.
//!
//! The protocol asks for one part per round trip. A part that is too long for the link fills its queues and delays heartbeats, and a part that is
//! repeated too early only waits behind the original. Only the driver knows the lengths, so it adapts both to each peer.
//!
//! The protocol asks again when the peer has answered a later heartbeat, so a repeated request is a sign of loss. A short part is then sent at once. A
//! long one waits for a timeout, which doubles only when loss has become an unlikely explanation.
//!
//! On a fast link with a long round trip, even a full frame per round trip is too little. The driver then sends further parts before the protocol
//! asks for them, and the same delay that limits the length of a part limits their number. After a loss, it goes back to the part that is missing.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use synod_transport::ids::{NodeId, Position};
use synod_transport::store::snapshot::Chunk;
use synod_transport::time::Instant;

const FIRST_BYTES: usize = 32 << 10;
const LEAST_BYTES: usize = 16 << 10;

/// Parts grow while they take at most this much longer than the fastest one, and shrink otherwise. With a long round trip, up to twice that is
/// allowed, because TCP spreads a part over a round trip.
const QUEUEING: Duration = Duration::from_millis(125);

/// A part that is no longer than this is sent whenever the protocol asks.
const SHORT_BYTES: u64 = 4 << 10;

/// How many repetitions don't double the timeout.
const LIKELY_LOSSES: u32 = 2;

const SHORTEST_TIMEOUT: Duration = Duration::from_millis(500);
const LONGEST_TIMEOUT: Duration = Duration::from_secs(8);

/// With a shorter round trip, one full frame at a time reaches the default of `max_snapshot_rate`.
const LONG_ROUND_TRIP: Duration = Duration::from_millis(10);

/// A transfer without a request for this long has ended.
const IDLE: Duration = Duration::from_secs(30);

/// The transfers to all peers.
#[derive(Default)]
pub(crate) struct ChunkSizes(BTreeMap<NodeId, Transfer>);

struct Transfer {
    /// The snapshot and the offset of the part that the peer needs next.
    part: (Position, u64),
    /// When it was requested, and then when it was sent.
    at: Instant,
    is_sent: bool,
    is_repeated: bool,
    bytes: usize,
    fastest: Duration,
    /// The timeout without the backoff.
    timeout: Duration,
    /// How often the timeout has expired since the backoff ended.
    expired: u32,
    /// Whether the backoff was ended by the answer to a repeated part, and no other part was answered in time since.
    has_assumed_loss: bool,
    /// The offsets of the later parts that are in flight, and when they were queued.
    ahead: VecDeque<(u64, Instant)>,
    /// Where the last part in flight ends.
    end: u64,
    /// How many parts may be in flight.
    window: usize,
    /// Each loss lowers this for good, because a peer of an earlier release drops a part that arrives while it stores the one before.
    max_window: usize,
    /// The sizes change once per round trip: when the peer has stored more than this.
    adapts_after: u64,
}

impl ChunkSizes {
    /// The protocol wants to send this part. Returns its length, or `None` if it is probably still on its way.
    pub(crate) fn admit(&mut self, to: NodeId, chunk: &Chunk, now: Instant, most: usize) -> Option<usize> {
        self.0.retain(|_, transfer| now < transfer.at.plus(IDLE));
        let part = (chunk.snapshot.at, chunk.offset);
        let Some(transfer) = self.0.get_mut(&to) else {
            let bytes = FIRST_BYTES.min(most);
            self.0.insert(to, Transfer::new(part, now, bytes));
            return Some(bytes);
        };
        let took = now.since(transfer.at);
        if part == transfer.part {
            let len = chunk.snapshot.len.saturating_sub(chunk.offset).min(transfer.bytes as u64);
            if took >= transfer.timeout_with_backoff() {
                (transfer.expired, transfer.bytes) = (transfer.expired.saturating_add(1), transfer.bytes / 2);
                transfer.timed_out();
            } else if len > SHORT_BYTES || !transfer.is_sent {
                return None;
            }
        } else if part.0 == transfer.part.0 && part.1 > transfer.part.1 {
            if transfer.is_repeated {
                transfer.copy_acknowledged(took);
            } else if part.1 > transfer.adapts_after {
                transfer.acknowledged(took, most);
            }
            if let Some(queued) = transfer.take_ahead(part.1) {
                (transfer.is_repeated, transfer.part, transfer.at) = (false, part, queued);
                return None;
            }
        }
        transfer.is_sent = false;
        (transfer.is_repeated, transfer.part, transfer.at) = (part == transfer.part, part, now);
        transfer.bytes = transfer.bytes.max(LEAST_BYTES).min(most);
        transfer.ahead.clear();
        (transfer.end, transfer.adapts_after) = (part.1.saturating_add(transfer.bytes as u64), part.1);
        Some(transfer.bytes)
    }

    /// Call this after [`admit`](Self::admit) until it returns `None`. Returns the offset and the length of a later part that should be sent
    /// now, so that at most `limit` are in flight.
    pub(crate) fn ahead(&mut self, to: NodeId, len: u64, now: Instant, limit: usize) -> Option<(u64, usize)> {
        let transfer = self.0.get_mut(&to)?;
        transfer.window = transfer.window.min(transfer.max_window).min(limit);
        let offset = transfer.end;
        if transfer.ahead.len() + 1 >= transfer.window || offset >= len {
            return None;
        }
        transfer.ahead.push_back((offset, now));
        transfer.end = offset.saturating_add(transfer.bytes as u64);
        Some((offset, transfer.bytes))
    }

    /// The part at this offset was read, and is passed to the network.
    pub(crate) fn sent(&mut self, to: NodeId, offset: u64, now: Instant) {
        if let Some(transfer) = self.0.get_mut(&to).filter(|transfer| transfer.part.1 == offset) {
            (transfer.at, transfer.is_sent) = (now, true);
        }
    }
}

impl Transfer {
    fn new(part: (Position, u64), at: Instant, bytes: usize) -> Self {
        Self {
            part,
            at,
            is_sent: false,
            // A copy of the first part may still be queued from an earlier attempt.
            is_repeated: true,
            bytes,
            fastest: Duration::MAX,
            timeout: SHORTEST_TIMEOUT,
            expired: 0,
            has_assumed_loss: false,
            ahead: VecDeque::new(),
            end: part.1.saturating_add(bytes as u64),
            window: 1,
            max_window: usize::MAX,
            adapts_after: part.1,
        }
    }

    /// If the part at this offset is in flight already, returns when it was queued.
    fn take_ahead(&mut self, offset: u64) -> Option<Instant> {
        let at = self.ahead.iter().position(|(ahead, _)| *ahead == offset)?;
        self.ahead.drain(..=at).next_back().map(|(_, queued)| queued)
    }

    fn timed_out(&mut self) {
        if self.window > 1 {
            (self.max_window, self.window) = (self.window / 2, 1);
        }
    }

    fn timeout_with_backoff(&self) -> Duration {
        let factor = 2_u32.saturating_pow(self.expired.saturating_sub(LIKELY_LOSSES));
        self.timeout.saturating_mul(factor).min(LONGEST_TIMEOUT)
    }

    /// A prompt answer probably belongs to the last copy, so the earlier ones were lost. But a slow peer could answer the original just after a copy
    /// every time, so the backoff doesn't end twice in a row for this reason.
    fn copy_acknowledged(&mut self, took: Duration) {
        if self.expired > 0 && took <= self.timeout / 2 && !self.has_assumed_loss {
            (self.expired, self.has_assumed_loss) = (0, true);
        }
    }

    fn acknowledged(&mut self, took: Duration, most: usize) {
        (self.expired, self.has_assumed_loss, self.adapts_after) = (0, false, self.end);
        self.fastest = self.fastest.min(took);
        self.timeout = took.saturating_mul(4).clamp(SHORTEST_TIMEOUT, LONGEST_TIMEOUT);
        if took - self.fastest <= self.fastest.clamp(QUEUEING, 2 * QUEUEING) {
            // Short frames are those of datagrams, whose losses and reordering would each cost a timeout.
            if self.bytes >= most && most >= FIRST_BYTES && self.fastest >= LONG_ROUND_TRIP {
                self.window += self.window.div_ceil(2);
            }
            self.bytes = self.bytes.saturating_add(self.bytes / 2).min(most);
        } else if self.window > 1 {
            self.window -= self.window.div_ceil(4);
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
    use core::ops::Range;

    use synod_transport::store::snapshot::SnapshotMeta;

    use super::*;

    const MOST: usize = 1 << 20;

    fn first_part(len: u64) -> Chunk {
        Chunk { snapshot: SnapshotMeta { len, ..SnapshotMeta::default() }, offset: 0 }
    }

    /// The protocol requests a part every 100 ms. Returns when it is sent.
    fn request(sizes: &mut ChunkSizes, chunk: &Chunk, millis: Range<u64>) -> Vec<u64> {
        let is_sent = |at: &u64| {
            let (peer, now) = (NodeId::new(2), Instant::from_millis(*at));
            sizes.admit(peer, chunk, now, MOST).inspect(|_| sizes.sent(peer, chunk.offset, now)).is_some()
        };
        millis.step_by(100).filter(is_sent).collect()
    }

    /// Sends 30 parts while the protocol repeats its request every 200 ms. Returns the last length, and how many parts were repeated.
    fn transfer(bytes_per_second: u64, round_trip_ms: u64) -> (usize, usize) {
        let (mut sizes, mut chunk, mut now, mut last, mut repeated) =
            (ChunkSizes::default(), first_part(u64::MAX), 0, 0, 0);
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

    /// Sends 1 GiB through a link with a queue, and a round trip of this length. Returns the rate, and the most parts that were in flight.
    fn pipeline(bytes_per_second: u64, round_trip_ms: u64) -> (u64, usize) {
        let (mut sizes, mut chunk, peer) = (ChunkSizes::default(), first_part(1 << 30), NodeId::new(2));
        let (mut now, mut idle_from, mut answers, mut most) =
            (Instant::ZERO, Instant::ZERO, VecDeque::new(), 0);
        while chunk.offset < chunk.snapshot.len {
            let asked = sizes.admit(peer, &chunk, now, MOST).map(|bytes| (chunk.offset, bytes));
            let ahead = core::iter::from_fn(|| sizes.ahead(peer, chunk.snapshot.len, now, 16));
            for (offset, bytes) in asked.into_iter().chain(ahead) {
                let on_link = Duration::from_nanos(bytes as u64 * 1_000_000_000 / bytes_per_second);
                idle_from = idle_from.max(now).plus(on_link);
                assert_eq!(
                    offset,
                    answers.back().map_or(chunk.offset, |(_, end)| *end),
                    "no gap, and no copy"
                );
                answers
                    .push_back((idle_from.plus(Duration::from_millis(round_trip_ms)), offset + bytes as u64));
            }
            most = most.max(answers.len());
            (now, chunk.offset) = answers.pop_front().unwrap();
        }
        (chunk.snapshot.len * 1_000_000_000 / now.as_nanos(), most)
    }

    #[test]
    fn several_parts_are_in_flight_only_on_a_fast_link_with_a_long_round_trip() {
        let (rate, most) = pipeline(125_000_000, 200);
        assert!(rate >= 62_500_000 && most == 16, "{rate} {most}");
        let (rate, most) = pipeline(12_500_000, 200);
        assert!(rate >= 11_500_000 && most <= 9, "{rate} {most}");
        assert_eq!([pipeline(125_000_000, 1).1, pipeline(250_000, 200).1], [1, 1]);
    }

    #[test]
    fn after_a_loss_the_missing_part_is_sent_alone_and_the_window_stays_smaller() {
        let (mut sizes, mut chunk, peer) = (ChunkSizes::default(), first_part(u64::MAX), NodeId::new(2));
        // The peer stores all parts in flight or none, and asks for the next one. Returns how many are in flight then.
        let mut round_trip = |millis: u64, is_lost: bool| {
            let now = Instant::from_millis(millis);
            chunk.offset = sizes.0.get(&peer).filter(|_| !is_lost).map_or(chunk.offset, |it| it.end);
            assert!(sizes.admit(peer, &chunk, now, MOST).is_some());
            1 + core::iter::from_fn(|| sizes.ahead(peer, u64::MAX, now, 16)).count()
        };
        assert_eq!((0..30).map(|round| round_trip(200 * round, false)).max(), Some(16));
        assert_eq!(round_trip(7000, true), 1);
        assert_eq!((1..30).map(|round| round_trip(7000 + 200 * round, false)).max(), Some(8));
    }

    #[test]
    fn a_lost_part_is_repeated_less_and_less_often() {
        let sent = request(&mut ChunkSizes::default(), &first_part(u64::MAX), 0..25_000);
        assert_eq!(sent, [0, 500, 1000, 1500, 2500, 4500, 8500, 16_500, 24_500]);
    }

    #[test]
    fn a_prompt_answer_to_a_copy_ends_the_backoff() {
        let (mut sizes, mut chunk) = (ChunkSizes::default(), first_part(u64::MAX));
        assert_eq!(request(&mut sizes, &chunk, 0..4600).last(), Some(&4500));
        chunk.offset += 1;
        assert_eq!(request(&mut sizes, &chunk, 4600..5200), [4600, 5100]);
    }

    #[test]
    fn a_peer_that_answers_just_after_the_timeout_soon_gets_no_copies() {
        assert_eq!(transfer(125_000_000, 700), (MOST, 4));
    }

    #[test]
    fn a_short_part_is_repeated_on_request_unless_it_is_still_waiting_to_be_sent() {
        let (mut sizes, chunk) = (ChunkSizes::default(), first_part(SHORT_BYTES));
        assert_eq!(request(&mut sizes, &chunk, 0..300), [0, 100, 200]);
        let mut admit = |at| sizes.admit(NodeId::new(2), &chunk, Instant::from_millis(at), MOST).is_some();
        assert!(admit(300) && !admit(400));
    }
}
