//! Two hosts are lost for good. A group loses its majority with them, and the default group doesn't.

use anyhow::{Context as _, Result};
use synod::groups::GroupInfo;
use synod::transport::rng::Rng;

use crate::torture::cluster::Formation;
use crate::torture::control::Request;
use crate::torture::disk::pick;
use crate::torture::host::Host;

/// Lets every replica of these groups apply all acknowledged writes, so that a recovery from any one of them may lose none.
pub(super) fn catch_up(formation: &Formation, names: &[String]) -> Result<()> {
    for (host, name) in formation.keys().flat_map(|host| names.iter().map(move |name| (host, name))) {
        host.ask::<Vec<Option<String>>>(&Request::Read { group: Some(name.clone()), keys: Vec::new() })?;
    }
    Ok(())
}

/// Prefers two hosts that share one of these groups.
pub(super) fn victims(formation: &Formation, names: &[String], rng: &mut Rng) -> Result<[Host; 2]> {
    let (asked, status) = formation.first_key_value().context("there are no members")?;
    let groups: Vec<GroupInfo> = asked.ask(&Request::Groups)?;
    let voters = Vec::from_iter(status.members.iter().filter(|(_, votes)| *votes).map(|(id, _)| *id));
    let (mut affordable, mut sharing) = (Vec::new(), Vec::new());
    for (one, first) in formation {
        for (other, second) in formation.range(..one) {
            let ids = [first.id, second.id];
            if 2 * voters.iter().filter(|id| ids.contains(id)).count() >= voters.len() {
                continue;
            }
            let has_both = |group: &GroupInfo| {
                ids.iter().all(|id| group.replicas.iter().any(|replica| replica.node == Some(*id)))
            };
            affordable.push([*one, *other]);
            if groups.iter().any(|group| names.contains(&group.name) && has_both(group)) {
                sharing.push([*one, *other]);
            }
        }
    }
    let pairs = if sharing.is_empty() { affordable } else { sharing };
    pick(&pairs, rng).copied().context("the default group can't spare two nodes")
}
