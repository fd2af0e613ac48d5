//! Three complete nodes in one process, and their clients.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests may panic")]

mod conditions;
mod connections;
use std::collections::BTreeSet;
use std::time::Duration;

use crate::nodes::Nodes;
use axum::body::{Body, to_bytes};
use axum::http::{Request, Response, request};
use bytes::Bytes;
use futures_util::StreamExt as _;
use hyper_util::rt::TokioExecutor;
use synod_kv::client::{Client, ClientError};
use synod_kv::service::Expect;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

async fn send(request: request::Builder, body: &str) -> Response<Body> {
    let http = hyper_util::client::legacy::Client::builder(TokioExecutor::new()).build_http::<Body>();
    http.request(request.body(body.to_owned().into()).unwrap()).await.unwrap().map(Body::new)
}

async fn text(answer: Response<Body>) -> String {
    String::from_utf8(to_bytes(answer.into_body(), usize::MAX).await.unwrap().to_vec()).unwrap()
}

async fn value(client: &Client, key: &str) -> Option<Bytes> {
    client.get(key).await.unwrap().map(|found| found.value)
}

#[synod_slow::slow]
#[tokio::test]
async fn values_are_stored_compared_and_deleted() {
    let nodes = Nodes::start(3).await;
    let mut client = nodes.client();
    assert_eq!(value(&client, "k").await, None);
    let first = client.put("k", "a", Expect::Absent).await.unwrap();
    assert_eq!(client.put("k", "b", Expect::Absent).await, Err(ClientError::Mismatch(Some(first))));
    let second = client.put("k", "b", Expect::Version(first)).await.unwrap();
    assert!(second > first);
    assert_eq!(value(&client, "k").await, Some("b".into()));
    for node in 0..3 {
        nodes.wait_for_value(node, "k", "b").await;
    }
    assert_eq!(client.delete("k", Expect::Version(second)).await, Ok(Some(second)));
    assert_eq!(client.delete("k", Expect::Anything).await, Ok(None));
}

#[synod_slow::slow]
#[tokio::test]
async fn every_node_answers_over_http_and_says_what_went_wrong() {
    let nodes = Nodes::start(3).await;
    let follower = nodes.url((nodes.leader().await + 1) % 3);
    let stored = text(send(Request::put(format!("{follower}/kv/k")), "v").await).await;
    let found = send(Request::get(format!("{follower}/kv/k")), "").await;
    let tag = found.headers()["etag"].to_str().unwrap().trim_matches('"').to_owned();
    assert_eq!((stored, text(found).await), (format!("{{\"version\":{tag}}}"), "v".to_owned()));

    let too_large = "v".repeat((256 << 10) + 1);
    let cases = [
        (Request::put(format!("{follower}/kv/k")), too_large.as_str(), 413, "too-large"),
        (Request::get(format!("{follower}/kv/{}", "k".repeat(513))), "", 413, "too-large"),
        (Request::get(format!("{follower}/kv/k?consistency=maybe")), "", 400, "bad-request"),
        (Request::put(format!("{follower}/kv/k")).header("If-Match", "17"), "", 400, "bad-request"),
        (Request::put(format!("{follower}/kv/k")).header("If-None-Match", "*"), "", 412, "mismatch"),
        (Request::get(format!("{follower}/kv/nothing")), "", 404, "absent"),
        (Request::get(format!("{follower}/nowhere")), "", 404, "no-such-page"),
    ];
    for (request, body, status, code) in cases {
        let answer = send(request, body).await;
        assert_eq!(answer.status().as_u16(), status, "{code}");
        assert!(text(answer).await.contains(code), "{code}");
    }
}

