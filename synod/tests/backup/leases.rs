//! Leases that the lost cluster has granted, and that a restored or recovered one doesn't know.

use std::path::Path;
use std::time::Duration;

use synod::service::Format;
use synod::testing::MemoryNetwork;
use synod::{App, DataDirectory, LockError, LockTable, Locks, MemoryStorage, Node, Protocol, Replica, Start};
use tokio::time::Instant;

use super::{Texts, builder, in_memory, join, next_seed, restore, voters};
use crate::support::{Hosts, PROTOCOLS};

const TTL: Duration = Duration::from_secs(600);

fn new_hosts(protocol: Protocol) -> Hosts {
    Hosts::in_memory(&MemoryNetwork::seeded(next_seed()), move |it| it.protocol = protocol)
}

fn restored(protocol: Protocol, file: &Path) -> Hosts {
    let hosts = new_hosts(protocol);
    synod::backup::restore(file, hosts.memories[0].clone(), |_, _| ()).unwrap();
    hosts
}

async fn assert_suspended(locks: Locks) {
    let error = locks.try_lock("job").await.unwrap_err();
    assert!(matches!(&error, LockError::Unavailable(why) if why.contains("resume-locks")), "{error}");
}

/// Asks until the lock is granted.
async fn granted(locks: Locks) -> synod::Lock {
    for _ in 0..100 {
        match locks.try_lock("job").await {
            Err(LockError::Unavailable(_)) => {}
            lock => return lock.unwrap(),
        }
    }
    panic!("grants never resume")
}

