//! Versions of a shopping cart, and what happens if two nodes change it at the same time.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use synod_clock::Causality;
use synod_clock::vector::{VectorClock, VectorError};

/// What one node has written.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Version {
    /// This write and all that its author knew.
    clock: VectorClock<u64>,
    items: BTreeSet<String>,
}

#[derive(Clone, Copy)]
pub(crate) enum Change<'a> {
    Add(&'a str),
    Remove(&'a str),
}

/// The newest versions. Usually there is one. If several were written without knowledge of each other, these siblings stay until
/// somebody who knows them all writes the next version.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cart(Vec<Version>);

impl Cart {
    /// Adds a version, unless a newer one is known. The order in which versions arrive doesn't matter.
    pub(crate) fn learn(&mut self, new: Version) {
        if self.0.iter().any(|known| new.clock <= known.clock) {
            return;
        }
        self.0.retain(|known| known.clock.compare(&new.clock) != Causality::Before);
        self.0.push(new);
        self.0.sort_by(|left, right| left.clock.iter().cmp(right.clock.iter()));
    }

    /// The next version by this node. It contains the items of all siblings, and replaces them.
    pub(crate) fn change(&self, node: u64, change: Change<'_>) -> Result<Version, VectorError> {
        let mut clock = VectorClock::new();
        self.0.iter().for_each(|sibling| clock.merge(&sibling.clock));
        clock.tick(&node)?;
        let mut items = self.items();
        match change {
            Change::Add(item) => items.insert(item.to_owned()),
            Change::Remove(item) => items.remove(item),
        };
        Ok(Version { clock, items })
    }

    fn items(&self) -> BTreeSet<String> {
        self.0.iter().flat_map(|sibling| sibling.items.clone()).collect()
    }
}

impl fmt::Display for Cart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.len() {
            0 => writeln!(f, "  nothing")?,
            1 => {}
            count => writeln!(f, "{count} versions, which the next change will merge:")?,
        }
        for Version { clock, items } in &self.0 {
            let items: Vec<String> = items.iter().map(|item| item.escape_debug().to_string()).collect();
            writeln!(f, "  {clock}  {}", items.join(", "))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn merged(carts: &[&Cart]) -> Cart {
        let mut all = Cart::default();
        carts.iter().flat_map(|cart| &cart.0).for_each(|version| all.learn(version.clone()));
        all
    }

    fn add(cart: &mut Cart, node: u64, item: &str) {
        let version = cart.change(node, Change::Add(item)).expect("few writes");
        cart.learn(version);
    }

    #[test]
    fn the_next_write_merges_siblings() {
        let mut one = Cart::default();
        add(&mut one, 1, "milk");
        let mut two = one.clone();
        add(&mut one, 1, "bread");
        add(&mut two, 2, "eggs");
        let mut both = merged(&[&one, &two]);
        assert_eq!(
            both.to_string(),
            "2 versions, which the next change will merge:\n  [1:1 2:1]  eggs, milk\n  [1:2]  bread, milk\n"
        );
        let version = both.change(1, Change::Remove("milk")).expect("few writes");
        both.learn(version);
        assert_eq!(both.to_string(), "  [1:3 2:1]  bread, eggs\n");
    }

    proptest! {
        /// Three nodes add items, and sometimes learn what another one knows.
        #[test]
        fn no_write_is_lost_and_the_order_does_not_matter(steps in prop::collection::vec((0..3_usize, 0..4_usize), 0..30)) {
            let mut carts = [const { Cart(Vec::new()) }; 3];
            let mut added = BTreeSet::new();
            for (number, (node, other)) in steps.into_iter().enumerate() {
                if let Some(other) = carts.get(other) {
                    carts[node] = merged(&[&carts[node], other]);
                } else {
                    add(&mut carts[node], node as u64, &number.to_string());
                    added.insert(number.to_string());
                }
            }
            let [a, b, c] = &carts;
            prop_assert_eq!(merged(&[a, a]), a.clone());
            prop_assert_eq!(merged(&[a, b]), merged(&[b, a]));
            prop_assert_eq!(merged(&[&merged(&[a, b]), c]), merged(&[a, &merged(&[b, c])]));
            let all = merged(&[a, b, c]);
            prop_assert_eq!(all.items(), added);
        }
    }
}
