//! Watches, across failures and compactions.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use synod::Protocol;
use synod_etcd::internal::{Done, Empty, WatchCancelRequest, WatchCreateRequest};

use crate::support::{Members, PROTOCOLS, all_keys_from, assert_refused, bytes, pass, put};

#[tokio::test(start_paused = true)]
async fn a_watch_misses_nothing_across_elections_restarts_and_a_new_disk() {
    for protocol in PROTOCOLS {
        let mut members = Members::start(3, protocol, |_| ()).await;
        let leader = members.nodes.leader().await;
        let [watching, writing] = [1, 2].map(|it| (leader + it) % 3);
        let mut watch = members.at(watching).watch(all_keys_from(0)).await;
        members.at(writing).put("a", "1").await;
        members.crash(leader);
        // It meets the election.
        members.at(writing).put("a", "2").await;
        let last = members.at(writing).delete("a", "").await;
        assert_eq!(watch.revisions_through(last).await, [2, 3, 4]);
        for at in [watching, writing] {
            members.at(at).call::<Done>("Maintenance/Defragment", ()).await.unwrap();
        }
        members.nodes.wipe(leader);
        members.restart(leader).await;
        members.restart(writing).await;
        for at in [leader, writing] {
            assert_eq!(members.at(at).watch(all_keys_from(1)).await.revisions_through(last).await, [2, 3, 4]);
        }
    }
}

