//! Checks the options, and derives from them what all nodes must agree on.

use std::collections::BTreeSet;

use synod_transport::ids::NodeId;
use synod_transport::replication::RestoreError;
use synod_transport::rng::Rng;

use super::roster::{Contact, Contacts, check_addresses};
use super::stamp::{Cluster, Identity};
use crate::error::OpenError;
use crate::options::{Options, Start};

impl Options {
    pub(super) fn check(&self) -> Result<(), OpenError> {
        self.consensus.check().map_err(RestoreError::from)?;
        if !self.consensus.auto_campaign {
            return Err(OpenError::Options("without `auto_campaign`, no member would ever lead".to_owned()));
        }
        check_addresses([&self.address]).map_err(OpenError::Options)
    }

    /// Random bits, unless this is a simulation.
    pub(super) fn seed(&self) -> Result<u64, OpenError> {
        let seed = self.simulation_seed.map_or_else(getrandom::u64, Ok);
        seed.map_err(|error| OpenError::Runtime(error.to_string().into()))
    }

    /// Checks the list in `start`. It doesn't matter to a node whose stores list the members.
    pub(super) fn check_list<'a>(&self, list: impl IntoIterator<Item = &'a String>) -> Result<(), OpenError> {
        let mut addresses = BTreeSet::new();
        if let Some(twice) = list.into_iter().find(|it| !addresses.insert(*it)) {
            return Err(OpenError::Options(format!("the list of members has {twice:?} twice")));
        }
        if !addresses.contains(&self.address) {
            let why = format!("the list of members lacks this node's address, {:?}", self.address);
            return Err(OpenError::Options(why));
        }
        check_addresses(addresses).map_err(OpenError::Options)
    }

    /// The first founder creates the cluster.
    pub(super) fn founders(&self) -> BTreeSet<&String> {
        match &self.start {
            Start::Bootstrap(founders) => founders.iter().collect(),
            Start::Create => [&self.address].into(),
            _ => BTreeSet::new(),
        }
    }

    /// Whether these options create a cluster whenever the stores are empty.
    pub(super) fn is_lone_founder(&self) -> bool {
        matches!(&self.start, Start::Bootstrap(founders) if founders.iter().eq([&self.address]))
    }

    pub(super) fn founders_hash(&self) -> u64 {
        self.founders().into_iter().fold(0, |before, it| hash_text(before, it))
    }

    /// The members of an adopted cluster. Their stores have no random ids, so the ids follow from the list.
    pub(super) fn adopted(&self) -> Contacts {
        let Start::Adopt(members) = &self.start else { return Contacts::new() };
        let all = BTreeSet::from_iter(members.iter().map(|(id, _)| id.get())).into_iter().fold(0, hash);
        let contact =
            |id: NodeId, address: &String| Contact { store: hash(all, id.get()), address: address.clone() };
        members.iter().map(|(id, address)| (*id, contact(*id, address))).collect()
    }

    /// This node's identity among these adopted members.
    pub(super) fn adopted_identity(&self, members: &[(NodeId, String)]) -> Result<Identity, OpenError> {
        self.check_list(members.iter().map(|(_, address)| address))?;
        let contacts = self.adopted();
        let cluster = contacts.values().fold(0, |before, it| hash_text(hash(before, it.store), &it.address));
        let is_valid = contacts.len() == members.len() && contacts.keys().all(|id| *id <= Identity::MAX_ID);
        match contacts.iter().find(|(_, it)| is_valid && it.address == self.address) {
            Some((id, own)) => Ok(Identity { cluster: Cluster::adopted(cluster), store: own.store, id: *id }),
            None => Err(OpenError::Options("the members' ids must differ, and be below 2^32".to_owned())),
        }
    }
}

/// Tells different lists apart. It is no defence against an attacker.
fn hash(before: u64, value: u64) -> u64 {
    Rng::new(before ^ value).next_u64()
}

fn hash_text(before: u64, text: &str) -> u64 {
    text.bytes().map(u64::from).fold(hash(before, text.len() as u64), hash)
}
