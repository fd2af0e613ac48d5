//! A few simulated runs. `campaigns.rs` has all episodes and planted faults.

use synod_node_check::{Fault, find, run, run_groups};

#[test]
fn a_run_passes_unless_a_fault_is_planted() {
    let (seed, _) =
        find(Fault::ResponsesInOrder, 0..400).unwrap_or_else(|| panic!("no run reveals the fault"));
    assert_eq!(run(seed, None).err(), None);
}

#[test]
fn groups_serve_and_erase_their_replicas() {
    let report = run_groups(2, None).unwrap_or_else(|violation| panic!("{violation}"));
    for name in ["groups that were deleted", "replicas that were erased", "reads", "writes"] {
        assert!(report.counters.contains_key(name), "no {name} in {report:?}");
    }
    #[cfg(tokio_unstable)]
    assert_eq!(run_groups(2, None), Ok(report), "a seed repeats its run exactly");
}
