//! Clients that are idle, gone, or somebody else's web page.

use std::time::Duration;

use axum::http::Request;
use synod_kv::service::Expect;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{first_line, send};
use crate::nodes::Nodes;

async fn connect(nodes: &Nodes, bytes: &str) -> TcpStream {
    let mut stream = TcpStream::connect(nodes.url(0).trim_start_matches("http://")).await.unwrap();
    stream.write_all(bytes.as_bytes()).await.unwrap();
    stream
}

async fn status(stream: &mut TcpStream) -> u16 {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    String::from_utf8_lossy(&head[9..12]).parse().unwrap()
}

#[tokio::test]
async fn foreign_web_pages_are_refused_and_change_nothing() {
    let nodes = Nodes::start(1).await;
    let cases = [
        ("Host: 127.0.0.1:8001\nOrigin: http://evil.example", 403),
        ("Host: 127.0.0.1:8001\nOrigin: http://127.0.0.1:3000", 403),
        ("Host: 127.0.0.1:8001\nOrigin: null", 403),
        ("Host: 127.0.0.1:8001\nSec-Fetch-Site: cross-site", 403),
        ("Host: localhost:8001\nSec-Fetch-Site: same-site", 403),
        ("Host: 10.0.0.1:8001\nReferer: http://other.example/", 403),
        ("Host: 10.0.0.1:8001\nReferer: http://10.0.0.1:8001/page", 200),
        ("Host: evil.example:8001\nOrigin: http://evil.example:8001", 403),
        ("Host: evil.example:8001\nAccept-Language: en", 403),
        ("Host: kv.example\nAccept-Encoding: gzip\nUser-Agent: python-requests/2", 200),
        ("Host: kv.example\nAccept-Language: *\nSec-Fetch-Mode: cors", 200),
        ("Host: localhost.evil.example\nUser-Agent: Mozilla/5.0", 403),
        ("Host: 127.0.0.1.evil.example\nAccept-Language: *", 403),
        ("Host: LOCALHOST:8001\nOrigin: http://localhost:8001", 200),
        ("Host: [::1]:8001\nOrigin: http://[::1]:8001\nAccept-Encoding: gzip", 200),
        ("Host: 10.0.0.1\nSec-Fetch-Site: none", 200),
        // Through a proxy.
        ("Host: 127.0.0.1:8001\nOrigin: https://kv.example\nSec-Fetch-Site: same-origin", 200),
        ("Host: kv.example\nUser-Agent: curl/8\nAccept: */*", 200),
    ];
    for (headers, expected) in cases {
        let version = nodes.client().put("k", "v", Expect::Anything).await.unwrap();
        for line in ["GET /kv/k", "GET /watch", "GET /status", "POST /session", "DELETE /kv/k"] {
            let request = format!("{line} HTTP/1.1\n{headers}\n\n").replace('\n', "\r\n");
            assert_eq!(status(&mut connect(&nodes, &request).await).await, expected, "{request}");
        }
        let left = nodes.client().get("k").await.unwrap().map(|found| found.version);
        assert_eq!(left, (expected == 403).then_some(version), "{headers}");
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn idle_connections_make_room_for_working_clients() {
    let nodes = Nodes::start(1).await;
    let watch = send(Request::get(format!("{}/watch", nodes.url(0))), "").await;
    let kinds =
        ["", "GET /sta", "PUT /kv/k HTTP/1.1\r\nContent-Length: 9\r\n\r\nv", "GET /status HTTP/1.1\r\n\r\n"];
    let mut idle = Vec::new();
    // Idle connections time out after ten seconds.
    let work = async {
        for bytes in kinds.iter().flat_map(|bytes| [bytes; 260]) {
            idle.push(connect(&nodes, bytes).await);
            // Stay below the usual limit of open files.
            if idle.len() > 300 {
                let closed = idle.remove(0).read_to_end(&mut Vec::new()).await;
                assert!(
                    closed.is_ok()
                        || closed.is_err_and(|it| it.kind() == std::io::ErrorKind::ConnectionReset)
                );
            }
        }
        send(Request::put(format!("{}/kv/k", nodes.url(0))), "works").await.status()
    };
    assert_eq!(timeout(Duration::from_secs(8), work).await.unwrap(), 200);
    assert!(first_line(watch).await.contains("works"), "a watch isn't idle");
}

/// Takes all places for watchers, lets these clients vanish, and waits until all places are free again.
async fn watchers_are_dropped(after_request: &str, vanish: fn(TcpStream) -> Option<TcpStream>) {
    let nodes = Nodes::start(1).await;
    let request = format!("GET /watch HTTP/1.1\r\n\r\n{after_request}");
    let mut watchers = Vec::new();
    for _ in 0..128 {
        watchers.push(connect(&nodes, &request).await);
        assert_eq!(status(watchers.last_mut().unwrap()).await, 200);
    }
    assert_eq!(status(&mut connect(&nodes, &request).await).await, 503);
    let mut live = watchers.remove(0);
    let _silent: Vec<_> = watchers.drain(..).map(vanish).collect();
    let refill = async {
        while watchers.len() < 127 {
            let mut watcher = connect(&nodes, &request).await;
            match status(&mut watcher).await {
                200 => watchers.push(watcher),
                // The server closes this idle connection after the same timeout that applies to vanished clients.
                _ => drop(watcher.read_to_end(&mut Vec::new()).await.unwrap()),
            }
        }
    };
    timeout(Duration::from_secs(30), refill).await.unwrap();
    nodes.client().put("k", "v", Expect::Anything).await.unwrap();
    assert!(live.read(&mut [0; 64]).await.unwrap() > 0, "a quiet watcher stays");
}

#[synod_slow::slow]
#[tokio::test]
async fn a_watcher_that_closes_with_unread_input_is_dropped() {
    watchers_are_dropped("\r\n", |_| None).await;
}

#[cfg(target_os = "linux")]
#[synod_slow::slow]
#[tokio::test]
async fn a_watcher_whose_host_is_gone_is_dropped() {
    watchers_are_dropped("", |stream| {
        // The filter `ret #0` makes this socket ignore all packets.
        let ignore_all = [socket2::SockFilter::new(6, 0, 0, 0)];
        socket2::SockRef::from(&stream).attach_filter(&ignore_all).unwrap();
        Some(stream)
    })
    .await;
}
