//! Runs every target on its seeds, on small changes of them, and on every input that ever found a bug.
#![allow(clippy::expect_used, reason = "tests")]

use std::fs;
use std::path::Path;

use synod_fuzz::{TARGETS, Target};

/// Runs one input. If it fails, the input is saved in the system's temporary folder.
fn check(target: &Target, input: &[u8]) {
    if let Err(panic) = std::panic::catch_unwind(|| (target.run)(input)) {
        let file = tempfile::Builder::new().prefix(&format!("{}-failed-", target.name)).tempfile();
        let (_, path) = file.expect("the temporary folder is writable").keep().expect("the file can stay");
        fs::write(&path, input).expect("the temporary folder is writable");
        eprintln!("{} fails with {}", target.name, path.display());
        std::panic::resume_unwind(panic);
    }
}

#[test]
fn every_target_passes_with_its_seeds() {
    for target in TARGETS {
        let seeds = (target.seeds)();
        assert!(!seeds.is_empty(), "{} has no seed", target.name);
        seeds.iter().for_each(|seed| check(target, seed));
    }
}

/// Cuts each seed at many places, and flips single bits: the same first steps that any fuzzer takes.
#[test]
fn every_target_passes_with_small_changes_of_its_seeds() {
    for target in TARGETS {
        for seed in (target.seeds)() {
            let step = seed.len() / 60 + 1;
            for at in (0..seed.len()).step_by(step) {
                check(target, &seed[..at]);
                let mut changed = seed.clone();
                changed[at] ^= 1 << (at % 8);
                check(target, &changed);
            }
        }
    }
}

#[test]
fn inputs_that_once_found_a_bug_pass() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("regressions");
    for entry in fs::read_dir(&folder).expect("the folder exists") {
        let entry = entry.expect("the folder is readable");
        let name = entry.file_name();
        let target = name.to_str().and_then(synod_fuzz::target);
        let target = target.unwrap_or_else(|| panic!("there is no target called {}", name.display()));
        for input in fs::read_dir(entry.path()).expect("one folder for each target") {
            let path = input.expect("the folder is readable").path();
            println!("{}", path.display());
            (target.run)(&fs::read(&path).expect("the input is readable"));
        }
    }
}