/// A stream serves its watchers in turns, and the store reports only the first change of a batch by itself.
#[tokio::test(start_paused = true)]
async fn many_watchers_of_one_stream_get_lone_writes_and_batches() {
    const WATCHERS: i64 = 100;
    let members = Members::one().await;
    let etcd = members.at(0);
    let mut watch = etcd.watch(all_keys_from(0)).await;
    for _ in 1..WATCHERS {
        watch.send(all_keys_from(0));
        assert!(watch.next().await.unwrap().created);
    }
    let mut next: BTreeMap<i64, i64> = (0..WATCHERS).map(|id| (id, 2)).collect();
    for writes in [1, 1, 20, 1, 2] {
        let last = join_all((0..writes).map(|_| etcd.put("a", ""))).await.into_iter().max().unwrap();
        while next.values().any(|revision| *revision <= last) {
            let response = watch.next().await.unwrap();
            let expected = next.get_mut(&response.watch_id).unwrap();
            for event in response.events {
                assert_eq!(event.kv.unwrap().mod_revision, *expected);
                *expected += 1;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_can_start_at_the_compacted_revision_but_not_before() {
    let members = Members::one().await;
    let etcd = members.at(0);
    etcd.put("a", "1").await;
    let deleted = etcd.delete("a", "").await;
    etcd.compact(deleted, true).await;
    assert_eq!(etcd.watch(all_keys_from(deleted)).await.revisions_through(deleted).await, [deleted]);
    let refusal = etcd.watch(all_keys_from(deleted - 1)).await.next().await.unwrap();
    assert_eq!((refusal.canceled, refusal.compact_revision), (true, deleted));
}

#[tokio::test(start_paused = true)]
async fn a_compaction_cancels_a_slow_watcher_after_a_prefix_and_spares_an_idle_one() {
    let members = Members::one().await;
    let etcd = members.at(0);
    let mut slow = etcd.watch(all_keys_from(0)).await;
    let mut idle =
        etcd.watch(WatchCreateRequest { key: bytes("idle"), ..WatchCreateRequest::default() }).await;
    // More than HTTP/2 buffers for a stream that nobody reads.
    for _ in 0..40 {
        etcd.put("a", &"x".repeat(100_000)).await;
    }
    etcd.compact(41, true).await;
    let last = etcd.put("idle", "").await;
    assert_eq!(idle.revisions_through(last).await, [last]);
    let mut next = 2;
    let end = loop {
        let response = slow.next().await.unwrap();
        if response.canceled {
            break response;
        }
        for event in response.events {
            assert_eq!(event.kv.unwrap().mod_revision, next);
            next += 1;
        }
    };
    assert!(next > 2 && next < 41 && end.compact_revision == 41, "{next} {end:?}");
}

#[tokio::test(start_paused = true)]
async fn progress_waits_for_all_earlier_events() {
    let members = Members::one().await;
    let etcd = members.at(0);
    for _ in 0..20 {
        etcd.put("a", &"x".repeat(200_000)).await;
    }
    let last = etcd.put("b", "").await;
    let mut watch = etcd
        .watch(WatchCreateRequest { key: bytes("a"), start_revision: 1, ..WatchCreateRequest::default() })
        .await;
    watch.send(Empty {});
    assert_eq!(watch.revisions_through(last - 1).await, Vec::from_iter(2..last));
    let progress = watch.next().await.unwrap();
    assert_eq!((progress.watch_id, progress.header.unwrap().revision), (-1, last));
}

#[tokio::test(start_paused = true)]
async fn the_number_of_watchers_is_limited_and_a_closed_stream_frees_its_own() {
    let members = Members::start(1, Protocol::Raft, |it| it.max_watchers = 2).await;
    let (first, mut second) =
        (members.at(0).watch(all_keys_from(0)).await, members.at(0).watch(all_keys_from(0)).await);
    second.send(all_keys_from(0));
    assert!(second.next().await.unwrap().cancel_reason.contains("too many watchers"));
    drop(first);
    second.send(WatchCancelRequest { watch_id: 0 });
    assert!(second.next().await.unwrap().canceled);
    pass(Duration::from_millis(1)).await;
    for _ in 0..2 {
        second.send(all_keys_from(0));
        assert!(!second.next().await.unwrap().canceled);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_cut_off_or_stops_ends_its_watches() {
    let members = Members::start(3, Protocol::Raft, |_| ()).await;
    let (mut cut_off, mut stopping) =
        (members.at(0).watch(all_keys_from(0)).await, members.at(1).watch(all_keys_from(0)).await);
    members.nodes.network(0).isolate();
    assert_refused(cut_off.next().await, "etcdserver: no leader");
    members.nodes.network(0).heal();
    members.nodes.node(1).stop().await;
    assert_refused(stopping.next().await, "etcdserver: server stopped");
}

/// etcd's Go client resumes a watch on another member after `server stopped`, and gives it up after `no leader`.
#[tokio::test(start_paused = true)]
async fn a_member_that_takes_a_second_to_stop_does_not_claim_to_have_no_leader() {
    let members = Members::start(3, Protocol::Raft, |_| ()).await;
    let at = (members.nodes.leader().await + 1) % 3;
    let mut watch = members.at(at).watch(all_keys_from(100)).await;
    members.at(at).put("a", "").await;
    // The node waits for the open request before it stops.
    members.nodes.network(at).isolate();
    let stop = async {
        pass(Duration::from_millis(1)).await;
        members.nodes.node(at).stop().await;
    };
    let heal = async {
        pass(Duration::from_secs(1)).await;
        assert_refused(members.at(at).try_put(put("c", "")).await, "etcdserver: server stopped");
        members.nodes.network(at).heal();
    };
    let (written, (), ()) = tokio::join!(members.at(at).try_put(put("b", "")), stop, heal);
    assert_eq!(written.unwrap(), 3);
    assert_refused(watch.next().await, "etcdserver: server stopped");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_resumes_after_each_header_misses_nothing() {
    let members = Members::start(1, synod::Protocol::Raft, |it| it.max_request_bytes = 50_000).await;
    for _ in 0..100 {
        members.at(0).put("a", &"x".repeat(10_000)).await;
    }
    for fragment in [false, true] {
        let (mut next, mut got) = (2, Vec::new());
        while next <= 101 {
            let request = WatchCreateRequest { fragment, ..all_keys_from(next) };
            let response = members.at(0).watch(request).await.next().await.unwrap();
            got.extend(response.events.into_iter().map(|it| it.kv.unwrap().mod_revision));
            next = response.header.unwrap().revision + 1;
        }
        assert_eq!(got, Vec::from_iter(2..=101));
    }
}

#[tokio::test(start_paused = true)]
async fn watchers_of_few_keys_find_them_in_a_long_backlog() {
    let (members, mut random, mut changes) = (Members::one().await, crate::support::Random(1), Vec::new());
    for _ in 0..130 {
        let keys = Vec::from_iter((0..100).rev().map(|at| format!("{at:02}/{}", random.below(3))));
        let success = keys.iter().map(|key| crate::support::put(key, "").into()).collect();
        let txn = members.at(0).txn(synod_etcd::internal::TxnRequest { success, ..Default::default() }).await;
        let revision = txn.unwrap().header.unwrap().revision;
        changes.extend(keys.into_iter().map(|key| (revision, bytes(&key))));
    }
    for (key, end, start) in [("04/1", "", 2), ("03", "09", 2), ("97", "\0", 42), ("08/0", "", 83)] {
        let request = WatchCreateRequest { key: bytes(key), range_end: bytes(end), ..all_keys_from(start) };
        let mut expected = changes.clone();
        expected.retain(|(at, it)| *at >= start && (it == key || it > key && (it < end || end == "\0")));
        let (mut watch, mut got) = (members.at(0).watch(request).await, Vec::new());
        while got.len() < expected.len() {
            let events = watch.next().await.unwrap().events;
            got.extend(events.into_iter().filter_map(|it| it.kv).map(|it| (it.mod_revision, it.key)));
        }
        assert_eq!(got, expected);
    }
}
