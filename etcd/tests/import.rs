//! The import, from one of our servers to another. `cargo xtask etcd kubernetes` imports from a real etcd.
#![allow(clippy::unwrap_used, reason = "a mistake in a test is a panic")]

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use synod::{Protocol, Role};
use synod_etcd::internal::{
    Done, LeaseId, LeaseLeasesResponse, LeaseResponse, LeaseTimeToLiveRequest, WatchCreateRequest,
};
use synod_etcd::{Endpoint, ImportError, import};
use tokio::net::TcpListener;

use crate::auth::{log_in, password, protect};
use crate::support::{Members, all_keys_from, assert_refused, pass, put};

async fn listening(quota_bytes: u64) -> (Members, Endpoint) {
    let members = Members::start(1, Protocol::Raft, |it| it.quota_bytes = quota_bytes).await;
    let (server, port) = (Arc::clone(&members.at(0).server), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let endpoint = Endpoint::new(format!("http://{}", port.local_addr().unwrap()), None);
    tokio::spawn(async move { server.serve(port, None).await });
    (members, endpoint)
}

/// Serves one connection to the source, and passes each response through `intercept`, with the path of its request.
async fn proxy<F: Future<Output = Response<Body>> + Send + 'static>(
    source: &Members,
    intercept: impl Fn(String, Response<Body>) -> F + Clone + Send + 'static,
) -> Endpoint {
    let ((ours, theirs), server) = (tokio::io::duplex(1 << 16), Arc::clone(&source.at(0).server));
    tokio::spawn(async move { server.serve_connection(theirs, Role::Admin).await });
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(ours));
    let (sender, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    let forward = service_fn(move |request: Request<Incoming>| {
        let (path, intercept) = (request.uri().path().to_owned(), intercept.clone());
        let response = sender.clone().send_request(request);
        response.then(move |it| intercept(path, it.unwrap().map(Body::new))).map(Ok::<_, hyper::Error>)
    });
    let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = Endpoint::new(format!("http://{}", port.local_addr().unwrap()), None);
    tokio::spawn(async move {
        let socket = TokioIo::new(port.accept().await.unwrap().0);
        hyper::server::conn::http2::Builder::new(TokioExecutor::new()).serve_connection(socket, forward).await
    });
    endpoint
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

#[tokio::test]
async fn a_slow_watch_loses_no_key_of_the_compacted_revision() {
    let (source, (target, to)) = (Members::one().await, listening(1 << 30).await);
    let last = source.at(0).put("a", "").await;
    source.at(0).compact(last, true).await;
    let from = proxy(&source, |path, response| async move {
        if !path.ends_with("/Watch") {
            return response;
        }
        // Longer than the import waits at a revision that may have no events.
        let late = |body: Body| pass(Duration::from_millis(2500)).map(|()| body.into_data_stream());
        response.map(|body| Body::from_stream(stream::once(late(body)).flatten()))
    });
    import(&from.await, &to, Duration::ZERO).await.unwrap();
    assert_eq!(target.at(0).count().await, 1);
}

#[tokio::test]
async fn an_import_finishes_although_leases_end_faster_than_it_can_read_them_all() {
    let (source, (target, to)) = (Arc::new(Members::one().await), listening(1 << 30).await);
    for id in 1..=20 {
        source.at(0).lease(&id.to_string(), id, 600).await;
    }
    // A lease ends in the time that four questions about leases take.
    let shared = (Arc::clone(&source), Arc::new(AtomicI64::new(1)));
    let from = proxy(&source, move |path, response| {
        let (source, questions) = shared.clone();
        async move {
            let number =
                path.ends_with("/LeaseTimeToLive").then(|| questions.fetch_add(1, Ordering::Relaxed));
            if let Some(number) = number.filter(|it| it % 4 == 0) {
                source.at(0).call::<Done>("Lease/LeaseRevoke", LeaseId { id: number / 4 }).await.unwrap();
            }
            response
        }
    });
    import(&from.await, &to, Duration::ZERO).await.unwrap();
    let listed: LeaseLeasesResponse = target.at(0).call("Lease/LeaseLeases", ()).await.unwrap();
    assert_eq!(Vec::from_iter(listed.leases.iter().map(|it| it.id)), Vec::from_iter(6..=20));
    assert_eq!(target.at(0).count().await, 15);
}

#[tokio::test]
async fn an_import_names_the_quota_that_it_needs_before_it_begins() {
    let ((source, from), (small, to)) = (listening(1 << 30).await, listening(1000).await);
    for id in 1..5 {
        source.at(0).lease("a", id, 600).await;
    }
    let error = import(&from, &to, Duration::ZERO).await.unwrap_err().to_string();
    assert_eq!(small.at(0).count().await, 0);
    let needed = error.split(' ').find_map(|it| it.parse().ok()).unwrap();
    let (_large, to) = listening(needed).await;
    import(&from, &to, Duration::ZERO).await.unwrap();
}

#[tokio::test]
async fn the_copy_of_a_protected_source_is_protected() {
    let ((source, from), (target, to)) = (listening(1 << 30).await, listening(1 << 30).await);
    source.at(0).put("secret", "").await;
    protect(source.at(0)).await;
    for from in [from.clone(), from.clone().with_user("app", "example")] {
        let error = import(&from, &to, Duration::ZERO).await.unwrap_err().to_string();
        assert!(error.contains("needs a user with the role root"), "{error}");
    }
    let imported = import(&from.with_user("root", "example"), &to, Duration::ZERO).await.unwrap();
    assert_eq!(imported.users_without_password, ["app"]);
    assert_refused(target.at(0).everything(0).await, "user name is empty");
    assert_refused(
        target.at(0).call::<Done>("Auth/Authenticate", password("app")).await,
        "authentication failed",
    );
    log_in(target.at(0), "root")
        .await
        .call::<Done>("Auth/UserChangePassword", password("app"))
        .await
        .unwrap();
    let app = log_in(target.at(0), "app").await;
    app.put("a", "").await;
    assert_refused(app.everything(0).await, "permission denied");
}
