//! Runs the rules, and the tests that need more than a rule.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]

mod configuration;
mod detector;
mod gossip;
mod quorum;
mod rules;
#[path = "../../xtask/kit/nodes/timeline.rs"]
mod timeline;

use rules::{deletion, deploys};

/// Whether a rule sends so many values or messages that it belongs to the second tier.
fn is_slow((name, _): &rules::Rule) -> bool {
    let others = [
        "a newcomer gets many values in datagrams",
        "all nodes keep the same values if there are too many",
        "a change costs each member little more than its value",
        "f15: lost messages rarely make a node look dead",
    ];
    others.contains(name)
        || deletion::SLOW_RULES.iter().chain(&deploys::SLOW_RULES).any(|slow| slow.0 == *name)
}

fn check(rules: impl Iterator<Item = rules::Rule>) {
    let broken: Vec<_> = rules.filter_map(|(name, rule)| Some((name, rule().err()?))).collect();
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn every_rule_holds() {
    check(rules::rules().filter(|rule| !is_slow(rule)));
}

#[synod_slow::slow]
#[test]
fn every_slow_rule_holds() {
    check(rules::rules().filter(is_slow));
}
