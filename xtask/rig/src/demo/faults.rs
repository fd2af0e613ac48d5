//! Kills the leader, pauses a follower, pauses the leader, and so on until the time is up. Or replaces every node.

use std::time::Duration;

use anyhow::{Context, ensure};
use synod::{Admin, NodeStatus};
use synod_kit::{Signal, Wait};
use tokio::time::{sleep, timeout};

use super::cluster::Cluster;
use crate::stage::Stage;

/// A leader that was killed or paused.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    /// When, in nanoseconds since the start.
    pub(super) at: u64,
    /// Which node.
    pub(super) node: usize,
    /// How.
    pub(super) how: &'static str,
}

/// Something that was done to a node.
#[derive(Clone, Debug)]
pub(super) struct Act {
    /// When, in nanoseconds since the start.
    pub(super) at: u64,
    /// Which node, from 0.
    pub(super) node: usize,
    /// The name of the event in the trace: `Crash`, `Pause` or `Resume`.
    pub(super) event: &'static str,
}

/// Everything that was done.
#[derive(Clone, Debug, Default)]
pub(super) struct Played {
    /// Leaders that were killed or paused.
    pub(super) failures: Vec<Failure>,
    /// Everything, in order.
    pub(super) acts: Vec<Act>,
}

impl Played {
    fn note(&mut self, stage: &Stage, node: usize, event: &'static str) {
        self.acts.push(Act { at: stage.nanos(), node, event });
    }
}

/// The time before each fault.
const CALM: Duration = Duration::from_millis(1500);
/// The longest time without a leader.
const ELECTION: Wait = Wait::within(Duration::from_secs(10));

/// Causes faults until the time is up. All nodes run again at the end.
pub(super) async fn play(cluster: &mut Cluster, stage: &Stage) -> anyhow::Result<Played> {
    let mut played = Played::default();
    for act in 0u32.. {
        // Clients get time to write after each fault, even if it has lasted beyond the end.
        sleep(if act == 0 { CALM.min(stage.left()) } else { CALM }).await;
        cluster.nodes.ensure_running()?;
        if act > 0 && stage.left() < 2 * CALM {
            break;
        }
        let leader = leader(cluster, None).await?;
        let follower = (leader + 1) % cluster.members.len();
        match act % 3 {
            0 => kill(cluster, stage, leader, &mut played).await?,
            1 => pause(cluster, stage, follower, "a follower", &mut played).await?,
            _ => {
                played.failures.push(Failure { at: stage.nanos(), node: leader, how: "paused" });
                pause(cluster, stage, leader, "the leader", &mut played).await?;
            }
        }
    }
    sleep(stage.left()).await;
    stage.call_off();
    Ok(played)
}

async fn kill(
    cluster: &mut Cluster,
    stage: &Stage,
    leader: usize,
    played: &mut Played,
) -> anyhow::Result<()> {
    cluster.nodes.kill(leader)?;
    played.failures.push(Failure { at: stage.nanos(), node: leader, how: "killed" });
    played.note(stage, leader, "Crash");
    stage.say(format_args!("killed node {}, the leader", leader + 1));
    let next = self::leader(cluster, Some(leader)).await?;
    stage.say(format_args!("node {} is the new leader", next + 1));
    sleep(Duration::from_millis(500)).await;
    cluster.run(leader)?;
    stage.say(format_args!("restarted node {}", leader + 1));
    Ok(())
}

async fn pause(
    cluster: &mut Cluster,
    stage: &Stage,
    node: usize,
    what: &str,
    played: &mut Played,
) -> anyhow::Result<()> {
    cluster.nodes.signal(node, Signal::STOP)?;
    played.note(stage, node, "Pause");
    stage.say(format_args!("paused node {}, {what}", node + 1));
    sleep(CALM).await;
    cluster.nodes.signal(node, Signal::CONT)?;
    played.note(stage, node, "Resume");
    stage.say(format_args!("resumed node {}", node + 1));
    Ok(())
}

/// Replaces every node by a new one while clients read and write.
pub(super) async fn replace_all(cluster: &mut Cluster, stage: &Stage) -> anyhow::Result<Played> {
    let mut played = Played::default();
    for old in cluster.members.clone() {
        sleep(CALM / 3).await;
        let new = cluster.add()?;
        let admin = Admin::connect(cluster.addresses());
        let replaced = admin.replace(old as u64 + 1, new as u64 + 1).await;
        replaced.with_context(|| format!("node {} can't take the place of node {}", new + 1, old + 1))?;
        cluster.retire(old).await?;
        played.failures.push(Failure { at: stage.nanos(), node: old, how: "replaced" });
        stage.say(format_args!("node {} has taken the place of node {}", new + 1, old + 1));
    }
    // On a slow host the time is up already, but clients must still write to the final members.
    sleep(stage.left().max(CALM)).await;
    stage.call_off();
    Ok(played)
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
