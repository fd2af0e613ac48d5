//! Checks a run: is the history linearizable, does every acknowledged write exist, and do all nodes agree?

use anyhow::Context as _;
use synod_sim::linear::{Answer, Failure, Kind, Operation, check};

use super::cluster::Cluster;
use super::workload::{Client, Key, key_name, read, read_stale, text};
use super::{Args, faults};
use crate::history::lost_writes;
use crate::load::Call;
use crate::stage::Stage;

/// The value of a key at the end.
pub(super) struct End {
    key: String,
    /// From a linearizable read.
    value: Option<String>,
    /// From each node.
    nodes: Vec<Option<String>>,
}

/// Everything that is wrong.
pub(super) struct Findings {
    /// Operations that cannot be put into any legal order.
    pub(super) offence: Option<Failure>,
    /// Acknowledged writes that are missing at the end, although nothing overwrote them.
    pub(super) lost: Vec<String>,
    /// Keys whose values differ between nodes.
    pub(super) differing: Vec<String>,
    /// Replicas and leaders of groups that aren't where they belong.
    pub(super) misplaced: Vec<String>,
}

impl Findings {
    /// Whether nothing is wrong.
    pub(super) fn is_empty(&self) -> bool {
        self.offence.is_none()
            && self.lost.is_empty()
            && self.differing.is_empty()
            && self.misplaced.is_empty()
    }
}

/// Reads every key: first with linearizable reads through each node, which become part of the history, then directly
/// from each node.
pub(super) async fn read_everything(
    args: &Args,
    cluster: &Cluster,
    stage: &Stage,
    calls: &mut Vec<Call>,
) -> anyhow::Result<Vec<End>> {
    faults::level(cluster).await?;
    let clients: Vec<_> = cluster.addresses().into_iter().map(|node| synod::connect([node])).collect();
    let mut ends = Vec::new();
    for key in (0..usize::try_from(args.keys)?).map(key_name) {
        let mut value = None;
        for (id, client) in (args.clients..).zip(&clients) {
            value = read_last(id, client, &key, stage, calls).await?;
        }
        ends.push(End { key, value, nodes: Vec::new() });
    }
    faults::level(cluster).await?;
    for end in &mut ends {
        for client in &clients {
            end.nodes.push(read_stale(client, &end.key).await?.as_ref().map(text));
        }
    }
    Ok(ends)
}

/// Reads these keys of further groups. The reads become part of the history.
pub(super) async fn read_groups(
    id: u64,
    keys: Vec<Key>,
    stage: &Stage,
    calls: &mut Vec<Call>,
) -> anyhow::Result<Vec<End>> {
    let mut ends = Vec::new();
    for Key { name, client, .. } in keys {
        let value = read_last(id, &client, &name, stage, calls).await?;
        ends.push(End { key: name, value, nodes: Vec::new() });
    }
    Ok(ends)
}

async fn read_last(
    id: u64,
    client: &Client,
    key: &str,
    stage: &Stage,
    calls: &mut Vec<Call>,
) -> anyhow::Result<Option<String>> {
    let mut value = None;
    let send = async {
        value = read(client, key).await?.as_ref().map(text);
        Ok(Some(Answer::Value(value.clone())))
    };
    calls.push(Call::record(stage, id, (key, &Kind::Get), send).await.context("the last read")?);
    Ok(value)
}

pub(super) fn check_history(history: &[Operation], ends: &[End]) -> Findings {
    let lost = lost_writes(history, ends.iter().map(|end| (end.key.as_str(), end.value.as_deref())));
    let lost = lost.into_iter().map(ToString::to_string).collect();
    let differs = |end: &&End| end.nodes.iter().any(|value| *value != end.value);
    let describe = |end: &End| format!("{}: {:?}, by node {:?}", end.key, end.value, end.nodes);
    let differing = ends.iter().filter(differs).map(describe).collect();
    Findings { offence: check(history).err(), lost, differing, misplaced: Vec::new() }
}
