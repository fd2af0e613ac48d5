//! Lock files within one process. The fork tests cover several processes.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use synod_idgen::layout::Twitter;
use synod_idgen::machine::{LockError, NodeLock};
use synod_idgen::node::Ownership;

use crate::shared::in_threads;

type Lock = NodeLock<Twitter>;

#[test]
fn a_node_can_be_locked_once_and_is_free_after_the_drop() {
    let folder = tempfile::tempdir().unwrap();
    let locks: Vec<Lock> = (0..3).map(|_| Lock::acquire(folder.path(), 4..=6).unwrap()).collect();
    assert_eq!(locks.iter().map(|lock| lock.node().get()).collect::<Vec<_>>(), [4, 5, 6]);
    assert!(locks.iter().all(|lock| lock.is_held() && lock.is_in_place()));
    assert_eq!(Lock::acquire(folder.path(), 4..=6).unwrap_err(), LockError::AllTaken { first: 4, last: 6 });
    drop(locks);
    assert_eq!(Lock::acquire(folder.path(), 4..=6).unwrap().node().get(), 4);
}

#[test]
fn files_that_are_left_behind_are_harmless() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("node-4.lock"), "pid 1, long ago").unwrap();
    assert_eq!(Lock::acquire(folder.path(), 4..=6).unwrap().node().get(), 4);
    assert_eq!(fs::read_to_string(folder.path().join("node-4.lock")).unwrap(), "pid 1, long ago");
}

#[test]
fn a_node_is_free_after_the_drop_while_another_thread_spawns_processes() {
    let folder = tempfile::tempdir().unwrap();
    std::thread::scope(|scope| {
        let spawner = scope.spawn(|| (0..50).all(|_| Command::new("true").status().unwrap().success()));
        while !spawner.is_finished() {
            Lock::acquire(folder.path(), 4..=4).unwrap();
        }
        assert!(spawner.join().unwrap());
    });
}

#[test]
fn a_holder_notices_that_its_file_was_removed() {
    let folder = tempfile::tempdir().unwrap();
    let lock = Lock::acquire(folder.path(), 4..=4).unwrap();
    fs::remove_file(folder.path().join("node-4.lock")).unwrap();
    assert!(!lock.is_in_place());
    // That is why it matters: now somebody else can lock the node.
    let other = Lock::acquire(folder.path(), 4..=4).unwrap();
    assert!(other.is_in_place() && !lock.is_in_place());
}

#[test]
fn idgen_p03_numbers_out_of_range_are_rejected_before_a_file_is_created() {
    let folder = tempfile::tempdir().unwrap();
    assert!(matches!(Lock::acquire(folder.path(), 1020..=1024), Err(LockError::Range(_))));
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    let nowhere = folder.path().join("nowhere");
    assert!(matches!(Lock::acquire(nowhere, 0..=3), Err(LockError::System { .. })));
}

#[test]
fn links_and_folders_are_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let elsewhere = folder.path().join("elsewhere");
    symlink(&elsewhere, folder.path().join("node-4.lock")).unwrap();
    fs::create_dir(folder.path().join("node-5.lock")).unwrap();
    for node in [4, 5] {
        let refused = Lock::acquire(folder.path(), node..=6).unwrap_err();
        assert!(matches!(&refused, LockError::System { path, .. } if path.contains(&format!("node-{node}"))));
    }
    assert!(!elsewhere.exists());
}

#[synod_slow::slow]
#[test]
fn a_file_that_is_removed_while_it_is_locked_does_not_count() {
    let folder = tempfile::tempdir().unwrap();
    let (path, holders) = (folder.path().join("node-4.lock"), AtomicU32::new(0));
    let clean_up = || {
        let mut held = 0;
        for _ in 0..20_000 {
            let Ok(lock) = Lock::acquire(folder.path(), 4..=4) else { continue };
            assert!(lock.is_in_place(), "the locked file has no name");
            assert_eq!(holders.fetch_add(1, Ordering::SeqCst), 0, "two threads have the node");
            holders.fetch_sub(1, Ordering::SeqCst);
            fs::remove_file(&path).unwrap(); // now the node is free, although this lock is still held
            held += 1;
        }
        held
    };
    let held = in_threads(2, clean_up);
    assert!(held.iter().sum::<u32>() > 1_000, "{held:?}");
}
