//! The replicas in the catalog, as members of their group's protocol.

use std::net::{Ipv4Addr, SocketAddr};

use synod_membership::configuration::{Configuration, ConfigurationError, Member, StoreId};
use synod_replica::internal::steps::Goal;
use synod_transport::ids::NodeId;

use super::catalog::{Assignment, MemberId};

/// The catalog says where members are, so a group's configuration has no addresses.
const NO_ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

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

/// What a group with these replicas should be like.
pub(crate) fn goal(replicas: &[Assignment]) -> Goal {
    let ids = |stays| replicas.iter().filter(|it| it.stays() == stays).map(|it| id(it.member)).collect();
    let added = replicas.iter().map(|it| (id(it.member), learner(it.member))).collect();
    Goal { added, voters: ids(true), learners: Vec::new(), removed: ids(false) }
}
