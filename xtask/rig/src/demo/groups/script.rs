//! What happens to the nodes while clients use the groups.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod::Admin;
use synod::groups::Groups;
use tokio::time::sleep;

use super::census::{Census, SETTLE_TIMEOUT};
use crate::demo::cluster::Cluster;
use crate::demo::faults::Failure;
use crate::stage::Stage;

/// The time before each step.
const CALM: Duration = Duration::from_secs(1);
/// Long enough for a change to begin, and too short for it to end.
const MOMENT: Duration = Duration::from_millis(300);

/// Nodes are numbered from 0, as in the [`Cluster`].
pub(super) struct Script<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) groups: &'a Groups,
    pub(super) stage: &'a Stage,
    pub(super) failures: Vec<Failure>,
}

impl Script<'_> {
    /// Returns the kills. All members run at the end.
    pub(super) async fn play(mut self) -> anyhow::Result<Vec<Failure>> {
        // The first node leads the default group, which has the catalog.
        for node in [1, 0] {
            sleep(CALM).await;
            self.kill_and_restart(node).await?;
        }
        sleep(CALM).await;
        self.add().await?;
        sleep(CALM).await;
        self.drain_and_remove(0, 2).await?;
        sleep(self.stage.left().max(CALM)).await;
        self.stage.call_off();
        Ok(self.failures)
    }

    async fn kill_and_restart(&mut self, node: usize) -> anyhow::Result<()> {
        self.cluster.nodes.ensure_running()?;
        let (id, leaders) = (node as u64 + 1, Census::take(self.groups, self.cluster).await?.leaders());
        self.cluster.nodes.kill(node)?;
        self.failures.push(Failure { at: self.stage.nanos(), node, how: "killed" });
        self.stage
            .say(format_args!("killed node {id}, the leader of {} groups", leaders.get(&id).unwrap_or(&0)));
        Census::take(self.groups, self.cluster).await?;
        self.stage.say(format_args!("every group has a leader again"));
        sleep(CALM / 2).await;
        self.cluster.run(node)?;
        self.stage.say(format_args!("restarted node {id}"));
        Ok(())
    }

    async fn add(&mut self) -> anyhow::Result<()> {
        let id = self.cluster.add()? as u64 + 1;
        self.admin().promote(id).await.with_context(|| format!("node {id} can't join"))?;
        self.stage.say(format_args!("added node {id}"));
        let census = Census::settled(self.groups, self.cluster).await?;
        let (replicas, leaders) = (census.replicas_on(id), census.leaders().get(&id).copied().unwrap_or(0));
        self.stage.say(format_args!("node {id} has {replicas} replicas, and leads {leaders} groups"));
        Ok(())
    }

    /// The node `victim` is killed while the replicas move.
    async fn drain_and_remove(&mut self, node: usize, victim: usize) -> anyhow::Result<()> {
        let (id, groups) = (node as u64 + 1, self.groups.clone().with_timeout(SETTLE_TIMEOUT));
        self.stage.say(format_args!("draining node {id}"));
        let (drained, killed) = tokio::join!(groups.drain(id), async {
            sleep(MOMENT).await;
            self.kill_and_restart(victim).await
        });
        killed?;
        drained.with_context(|| format!("node {id} can't be drained"))?;
        let all = self.groups.list().await?;
        let left = all.iter().flat_map(|group| &group.replicas).filter(|it| it.node == Some(id)).count();
        ensure!(left == 0, "node {id} is drained, but still has {left} replicas");
        self.stage.say(format_args!("node {id} has no replica left"));
        self.admin().remove(id).await.with_context(|| format!("node {id} can't be removed"))?;
        self.cluster.retire(node).await?;
        self.stage.say(format_args!("removed node {id}"));
        Ok(())
    }

    fn admin(&self) -> Admin {
        Admin::connect(self.cluster.addresses()).with_timeout(SETTLE_TIMEOUT)
    }
}