async fn a_lease_from_after_the_backup_is_outwaited<A: App + Default>(protocol: Protocol) {
    let data = tempfile::tempdir().unwrap();
    let file = data.path().join("backup");
    let old = new_hosts(protocol).start::<A>(0, Start::Bootstrap).await;
    old.admin().backup(&file).await.unwrap();
    let earlier = old.locks().with_ttl(TTL).lock("job").await.unwrap();
    old.stop().await;

    let node = restored(protocol, &file).start::<A>(0, Start::Existing).await;
    assert_suspended(node.locks()).await;
    assert!(matches!(node.locks().lock("other").await, Err(LockError::Unavailable(_))));
    assert_eq!(node.locks().list(None, 10).await.unwrap().locks, []);
    node.admin().resume_locks(TTL).await.unwrap();
    assert_suspended(node.locks()).await;
    earlier.check(Duration::ZERO).unwrap();

    // The holder stops, so the operator can shorten the wait.
    let (token, told, wait) = (earlier.token(), Instant::now(), Duration::from_secs(15));
    drop(earlier);
    node.admin().resume_locks(wait).await.unwrap();
    assert!(granted(node.locks()).await.token() > token);
    assert!((wait..wait + Duration::from_secs(2)).contains(&told.elapsed()), "{:?}", told.elapsed());
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restored_application_grants_no_lock_until_earlier_leases_have_ended() {
    for protocol in PROTOCOLS {
        a_lease_from_after_the_backup_is_outwaited::<Texts>(protocol).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restored_lock_service_grants_no_lock_until_earlier_leases_have_ended() {
    for protocol in PROTOCOLS {
        a_lease_from_after_the_backup_is_outwaited::<LockTable>(protocol).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_suspension_and_its_end_survive_joins_new_leaders_and_restarts() {
    for protocol in PROTOCOLS {
        let old = new_hosts(protocol);
        let first = old.start::<Texts>(0, Start::Create).await;
        let (_second, survivor) =
            (old.start::<Texts>(1, join(&first)).await, old.start::<Texts>(2, join(&first)).await);
        voters(&first, 3).await;
        survivor.stop().await;
        let _earlier = first.locks().with_ttl(TTL).lock("job").await.unwrap();
        let mut hosts = new_hosts(protocol);
        hosts.memories[0] = old.memories[2].clone();
        in_memory(&hosts.memories[0], protocol).recover().await.unwrap();

        // The recovered node never sees a request for a lock while it leads.
        let start = |at| hosts.start::<Texts>(at, if at == 0 { Start::Existing } else { hosts.entry(at) });
        let (first, second) = tokio::join!(start(0), start(1));
        let mut nodes = vec![second, start(2).await];
        voters(&first, 3).await;
        nodes.insert(0, first);
        let lead =
            async |node: &Node<_>| node.admin().transfer(Some(node.identity().id.get())).await.unwrap();
        let restart = async |nodes: &mut Vec<Node<Replica<Texts>>>| {
            for (at, node) in nodes.iter_mut().enumerate() {
                node.handle().snapshot().await.unwrap();
                node.stop().await;
                *node = hosts.start(at, Start::Existing).await;
                node.call(&"back".to_owned()).await.unwrap();
            }
        };
        lead(&nodes[1]).await;
        assert_suspended(nodes[0].locks()).await;
        restart(&mut nodes).await;
        assert_suspended(nodes[1].locks()).await;

        let (told, wait) = (Instant::now(), Duration::from_secs(20));
        nodes[0].admin().resume_locks(wait).await.unwrap();
        restart(&mut nodes).await;
        lead(&nodes[2]).await;
        granted(nodes[0].locks()).await.release().await;
        assert!(told.elapsed() >= wait);

        restart(&mut nodes).await;
        nodes[0].admin().resume_locks(TTL).await.unwrap();
        nodes[0].locks().try_lock("job").await.unwrap().release().await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn each_restore_needs_a_decision_of_its_own() {
    for protocol in PROTOCOLS {
        let data = tempfile::tempdir().unwrap();
        let mut node = new_hosts(protocol).start::<Texts>(0, Start::Bootstrap).await;
        node.admin().resume_locks(TTL).await.unwrap();
        node.locks().try_lock("job").await.unwrap().release().await;
        // The second backup is taken during a suspension, which ends early, and the third one after it.
        for (name, after) in [("1", 5), ("2", 0), ("3", 0)] {
            let file = data.path().join(name);
            node.admin().backup(&file).await.unwrap();
            node.stop().await;
            node = restored(protocol, &file).start(0, Start::Existing).await;
            assert_suspended(node.locks()).await;
            assert_suspended(node.locks()).await;
            node.admin().resume_locks(Duration::from_secs(after)).await.unwrap();
            if after == 0 {
                node.locks().try_lock("job").await.unwrap().release().await;
            }
        }
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_number_is_granted_and_renewed_during_a_suspension() {
    for protocol in PROTOCOLS {
        let hosts = new_hosts(protocol);
        hosts.start::<Texts>(0, Start::Bootstrap).await.stop().await;
        in_memory(&hosts.memories[0], protocol).recover().await.unwrap();
        let node = hosts.start::<Texts>(0, Start::Existing).await;
        let _ids = node.snowflakes("jobs").await.unwrap();
        let held = node.locks().list(None, 10).await.unwrap().locks;
        for _ in 0..2 {
            assert_suspended(node.locks()).await;
        }
        assert_eq!((held.len(), node.locks().list(None, 10).await.unwrap().locks), (1, held));
    }
}

/// A bare `Replica` refuses a state with anything about locks.
#[tokio::test]
async fn a_restored_cluster_without_locks_stores_nothing_about_them() {
    for format in [Format::Cbor, Format::Postcard] {
        let data = tempfile::tempdir().unwrap();
        let (file, directory) = (data.path().join("backup"), data.path().join("new"));
        let old = builder(MemoryStorage::new(), Texts::default()).options(|it| it.format = format);
        old.start(Start::Bootstrap).await.unwrap().admin().backup(&file).await.unwrap();
        restore(&file, &directory).unwrap();
        let node = super::start(&directory, Start::Existing).await;
        node.call(&"text".to_owned()).await.unwrap();
        node.stop().await;
        let bare = Replica::new(Texts::default()).unwrap();
        DataDirectory::open(&directory).unwrap().recover(bare, node.address()).unwrap();
    }
}
