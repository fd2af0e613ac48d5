//! Decides when a leader hands over to a node that the operator prefers. `Preference.tla` specifies it.
//!
//! Every transfer of the leadership interrupts writes, so a preference must not cause many. Three rules prevent that:
//!
//! 1. Each node announces its own priority, and no node ranks another one by its own configuration. So all nodes see
//!    the same order, even while their configurations differ, and leadership only moves up in that order.
//! 2. A node is eligible only after it has been healthy for 5 election timeouts.
//! 3. That wait doubles whenever an eligible node fails, up to 640 election timeouts. It is short again once the node
//!    has been eligible for that long.
//!
//! Each node polls the nodes that have a priority about once per election timeout, itself included, and tells its
//! [`Preference`] the answers. The leader of a single group then asks for a [`successor`](Preference::successor). With
//! many groups, [`placement`](crate::membership::placement) takes each node's [`Rank`], and each leader checks the plan with
//! [`permits`](Preference::permits).
//!
//! ```
//! use std::time::Duration;
//! use synod::membership::preference::{Health, Preference};
//! use synod::transport::ids::{Incarnation, NodeId};
//! use synod::transport::time::Instant;
//!
//! let (own, other) = (NodeId::new(1), NodeId::new(2));
//! let mut preference = Preference::new(own, Duration::from_secs(1));
//! let successors = (0..=5).map(|second| {
//!     let now = Instant::from_millis(second * 1000);
//!     preference.answered(now, other, Incarnation::new(1), 10, Health::Healthy);
//!     preference.successor(now, Instant::ZERO, [other])
//! });
//! assert_eq!(Vec::from_iter(successors), [None, None, None, None, None, Some(other)]);
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use synod_transport::ids::{Incarnation, NodeId};
use synod_transport::time::Instant;

/// How long a node must at least be healthy to become eligible, in election timeouts.
const HOLD_TIMEOUTS: u32 = 5;
/// The limit on how often a wait doubles.
const MAX_DOUBLINGS: u32 = 7;
/// A node that is silent or lags for this many election timeouts has failed.
const GRACE_TIMEOUTS: u32 = 3;

/// What one node knows about the nodes that have a priority.
#[derive(Clone, Debug)]
pub struct Preference {
    own: NodeId,
    election_timeout: Duration,
    /// Invariant: no priority is zero.
    candidates: BTreeMap<NodeId, Candidate>,
}

/// What a node's answer says about its ability to lead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Health {
    /// It could lead.
    Healthy,
    /// It is behind the others. This counts as a failure only if it lasts.
    Lagging,
    /// It must not lead, for example because its disk is full.
    Unhealthy,
}

/// A node's claim to leadership. The default is that of a node without a priority.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Rank {
    priority: u32,
    standing: Standing,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Standing {
    #[default]
    Eligible,
    /// It isn't known to have failed, so it keeps the groups that it leads, but it gets no others.
    Unproven,
    /// It has failed, and hasn't been healthy for long enough since. Its priority doesn't count.
    Failed,
}

#[derive(Clone, Debug)]
struct Candidate {
    rank: Rank,
    incarnation: Incarnation,
    /// The start of its current run of healthy answers.
    healthy_since: Option<Instant>,
    last_healthy: Instant,
    /// Whether it has been eligible since its last failure.
    was_eligible: bool,
    /// How often its wait has doubled.
    strikes: u32,
    /// When this node last chose it as the successor, and how often the pause after that has doubled.
    chosen: Option<(Instant, u32)>,
}

impl Preference {
    /// Creates the state of the node `own`, which knows of no priority yet.
    pub fn new(own: NodeId, election_timeout: Duration) -> Self {
        Self { own, election_timeout, candidates: BTreeMap::new() }
    }

    /// Records a node's answer to a poll. A higher priority is preferred, and zero means none.
    pub fn answered(
        &mut self,
        now: Instant,
        node: NodeId,
        incarnation: Incarnation,
        priority: u32,
        health: Health,
    ) {
        if priority == 0 {
            self.candidates.remove(&node);
            return;
        }
        let candidate = self.candidates.entry(node).or_insert_with(|| Candidate::new(now, incarnation));
        if candidate.incarnation != incarnation {
            candidate.fail();
        }
        (candidate.incarnation, candidate.rank.priority) = (incarnation, priority);
        match health {
            Health::Healthy => candidate.pass(now, self.election_timeout),
            Health::Lagging => candidate.miss(now, self.election_timeout),
            Health::Unhealthy => candidate.fail(),
        }
    }

    /// Records that a node hasn't answered a poll.
    pub fn missed(&mut self, now: Instant, node: NodeId) {
        if let Some(candidate) = self.candidates.get_mut(&node) {
            candidate.miss(now, self.election_timeout);
        }
    }

    /// Forgets the nodes that are no longer members.
    pub fn retain(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.candidates.retain(|id, _| is_member(*id));
    }

