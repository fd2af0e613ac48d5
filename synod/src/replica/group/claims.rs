//! What a node says to a rival cluster, and what it concludes from the answer: see [`rivalry`](crate::replica::rivalry).

use bytes::Bytes;
use synod_transport::ids::ClusterId;
use tokio::time::timeout;

use super::DefaultReplica;
use crate::base::message::Claim;
use crate::net::rpc::{Beacon, Probe, Request, Response};
use crate::replica::reports::Depth;
use crate::storage::recovery::are_related;

/// The reply to a beacon that asks its sender for a claim. Earlier releases ignore it.
pub(crate) const CONTESTED: &[u8] = &[1];

/// Why a node must stop.
#[derive(Clone)]
pub(crate) struct Defeat {
    /// The nodes of the other cluster.
    pub(crate) rivals: Vec<String>,
    /// Whether this node's other members must stop too.
    pub(crate) is_of_cluster: bool,
}

impl DefaultReplica {
    pub(super) fn answer_beacon(&self, beacon: &Beacon) -> Response {
        let (other, name) = (ClusterId(beacon.cluster), self.changes.names.of(self.store));
        let is_claimed = other != self.identity.cluster && beacon.is_for(name.as_deref(), self.address);
        if is_claimed
            && beacon.has_leader
            && self.is_lone_founder()
            && !are_related(other, self.identity.cluster)
        {
            // There was a cluster already, whose members were down or cut off while this node listened.
            self.yield_to(beacon.others.clone(), false);
        }
        let is_contested = is_claimed && self.is_rival(other, &beacon.others);
        Response::Done(if is_contested { CONTESTED.into() } else { Bytes::new() })
    }

    /// Whether a cluster that calls this node serves the same clients. A stranger may only have had this address before.
    fn is_rival(&self, other: ClusterId, members: &[String]) -> bool {
        are_related(other, self.identity.cluster)
            || members.first().is_some_and(|sender| self.list.contains(sender))
    }

    /// Exchanges claims with a node of another cluster. After a failure, the next call of that node leads here again.
    pub(crate) async fn contest(&self, rival: &mut Probe) -> Option<()> {
        let own = self.claim().await?;
        let asked = rival.request(Request::Contest(Box::new(own.clone())));
        let Ok(Ok(Response::Done(reply))) = timeout(self.election_timeout * 2, asked).await else {
            return None;
        };
        self.judge(&own, postcard::from_bytes(&reply).ok()?);
        Some(())
    }

    pub(super) async fn answer_contest(&self, other: Claim) -> Response {
        if !self.is_rival(ClusterId(other.cluster), &other.members) {
            return Response::Refused("the clusters are unrelated".to_owned());
        }
        let Some(own) = self.claim().await else {
            return Response::NotDone("there is no leader at the moment".to_owned());
        };
        self.judge(&own, other);
        Response::postcard(&own)
    }

    pub(super) fn yield_to(&self, rivals: Vec<String>, is_of_cluster: bool) {
        self.defeat.send_replace(Some(Defeat { rivals, is_of_cluster }));
    }

    /// `None` while it is open whether the cluster serves, as during an election.
    async fn claim(&self) -> Option<Claim> {
        let mut serving_since = *self.serving_since.borrow();
        let leader = self.status.borrow().leader;
        if serving_since.is_some() || leader.is_some() {
            timeout(self.election_timeout, self.catch_up()).await.ok()?.ok()?;
            // All members must state the same time, and a learner doesn't notice when the cluster has no leader.
            if leader? != self.identity.id {
                serving_since =
                    self.changes.reports([leader?].into(), Depth::Quick).await.0.pop_first()?.1.serving_since;
            }
            serving_since?;
        }
        let members = self.advertised();
        let listed =
            if members.iter().any(|it| self.list.contains(it)) { self.list.clone() } else { Vec::new() };
        self.defeat.borrow().is_none().then_some(Claim {
            cluster: self.identity.cluster.0,
            serving_since,
            members,
            listed,
        })
    }

    fn judge(&self, own: &Claim, other: Claim) {
        let rank = |it: &Claim| (it.serving_since.unwrap_or(u64::MAX), it.cluster);
        // A trial restore runs at no member's address, and doesn't count this node among its own.
        let is_at_member = other.members.first().is_some_and(|it| own.members.contains(it));
        let is_wanted =
            own.members.first().is_some_and(|it| other.members.contains(it) || other.listed.contains(it));
        if other.cluster != own.cluster
            && (is_at_member || is_wanted)
            && other.serving_since.is_some()
            && rank(&other) < rank(own)
        {
            // A node without a leader can't speak for its members.
            self.yield_to(other.members, own.serving_since.is_some());
        }
    }

    /// The `host:port` of all members, with this node first.
    pub(crate) fn advertised(&self) -> Vec<String> {
        let (members, own) = (self.members(), self.identity.id);
        let others = members.iter().filter(|(id, _)| *id != own).map(|(_, it)| it);
        members.get(own).into_iter().chain(others).map(|it| self.changes.advertised(it)).collect()
    }

    /// Whether this node has created a cluster from a list of only itself, and is still alone in it.
    fn is_lone_founder(&self) -> bool {
        let founders = self.initial_cluster.as_ref().map(|it| it.founders.as_slice());
        matches!(founders, Some([(store, ..)]) if *store == self.store.0)
            && self.members().ids().ids() == [self.identity.id]
    }
}
