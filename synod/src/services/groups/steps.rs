//! How a group's leader gets from its configuration to what the catalog says, one safe change at a time.
//!
//! The leader's catalog may be out of date. So the leader ignores members that the catalog doesn't list, and removes only those that are leaving.

use std::net::{Ipv4Addr, SocketAddr};

use synod_membership::configuration::{Change, Configuration, ConfigurationError, Member, StoreId};
use synod_transport::ids::NodeId;
use synod_transport::quorum::{NodeSet, Situation};

use super::catalog::{Assignment, MemberId};

/// The catalog says where members are, so a group's configuration has no addresses.
const NO_ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// What a group should be like.
#[derive(Clone, Debug)]
pub(crate) struct Goal {
    pub(crate) replicas: Vec<Assignment>,
    /// The preferred leader, if its node is up.
    pub(crate) leader: Option<MemberId>,
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Step {
    Change(Change),
    /// Transfer the leadership to this member, or with `None` to the best one.
    Transfer(Option<NodeId>),
}

pub(crate) fn id(member: MemberId) -> NodeId {
    NodeId::new(member.into())
}

pub(crate) fn learner(member: MemberId) -> Member {
    Member::learner(StoreId(member.into()), NO_ADDRESS)
}

pub(crate) fn voters(
    members: impl IntoIterator<Item = MemberId>,
) -> Result<Configuration, ConfigurationError> {
    Configuration::new(members.into_iter().map(|it| (id(it), Member::voter(StoreId(it.into()), NO_ADDRESS))))
}

impl Goal {
    /// The next step towards the goal. `None` if nothing is left to do, or the preferred leader can't take over yet.
    pub(crate) fn next(&self, members: &Configuration, now: &Situation) -> Option<Step> {
        // Add a new replica even if it is leaving already. Only a used id can be retired, and that keeps other leaders from adding it later.
        if let Some(new) = self.replicas.iter().find(|it| id(it.member) >= members.next_id()) {
            let Member { store, address, .. } = learner(new.member);
            return Some(Step::Change(Change::AddLearner { id: id(new.member), store, address }));
        }
        let with = |stays: bool, votes: bool| {
            let ids = self.replicas.iter().filter(move |it| it.stays() == stays).map(|it| id(it.member));
            ids.filter(move |id| members.get(*id).is_some() && members.votes(*id) == votes)
        };
        let is_in = |set: NodeSet, id: NodeId| members.ids().slot(id).is_some_and(|slot| set.contains(slot));
        if let Some(gone) = with(false, false).next() {
            return Some(Step::Change(Change::RemoveLearner(gone)));
        }
        let preferred = self.leader.map(id).filter(|id| {
            *id != now.leader && members.votes(*id) && is_in(now.live, *id) && is_in(now.caught_up, *id)
        });
        let new = with(true, false).max_by_key(|id| is_in(now.caught_up, *id));
        // A dead voter must go before a live one, and the leader last.
        let old = with(false, true).min_by_key(|id| (*id == now.leader, is_in(now.live, *id)));
        let has_successor = with(true, true).any(|id| is_in(now.live, id));
        match (new, old) {
            (Some(new), Some(old)) if old != now.leader => {
                // Swap both voters in one change, because with one more voter, the loss of a single zone could stop the group.
                let stay = members.ids().ids().iter().copied().filter(|id| members.votes(*id) && *id != old);
                Some(Step::Change(Change::SetVoters {
                    voters: stay.chain([new]).collect(),
                    leaves_itself: true,
                }))
            }
            // A leaving leader hands over before its replacement has caught up: the replacement may be on the same node, which can't send to itself.
            (Some(_), Some(_)) if has_successor => Some(Step::Transfer(None)),
            (Some(new), _) => Some(Step::Change(Change::Promote(new))),
            (None, Some(old)) if old == now.leader => Some(Step::Transfer(preferred)),
            (None, Some(old)) => Some(Step::Change(Change::Demote(old))),
            (None, None) => preferred
                .filter(|_| self.replicas.iter().all(Assignment::stays))
                .map(|id| Step::Transfer(Some(id))),
        }
    }
}
