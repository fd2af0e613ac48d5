//! Planted faults in the NTP client of `synod-clock`.
//!
//! A test that cannot fail proves nothing. So this program compiles a copy of `synod-clock` in which each fault of
//! [`Fault`] can be switched on, and runs the product's own rules against it (`clock/tests/ntp/rules`). Each rule must
//! hold without a fault and be broken by the fault that names it.

extern crate alloc;
// The rules use `synod_clock`. In this program, that is the copy.
extern crate self as synod_clock;

mod fault;
#[allow(warnings, reason = "the original is checked")]
mod planted {
    include!(concat!(env!("OUT_DIR"), "/clock.rs"));
}

pub use fault::Fault;
pub use planted::*;

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, dead_code, reason = "tests")]
#[path = "../../../../clock/tests/ntp/rules/mod.rs"]
mod rules;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{Fault, rules::RULES};

    #[test]
    fn every_rule_holds_without_a_fault() {
        for (rule, holds) in RULES {
            assert!(holds(), "{rule}: this does not hold");
        }
    }

    #[test]
    fn clock_p29_every_planted_fault_breaks_its_rule() {
        for fault in Fault::ALL {
            let rule = RULES.iter().find(|(rule, _)| *rule == fault.breaks());
            let (rule, holds) = rule.unwrap_or_else(|| panic!("{}: no such rule", fault.breaks()));
            assert!(!fault.during(holds), "{}: not found by the rule \"{rule}\"", fault.name());
        }
        let broken: BTreeSet<_> = Fault::ALL.iter().map(|fault| fault.breaks()).collect();
        assert_eq!(broken.len(), RULES.len(), "some rule has no planted fault");
    }
}
