//! What nodes have said about their health, and whether a stop or a change would make a group worse off.
//!
//! The rule protects three abilities: keeping the data, committing a change of the members, and taking
//! writes. A voter that lacks one of the first two isn't counted on for later writes either. If a connected
//! majority has an ability now, a majority must have it afterwards. If only a minority has it, one of those
//! voters must stay, except for writes in the default group, which a minority can't commit anyway. While the
//! default group commits, it must also keep a majority with room, even if one of those disks hangs.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use synod_transport::ids::NodeId;
use tokio::time::Instant;

use crate::base::message::health::{Cause, DEFAULT_GROUP, Health, NodeHealth};
use crate::base::quorum::is_majority;
use crate::net::rpc::Router;

/// What keeps a voter from being relied on for its data, from committing a change of the members, and from
/// taking writes. Changes go into the reserve of a full disk.
const LOSING: &[Cause] = &[Cause::Damaged, Cause::NoHandshake];
const BLOCKED: &[Cause] = &[Cause::SyncOverdue, Cause::WriteFailed, Cause::Behind];
const REFUSING: &[Cause] = &[Cause::DiskFull, Cause::SyncOverdue, Cause::WriteFailed];

/// The nodes of a group's running voters, and how many voters it has.
pub(crate) type VoterSet<'a> = (&'a [NodeId], usize);

/// How a node is asked.
#[derive(Clone, Copy)]
pub(crate) enum Depth {
    /// An answer from the last election timeout is enough.
    Recent,
    /// It must answer within half an election timeout.
    Quick,
    /// It may take as long as a checkup, as on a slow link.
    Patient,
    /// It must probe its files, make a durable write, and have this entry of the default group.
    Checkup { committed: u64 },
}

impl Depth {
    /// The entry that a checkup waits for.
    pub(in crate::replica) fn checkup(self) -> Option<u64> {
        if let Self::Checkup { committed } = self { Some(committed) } else { None }
    }
}

#[derive(Clone, Default)]
pub(in crate::replica) struct Report {
    pub(in crate::replica) health: NodeHealth,
    /// The members to which it has no connection.
    pub(in crate::replica) unreached: Vec<NodeId>,
}

/// The reports of the nodes that have answered.
pub(crate) struct Reports(pub(in crate::replica) BTreeMap<NodeId, Report>);

/// Why a set of voters can do less than the present one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Shortfall {
    #[error("too few of the others answer")]
    Silent,
    #[error("on node {0}, {1}; repair that node first, or replace it if it can stop")]
    Unhealthy(NodeId, Cause),
    #[error("the others can't reach each other")]
    Split,
}

impl Reports {
    /// `None` if the node is down or stopping.
    pub(crate) fn of(&self, node: NodeId, group: u64) -> Option<Health> {
        self.0.get(&node).map(|it| it.health.of(group))
    }

    /// The rule for stops and for changes of the voters: a majority must answer afterwards, and what a
    /// majority or a last voter can do now must stay possible. So a group can leave full or slow disks.
    pub(crate) fn check(&self, group: u64, now: VoterSet<'_>, then: VoterSet<'_>) -> Result<(), Shortfall> {
        if !is_majority(then.0.iter().filter(|it| self.0.contains_key(it)).count(), then.1) {
            return Err(Shortfall::Silent);
        }
        // A voter with a damaged file takes writes now, but nobody should count on that.
        for (before, after) in [(LOSING, LOSING), (BLOCKED, BLOCKED), (REFUSING, Cause::CANNOT_STORE)] {
            let keeps = |now, then| match self.quorum(group, now, before) {
                Ok(()) => self.quorum(group, then, after),
                Err(_) => Ok(()),
            };
            keeps(now, then)?;
            // Only the other groups take writes while a single voter has room.
            if before != REFUSING || group != DEFAULT_GROUP {
                keeps((now.0, 1), (then.0, 1))?;
            }
        }
        // The leader admits writes while a quorum has room, even if a disk in that quorum hangs.
        let has_room = |voters| self.quorum(group, voters, &[Cause::DiskFull]);
        let commits = self.quorum(group, now, BLOCKED).is_ok();
        if group == DEFAULT_GROUP && commits && has_room(now).is_ok() { has_room(then) } else { Ok(()) }
    }

    /// Checks that a majority has none of these problems, and that one voter reaches all of that majority.
    pub(in crate::replica) fn quorum(
        &self,
        group: u64,
        set: VoterSet<'_>,
        causes: &[Cause],
    ) -> Result<(), Shortfall> {
        let (nodes, voters) = set;
        let answers =
            || nodes.iter().filter_map(|it| Some((*it, self.0.get(it)?.health.find(group, causes))));
        let able = Vec::from_iter(answers().filter(|(_, cause)| cause.is_none()).map(|(node, _)| node));
        if !is_majority(able.len(), voters) {
            let unable = answers().find_map(|(node, cause)| Some(Shortfall::Unhealthy(node, cause?)));
            return Err(unable.unwrap_or(Shortfall::Silent));
        }
        let misses = |from: &NodeId, to: &NodeId| self.0.get(from).is_none_or(|it| it.unreached.contains(to));
        let followers =
            |leader: &NodeId| able.iter().filter(|it| !misses(leader, it) && !misses(it, leader)).count();
        if able.iter().any(|it| is_majority(followers(it), voters)) { Ok(()) } else { Err(Shortfall::Split) }
    }
}

/// When each member was last asked, and what it has said.
type Latest = BTreeMap<NodeId, (Instant, Option<Report>)>;

/// The connections over which a node asks for reports, and the latest ones.
pub(crate) struct Poller {
    pub(in crate::replica) router: Router,
    pub(in crate::replica) election_timeout: Duration,
    latest: Mutex<Latest>,
}

impl Poller {
    pub(crate) fn new(router: Router, election_timeout: Duration) -> Self {
        Self { router, election_timeout, latest: Mutex::default() }
    }

    pub(in crate::replica) fn recent(&self) -> MutexGuard<'_, Latest> {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        latest.retain(|_, (at, _)| at.elapsed() < self.election_timeout);
        latest
    }
}
