//! Arbitrary rules about four nodes.

use proptest::collection::vec;
use proptest::prelude::*;
use synod_membership::quorum::Expression;

use crate::rules::quorum::build;

fn expression() -> impl Strategy<Value = Expression> {
    (0..4usize).prop_map(Expression::Node).prop_recursive(2, 8, 4, |part| {
        (0..5u64, vec((0..3u32, part), 1..5)).prop_map(|(needed, parts)| Expression::Votes { needed, parts })
    })
}

proptest! {
    #[test]
    fn any_two_rules_become_a_right_system_or_a_right_error(one in expression(), two in expression()) {
        prop_assert_eq!(build(&one, &two), Ok(()));
    }

    /// Rules that differ only in a number are checked by their form.
    #[synod_slow::slow]
    #[test]
    fn any_rule_works_with_another_number(rule in expression(), other in 0..9u64) {
        let mut changed = rule.clone();
        if let Expression::Votes { needed, .. } = &mut changed {
            *needed = other;
        }
        prop_assert_eq!(build(&rule, &changed), Ok(()));
    }
}
