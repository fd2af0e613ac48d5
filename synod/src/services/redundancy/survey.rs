//! A survey: the groups that are under-replicated or moving at one moment.

use std::collections::BTreeMap;

use crate::membership::redundancy::Condition;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::census::{Census, ReplicaStatus, worst_condition};
use crate::services::groups::catalog::CatalogEntry;
use crate::services::groups::info::ReplicaState;

/// How many groups a [`Redundancy`] names.
const MAX_LISTED: usize = 100;

/// How well the groups besides the default one are replicated, according to the nodes that answer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Redundancy {
    /// How many groups there are.
    pub groups: usize,
    /// How many of them have fewer running voters than they should have.
    pub under_replicated: usize,
    /// How many of the under-replicated groups have too few running voters to serve.
    pub without_quorum: usize,
    /// The under-replicated groups, worst first, and at most 100.
    pub at_risk: Vec<GroupAtRisk>,
}

/// A group that has fewer running voters than it should have.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupAtRisk {
    /// Its name.
    pub name: String,
    /// How many of its voters run.
    pub running: usize,
    /// How many voters it should have.
    pub wanted: usize,
    /// Whether the running voters are a quorum.
    pub has_quorum: bool,
    /// Whether no quorum is left even if all of its nodes return.
    pub is_quorum_lost: bool,
}

pub(crate) struct Survey {
    pub(crate) census: Census,
    /// The groups that are under-replicated or moving, by id.
    pub(crate) troubled: BTreeMap<u64, Trouble>,
}

#[derive(Clone, Copy)]
pub(crate) struct Trouble {
    pub(crate) condition: Condition,
    running: usize,
    /// Whether a replica that should join doesn't run.
    pub(crate) is_blocked: bool,
    /// How far the group has moved, and when that has last changed, if it is moving.
    progress: u64,
    pub(crate) moved_at: Option<Instant>,
}

impl Survey {
    pub(super) fn new(census: Census, before: Option<&Self>, now: Instant) -> Self {
        let trouble = |(&id, record): (&u64, &CatalogEntry)| {
            let voters = census.voters(id, record);
            let running = voters
                .iter()
                .map(|set| set.iter().filter(|(_, status)| *status == ReplicaStatus::Serving).count());
            let running = running.min().unwrap_or(0);
            if running >= record.definition.replicas.into() && !record.is_moving() {
                return None;
            }
            let (condition, progress) =
                (worst_condition(&voters, |_, status| status.replica()), census.progress(id, record));
            let earlier = before.and_then(|it| it.troubled.get(&id));
            let earlier = earlier.filter(|it| (it.condition, it.progress) == (condition, progress));
            let joining = census.statuses(id, record, |it| it.state == ReplicaState::Joining);
            let is_blocked = joining
                .iter()
                .any(|(_, status)| !matches!(status, ReplicaStatus::Serving | ReplicaStatus::Starting));
            let moved_at = record.is_moving().then(|| earlier.and_then(|it| it.moved_at).unwrap_or(now));
            Some((id, Trouble { condition, running, is_blocked, progress, moved_at }))
        };
        Self { troubled: census.catalog.groups.iter().filter_map(trouble).collect(), census }
    }

    pub(crate) fn report(&self) -> Redundancy {
        let groups = &self.census.catalog.groups;
        let mut short: Vec<_> =
            self.troubled.iter().filter_map(|(id, it)| Some((it, &groups.get(id)?.definition))).collect();
        short.retain(|(it, definition)| it.running < definition.replicas.into());
        short.sort_by_key(|(it, definition)| (it.condition, &definition.name));
        let listed = short.iter().take(MAX_LISTED).map(|(it, definition)| GroupAtRisk {
            name: definition.name.clone(),
            running: it.running,
            wanted: definition.replicas.into(),
            has_quorum: it.condition == Condition::Available,
            is_quorum_lost: it.condition < Condition::Unavailable,
        });
        Redundancy {
            groups: groups.len(),
            under_replicated: short.len(),
            without_quorum: short.iter().filter(|(it, _)| it.condition != Condition::Available).count(),
            at_risk: listed.collect(),
        }
    }
}
