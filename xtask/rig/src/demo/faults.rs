//! Kills the leader, pauses a follower, pauses the leader, and so on until the time is up. Or replaces every node.

use std::time::Duration;

use anyhow::{Context, ensure};
use synod::{Admin, NodeStatus};
use synod_kit::{Signal, Wait};
use tokio::time::{sleep, timeout};

use super::cluster::Cluster;
use crate::stage::Stage;

/// Something that was done to a node.
pub(super) struct Act {
    /// When, in nanoseconds since the start.
    pub(super) at: u64,
    /// Which node, from 0.
    pub(super) node: usize,
    pub(super) what: &'static str,
}

/// Does things to the nodes while the clients run.
pub(super) struct Script<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) stage: &'a Stage,
    /// What clients must recover from, in the words of the summary.
    pub(super) failures: Vec<Act>,
    /// The events of the trace: `Crash`, `Pause` and `Resume`.
    pub(super) acts: Vec<Act>,
}

/// The time before each fault.
const CALM: Duration = Duration::from_millis(1500);
/// The longest time without a leader.
const ELECTION: Wait = Wait::within(Duration::from_secs(10));

impl<'a> Script<'a> {
    pub(super) fn new(cluster: &'a mut Cluster, stage: &'a Stage) -> Self {
        Self { cluster, stage, failures: Vec::new(), acts: Vec::new() }
    }

    /// Causes faults until the time is up. All nodes run again at the end.
    pub(super) async fn kill_and_pause(&mut self) -> anyhow::Result<()> {
        for act in 0u32.. {
            // Clients get time to write after each fault, even if it has lasted beyond the end.
            sleep(if act == 0 { CALM.min(self.stage.left()) } else { CALM }).await;
            self.cluster.nodes.ensure_running()?;
            if act > 0 && self.stage.left() < 2 * CALM {
                break;
            }
            let leader = leader(self.cluster, None).await?;
            match act % 3 {
                0 => self.kill_leader(leader).await?,
                1 => self.pause((leader + 1) % self.cluster.members.len(), "a follower").await?,
                _ => {
                    self.failures.push(self.now(leader, "paused"));
                    self.pause(leader, "the leader").await?;
                }
            }
        }
        sleep(self.stage.left()).await;
        Ok(())
    }

    /// Replaces every node by a new one while clients read and write.
    pub(super) async fn replace_all(&mut self) -> anyhow::Result<()> {
        for old in self.cluster.members.clone() {
            sleep(CALM / 3).await;
            let new = self.cluster.add()?;
            let admin = Admin::connect(self.cluster.addresses());
            let replaced = admin.replace(old as u64 + 1, new as u64 + 1).await;
            replaced.with_context(|| format!("node {} can't take the place of node {}", new + 1, old + 1))?;
            self.cluster.retire(old).await?;
            self.failures.push(self.now(old, "replaced"));
            self.stage.say(format_args!("node {} has taken the place of node {}", new + 1, old + 1));
        }
        // On a slow host the time is up already, but clients must still write to the final members.
        sleep(self.stage.left().max(CALM)).await;
        Ok(())
    }

    /// `role` says what the node was.
    pub(super) fn kill(&mut self, node: usize, role: &str) -> anyhow::Result<()> {
        self.cluster.nodes.kill(node)?;
        self.failures.push(self.now(node, "killed"));
        self.acts.push(self.now(node, "Crash"));
        self.stage.say(format_args!("killed node {}, {role}", node + 1));
        Ok(())
    }

    pub(super) async fn restart_soon(&mut self, node: usize) -> anyhow::Result<()> {
        sleep(Duration::from_millis(500)).await;
        self.cluster.run(node)?;
        self.stage.say(format_args!("restarted node {}", node + 1));
        Ok(())
    }

    async fn kill_leader(&mut self, node: usize) -> anyhow::Result<()> {
        self.kill(node, "the leader")?;
        let next = leader(self.cluster, Some(node)).await?;
        self.stage.say(format_args!("node {} is the new leader", next + 1));
        self.restart_soon(node).await
    }

    async fn pause(&mut self, node: usize, role: &str) -> anyhow::Result<()> {
        self.cluster.nodes.signal(node, Signal::STOP)?;
        self.acts.push(self.now(node, "Pause"));
        self.stage.say(format_args!("paused node {}, {role}", node + 1));
        sleep(CALM).await;
        self.cluster.nodes.signal(node, Signal::CONT)?;
        self.acts.push(self.now(node, "Resume"));
        self.stage.say(format_args!("resumed node {}", node + 1));
        Ok(())
    }

    fn now(&self, node: usize, what: &'static str) -> Act {
        Act { at: self.stage.nanos(), node, what }
    }
}

/// What a node says about itself, if it answers soon.
async fn status(cluster: &Cluster, node: usize) -> Option<NodeStatus> {
    let admin = Admin::connect([cluster.nodes.address(node).to_owned()]);
    timeout(Duration::from_millis(200), admin.status()).await.ok()?.ok()
}

/// Finds the leader of the highest term, ignoring the node `gone`.
async fn leader(cluster: &Cluster, gone: Option<usize>) -> anyhow::Result<usize> {
    let search = async || {
        let mut best = None;
        for node in cluster.members.iter().filter(|node| Some(**node) != gone) {
            // Another answer, or none, may change soon.
            if let Some(status) = status(cluster, *node).await.filter(|it| it.leader == Some(it.id)) {
                best = best.max(Some((status.term, *node)));
            }
        }
        best.map(|(_, node)| node).context("none was elected")
    };
    ELECTION.eventually_async("a leader", search).await
}

/// Waits until all nodes have applied the same entries.
pub(super) async fn level(cluster: &Cluster) -> anyhow::Result<()> {
    let compare = async || {
        let mut applied = Vec::new();
        for node in &cluster.members {
            applied.extend(status(cluster, *node).await.map(|status| (status.applied, status.committed)));
        }
        let most = applied.iter().map(|(_, committed)| *committed).max().unwrap_or(0);
        let current = applied.iter().filter(|(applied, _)| *applied == most).count();
        ensure!(current == cluster.members.len(), "applied and committed entries: {applied:?}");
        Ok(())
    };
    ELECTION.eventually_async("the nodes to catch up", compare).await
}
