//! Polls the nodes that have a priority, and hands the default group over to the best one. [`crate::membership::preference`] has the policy.
//!
//! A node learns from its [probes](super::probe) who has a priority. As long as no node has one, this task sends nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use synod_transport::ids::NodeId;
use synod_transport::time::Instant;
use tokio::time::{sleep, timeout};

use crate::net::rpc::{Request, Response, Router};
use crate::replica::group::DefaultReplica;

/// After how many election timeouts a node warns that its lists name no member.
const UNMATCHED_TIMEOUTS: u32 = 60;

/// `has_lists` says whether this node's options name preferred nodes or zones.
pub(in crate::replica) async fn run(group: Arc<DefaultReplica>, router: Router, has_lists: bool) {
    let (priorities, node) = (&group.changes.priorities, group.identity.id);
    let limit = group.election_timeout.saturating_mul(UNMATCHED_TIMEOUTS);
    if priorities.own == 0 && has_lists && timeout(limit, priorities.discovered.notified()).await.is_err() {
        tracing::warn!(%node, "no reachable member matches `leader.nodes` or `leader.zones`, so none is preferred");
    }
    // `tenure` is the term in which this node leads, and since when. `expected` is its applied index at the last poll.
    let (mut tenure, mut expected) = (None::<(u64, Instant)>, 0);
    loop {
        let (begun, members) = (priorities.now(), group.members());
        priorities.policy().retain(|id| id == node || members.get(id).is_some());
        priorities.note(node, group.candidacy(), 0);
        if priorities.policy().candidates().next().is_none() {
            priorities.discovered.notified().await;
            continue;
        }
        let term = DefaultReplica::leading_term(&group.status.borrow());
        tenure = term.map(|term| tenure.filter(|(known, _)| *known == term).unwrap_or((term, begun)));
        let applied = group.status.borrow().applied_index.get();
        let connected = poll(&group, &router, std::mem::replace(&mut expected, applied)).await;
        if let Some((term, since)) = tenure {
            hand_over(&group, term, since, &connected).await;
        }
        sleep(group.election_timeout.saturating_sub(priorities.now().since(begun))).await;
    }
}

/// Returns the nodes that have answered, and are connected to every member that this node is connected to.
async fn poll(group: &DefaultReplica, router: &Router, expected: u64) -> BTreeSet<NodeId> {
    let (changes, members) = (&group.changes, group.members());
    let priorities = &changes.priorities;
    let others: Vec<_> =
        priorities.policy().candidates().map(|(id, _)| id).filter(|id| *id != changes.id).collect();
    let ask = async |id: NodeId| {
        let (target, store) = (changes.target(id)?, members.get(id)?.store.0);
        match timeout(group.election_timeout, router.request_to(&target, Request::DESCRIBE)).await {
            // A node that is starting has no id yet, and one that is stopping refuses the request.
            Ok(Response::Description(peer)) if peer.store == store && peer.id == Some(id.get()) => Some(peer),
            _ => None,
        }
    };
    let answers = join_all(others.into_iter().map(async |id| {
        let Some(peer) = ask(id).await else {
            priorities.policy().missed(priorities.now(), id);
            return None;
        };
        priorities.note(id, peer.candidacy, expected);
        let mut reached = members.iter().filter(|(it, _)| *it != id && changes.peers.reached(*it).is_some());
        reached.all(|(_, member)| peer.connected.contains(&member.store.0)).then_some(id)
    }));
    answers.await.into_iter().flatten().collect()
}

async fn hand_over(group: &DefaultReplica, term: u64, elected_at: Instant, connected: &BTreeSet<NodeId>) {
    let (changes, node) = (&group.changes, group.identity.id);
    if group.require_leader() != Ok(term) || group.members().is_joint() {
        return;
    }
    let caught_up = changes.replica.view.borrow().caught_up();
    let ready = caught_up.into_iter().filter(|id| connected.contains(id));
    let Some(to) = changes.priorities.policy().successor(changes.priorities.now(), elected_at, ready) else {
        return;
    };
    tracing::info!(%node, "handing over the leadership to node {to}, which is preferred");
    if let Err(error) = changes.transfer(Some(to)).await {
        tracing::warn!(%node, "the preferred node {to} hasn't taken over the leadership: {error}");
    }
}
