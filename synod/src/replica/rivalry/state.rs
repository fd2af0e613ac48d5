//! What a running node knows about its cluster's origin and about other clusters.

use std::sync::Arc;

use synod_tcp::Network;
use synod_transport::store::StoreError;
use tokio::sync::watch;

use super::presumed_name;
use crate::address::is_same;
use crate::base::error::StartError;
use crate::base::message::rivalry::{MAX_HOSTS, Restoration};
use crate::net::rpc::{Beacon, Description};
use crate::storage::directory::Directory;
use crate::storage::record::{NodeRecord, Stop};

pub(crate) struct Rivalry {
    pub(super) network: Arc<dyn Network>,
    pub(crate) origin: watch::Sender<Origin>,
    /// Whether this node's settings would create a cluster if it were empty.
    pub(crate) is_lone_founder: bool,
    /// Whether this node has created its cluster, or would do so.
    pub(super) has_founded: bool,
    /// The name of a caller's cluster, if the caller can't be asked.
    pub(super) presumed_name: Option<String>,
    pub(super) stop: Option<Stop>,
    /// The foreign nodes that nobody has examined yet, each with its beacon if it has called.
    pub(super) encounters: watch::Sender<Vec<(String, Option<Beacon>)>>,
}

/// How a cluster began. The members learn it from each other, so that it outlives the first node.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) restoration: Option<Restoration>,
    pub(crate) declared_lost: Option<[u8; 16]>,
}

impl Rivalry {
    /// This blocks.
    pub(crate) fn load(
        directory: &mut Directory,
        network: Arc<dyn Network>,
        (is_lone_founder, is_creator): (bool, bool),
        name: Option<String>,
    ) -> Result<Self, StartError> {
        let stored = directory.record.rivalry()?;
        let origin = Origin { restoration: directory.restoration()?, declared_lost: stored.declared_lost };
        let presumed_name = presumed_name(stored.rival.as_ref(), name, origin.restoration.is_some());
        let has_founded = is_lone_founder || is_creator;
        let (origin, encounters) = (watch::Sender::new(origin), watch::Sender::default());
        Ok(Self {
            network,
            origin,
            is_lone_founder,
            has_founded,
            presumed_name,
            stop: stored.stop,
            encounters,
        })
    }

    pub(crate) fn encounter(&self, peer: &str, beacon: Option<Beacon>) {
        self.encounters.send_modify(|all| {
            if all.len() < MAX_HOSTS && !all.iter().any(|it| is_same(&it.0, peer)) {
                all.push((peer.to_owned(), beacon));
            }
        });
    }

    /// Learns from a member of the same cluster.
    pub(crate) fn learn(&self, member: &Description) {
        self.origin.send_if_modified(|origin| {
            let learned = Origin {
                restoration: origin.restoration.as_ref().or(member.restoration.as_ref()).cloned(),
                declared_lost: origin.declared_lost.or(member.declared_lost),
            };
            std::mem::replace(origin, learned) != *origin
        });
    }

    /// The time of the cluster's restore or recovery in microseconds, or zero.
    pub(crate) fn restored_at(&self) -> u64 {
        self.origin.borrow().restoration.as_ref().map_or(0, |it| it.index)
    }
}

impl Origin {
    /// This blocks.
    pub(crate) fn save(
        &self,
        record: &mut NodeRecord,
        has_peers: bool,
        is_lone_founder: bool,
    ) -> Result<(), StoreError> {
        record.set_restoration(self.restoration.as_ref())?;
        let mut stored = record.rivalry()?;
        stored.declared_lost = self.declared_lost;
        stored.has_safe_settings |= has_peers && !is_lone_founder;
        if has_peers && !stored.has_stopped() {
            // A trial that has grown is a cluster of its own.
            stored.rival = None;
        }
        record.set_rivalry(&stored)
    }
}
