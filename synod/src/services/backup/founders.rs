//! Lets several hosts restore the same backup, as in etcd. Each computes the same cluster, members and first snapshot, so they needn't meet,
//! and any majority of them can elect a leader. `synod/spec/Founders.tla` specifies what happens if a restore is repeated.
//!
//! The hosts share no time, so the log continues after the backup's last entry. Fencing tokens and session ids can therefore repeat, and only
//! `synod-etcd` restores in this way.

use std::net::SocketAddr;

use synod_membership::configuration::{Configuration, Member, StoreId};
use synod_service::internal::Legacy;
use synod_tcp::parse_address;
use synod_transport::ids::{ClusterId, LogIndex, NodeId};

use crate::address::includes;
use crate::base::error::StartError;
use crate::base::message::InitialCluster;
use crate::base::message::rivalry::Restoration;
use crate::storage::copies::Lineage;
use crate::storage::directory::NO_ADDRESS;
use crate::storage::record::{NodeIdentity, NodeRecord};
use crate::storage::recovery::successor_from;

/// The first members of a restored cluster.
#[derive(Clone, Debug)]
pub struct Founders {
    /// A hash of the backup and of `members`. Hosts with different hashes belong to different clusters.
    pub hash: u128,
    /// The `host:port` of each member, in the same order on all hosts.
    pub members: Vec<String>,
    /// This host's position among them.
    pub own: usize,
}

/// One host's place in such a cluster.
pub(super) struct Founder {
    pub(super) identity: NodeIdentity,
    pub(super) members: Configuration,
    store: u64,
    cluster: InitialCluster,
}

impl Founder {
    /// Resolves no name, because the hosts could get different answers. Each member announces its address when it starts.
    pub(super) fn new(
        Founders { hash, members, own }: &Founders,
        lost: ClusterId,
    ) -> Result<Self, StartError> {
        let (cluster, mut hosts, mut founders) = (successor_from(lost, *hash), Vec::new(), Vec::new());
        for (store, member) in (u64::try_from(hash >> 65).unwrap_or_default() + 1..).zip(members) {
            let host = parse_address(member).map_err(StartError::invalid)?;
            let literal = host.parse::<SocketAddr>().ok();
            if let Some(address) = literal.filter(|it| it.ip().is_unspecified()) {
                return Err(StartError::unspecified(address));
            }
            if includes(&hosts, &host) {
                return Err(StartError::option("two members have the same address"));
            }
            founders.push((store, literal.unwrap_or(NO_ADDRESS), literal.is_none().then(|| host.clone())));
            hosts.push(host);
        }
        let numbered = || (1..).map(NodeId::new).zip(&founders);
        let (id, &(store, ..)) =
            numbered().nth(*own).ok_or_else(|| StartError::option("this host isn't among the members"))?;
        let voters =
            numbered().map(|(id, (store, address, _))| (id, Member::voter(StoreId(*store), *address)));
        let members = Configuration::new(voters).map_err(StartError::invalid_members)?;
        let initial = InitialCluster { cluster: cluster.0.to_be_bytes(), founders, uses_cbor: false };
        Ok(Self { identity: NodeIdentity { cluster, id }, members, store, cluster: initial })
    }

    /// Stores all but the identity. `now` is the index at which a restore on a single host would continue.
    pub(super) fn store(&self, record: &mut NodeRecord, now: LogIndex) -> Result<(), StartError> {
        let names = self.cluster.founders.iter().map(|(store, _, name)| (*store, name.clone()));
        let restoration = Restoration::new(self.identity.cluster, now.get());
        record.identity.store = self.store;
        record.set_names(names.collect())?;
        record.set_initial_cluster(&self.cluster)?;
        record.set_restoration(Some(&restoration))?;
        record.set_legacy(Legacy::Later)?;
        Ok(Lineage::restored_at(self.store, now.get()).save(&mut record.identity)?)
    }
}
