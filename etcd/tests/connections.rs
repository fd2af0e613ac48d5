//! What keeps a connection open, and what ends it. Some tests write HTTP/2 frames by hand, to send them as etcd's Go client does.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a mistake in a test is a panic")]

use std::sync::Arc;

use prost::Message as _;
use synod::Role;
use synod_etcd::internal::{LeaseId, LeaseResponse};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::support::{Connection, Members};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Types of frames, from section 6 of RFC 9113.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
/// Flags.
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let [_, length @ ..] = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Opens a stream for a method of the service `Lease`. HPACK's static table has `POST`, `http`, and the names of the path and the content type.
fn open(stream: u32, method: &str) -> Vec<u8> {
    let path = format!("/etcdserverpb.Lease/{method}");
    let start = [0x83, 0x86, 0x04, path.len().try_into().unwrap()];
    frame(HEADERS, END_HEADERS, stream, &[&start, path.as_bytes(), b"\x0f\x10\x10application/grpc"].concat())
}

/// A message that names the lease 1, after gRPC's prefix.
fn lease_message() -> Vec<u8> {
    [vec![0, 0, 0, 0, 2], LeaseId { id: 1 }.encode_to_vec()].concat()
}

/// Opens a stream, and sends each keep-alive for the lease 1 in a frame of its own.
fn keep_alives(stream: u32, count: usize) -> Vec<u8> {
    let messages = frame(DATA, 0, stream, &lease_message()).repeat(count);
    [open(stream, "LeaseKeepAlive"), messages, frame(DATA, END_STREAM, stream, &[])].concat()
}

/// Sends all frames before the server reads any, and returns the TTLs in the responses on one stream.
async fn exchange(etcd: &Connection, frames: &[u8], stream: u32) -> Vec<i64> {
    let ((mut ours, theirs), server) = (tokio::io::duplex(1 << 20), Arc::clone(&etcd.server));
    let window = (1u32 << 30).to_be_bytes();
    let windows =
        [frame(SETTINGS, 0, 0, &[&[0, 4][..], &window].concat()), frame(WINDOW_UPDATE, 0, 0, &window)];
    ours.write_all(&[PREFACE, &*windows.concat(), frames].concat()).await.unwrap();
    tokio::spawn(async move { server.serve_connection(theirs, Role::Client).await });
    let mut body = Vec::new();
    loop {
        let [a, b, c, kind] = ours.read_u32().await.unwrap().to_be_bytes();
        let (flags, id) = (ours.read_u8().await.unwrap(), ours.read_u32().await.unwrap());
        let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
        ours.read_exact(&mut payload).await.unwrap();
        match kind {
            GOAWAY => panic!("the server has closed the connection: {}", payload.escape_ascii()),
            DATA if id == stream => body.extend(payload),
            HEADERS if id == stream && flags & END_STREAM != 0 => break,
            _ => {}
        }
    }
    let (mut rest, mut ttls) = (&*body, Vec::new());
    while let [0, 0, 0, 0, length, tail @ ..] = rest {
        let message;
        (message, rest) = tail.split_at(usize::from(*length));
        ttls.push(LeaseResponse::decode(message).unwrap().ttl);
    }
    ttls
}

