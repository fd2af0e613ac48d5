//! Planted faults in `synod-membership` and the autopilot, and the rules that must find them.
//!
//! A test that cannot fail proves nothing. So this module compiles a copy of `synod-membership` in which each [`Fault`]
//! can be switched on, and runs the product's own rules against it (`membership/tests/rules`). Each rule must hold without
//! a fault, and must be broken by the fault that names it.

#[allow(clippy::expect_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "a tool")]
pub mod explore;
mod fault;
#[allow(warnings, missing_docs, clippy::all, clippy::restriction, reason = "the original is checked")]
mod planted {
    include!(concat!(env!("OUT_DIR"), "/membership.rs"));
    // For the rules, whose `crate` is this module.
    pub(super) use crate::machines::timeline;
}
#[allow(warnings, clippy::all, clippy::restriction, reason = "the original is checked")]
mod rules {
    include!(concat!(env!("OUT_DIR"), "/membership_rules.rs"));
}
#[allow(warnings, clippy::all, clippy::restriction, reason = "the original is checked")]
mod autopilot_rules {
    include!(concat!(env!("OUT_DIR"), "/autopilot_rules.rs"));
}

pub use fault::Fault;
pub use planted::*;

/// Each rule's name and its check.
pub fn rules() -> impl Iterator<Item = (&'static str, fn() -> Result<(), String>)> {
    rules::rules().chain(autopilot_rules::RULES)
}

/// Runs the rule that the fault breaks, on a copy in which the fault is active. Returns the counterexample, or `None` if the
/// rule holds, so the fault was not found.
pub fn find(fault: Fault) -> Option<String> {
    let (_, rule) = rules().find(|(name, _)| *name == fault.breaks())?;
    fault.during(rule).err()
}
