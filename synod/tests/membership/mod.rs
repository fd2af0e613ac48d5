//! The decisions that need no node.

mod autopilot;
mod placement;
mod preference;
mod redundancy;

#[test]
fn every_rule_of_the_autopilot_holds() {
    let broken = autopilot::RULES.into_iter().filter_map(|(name, rule)| Some((name, rule().err()?)));
    assert_eq!(Vec::from_iter(broken), []);
}
