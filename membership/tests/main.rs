//! Runs the rules, and the tests that need more than a rule.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]

mod configuration;
mod detector;
mod gossip;
mod members;
mod placement;
mod preference;
mod quorum;
mod redundancy;
mod rules;
#[path = "../../xtask/kit/nodes/timeline.rs"]
mod timeline;

#[test]
fn every_rule_holds() {
    let broken: Vec<_> = rules::rules().filter_map(|(name, rule)| Some((name, rule().err()?))).collect();
    assert!(broken.is_empty(), "{broken:#?}");
}