    /// The nodes to poll, each with its priority.
    pub fn candidates(&self) -> impl Iterator<Item = (NodeId, u32)> {
        self.candidates.iter().map(|(id, it)| (*id, it.rank.priority))
    }

    /// A node's rank as of the last poll.
    pub fn rank(&self, node: NodeId) -> Rank {
        self.candidates.get(&node).map_or_default(|it| it.rank)
    }

    /// Whether this node may hand a group over to another one. That is always so if neither has a priority.
    pub fn permits(&self, to: NodeId) -> bool {
        self.own_rank().may_yield_to(self.rank(to))
    }

    /// Chooses the node to which this leader should hand over now, among the voters whose logs have caught up.
    ///
    /// A leader stays for at least 5 election timeouts. The pause before it chooses the same node again doubles each
    /// time, because a node that looks healthy may still be unable to win or to keep the leadership.
    pub fn successor(
        &mut self,
        now: Instant,
        elected_at: Instant,
        caught_up: impl IntoIterator<Item = NodeId>,
    ) -> Option<NodeId> {
        let (own, timeout) = (self.own_rank(), self.election_timeout);
        if now.since(elected_at) < wait(timeout, 0) {
            return None;
        }
        let is_due =
            |it: &Candidate| it.chosen.is_none_or(|(at, times)| now.since(at) >= wait(timeout, times));
        let is_better = |id: &NodeId| {
            *id != self.own
                && self.candidates.get(id).is_some_and(|it| own.must_yield_to(it.rank) && is_due(it))
        };
        let best = caught_up.into_iter().filter(is_better).max_by_key(|id| self.rank(*id).priority)?;
        let chosen = &mut self.candidates.get_mut(&best)?.chosen;
        let recent = chosen.filter(|(at, _)| now.since(*at) < wait(timeout, MAX_DOUBLINGS + 1));
        *chosen = Some((now, recent.map_or(1, |(_, times)| MAX_DOUBLINGS.min(times + 1))));
        Some(best)
    }

    /// This node's rank, which is eligible if its latest answer was healthy. Others may remember fewer failures, and would hand the leadership back.
    fn own_rank(&self) -> Rank {
        let rank = |it: &Candidate| match it.healthy_since {
            Some(_) => Rank { standing: Standing::Eligible, ..it.rank },
            None => it.rank,
        };
        self.candidates.get(&self.own).map_or_default(rank)
    }
}

impl Rank {
    /// Whether a leader with this rank may hand over to a node with that one, for example to balance the load.
    pub(crate) fn may_yield_to(self, other: Self) -> bool {
        other.is_eligible() && other.priority >= self.claim()
    }

    /// Whether a leader with this rank must hand over to `other`, because that node is eligible and has a higher priority.
    pub(crate) fn must_yield_to(self, other: Self) -> bool {
        other.is_eligible() && other.priority > self.claim()
    }

    pub(crate) fn is_eligible(self) -> bool {
        self.standing == Standing::Eligible
    }

    pub(crate) fn has_failed(self) -> bool {
        self.standing == Standing::Failed
    }

    /// The effective priority, which is zero for a node that has failed.
    pub(crate) fn claim(self) -> u32 {
        if self.has_failed() { 0 } else { self.priority }
    }
}

impl Candidate {
    fn new(now: Instant, incarnation: Incarnation) -> Self {
        Self {
            rank: Rank { priority: 0, standing: Standing::Unproven },
            incarnation,
            healthy_since: None,
            last_healthy: now,
            was_eligible: false,
            strikes: 0,
            chosen: None,
        }
    }

    fn pass(&mut self, now: Instant, timeout: Duration) {
        self.last_healthy = now;
        let healthy_for = now.since(*self.healthy_since.get_or_insert(now));
        let Some(eligible_for) = healthy_for.checked_sub(wait(timeout, self.strikes)) else { return };
        (self.rank.standing, self.was_eligible) = (Standing::Eligible, true);
        if eligible_for >= wait(timeout, MAX_DOUBLINGS) {
            self.strikes = 0;
        }
    }

    /// Records a missed poll. The node fails only after `GRACE_TIMEOUTS`, so that one lost poll doesn't take all groups away from it.
    fn miss(&mut self, now: Instant, timeout: Duration) {
        self.healthy_since = None;
        if now.since(self.last_healthy) >= timeout.saturating_mul(GRACE_TIMEOUTS) {
            self.fail();
        } else if self.rank.is_eligible() {
            self.rank.standing = Standing::Unproven;
        }
    }

    fn fail(&mut self) {
        (self.rank.standing, self.healthy_since) = (Standing::Failed, None);
        if std::mem::take(&mut self.was_eligible) {
            self.strikes = MAX_DOUBLINGS.min(self.strikes + 1);
        }
    }
}

fn wait(election_timeout: Duration, doublings: u32) -> Duration {
    election_timeout.saturating_mul(HOLD_TIMEOUTS << doublings)
}
