//! Counts leader changes and times commits from the events of a protocol, so it works with any protocol.

use std::collections::VecDeque;
use std::sync::Arc;

use metrics::{counter, histogram};
use synod_transport::ids::{LogIndex, NodeId, Term};
use synod_transport::machine::Event;
use synod_transport::time::Instant;

use crate::base::metrics::{COMMIT_DURATION, GROUP_LEADER_CHANGES, LEADER_CHANGES};
use crate::storage::meter::{MAX_PENDING, MeteredLog};

/// Counts leaders, and times commits.
pub(crate) struct ProtocolMeter {
    /// Has the node's labels.
    log: Arc<MeteredLog>,
    /// Other groups don't time their commits, which would cost more the more groups share a sync.
    is_default: bool,
    /// The last known leader, with its term.
    leader: Option<(Term, NodeId)>,
    /// The last index of each uncommitted batch, and when it was appended.
    pending: VecDeque<(LogIndex, Instant)>,
}

impl ProtocolMeter {
    pub(crate) fn new(log: Arc<MeteredLog>, is_default: bool) -> Self {
        Self { log, is_default, leader: None, pending: VecDeque::new() }
    }

    /// Takes the events of one step, and the commit index after it.
    pub(crate) fn observe<N>(&mut self, now: Instant, events: &[Event<N>], commit: LogIndex) {
        for event in events {
            match *event {
                Event::Accepted { first, count: count @ 1.., .. }
                    if self.is_default && self.pending.len() < MAX_PENDING =>
                {
                    self.pending.push_back((first.plus(u64::from(count - 1)), now));
                }
                Event::Role { term, leader, .. } => {
                    // Another leader may commit other entries at these indexes.
                    self.pending.clear();
                    if let Some(new) = leader.map(|id| (term, id)).filter(|new| Some(*new) != self.leader) {
                        self.leader = Some(new);
                        let name = if self.is_default { LEADER_CHANGES } else { GROUP_LEADER_CHANGES };
                        counter!(name, self.log.labels.clone()).increment(1);
                    }
                }
                _ => {}
            }
        }
        while let Some((_, appended)) = self.pending.front().filter(|(last, _)| *last <= commit) {
            histogram!(COMMIT_DURATION, self.log.labels.clone()).record(now.since(*appended));
            self.pending.pop_front();
        }
    }
}
