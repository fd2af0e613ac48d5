//! Locks of the default group fence the commands of the others.

use std::time::Duration;

use futures_util::future::join_all;
use synod::testing::MemoryNetwork;
use synod::{CallError, Fence, MemoryStorage, Remote, Start};

use super::{all_grow_to, builder, cluster, create, name};
use crate::compose::{List, PROTOCOLS};
use crate::support::{pass, simulate};

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn only_the_current_holder_writes_whichever_node_leads() {
    for protocol in PROTOCOLS {
        let build = move |it| {
            builder(it).options(|it| (it.protocol, it.driver.snapshot_after_commands) = (protocol, 2))
        };
        let mut cluster = simulate(3, build).await;
        let remote = cluster.remote();
        let (clients, locks) = (create(&remote.groups(), 2).await, remote.locks());
        let (other, mut length) = (locks.lock("other").await.unwrap(), 1);
        for at in 0..3 {
            let lock = locks.lock("job").await.unwrap();
            let stale = Fence::from(&lock);
            for client in &clients {
                assert_eq!(client.call_fenced(&lock, &1).await, Ok(length + 1));
            }
            lock.release().await;
            cluster.crash(at);
            for client in &clients {
                assert_eq!(client.call_fenced(stale.clone(), &2).await, Err(CallError::Fenced));
                assert_eq!(
                    client.call_fenced(&other, &3).await,
                    Ok(length + 2),
                    "an older lock is still held"
                );
            }
            length += 2;
            cluster.restart(at).await.unwrap();
        }
        all_grow_to(&clients, length + 1).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn concurrent_holders_of_different_locks_all_write_once() {
    let cluster = cluster(3).await;
    let (clients, locks) = (create(&cluster.remote().groups(), 2).await, cluster.remote().locks());
    cluster.network(0).set_latency(Duration::from_millis(5));
    let write = async |at: u64| {
        pass(Duration::from_millis(at * 3)).await;
        let lock = locks.lock(&format!("job {at}")).await.unwrap();
        for client in &clients {
            client.call_fenced(&lock, &at).await.unwrap();
        }
    };
    join_all((0..20).map(write)).await;
    all_grow_to(&clients, 22).await;
}

#[tokio::test(start_paused = true)]
async fn a_retry_gets_its_reply_although_the_lock_is_lost_by_then() {
    let cluster = cluster(1).await;
    let (node, outside) = (cluster.node(0), cluster.network(0).host());
    let remote = Remote::connect_on(outside.clone(), [node.address().to_string()]);
    let client = create(&remote.groups(), 1).await.remove(0).with_timeout(Duration::from_secs(30));
    let lock = node.locks().lock("job").await.unwrap();
    let fence = Fence::from(&lock);
    cluster.storage(0).set_sync_time(Duration::from_millis(200));
    let lose_the_reply = async {
        pass(Duration::from_millis(100)).await;
        outside.isolate();
        lock.release().await;
        pass(Duration::from_secs(10)).await;
        outside.heal();
    };
    assert_eq!(tokio::join!(client.call_fenced(fence.clone(), &1), lose_the_reply).0, Ok(2));
    assert_eq!(client.call_fenced(fence, &1).await, Err(CallError::Fenced));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_lock_from_before_a_restore_is_lost_although_the_backup_shows_it_as_held() {
    let (cluster, directory) = (cluster(1).await, tempfile::tempdir().unwrap());
    let (clients, file) = (create(&cluster.node(0).groups(), 1).await, directory.path().join("backup"));
    let earlier = cluster.node(0).locks().with_ttl(Duration::from_secs(3600)).lock("job").await.unwrap();
    assert_eq!(clients[0].call_fenced(&earlier, &1).await, Ok(2));
    cluster.remote().admin().backup(&file).await.unwrap();

    let storage = MemoryStorage::new();
    synod::backup::restore(&file, storage.clone(), |_, _| ()).unwrap();
    let node = builder(storage).network(MemoryNetwork::seeded(1)).start(Start::Existing).await.unwrap();
    let client = node.groups().open::<List>(&name(0)).await.unwrap();
    assert_eq!(client.call_fenced(&earlier, &2).await, Err(CallError::Fenced));
    node.admin().resume_locks(Duration::ZERO).await.unwrap();
    let later = node.locks().lock("other").await.unwrap();
    assert_eq!(client.call_fenced(&later, &3).await, Ok(3));
    assert_eq!(client.call_fenced(&earlier, &4).await, Err(CallError::Fenced));
}
