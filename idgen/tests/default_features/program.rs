//! A program with default features. All other tests use `fast-rng`, so only this one gets its blocks from the system.

use std::collections::BTreeSet;

use synod_idgen::Uuid;

fn main() {
    let ids: BTreeSet<_> = (0..1000).map(|_| Uuid::new_v4()).collect();
    assert_eq!(ids.len(), 1000);
    assert!(Uuid::now_v7() < Uuid::now_v7());

    // Parent and child both print the rest of the current block, and more. The test looks for repeated lines.
    let _side = fork::fork().unwrap();
    (0..200).for_each(|_| println!("{}", Uuid::new_v4()));
}
