//! Runs the rules, and the tests that need more than a rule.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::needless_pass_by_value,
    reason = "tests"
)]

mod compat;
mod rules;
mod saved;

fn check(rules: impl Iterator<Item = rules::Rule>) {
    let broken: Vec<_> = rules.filter_map(|(name, rule)| Some((name, rule().err()?))).collect();
    assert!(broken.is_empty(), "{broken:#?}");
}

#[synod_slow::slow]
#[test]
fn every_rule_holds() {
    check(rules::rules());
}

#[test]
fn every_rule_holds_with_a_short_simulation() {
    let [(simulation, _)] = rules::simulation::RULES;
    check(rules::rules().filter(|(name, _)| *name != simulation));
    rules::simulation::simulate(0..3).unwrap();
}
