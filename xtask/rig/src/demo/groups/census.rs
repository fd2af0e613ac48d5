//! Where the replicas and the leaders of all groups are, and whether they belong there.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use synod::groups::{Groups, ReplicaState};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::demo::cluster::Cluster;
use crate::demo::report::Row;

/// How far the number of groups that a node leads may be from the mean.
const TOLERANCE_PERCENT: usize = 20;
/// How long replicas and leaders may take to find their places. A busy machine needs much of it.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Nodes are named by their ids.
pub(super) struct Census {
    members: Vec<u64>,
    groups: Vec<Group>,
}

struct Group {
    name: String,
    /// As a majority has confirmed it.
    leader: u64,
    /// The node of each replica, if that is active.
    replicas: Vec<Option<u64>>,
    wanted_replicas: usize,
}

impl Census {
    /// Fails if a group has no leader.
    pub(super) async fn take(groups: &Groups, cluster: &Cluster) -> anyhow::Result<Self> {
        let mut tasks = JoinSet::new();
        for group in groups.list().await.context("cannot list the groups")? {
            let groups = groups.clone();
            tasks.spawn(async move {
                let leader = groups.leader(&group.name).await;
                let replicas =
                    group.replicas.iter().map(|it| it.node.filter(|_| it.state == ReplicaState::Active));
                anyhow::Ok(Group {
                    leader: leader.with_context(|| format!("{} has no leader", group.name))?,
                    replicas: replicas.collect(),
                    wanted_replicas: group.wanted_replicas.into(),
                    name: group.name,
                })
            });
        }
        let members = cluster.members.iter().map(|node| *node as u64 + 1).collect();
        Ok(Self { members, groups: tasks.join_all().await.into_iter().collect::<Result<_, _>>()? })
    }

    /// The first one without problems, or the last one before the timeout.
    pub(super) async fn settled(groups: &Groups, cluster: &mut Cluster) -> anyhow::Result<Self> {
        let end = Instant::now() + SETTLE_TIMEOUT;
        loop {
            cluster.nodes.ensure_running()?;
            let census = Self::take(groups, cluster).await?;
            if census.problems().is_empty() || Instant::now() > end {
                return Ok(census);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// How many groups a node leads.
    pub(super) fn led_by(&self, node: u64) -> usize {
        self.groups.iter().filter(|it| it.leader == node).count()
    }

    /// How many active replicas a node has.
    pub(super) fn replicas_on(&self, node: u64) -> usize {
        self.groups.iter().filter(|it| it.replicas.contains(&Some(node))).count()
    }

    /// Every group must have all its replicas active and on members, and the leaders must be spread evenly.
    pub(super) fn problems(&self) -> Vec<String> {
        let is_member = |node: &Option<u64>| node.is_some_and(|node| self.members.contains(&node));
        let unsettled = self
            .groups
            .iter()
            .filter(|it| it.replicas.len() != it.wanted_replicas || !it.replicas.iter().all(is_member));
        let unsettled = unsettled.map(|it| format!("{} has the active replicas {:?}", it.name, it.replicas));
        let uneven = self.members.iter().filter(|node| self.deviation_percent(**node) > TOLERANCE_PERCENT);
        let describe =
            |node: &u64| format!("node {node} leads {} of {} groups", self.led_by(*node), self.groups.len());
        unsettled.chain(uneven.map(describe)).collect()
    }

    pub(super) fn rows(&self) -> [Row; 4] {
        let columns = |value: &dyn Fn(u64) -> String| {
            let row = String::from_iter(self.members.iter().map(|node| format!("{:<4}", value(*node))));
            row.trim_end().to_owned()
        };
        let worst = self.members.iter().map(|node| self.deviation_percent(*node)).max().unwrap_or(0);
        [
            ("node", columns(&|node| node.to_string())),
            ("  replicas", columns(&|node| self.replicas_on(node).to_string())),
            ("  leaders", columns(&|node| self.led_by(node).to_string())),
            ("spread of leaders", format!("within {worst}% of even ({TOLERANCE_PERCENT}% allowed)")),
        ]
    }

    /// How far a node is from an even share of the leaders, rounded up.
    fn deviation_percent(&self, node: u64) -> usize {
        let all = self.groups.len();
        (100 * (self.led_by(node) * self.members.len()).abs_diff(all)).div_ceil(all.max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes 1 and 2 lead this many groups.
    fn census(first: usize, second: usize) -> Census {
        let group =
            |leader| Group { name: "g".into(), leader, replicas: vec![Some(1), Some(2)], wanted_replicas: 2 };
        Census {
            members: vec![1, 2],
            groups: [vec![1; first], vec![2; second]].concat().into_iter().map(group).collect(),
        }
    }

    #[test]
    fn leaders_may_be_a_fifth_off() {
        assert_eq!(census(12, 8).problems(), [""; 0]);
        assert_eq!(census(13, 8).problems(), ["node 1 leads 13 of 21 groups", "node 2 leads 8 of 21 groups"]);
    }

    #[test]
    fn replicas_must_be_complete_active_and_on_members() {
        for replicas in [vec![Some(1)], vec![Some(1), None], vec![Some(1), Some(3)]] {
            let mut census = census(1, 1);
            census.groups[0].replicas = replicas;
            assert_eq!(census.problems().len(), 1);
        }
    }
}