/// A key with an escape goes through the router, and one without doesn't.
#[tokio::test]
async fn a_put_has_the_same_outcome_whether_or_not_its_key_is_escaped() {
    let nodes = Nodes::start(1).await;
    let put = |path: &str| Request::put(format!("{}/kv/{path}", nodes.url(0)));
    let mut names = Vec::new();
    for path in ["k", "%6b", "k?ignored"] {
        let stored = send(put(path), path).await;
        let found = nodes.client().get("k").await.unwrap().unwrap();
        assert_eq!(found.value, path);
        assert_eq!(stored.headers()["etag"], format!("\"{}\"", found.version));
        assert_eq!(stored.headers()["content-type"], "application/json");
        names.push(stored.headers().keys().map(ToString::to_string).collect::<BTreeSet<_>>());
        assert_eq!(text(stored).await, format!("{{\"version\":{}}}", found.version));
        assert_eq!(send(put(path).header("If-None-Match", "*"), "").await.status(), 412);
        assert_eq!(send(put(path).header("Origin", "null"), "").await.status(), 403);
    }
    assert!(names.iter().all(|it| *it == names[0] && it.contains("x-content-type-options")), "{names:?}");
    for (path, status) in [("", 404), ("a/b", 404), (&"k".repeat(512), 200), (&"k".repeat(513), 413)] {
        assert_eq!(send(put(path), "").await.status(), status, "{path}");
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn changes_can_be_watched_from_any_node_and_any_version() {
    let nodes = Nodes::start(3).await;
    let mut client = nodes.client();
    let first = client.put("a/1", "x", Expect::Anything).await.unwrap();
    client.put("b/1", "y", Expect::Anything).await.unwrap();
    client.delete("a/1", Expect::Anything).await.unwrap();
    client.delete("a/1", Expect::Anything).await.unwrap();
    client.put("a/2", "z", Expect::Anything).await.unwrap();
    for node in 0..3 {
        let url = format!("{}/watch?prefix=a/&after={first}", nodes.url(node));
        let mut changes = send(Request::get(url), "").await.into_body().into_data_stream();
        let mut lines = String::new();
        while lines.lines().count() < 2 {
            lines.push_str(std::str::from_utf8(&changes.next().await.unwrap().unwrap()).unwrap());
        }
        let lines: Vec<&str> = lines.lines().collect();
        assert!(lines[0].contains("a/1") && lines[0].contains("null"), "{lines:?}");
        assert!(lines[1].contains("a/2") && lines[1].contains("\"z\""), "{lines:?}");
    }
}

async fn first_line(changes: Response<Body>) -> String {
    let first = changes.into_body().into_data_stream().next().await;
    String::from_utf8(first.unwrap().unwrap().to_vec()).unwrap()
}

#[synod_slow::slow]
#[tokio::test]
async fn a_watch_begins_now_or_at_a_read_and_a_compacted_index_gets_a_status() {
    let nodes = Nodes::start(1).await;
    let (mut client, get) =
        (nodes.client(), |path: &str| send(Request::get(format!("{}/{path}", nodes.url(0))), ""));
    let index = |answer: &Response<Body>| answer.headers()["synod-index"].to_str().unwrap().to_owned();
    let absent = get("kv/a").await;
    client.put("a", "first", Expect::Anything).await.unwrap();
    let from_now = get("watch").await;
    client.put("a", "second", Expect::Anything).await.unwrap();
    assert_eq!(absent.status(), 404);
    assert!(first_line(get(&format!("watch?after={}", index(&absent))).await).await.contains("first"));
    assert!(first_line(from_now).await.contains("second"));

    for _ in 0..20 {
        client.put("large", vec![b'x'; 250_000], Expect::Anything).await.unwrap();
    }
    let compacted = get("watch?after=0").await;
    let usable = index(&compacted);
    assert_eq!(compacted.status(), 410);
    assert!(text(compacted).await.contains(&format!("\"index\":{usable}")));
    assert_eq!(get(&format!("watch?after={usable}")).await.status(), 200);
}

#[tokio::test]
async fn a_node_that_is_asked_to_stop_answers_open_requests_first() {
    let mut nodes = Nodes::start(1).await;
    let address = nodes.url(0).trim_start_matches("http://").to_owned();
    let watch = send(Request::get(format!("{}/watch", nodes.url(0))), "").await;
    let mut stream = TcpStream::connect(&address).await.unwrap();
    let head = "PUT /kv/a HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.read_exact(&mut [0; "HTTP/1.1 100 Continue\r\n\r\n".len()]).await.unwrap();
    let stopped = tokio::task::spawn_blocking(move || nodes.stop(0));
    while TcpStream::connect(&address).await.is_ok() {
        tokio::task::yield_now().await;
    }
    let mut answer = String::new();
    stream.write_all(b"x").await.unwrap();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert!(first_line(watch).await.contains("\"x\""));
    stopped.await.unwrap();
}

/// Neither connections that send nothing nor requests that never end may keep others out for long.
#[synod_slow::slow]
#[tokio::test]
async fn slow_clients_do_not_stop_others() {
    let nodes = Nodes::start(1).await;
    let address = nodes.url(0).trim_start_matches("http://").to_owned();
    let mut slow = Vec::new();
    for at in 0..250 {
        let mut stream = TcpStream::connect(&address).await.unwrap();
        if at % 2 == 0 {
            stream.write_all(b"PUT /kv/k HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\nv").await.unwrap();
        }
        slow.push(stream);
    }
    assert_eq!(send(Request::put(format!("{}/kv/k", nodes.url(0))), "v").await.status(), 200);
    let mut answer = String::new();
    slow[0].read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 408"), "{answer}");
    assert_eq!(slow[1].read(&mut [0]).await.unwrap(), 0, "the idle connection is closed");
}

#[synod_slow::slow]
#[tokio::test]
async fn without_a_quorum_only_stale_reads_work() {
    let mut nodes = Nodes::start(3).await;
    nodes.client().put("k", "v", Expect::Anything).await.unwrap();
    let last = nodes.leader().await;
    assert_eq!(text(send(Request::get(format!("{}/kv/k", nodes.url(last))), "").await).await, "v");
    (0..3).filter(|node| *node != last).for_each(|node| nodes.stop(node));
    let mut hasty = Client::new([nodes.all()[last].clone()], Duration::from_secs(3));
    let refused = hasty.put("k", "w", Expect::Anything).await;
    assert!(matches!(refused, Err(ClientError::Call(_))), "{refused:?}");
    assert!(hasty.get("k").await.is_err());
    assert_eq!(hasty.get_stale("k").await.unwrap().unwrap().value, "v");
    let recent = format!("{}/kv/k?consistency=recent&max_age_ms=600000", nodes.url(last));
    assert_eq!(
        text(send(Request::get(recent), "").await).await,
        "v",
        "the leader was asked before it was alone"
    );
}

#[tokio::test]
async fn acknowledged_writes_survive_the_leader_and_a_restart_of_all_nodes() {
    let mut nodes = Nodes::start(3).await;
    let mut client = nodes.client();
    for at in 0..20 {
        client.put(&format!("k{at}"), format!("v{at}"), Expect::Anything).await.unwrap();
    }
    let gone = nodes.leader().await;
    nodes.stop(gone);
    client.put("k0", "later", Expect::Anything).await.unwrap();
    assert_eq!(value(&client, "k1").await, Some("v1".into()));
    nodes.restart(gone);
    nodes.wait_for_value(gone, "k0", "later").await;

    (0..3).for_each(|node| nodes.stop(node));
    (0..3).for_each(|node| nodes.restart(node));
    assert_eq!(value(&client, "k0").await, Some("later".into()));
    for at in 1..20 {
        assert_eq!(value(&client, &format!("k{at}")).await, Some(format!("v{at}").into()));
    }
    // The session survives the restart.
    client.put("k1", "again", Expect::Present).await.unwrap();
}
