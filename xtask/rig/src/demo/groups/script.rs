//! What happens to the nodes while clients use the groups.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use synod::Admin;
use synod::groups::Groups;
use tokio::time::sleep;

use super::census::{Census, SETTLE_TIMEOUT};
use crate::demo::faults::Script;

/// The time before each step.
const CALM: Duration = Duration::from_secs(1);
/// Long enough for a change to begin, and too short for it to end.
const MOMENT: Duration = Duration::from_millis(300);

impl Script<'_> {
    /// All members run at the end.
    pub(super) async fn change_members(&mut self, groups: &Groups) -> anyhow::Result<()> {
        // The first node leads the default group, which has the catalog.
        for node in [1, 0] {
            sleep(CALM).await;
            self.kill_and_restart(groups, node).await?;
        }
        sleep(CALM).await;
        self.add(groups).await?;
        sleep(CALM).await;
        self.drain_and_remove(groups, 0, 2).await?;
        sleep(self.stage.left().max(CALM)).await;
        Ok(())
    }

    async fn kill_and_restart(&mut self, groups: &Groups, node: usize) -> anyhow::Result<()> {
        self.cluster.nodes.ensure_running()?;
        let led = Census::take(groups, self.cluster).await?.led_by(node as u64 + 1);
        self.kill(node, &format!("the leader of {led} groups"))?;
        Census::take(groups, self.cluster).await?;
        self.stage.say(format_args!("every group has a leader again"));
        self.restart_soon(node).await
    }

    async fn add(&mut self, groups: &Groups) -> anyhow::Result<()> {
        let id = self.cluster.add()? as u64 + 1;
        self.admin().promote(id).await.with_context(|| format!("node {id} can't join"))?;
        self.stage.say(format_args!("added node {id}"));
        let census = Census::settled(groups, self.cluster).await?;
        let (replicas, leaders) = (census.replicas_on(id), census.led_by(id));
        self.stage.say(format_args!("node {id} has {replicas} replicas, and leads {leaders} groups"));
        Ok(())
    }

    /// The node `victim` is killed while the replicas move.
    async fn drain_and_remove(&mut self, groups: &Groups, node: usize, victim: usize) -> anyhow::Result<()> {
        let (id, patient) = (node as u64 + 1, groups.clone().with_timeout(SETTLE_TIMEOUT));
        self.stage.say(format_args!("draining node {id}"));
        let (drained, killed) = tokio::join!(patient.drain(id), async {
            sleep(MOMENT).await;
            self.kill_and_restart(groups, victim).await
        });
        killed?;
        drained.with_context(|| format!("node {id} can't be drained"))?;
        let all = groups.list().await?;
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
