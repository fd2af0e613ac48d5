//! Reads a cfg of `Raft.tla`, so that the real code can be explored within the same bounds.

use std::collections::BTreeMap;

use synod_sim::explorer::cluster::Bounds;
use synod_transport::quorum::NodeSet;

use crate::raft::small_cluster::Setup;

/// Returns the exploration with the bounds of a cfg. Returns `None` if there is none like it: the cfg has another
/// initial state, replaces an operator by a wrong one, or allows any number of intervals.
///
/// ```
/// use synod_verify::raft::refine::setup_of;
///
/// let cfg = include_str!("../../../../../raft/spec/election.cfg");
/// assert_eq!(setup_of(cfg).map(|setup| setup.bounds.max_term), Some(1));
/// assert_eq!(setup_of(include_str!("../../../../../raft/spec/fault-forget-vote.cfg")), None);
/// ```
pub fn setup_of(cfg: &str) -> Option<Setup> {
    if cfg.contains("<-") || !cfg.lines().any(|line| line == "SPECIFICATION Spec") {
        return None;
    }
    let constants = constants(cfg);
    let is = |name: &str, value: &str| constants.get(name).is_some_and(|found| found == value);
    if !is("Exact", "TRUE") || !is("Endless", "FALSE") {
        return None;
    }
    let number = |name: &str| constants.get(name)?.parse::<u64>().ok();
    let small = |name: &str| number(name).and_then(|it| u32::try_from(it).ok());
    let size = |name: &str| number(name).and_then(|it| usize::try_from(it).ok());
    let servers = set(constants.get("Servers")?)?;
    let in_order = servers.iter().copied().eq(1..=servers.len() as u64);
    let slot = |id: u64| usize::try_from(id.checked_sub(1)?).ok();
    let campaigners = set(constants.get("Campaigners")?)?
        .into_iter()
        .try_fold(NodeSet::EMPTY, |all, id| Some(all.with(slot(id)?)))?;
    let bounds = Bounds {
        nodes: in_order.then_some(servers.len())?,
        max_term: number("MaxTerm")?,
        max_log: number("MaxLog")?,
        in_flight: size("InFlight")?,
        loss: is("Loss", "TRUE"),
        unsynced: size("Unsynced")?,
        sealed: size("Sealed")?,
        campaigners,
        proposals: small("Proposals")?,
        crashes: small("Crashes")?,
        duplicates: small("Duplicates")?,
        intervals: small("Intervals")?,
        reads: 0,
        operations: 0,
    };
    Some(Setup { pre_vote: is("PreVotes", "TRUE"), max_batch: small("Batch")?, ..Setup::new(bounds) })
}

/// Returns the number of states that a cfg expects, if nothing is violated.
pub fn expected_states(cfg: &str) -> Option<u64> {
    if cfg.contains("\\* expect: violates") {
        return None;
    }
    cfg.lines().find_map(|line| line.strip_prefix("\\* expect: states "))?.parse().ok()
}

/// The constants by name. A line may assign several: `MaxTerm = 1  MaxLog = 2`.
fn constants(cfg: &str) -> BTreeMap<String, String> {
    let lines = cfg.lines().filter(|line| !line.starts_with("\\*") && line.contains(" = "));
    let mut found = BTreeMap::new();
    for assignment in lines.flat_map(|line| line.trim().split("  ")) {
        if let Some((name, value)) = assignment.split_once(" = ") {
            found.insert(name.to_owned(), value.to_owned());
        }
    }
    found
}

/// `{1, 2, 3}` or `{}`.
fn set(text: &str) -> Option<Vec<u64>> {
    let inner = text.strip_prefix('{')?.strip_suffix('}')?;
    inner.split(", ").filter(|id| !id.is_empty()).map(|id| id.parse().ok()).collect()
}
