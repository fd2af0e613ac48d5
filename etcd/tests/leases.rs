//! Leases, and the locks that are built on them.

use std::time::Duration;

use futures_util::{FutureExt as _, stream};
use synod::Protocol;
use synod_etcd::internal::{
    Done, EventType, LeaseGrantRequest, LeaseId, LeaseResponse, LockRequest, LockResponse, UnlockRequest,
};
use tokio::time::{Instant, timeout};
use tonic::Status;

use crate::support::{Connection, Members, PROTOCOLS, all_keys_from, assert_refused, bytes, pass};

const SECOND: Duration = Duration::from_secs(1);

async fn lock(etcd: &Connection, lease: i64) -> Result<LockResponse, Status> {
    etcd.client.unary("/v3lockpb.Lock/Lock", LockRequest { name: bytes("lock"), lease }).await
}

#[tokio::test(start_paused = true)]
async fn keep_alives_are_not_logged_and_the_end_of_a_lease_is_an_event() {
    for protocol in PROTOCOLS {
        let members = Members::start(3, protocol, |_| ()).await;
        members.at(1).lease("a", 7, 3).await;
        let mut watch = members.at(2).watch(all_keys_from(3)).await;
        pass(SECOND).await;
        let (index, mut renewed) = (members.at(0).status().await.raft_index, Instant::now());
        for turn in 0..9 {
            pass(SECOND).await;
            renewed = Instant::now();
            assert_eq!(members.at(turn % 3).keep_alive(7).await.unwrap(), 3);
        }
        assert_eq!(members.at(0).status().await.raft_index, index);
        assert_eq!(watch.next().await.unwrap().events[0].kind, EventType::Delete as i32);
        assert!((SECOND * 3..SECOND * 4).contains(&renewed.elapsed()), "{:?}", renewed.elapsed());
        assert_eq!(members.at(1).keep_alive(7).await.unwrap(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_ends_no_lease_and_its_successor_ends_the_abandoned_ones() {
    for protocol in PROTOCOLS {
        let members = Members::start(3, protocol, |_| ()).await;
        let old = members.nodes.leader().await;
        let other = members.at((old + 1) % 3);
        other.lease("kept", 1, 5).await;
        other.lease("abandoned", 2, 5).await;
        members.nodes.network(old).isolate();
        for second in 0..20 {
            if second == 8 {
                members.nodes.network(old).heal();
            }
            assert_eq!(other.keep_alive(1).await.unwrap(), 5);
            pass(SECOND).await;
        }
        let keys: Vec<_> = other.everything(0).await.unwrap().kvs.into_iter().map(|it| it.key).collect();
        assert_eq!(keys, ["kept"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_survives_a_snapshot_with_its_keys_and_then_ends() {
    let mut members = Members::one().await;
    members.at(0).lease("a", 1, 10).await;
    members.at(0).call::<Done>("Maintenance/Defragment", ()).await.unwrap();
    pass(SECOND * 8).await;
    members.restart(0).await;
    pass(SECOND * 8).await;
    assert_eq!(members.at(0).count().await, 1);
    pass(SECOND * 3).await;
    assert_eq!(members.at(0).count().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_lock_passes_on_in_order_and_skips_those_that_gave_up_or_expired() {
    let members = Members::start(3, Protocol::Raft, |_| ()).await;
    for id in 1..=4 {
        members.at(0).lease(&format!("lease {id}"), id, 600).await;
    }
    let held = lock(members.at(0), 1).await.unwrap();
    assert_eq!(held.key, "lock/1");
    assert!(timeout(SECOND, lock(members.at(1), 2)).await.is_err());
    let (mut expired, mut last) = (lock(members.at(2), 3).boxed(), lock(members.at(1), 4).boxed());
    assert!(timeout(SECOND, &mut expired).await.is_err() && timeout(SECOND, &mut last).await.is_err());
    members.at(0).call::<Done>("Lease/LeaseRevoke", LeaseId { id: 3 }).await.unwrap();
    assert!(timeout(SECOND, &mut last).await.is_err());
    members
        .at(0)
        .client
        .unary::<_, Done>("/v3lockpb.Lock/Unlock", UnlockRequest { key: held.key })
        .await
        .unwrap();
    assert_eq!(timeout(SECOND, last).await.unwrap().unwrap().key, "lock/4");
    assert_refused(expired.await, "session is expired");
}

#[tokio::test(start_paused = true)]
async fn a_call_that_ends_before_its_message_grants_no_lease() {
    let members = Members::one().await;
    let (method, nothing) = ("/etcdserverpb.Lease/LeaseGrant", stream::empty::<LeaseGrantRequest>());
    assert_refused(members.at(0).client.streaming::<_, LeaseResponse>(method, nothing).await, "no message");
}

#[tokio::test(start_paused = true)]
async fn a_caller_without_a_lease_holds_the_lock_for_a_minute_however_long_it_waited() {
    for wait in [55, 70] {
        let members = Members::one().await;
        let etcd = members.at(0);
        etcd.lease("first", 1, wait).await;
        lock(etcd, 1).await.unwrap();
        lock(etcd, 0).await.unwrap();
        let acquired = Instant::now();
        lock(etcd, 0).await.unwrap();
        assert!((SECOND * 59..SECOND * 61).contains(&acquired.elapsed()), "{:?}", acquired.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_without_a_lease_leaves_no_key_whenever_it_gives_up() {
    let members = Members::start(3, Protocol::Raft, |_| ()).await;
    let follower = (members.nodes.leader().await + 1) % 3;
    members.nodes.network(follower).set_latency(Duration::from_millis(10));
    let (etcd, mut limit) = (members.at(follower), Duration::from_millis(5));
    // The limit passes the grant, the put, the read of the queue and the last renewal.
    while timeout(limit, lock(etcd, 0)).await.map(Result::unwrap).is_err() {
        pass(SECOND).await;
        assert_eq!(etcd.count().await, 0, "after {limit:?}");
        limit += Duration::from_millis(10);
    }
    pass(SECOND).await;
    assert_eq!(etcd.count().await, 1);
    assert!(limit > Duration::from_millis(60), "{limit:?}");
}
