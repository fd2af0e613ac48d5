//! Counts leader changes and times commits from the events of a protocol, so it works with any protocol.

use std::collections::VecDeque;

use metrics::{Label, counter, histogram};
use synod_transport::ids::{LogIndex, NodeId, Term};
use synod_transport::machine::Event;
use synod_transport::time::Instant;

use crate::base::metrics::{COMMIT_DURATION, LEADER_CHANGES};
use crate::storage::meter::MAX_PENDING;

/// Counts leaders, and times commits.
pub(crate) struct ProtocolMeter {
    labels: Vec<Label>,
    /// The last known leader, with its term.
    leader: Option<(Term, NodeId)>,
    /// The last index of each uncommitted batch, and when it was appended.
    pending: VecDeque<(LogIndex, Instant)>,
}

impl ProtocolMeter {
    pub(crate) fn new(labels: Vec<Label>) -> Self {
        Self { labels, leader: None, pending: VecDeque::new() }
    }

    /// Takes the events of one step, and the commit index after it.
    pub(crate) fn observe<N>(&mut self, now: Instant, events: &[Event<N>], commit: LogIndex) {
        for event in events {
            match *event {
                Event::Accepted { first, count: count @ 1.., .. } if self.pending.len() < MAX_PENDING => {
                    self.pending.push_back((first.plus(u64::from(count - 1)), now));
                }
                Event::Role { term, leader, .. } => {
                    // Another leader may commit other entries at these indexes.
                    self.pending.clear();
                    if let Some(new) = leader.map(|id| (term, id)).filter(|new| Some(*new) != self.leader) {
                        self.leader = Some(new);
                        counter!(LEADER_CHANGES, self.labels.clone()).increment(1);
                    }
                }
                _ => {}
            }
        }
        while let Some((_, appended)) = self.pending.front().filter(|(last, _)| *last <= commit) {
            histogram!(COMMIT_DURATION, self.labels.clone()).record(now.since(*appended));
            self.pending.pop_front();
        }
    }
}
