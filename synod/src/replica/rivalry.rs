//! The rule for two clusters. `synod/spec/Rivalry.tla` specifies it, and `docs/backups.md` states it for operators.
//!
//! Only two facts prove that a cluster is lost: so many of its voters answer as something else that the rest is no quorum, or an operator
//! declares it. Silence and refused connections prove nothing, because a firewall and a restart cause both.
//!
//! | Module | Job |
//! |---|---|
//! | [`starting`] | waits for one of those facts before a restored, recovered or stopped node starts |
//! | [`inbox`] | receives beacons and declarations meanwhile |
//! | [`running`] | stops a node that meets a cluster which takes precedence |
//! | [`state`] | holds what that node knows |
//!
//! An empty node whose settings create a cluster alone (a *lone founder*) can learn no fact while the others are down. So such a node
//! [admits no member](crate::base::error::OperationError::LoneFounder), and a member doesn't [return to such settings](require_no_lone_founder).

pub(crate) mod inbox;
pub(crate) mod running;
pub(crate) mod starting;
pub(crate) mod state;

use synod_transport::ids::ClusterId;

use crate::address::includes;
use crate::base::error::StartError;
use crate::base::message::rivalry::{Hosts, Side};
use crate::net::rpc::{Beacon, Description, Probe};
use crate::storage::directory::Directory;
use crate::storage::recovery::{are_related, is_recovered};

/// Whether the old side must stop, because a fact shows that the new one has replaced it.
fn replaces(new: &Side, old: &Side) -> bool {
    // A member that is still connected has only moved to another address.
    let is_taken = |host: &str| includes(&new.running, host) && !includes(&old.running, host);
    let is_later = new.restored_at > old.restored_at.max(old.configured_at);
    // The declaration names the cluster of the backup, which may itself have been replaced since.
    let is_declared = new.declared_lost.is_some_and(|lost| {
        lost == old.hosts.cluster || is_later && are_related(new.hosts.cluster(), old.hosts.cluster())
    });
    let has_no_quorum = is_later && !old.works && old.hosts.is_lost(is_taken);
    new.works
        && (is_declared || has_no_quorum)
        && old.hosts.members.iter().any(|it| is_taken(it))
        && old.discarded != Some(new.hosts.cluster)
        && !is_named_apart(&new.hosts, &old.hosts)
}

/// Whether the other cluster has a member at the address of this node.
fn claims(other: &Side, own: &Side) -> bool {
    own.running.first().is_some_and(|it| other.hosts.has(it)) && !is_named_apart(&own.hosts, &other.hosts)
}

/// Whether the operator has given a cluster a name that the other one doesn't have.
fn is_named_apart(one: &Hosts, other: &Hosts) -> bool {
    one.cluster_name.as_deref().is_some_and(|it| it != other.cluster_name.as_deref().unwrap_or_default())
}

/// The side of the node that has answered this probe. `None` if that node is starting.
fn described(probe: &Probe, description: &Description) -> Option<Side> {
    let (cluster, members) = probe.cluster()?;
    // Release 7 sends no side.
    let hosts = || Hosts::of_voters(cluster, description.cluster_name.clone(), members);
    let works = description.has_quorum != Some(false);
    Some(description.side.clone().unwrap_or_else(|| Side { hosts: hosts(), works, ..Side::default() }))
}

/// The side of a node that reaches this one, but can't be asked. A beacon has neither the cluster's name nor the time of its restore.
fn calling(beacon: &Beacon, presumed_name: Option<String>) -> Side {
    let (cluster, members) = (ClusterId(beacon.cluster), [&beacon.member].into_iter().chain(&beacon.others));
    let hosts = Hosts::of_voters(cluster, presumed_name, members.cloned().collect());
    let restored_at = if is_recovered(cluster) { u64::MAX } else { 0 };
    Side { hosts, works: beacon.works, restored_at, ..Side::default() }
}

/// The name of a calling cluster that can't be asked. Only a restored node has a reason to take that cluster for its old one.
fn presumed_name(rival: Option<&Hosts>, own: Option<String>, is_restored: bool) -> Option<String> {
    rival.map_or_else(|| own.filter(|_| is_restored), |it| it.cluster_name.clone())
}

/// Fails if this lone founder has other members, and has run beside them with other settings. This blocks.
pub(crate) fn require_no_lone_founder(directory: &mut Directory) -> Result<(), StartError> {
    match directory.record.rivalry()?.has_safe_settings && directory.alone_since()?.is_none() {
        false => Ok(()),
        true => Err(StartError::option(
            "this node has other members, but after losing its data, these settings would create a second cluster; list all \
             voters in `bootstrap`, or set `join_only`, or use `Start::Existing` instead of `Start::Bootstrap`",
        )),
    }
}
