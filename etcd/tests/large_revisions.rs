//! Revisions that are so large that they are read on another thread, and sent in pieces.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a mistake in a test is a panic")]

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use synod::{Protocol, Role};
use synod_etcd::internal::{Empty, Json as _, TxnRequest, WatchCreateRequest, WatchResponse};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream};

use crate::support::{Members, all_keys_from, bytes, pass, put};

const KEYS: usize = 100;

fn value(key: usize, length: usize) -> String {
    format!("{key:02}").repeat(length / 2)
}

/// Ends with three revisions: a put, the deletion of `KEYS` keys, and a put. Returns the first of them.
async fn with_deletion(value_bytes: usize) -> (Members, i64) {
    let members = Members::start(1, Protocol::Raft, |it| it.max_request_bytes = 12 * value_bytes).await;
    let etcd = members.at(0);
    for first in (0..KEYS).step_by(10) {
        let puts = (first..first + 10).map(|key| put(&format!("a{key:02}"), &value(key, value_bytes)).into());
        etcd.txn(TxnRequest { success: puts.collect(), ..TxnRequest::default() }).await.unwrap();
    }
    let before = etcd.put("before", "").await;
    etcd.delete("a", "b").await;
    etcd.put("later", "").await;
    (members, before)
}

/// Sends a request to the gateway, except for the last `unsent` bytes of its body, and skips the head of its response.
async fn post(
    members: &Members,
    path_and_version: &str,
    body: &Value,
    unsent: usize,
) -> BufReader<DuplexStream> {
    let ((client, theirs), server) = (tokio::io::duplex(1 << 16), Arc::clone(&members.at(0).server));
    tokio::spawn(async move { server.serve_connection(theirs, Role::Client).await });
    let body = body.to_string();
    let length = body.len() + unsent;
    let head = format!("POST {path_and_version}\r\nHost: test\r\nContent-Length: {length}\r\n\r\n");
    let (mut client, mut text) = (BufReader::new(client), String::new());
    client.write_all((head + &body).as_bytes()).await.unwrap();
    while !text.ends_with("\r\n\r\n") {
        assert_ne!(client.read_line(&mut text).await.unwrap(), 0);
    }
    client
}

fn with_values_from(revision: i64) -> WatchCreateRequest {
    WatchCreateRequest { prev_kv: true, ..all_keys_from(revision) }
}

#[tokio::test(start_paused = true)]
async fn only_fragments_split_a_revision_and_progress_follows_it() {
    let (members, before) = with_deletion(4000).await;
    let mut expected = vec![(before, None)];
    expected.extend((0..KEYS).map(|key| (before + 1, Some(bytes(&value(key, 4000))))));
    expected.push((before + 2, None));
    for fragment in [false, true] {
        let mut watch =
            members.at(0).watch(WatchCreateRequest { fragment, ..with_values_from(before) }).await;
        watch.send(Empty {});
        let (mut got, mut fragments) = (Vec::new(), 0);
        while got.len() < expected.len() {
            let response = watch.next().await.unwrap();
            assert!(!response.events.is_empty());
            let events = response.events.into_iter();
            got.extend(events.map(|it| (it.kv.unwrap().mod_revision, it.prev_kv.map(|kv| kv.value))));
            let next = expected.get(got.len()).map_or(before + 3, |(revision, _)| *revision);
            assert_eq!(response.header.unwrap().revision, next - 1);
            assert_eq!(response.fragment, got.last().unwrap().0 == next);
            fragments += usize::from(response.fragment);
        }
        assert_eq!((&got, fragments), (&expected, if fragment { 9 } else { 0 }));
        assert_eq!(watch.next().await.unwrap().watch_id, -1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_client_gets_the_rest_of_a_revision_after_its_compaction() {
    let (members, before) = with_deletion(50_000).await;
    let mut watch = members.at(0).watch(with_values_from(before + 1)).await;
    pass(Duration::from_secs(1)).await;
    members.at(0).compact(before + 2, true).await;
    let values = watch.next().await.unwrap().events.into_iter().map(|it| it.prev_kv.unwrap().value);
    assert!(values.eq((0..KEYS).map(|key| value(key, 50_000))));
}

#[tokio::test(start_paused = true)]
async fn the_gateway_sends_each_response_as_one_chunk() {
    // A part of this line is encoded only as it is read.
    let (members, before) = with_deletion(12_000).await;
    let request = with_values_from(before + 1);
    let expected = members.at(0).watch(request.clone()).await.next().await.unwrap();
    assert_eq!(expected.events.len(), KEYS);

    let body = json!({ "create_request": request.to_json(&[]) });
    let mut client = post(&members, "/v3/watch HTTP/1.1", &body, 0).await;
    let mut next_chunk = async || {
        let mut text = String::new();
        client.read_line(&mut text).await.unwrap();
        let mut chunk = vec![0; usize::from_str_radix(text.trim(), 16).unwrap() + "\r\n".len()];
        client.read_exact(&mut chunk).await.unwrap();
        let mut line: Value = serde_json::from_slice(&chunk).unwrap();
        WatchResponse::from_json(line["result"].take(), &[]).unwrap()
    };
    assert!(next_chunk().await.created);
    assert_eq!(next_chunk().await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_connection_closes_only_after_the_last_piece() {
    // The response fits into hyper's queue, so it ends long before it is written.
    let (members, before) = with_deletion(2000).await;
    let (range, mut text) = (json!({ "key": "YQ==", "range_end": "Yg==", "revision": before }), Vec::new());
    // A final newline is late, so hyper has stopped reading, and only waits for that end.
    post(&members, "/v3/kv/range HTTP/1.0", &range, 1).await.read_to_end(&mut text).await.unwrap();
    let response: Value = serde_json::from_slice(&text).unwrap();
    assert_eq!(response["kvs"].as_array().unwrap().len(), KEYS);
}
