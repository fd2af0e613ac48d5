//! Compares which clusters serve, and which stop, with the operator's restores and recoveries.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use synod_transport::ids::ClusterId;
use tokio::time::{Instant, sleep};

use crate::history::History;
use crate::hosts::{ELECTION_TIMEOUT, LedgerNode, Process, address};
use crate::shared::Shared;

/// How long two clusters may need to find each other.
pub(super) const MAX_SPLIT: Duration = Duration::from_secs(5);

/// The operator's restores and recoveries, in order.
pub(super) type Decisions = Shared<Vec<Decision>>;

pub(super) struct Decision {
    pub(super) cluster: ClusterId,
    pub(super) host: usize,
    /// The clusters that have run on that host since.
    pub(super) guests: BTreeSet<ClusterId>,
}

pub(super) async fn watch(processes: Vec<Process>, decisions: Decisions, history: History) {
    let mut since = None;
    loop {
        sleep(ELECTION_TIMEOUT / 2).await;
        for decision in decisions.lock().iter_mut() {
            decision.guests.extend(cluster_on(&processes, decision.host));
        }
        for node in processes.iter().filter_map(Process::node).filter(|it| it.handle().status().stopped) {
            let has_lost = node.check_ready().await.is_err_and(|why| why.contains("another cluster"));
            let is_replaced = later(&decisions.lock(), &node).any(|it| has_member_on(&node, it.host));
            history.lock().expect(!has_lost || is_replaced, || {
                format!("{:?} has stopped, but no later decision has replaced a member", node.identity())
            });
        }
        let leaders = serving(&processes).await;
        let is_split = leaders.iter().any(|one| {
            let decisions = decisions.lock();
            let are_strangers = |old, new| is_stranger(&processes, &decisions, old, new);
            let mut others = leaders.iter().filter(|it| it.identity().cluster != one.identity().cluster);
            others.any(|other| !are_strangers(one, other) && !are_strangers(other, one))
        });
        if is_split && since.is_none() {
            history.lock().count("moments in which two clusters served");
        }
        since = since.or(Some(Instant::now())).filter(|_| is_split);
        history.lock().expect(since.is_none_or(|it| it.elapsed() < MAX_SPLIT), || {
            format!(
                "the clusters of {:?} keep serving",
                Vec::from_iter(leaders.iter().map(LedgerNode::identity))
            )
        });
    }
}

/// The leaders that are ready. It asks only if there are several.
pub(super) async fn serving(processes: &[Process]) -> Vec<LedgerNode> {
    let leads = |it: &LedgerNode| it.handle().status().leader == Some(it.identity().id);
    let leaders = Vec::from_iter(processes.iter().filter_map(Process::node).filter(leads));
    let probes = leaders
        .iter()
        .map(async |it| (leaders.len() == 1 || it.check_ready().await.is_ok()).then(|| it.clone()));
    join_all(probes).await.into_iter().flatten().collect()
}

/// Whether the later cluster has replaced no current member of the old one. Two single nodes never count as
/// strangers, because one must have refused to start.
fn is_stranger(processes: &[Process], decisions: &[Decision], old: &LedgerNode, new: &LedgerNode) -> bool {
    let decision = later(decisions, old).find(|it| it.cluster == new.identity().cluster);
    let are_single = [old, new].iter().all(|it| it.members().ids().len() == 1);
    decision.filter(|_| !are_single).is_some_and(|it| {
        !has_member_on(old, it.host)
            || cluster_on(processes, it.host) != Some(it.cluster)
            || it.guests.contains(&old.identity().cluster)
    })
}

fn later<'a>(decisions: &'a [Decision], node: &LedgerNode) -> impl Iterator<Item = &'a Decision> {
    let own = node.identity().cluster;
    decisions.iter().rev().take_while(move |it| it.cluster != own)
}

fn has_member_on(node: &LedgerNode, host: usize) -> bool {
    node.members().iter().any(|(_, it)| it.address == address(host))
}

fn cluster_on(processes: &[Process], host: usize) -> Option<ClusterId> {
    let node = processes.get(host)?.node().filter(|it| !it.handle().status().stopped)?;
    Some(node.identity().cluster)
}
