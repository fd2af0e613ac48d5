//! The import, from one of our servers to another. `cargo xtask etcd kubernetes` imports from a real etcd.

use std::sync::Arc;
use std::time::Duration;

use synod::Protocol;
use synod_etcd::internal::{LeaseResponse, LeaseTimeToLiveRequest, WatchCreateRequest};
use synod_etcd::{Endpoint, ImportError, import};
use tokio::net::TcpListener;

use crate::support::{Members, all_keys_from, assert_refused, put};

async fn listening(quota_bytes: u64) -> (Members, Endpoint) {
    let members = Members::start(1, Protocol::Raft, |it| it.quota_bytes = quota_bytes).await;
    let (server, port) = (Arc::clone(&members.at(0).server), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let endpoint = Endpoint::new(format!("http://{}", port.local_addr().unwrap()), None);
    tokio::spawn(async move { server.serve(port, None).await });
    (members, endpoint)
}

#[tokio::test]
async fn the_copy_has_the_same_revisions_events_and_leases() {
    let ((source, from), (target, to)) = (listening(1 << 30).await, listening(1 << 30).await);
    let (old, new) = (source.at(0), target.at(0));
    for key in ["a", "b", "c", "a"] {
        old.put(key, &key.repeat(200_000)).await;
    }
    let compacted = old.delete("b", "").await;
    old.compact(compacted, true).await;
    old.lease("d", 9, 600).await;
    let last = old.put("a", "last").await;
    let imported = import(&from, &to, Duration::ZERO).await.unwrap();
    assert_eq!((imported.revision, imported.versions, imported.leases), (last, 5, 1));
    for revision in compacted..=last {
        assert_eq!(new.everything(revision).await.unwrap().kvs, old.everything(revision).await.unwrap().kvs);
    }
    assert_refused(new.everything(compacted - 1).await, "has been compacted");
    let request = WatchCreateRequest { prev_kv: true, ..all_keys_from(compacted) };
    let (mut before, mut after) = (old.watch(request.clone()).await, new.watch(request).await);
    assert_eq!(after.next().await.unwrap().events, before.next().await.unwrap().events);
    let lease: LeaseResponse =
        new.call("Lease/LeaseTimeToLive", LeaseTimeToLiveRequest { id: 9, keys: true }).await.unwrap();
    assert_eq!((lease.granted_ttl, lease.keys), (600, vec!["d".into()]));
    assert_eq!(new.put("e", "").await, last + 1);
    let again = import(&from, &to, Duration::ZERO).await.unwrap_err().to_string();
    assert!(again.contains("has been written to"), "{again}");
}

#[tokio::test]
async fn an_import_that_fails_shows_nothing_and_can_be_repeated() {
    let ((source, from), (target, to)) = (listening(1 << 30).await, listening(1 << 30).await);
    let write = async {
        while target.at(0).everything(0).await.is_ok() {}
        source.at(0).put("late", "").await
    };
    let (refused, last) = tokio::join!(import(&from, &to, Duration::from_secs(600)), write);
    assert!(matches!(&refused, Err(ImportError::InUse(why)) if why.contains("late")), "{refused:?}");
    assert_refused(target.at(0).everything(0).await, "import is unfinished");
    assert_refused(target.at(0).try_put(put("a", "")).await, "import is unfinished");
    assert_eq!(import(&from, &to, Duration::ZERO).await.unwrap().revision, last);
    assert_eq!(target.at(0).count().await, 1);
}

#[tokio::test]
async fn an_import_that_exceeds_the_quota_is_refused() {
    let ((source, from), (_target, to)) = (listening(1 << 30).await, listening(100_000).await);
    source.at(0).put("a", &"x".repeat(200_000)).await;
    let error = import(&from, &to, Duration::ZERO).await.unwrap_err().to_string();
    assert!(error.contains("database space exceeded"), "{error}");
}
