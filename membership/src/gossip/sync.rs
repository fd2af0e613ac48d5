//! Repairs what gossip has lost (anti-entropy). A node sends a digest with one line per member. The receiver answers with what is newer,
//! and asks for what is older.
//!
//! Digests and answers are split into messages that fit a datagram. Each stands alone, so nothing is reassembled; the next sync repairs a loss.
//!
//! A page of a digest covers a range of ids. It marks a bound by repeating the line there:
//!
//! ```text
//!   1 2 3 3      all ids up to 3
//!   3 3 5 8 8    from 3 to 8
//!   8 8 9        from 8 on
//!   1 2 3        all ids: the whole digest
//! ```

use core::ops::RangeInclusive;
use std::collections::BTreeMap;

use synod_traits::ids::NodeId;

use super::member::Rank;
use super::message::{Body, LINE_BYTES, Packet, Values};
use super::state::{Gossip, Out};

/// The most that fits into a datagram over IPv4. It also keeps the number of news in a message within 16 bits.
const LARGEST_MESSAGE: usize = 65_507;

impl Gossip {
    pub(super) fn send_digest(&mut self, to: NodeId, effects: &mut Out) {
        let lines: Vec<_> = self.table.iter().map(|it| (it.id, it.rank())).collect();
        let values = self.values.fingerprint();
        let room = self.room(&Body::Digest { known: Vec::new(), values });
        // Two lines are left for the bounds.
        let most = (room / LINE_BYTES).max(4) - 2;
        let (mut start, mut rest) = (None, lines.as_slice());
        while let Some((page, [end, ..])) = rest.split_at_checked(most - 1).filter(|_| rest.len() > most) {
            let known = start.iter().chain(page).chain([end, end]).copied().collect();
            effects.send(to, self.packet(Body::Digest { known, values }));
            (start, rest) = (Some(*end), rest.get(page.len()..).unwrap_or_default());
        }
        let known = start.iter().chain(rest).copied().collect();
        self.send(to, Body::Digest { known, values }, effects);
    }

    /// Sends what the other node lacks, and asks for what this one lacks.
    pub(super) fn on_digest(
        &mut self,
        from: NodeId,
        known: &[(NodeId, Rank)],
        values: u64,
        is_release_7: bool,
        effects: &mut Out,
    ) {
        let covered = covered(known);
        let theirs: BTreeMap<NodeId, Rank> = known.iter().copied().collect();
        let newer = self.table.range(covered.clone()).filter(|it| {
            let known = theirs.get(&it.id);
            known.map_or(it.state.is_live(), |rank| it.rank() > *rank)
        });
        let wanted = theirs.iter().filter(|(id, rank)| {
            let known = self.table.get(**id);
            known.map_or(rank.1.is_live(), |it| it.rank() < **rank)
        });
        let wanted: Vec<NodeId> = wanted.map(|(id, _)| *id).collect();
        let newer: Vec<NodeId> = newer.map(|it| it.id).collect();
        let mut delta = self.delta();
        delta.ask(&wanted);
        self.send_delta(from, delta, &newer, effects);
        // Only the first page is answered with the values.
        if covered.start().get() != 0 {
            return;
        }
        match (values == self.values.fingerprint(), is_release_7) {
            (true, true) => {}
            (false, true) => self.send_entries(from, true, effects),
            // This tells a newcomer that it lacks nothing.
            (true, false) => {
                self.send_values(
                    from,
                    vec![Values { fingerprint: values, keys: self.values.keys(), ..Values::default() }],
                    effects,
                );
            }
            (false, false) => self.send_summary(from, false, effects),
        }
    }

    /// Sends everything about these members.
    pub(super) fn tell(&self, to: NodeId, ids: &[NodeId], effects: &mut Out) {
        self.send_delta(to, self.delta(), ids, effects);
    }

    fn send_delta(&self, to: NodeId, mut delta: Delta, ids: &[NodeId], effects: &mut Out) {
        for rumor in ids.iter().filter_map(|id| self.rumor(*id)) {
            delta.with_room(rumor.encoded_len()).members.push(rumor);
        }
        delta.send(to, effects);
    }

    fn delta(&self) -> Delta {
        let empty = self.packet(Body::Delta { wanted: Vec::new(), wants_values: false });
        let room = self.room(&empty.body);
        Delta { full: Vec::new(), last: empty.clone(), left: room, empty, room }
    }

    /// The bytes that are left for news in a message with this body.
    pub(super) fn room(&self, body: &Body) -> usize {
        let most = self.options.message_bytes.min(LARGEST_MESSAGE);
        most.saturating_sub(Packet::HEAD_BYTES + body.encoded_len())
    }
}

/// The ids about which a page of a digest says everything.
fn covered(page: &[(NodeId, Rank)]) -> RangeInclusive<NodeId> {
    let start = match page {
        [first, second, ..] if first == second => first.0,
        _ => NodeId::new(0),
    };
    let end = match page {
        [.., before, last] if before == last => last.0,
        _ => NodeId::new(u64::MAX),
    };
    start..=end
}

/// The messages of one answer.
struct Delta {
    full: Vec<Packet>,
    last: Packet,
    /// The bytes that `last` can still take.
    left: usize,
    empty: Packet,
    /// The bytes that `empty` can take.
    room: usize,
}

impl Delta {
    fn ask(&mut self, ids: &[NodeId]) {
        for id in ids {
            if let Body::Delta { wanted, .. } = &mut self.with_room(size_of::<u64>()).body {
                wanted.push(*id);
            }
        }
    }

    fn send(self, to: NodeId, effects: &mut Out) {
        for packet in self.full.into_iter().chain([self.last]).filter(|it| *it != self.empty) {
            effects.send(to, packet);
        }
    }

    /// The message for the next item, which has this length.
    fn with_room(&mut self, bytes: usize) -> &mut Packet {
        if bytes > self.left {
            self.full.push(core::mem::replace(&mut self.last, self.empty.clone()));
            self.left = self.room;
        }
        self.left = self.left.saturating_sub(bytes);
        &mut self.last
    }
}
