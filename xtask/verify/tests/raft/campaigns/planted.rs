//! Simulations find the planted faults.

use synod_verify::raft::leases::stale_read;
use synod_verify::raft::registry::{Checker, ENTRIES, Entry, Plant};
use synod_verify::raft::simulate;

/// The first invariant that breaks in simulations of these clusters with this fault. Begins with the recorded seed.
fn first_broken(entry: &Entry, seeds: u64, clusters: &[u64]) -> Option<&'static str> {
    std::iter::once(entry.seed).chain(0..seeds).find_map(|seed| {
        let broken = |nodes: &u64| simulate(seed, *nodes, Some(entry.plant)).0.violation;
        let found = clusters.iter().find_map(broken)?;
        if seed > 100 && seed != entry.seed {
            println!("{}: record seed {seed} in the registry to save time", entry.plant.name());
        }
        Some(found.invariant)
    })
}

#[test]
fn simulations_find_the_faults_as_the_registry_says() {
    let mut tried = 0;
    for entry in ENTRIES {
        for checker in entry.checkers {
            let found = match (*checker, entry.plant) {
                (Checker::Simulation { seeds, clusters }, _) => first_broken(entry, seeds, clusters),
                (Checker::Leases { seeds }, Plant::Core(fault)) => {
                    let is_stale = |seed| stale_read(seed, Some(fault)).unwrap().is_some();
                    (0..seeds).any(is_stale).then_some(entry.breaks)
                }
                _ => continue,
            };
            assert!(
                found.is_some_and(|found| entry.expects(found)),
                "{} breaks {found:?} instead of {}",
                entry.plant.name(),
                entry.breaks
            );
            tried += 1;
        }
    }
    assert!(tried >= 40, "{tried}");
}
