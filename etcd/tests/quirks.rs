//! Details of etcd's behaviour that no document states. `cargo xtask etcd differential` has found them.

use prost::Message as _;
use synod::Role;
use synod_etcd::internal::{RangeRequest, TxnRequest, WatchCancelRequest, WatchCreateRequest};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::support::{Members, all_keys_from, assert_refused, bytes, put};

#[tokio::test(start_paused = true)]
async fn a_negative_revision_is_compacted_only_in_a_transaction() {
    let members = Members::one().await;
    let etcd = members.at(0);
    let range = RangeRequest { key: bytes("a"), revision: -1, ..RangeRequest::default() };
    let txn = TxnRequest { success: vec![range.into()], ..TxnRequest::default() };
    etcd.txn(txn.clone()).await.unwrap();
    etcd.compact(etcd.put("a", "1").await, false).await;
    assert_refused(etcd.txn(txn).await, "has been compacted");
    assert_eq!(etcd.everything(-1).await.unwrap().count, 1);
}

#[tokio::test(start_paused = true)]
async fn a_compacted_watcher_keeps_its_id_until_it_is_cancelled() {
    let members = Members::one().await;
    let etcd = members.at(0);
    etcd.compact(etcd.put("a", "1").await, false).await;
    let request = WatchCreateRequest { watch_id: 7, ..all_keys_from(1) };
    let mut watch = etcd.watch(request.clone()).await;
    let ended = watch.next().await.unwrap();
    assert_eq!((ended.compact_revision, ended.header.unwrap().revision), (2, 0));
    watch.send(request.clone());
    assert!(watch.next().await.unwrap().cancel_reason.contains("duplicate watch ID"));
    watch.send(WatchCancelRequest { watch_id: 7 });
    let confirmed = watch.next().await.unwrap();
    assert_eq!((confirmed.watch_id, confirmed.canceled, confirmed.header.unwrap().revision), (7, true, 2));
    watch.send(request);
    assert_eq!(watch.next().await.unwrap().watch_id, 7);
}

#[tokio::test(start_paused = true)]
async fn the_refusal_of_an_oversized_message_names_its_length() {
    let (members, request) = (Members::one().await, put("a", &"x".repeat(2_200_000)));
    let text = format!("larger than max ({} vs. 2097152)", request.encoded_len());
    assert_refused(members.at(0).try_put(request).await, &text);
}

#[tokio::test(start_paused = true)]
async fn the_gateway_answers_a_failed_precondition_with_400() {
    let members = Members::one().await;
    members.at(0).lease("a", 1, 60).await;
    let ((mut client, server), body) = (tokio::io::duplex(1 << 16), r#"{"ID":1,"TTL":60}"#);
    let request = format!("POST /v3/lease/grant HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    client.write_all(request.as_bytes()).await.unwrap();
    members.at(0).server.serve_connection(server, Role::Client).await.unwrap();
    let mut response = String::new();
    client.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.0 400") && response.contains("lease already exists"), "{response}");
}
