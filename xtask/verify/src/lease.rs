//! Planted faults in `synod-lease`, and the rules that must find them.
//!
//! A test that cannot fail proves nothing. So this module compiles a copy of `synod-lease` in which each [`Fault`] can be
//! switched on, and runs the product's own rules against it (`lease/tests/rules`). Each rule must hold without a fault, and
//! must be broken by the fault that names it.

use std::collections::BTreeMap;
use std::ops::Range;

mod fault;
#[allow(warnings, missing_docs, clippy::all, clippy::restriction, reason = "the original is checked")]
mod planted {
    include!(concat!(env!("OUT_DIR"), "/lease.rs"));
}
#[allow(warnings, clippy::all, clippy::restriction, reason = "the original is checked")]
mod rules {
    include!(concat!(env!("OUT_DIR"), "/lease_rules.rs"));
}

pub use fault::Fault;
pub use planted::*;

/// Simulates holders and grantors with these seeds, perhaps with a fault. Returns how often everything happened, or why two holders were
/// valid at the same time.
///
/// # Errors
/// The first seed that breaks the rule, and what happened.
pub fn simulate(seeds: Range<u64>, fault: Option<&Fault>) -> Result<BTreeMap<&'static str, u64>, String> {
    let run = || rules::simulation::simulate(seeds.clone());
    match fault {
        Some(fault) => fault.during(run),
        None => run(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{Fault, rules};

    #[test]
    fn every_planted_fault_breaks_its_rule() {
        let breaks = |fault: &Fault| {
            let rule = rules::rules().find(|(name, _)| *name == fault.breaks());
            rule.is_some_and(|(_, rule)| fault.during(rule).is_err())
        };
        let missed: Vec<_> = Fault::ALL.iter().filter(|fault| !breaks(fault)).collect();
        assert!(missed.is_empty(), "these faults break no rule: {missed:?}");
        let broken: BTreeSet<_> = Fault::ALL.iter().map(|fault| fault.breaks()).collect();
        let unbroken: Vec<_> = rules::rules().filter(|(name, _)| !broken.contains(name)).collect();
        assert!(unbroken.is_empty(), "no planted fault breaks {unbroken:?}");
    }
}