#[tokio::test(start_paused = true)]
async fn a_client_can_renew_thousands_of_leases_at_once() {
    let members = Members::one().await;
    members.at(0).lease("a", 1, 60).await;
    assert_eq!(exchange(members.at(0), &keep_alives(1, 3000), 1).await, [60; 3000]);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_cancels_many_requests_keeps_its_connection() {
    let members = Members::one().await;
    members.at(0).lease("a", 1, 60).await;
    let cancelled =
        (1..201).step_by(2).flat_map(|id| [open(id, "LeaseKeepAlive"), frame(RESET, 0, id, &[0, 0, 0, 8])]);
    let frames: Vec<_> = cancelled.chain([keep_alives(201, 1)]).flatten().collect();
    assert_eq!(exchange(members.at(0), &frames, 201).await, [60]);
}

#[tokio::test(start_paused = true)]
async fn a_request_means_the_same_however_it_is_split_into_frames() {
    let members = Members::one().await;
    members.at(0).lease("a", 1, 60).await;
    let changed = |at: usize, byte| {
        let mut message = lease_message();
        message.splice(at..=at, [byte]);
        message
    };
    let (compressed, truncated, malformed) = (changed(0, 1), changed(4, 3), changed(5, 0));
    for (message, responses) in [(lease_message(), 1), (compressed, 0), (truncated, 0), (malformed, 0)] {
        for (first, rest) in (1..=message.len()).map(|at| message.split_at(at)) {
            let frames =
                [open(1, "LeaseTimeToLive"), frame(DATA, 0, 1, first), frame(DATA, END_STREAM, 1, rest)];
            let ttls = exchange(members.at(0), &frames.concat(), 1).await;
            assert!(
                ttls.len() == responses && ttls.iter().all(|it| *it > 50),
                "{first:?} {rest:?}: {ttls:?}"
            );
        }
    }
}

/// HTTP/1 has no pings, so only the kernel can notice that the client of a quiet watch has vanished.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_connection_has_tcp_keepalives() {
    let members = Members::one().await;
    let port = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, server) = (port.local_addr().unwrap(), Arc::clone(&members.at(0).server));
    tokio::spawn(async move { server.serve(port, None).await });
    let mut client = tokio::net::TcpStream::connect(address).await.unwrap();
    client.write_all(b"GET /version HTTP/1.1\r\n\r\n").await.unwrap();
    client.read_u8().await.unwrap();
    let [local, remote] = [address, client.local_addr().unwrap()].map(|it| format!(":{:04X}", it.port()));
    let timer = loop {
        let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
        let timer = table.lines().find_map(|line| match *Vec::from_iter(line.split_whitespace()) {
            [_, from, to, _, _, timer, ..] if from.ends_with(&local) && to.ends_with(&remote) => Some(timer),
            _ => None,
        });
        // The timer 01, for retransmissions, hides it until the response is acknowledged.
        if let Some(timer) = timer.filter(|it| !it.starts_with("01:")) {
            break timer.to_owned();
        }
    };
    assert!(timer.starts_with("02:"), "{timer}");
}

#[tokio::test(start_paused = true)]
async fn any_authority_is_accepted() {
    let members = Members::one().await;
    members.at(0).lease("a", 1, 60).await;
    let with_authority = |stream, field: &[u8]| {
        let fields = [field, open(stream, "LeaseKeepAlive").split_at(9).1].concat();
        [frame(HEADERS, END_HEADERS, stream, &fields), frame(DATA, END_STREAM, stream, &lease_message())]
            .concat()
    };
    // As from Go's client 3.5.0, `#i` in Huffman's code, and as from gRPC's C core. The second request refers to the first one's field.
    for field in
        [&b"\x41\x14#initially=[a:1;b:2]"[..], b"\x41\x83\xff\xa3\x7f", b"\x40\x0a:authority\x09a:1%2Cb:2"]
    {
        let frames = [with_authority(1, field), with_authority(3, &[0x80 | 62])].concat();
        assert_eq!(exchange(members.at(0), &frames, 3).await, [60]);
    }
}

/// Sends a request in pieces of this size, and returns the start of the response.
async fn greet(etcd: &Connection, request: &[u8], size: usize) -> [u8; 12] {
    let ((mut ours, theirs), server) = (tokio::io::duplex(size), Arc::clone(&etcd.server));
    tokio::spawn(async move { server.serve_connection(theirs, Role::Client).await });
    ours.write_all(request).await.unwrap();
    let mut response = [0; 12];
    ours.read_exact(&mut response).await.unwrap();
    response
}

#[tokio::test(start_paused = true)]
async fn the_version_of_http_is_recognised_however_the_first_bytes_are_split() {
    let members = Members::one().await;
    for size in 1..=PREFACE.len() {
        let [_, _, _, kind, ..] = greet(members.at(0), PREFACE, size).await;
        assert_eq!(kind, SETTINGS, "pieces of {size}");
        // This request begins like the preface, and is shorter.
        let response = greet(members.at(0), b"PUT /x HTTP/1.1\r\n\r\n", size).await;
        assert_eq!(&response, b"HTTP/1.1 405", "pieces of {size}");
    }
}
