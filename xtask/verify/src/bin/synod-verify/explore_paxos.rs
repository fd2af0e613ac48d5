//! `cargo xtask explore paxos`: everything that can happen to acceptors and rival proposers, to a log, and to a register that two
//! nodes claim.

use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, ensure};
use synod_verify::paxos::explore::{System, explore};
use synod_verify::paxos::{claims, explore_log, log_cluster, register_states};
use xtask::Verdict;

use crate::report::verdict;

/// Explores the real code. Returns the number of states, or the way to a violation.
type Explore = fn() -> Result<u64, String>;

/// A model in `paxos/spec`, whether `--bounds ci` includes it, and the exploration that must reach as many states.
const MODELS: &[(&str, bool, Explore)] = &[
    ("paxos-refines-voting", true, || explore(System::Majority, 2, None)),
    ("paxos-states-thresholds", true, || explore(System::Thresholds, 2, None)),
    ("paxos-states-grid", false, || explore(System::Grid, 2, None)),
    ("paxos-states-three-ballots", false, || explore(System::Majority, 3, None)),
    ("log-states-two-leaders", true, || explore_log::explore(explore_log::TWO_LEADERS, None)),
    ("log-states-three-leaders", false, || explore_log::explore(explore_log::THREE_LEADERS, None)),
    ("registers-counted", false, || register_states::explore(None)),
];

pub(crate) fn run(few: bool) -> Verdict {
    let bounds = if few { log_cluster::LEADER_CHANGE } else { log_cluster::WITH_CRASH };
    let log =
        || log_cluster::explore(bounds, None).map_err(|path| anyhow!("nodes disagree about the log\n{path}"));
    let claims =
        || claims::explore(1, None).map_err(|path| anyhow!("two nodes claim the same register\n{path}"));
    let models_hold = MODELS.iter().filter(|(_, in_ci, _)| *in_ci || !few).all(|(model, _, explore)| {
        let compare = || compare(model, *explore).context(*model);
        holds(compare, model, "states as in the specification", "no violation")
    });
    verdict(
        models_hold
            && holds(log, "a log whose leader changes", "states", "all nodes have the same decisions")
            && holds(claims, "a register, with a crash", "states", "at most one node claims it"),
    )
}

/// Runs an exploration and prints its result.
fn holds(explore: impl Fn() -> Result<u64>, name: &str, unit: &str, property: &str) -> bool {
    let (begun, result) = (Instant::now(), explore());
    match &result {
        Ok(states) => println!("{name}: {states} {unit}, {:.1} s, {property}", begun.elapsed().as_secs_f64()),
        Err(error) => println!("{error:#}"),
    }
    result.is_ok()
}

/// Returns the number of states if the code and the specification agree on it.
fn compare(model: &str, explore: Explore) -> Result<u64> {
    let expected = expected_states(model)?;
    let states = explore().map_err(|path| anyhow!("a property is violated\n{path}"))?;
    ensure!(states == expected, "the code has {states} states, but the specification has {expected}");
    Ok(states)
}

/// The number that `cargo xtask spec` compares with TLC's.
fn expected_states(model: &str) -> Result<u64> {
    let path = xtask::workspace_root()?.join(format!("paxos/spec/{model}.cfg"));
    let cfg = std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    synod_verify::raft::refine::expected_states(&cfg).context("the model expects no number of states")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_number_of_states_is_a_failure() {
        for (model, ..) in MODELS {
            let error = compare(model, || Ok(1)).expect_err("too few states").to_string();
            assert!(error.starts_with("the code has 1 states"), "{model}: {error}");
        }
    }
}
