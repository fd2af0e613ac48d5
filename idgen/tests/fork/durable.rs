//! Locks, keepers, leases and sequences after a fork.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use fork::{Fork, fork, waitpid};
use synod_idgen::generator::{Generator, GeneratorError};
use synod_idgen::keeper::{Durable, Keeper, KeeperError, KeeperOptions};
use synod_idgen::layout::Twitter;
use synod_idgen::machine::{GrantOptions, Granted, GrantedError, LockError, MemGrants, NodeLock};
use synod_idgen::node::{NodeId, Ownership};
use synod_idgen::sequence::{
    AnswerError, AutoIncrement, Block, CounterOptions, NextError, Sequence, SequenceError, SequenceOptions,
    StoreCounter,
};
use synod_idgen::wall::System;
use synod_transport::store::MemStateStore;

use super::in_child;

type Lock = NodeLock<Twitter>;

fn is_free(folder: &Path) -> bool {
    match Lock::acquire(folder, 5..=5) {
        Ok(_) => true,
        Err(LockError::AllTaken { first: 5, last: 5 }) => false,
        Err(other) => panic!("{other}"),
    }
}

pub(super) fn a_lock_belongs_to_the_process_that_locked_it() {
    let folder = tempfile::tempdir().unwrap();
    let lock = Lock::acquire(folder.path(), 5..=5).unwrap();
    assert!(lock.is_held() && !is_free(folder.path()));
    let mut lock = Some(lock);
    in_child(|| {
        let lock = lock.take().unwrap();
        assert!(!lock.is_held(), "a child does not hold it");
        drop(lock);
    });
    assert!(!is_free(folder.path()), "dropping the copy in a child must not release it");
    assert!(lock.as_ref().is_some_and(|lock| lock.is_held() && lock.is_in_place()));

    // A child that keeps running with its copy does not keep the node locked.
    let (mut here, mut there) = UnixStream::pair().unwrap();
    match fork().unwrap() {
        Fork::Child => {
            drop(here);
            let _ended = there.read(&mut [0]); // until the parent is done
            std::process::exit(0);
        }
        Fork::Parent(pid) => {
            drop(there);
            drop(lock);
            assert!(is_free(folder.path()), "it was dropped, although the child still has the file open");
            here.write_all(&[1]).unwrap();
            assert_eq!(waitpid(pid).unwrap(), 0);
        }
    }
}

/// Here, because the working directory belongs to all threads of a process.
pub(super) fn a_lock_stays_in_place_when_the_working_directory_changes() {
    let (folder, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    for relative in ["", ".", "locks"] {
        std::fs::create_dir_all(folder.path().join(relative)).unwrap();
        in_child(|| {
            std::env::set_current_dir(folder.path()).unwrap();
            let lock = Lock::acquire(relative, 5..=5).unwrap();
            std::env::set_current_dir(elsewhere.path()).unwrap();
            assert!(lock.is_in_place());
            std::fs::remove_file(folder.path().join(relative).join("node-5.lock")).unwrap();
            assert!(!lock.is_in_place());
        });
    }
}

pub(super) fn a_process_releases_its_lock_when_it_ends() {
    let folder = tempfile::tempdir().unwrap();
    in_child(|| std::mem::forget(Lock::acquire(folder.path(), 5..=5).unwrap()));
    assert!(folder.path().join("node-5.lock").exists(), "the file is left behind");
    assert!(is_free(folder.path()), "nobody holds the lock");
}

pub(super) fn a_child_extends_nothing_and_takes_no_number() {
    let node = NodeId::<Twitter>::new(7).unwrap();
    let store = MemStateStore::new();
    let generator = Generator::builder(node).build(System).unwrap();
    let durable = Durable::start(generator, MemStateStore::new()).unwrap();
    let mut durable = Some(durable);
    let mut keeper =
        Keeper::start(Generator::builder(node).build(System).unwrap(), store, KeeperOptions::default())
            .unwrap();
    let grantor = MemGrants::<Twitter, _>::new(0..=3, Duration::from_secs(600), System);
    let granted = Granted::start(grantor, System, System, GrantOptions::default()).unwrap();
    let mut tenant = Some(granted);
    let counter = StoreCounter::new(MemStateStore::new(), CounterOptions::default());
    let numbers = AutoIncrement::new(counter, SequenceOptions::default());
    numbers.next().unwrap();
    let sequence = Sequence::new(SequenceOptions::default());
    let ticket = sequence.request().unwrap().ticket;

    in_child(|| {
        assert!(matches!(durable.take().unwrap().close(), Err(KeeperError::Forked)));
        assert_eq!(keeper.extend(), Err(KeeperError::Source(GeneratorError::Forked)));
        let mut granted = tenant.take().unwrap();
        assert_eq!(granted.renew(), Err(GrantedError::Over { node: 0 }));
        assert!(granted.generator().try_next().is_err());
        assert_eq!(granted.release(), Err(GrantedError::Over { node: 0 }), "only the parent can release it");
        assert_eq!(numbers.next(), Err(NextError::Sequence(SequenceError::Forked)));
        assert_eq!(numbers.refill(), Err(NextError::Sequence(SequenceError::Forked)));
        assert_eq!(sequence.answer(ticket, Block::new(0, 9).unwrap()), Err(AnswerError::Forked));
        assert_eq!(sequence.try_next(), Err(SequenceError::Forked));
    });
    let mut granted = tenant.unwrap();
    assert_eq!(durable.unwrap().close(), Ok(()));
    assert!(keeper.extend().is_ok() && granted.renew().is_ok(), "the parent continues");
    assert_eq!(granted.release(), Ok(()));
    assert_eq!(numbers.next(), Ok(2));
}
