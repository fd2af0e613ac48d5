//! Conditional requests, as in RFC 9110, section 13.

use axum::http::{Request, request};
use futures_util::future::join_all;
use synod_kv::service::Expect;

use super::{send, text};
use crate::nodes::Nodes;

/// `headers` has lines such as `If-Match: "V"`, where `V` stands for the version.
fn request(method: &str, url: &str, headers: &str, version: u64) -> request::Builder {
    headers.lines().fold(Request::builder().method(method).uri(url), |request, line| {
        let (name, value) = line.split_once(": ").unwrap();
        request.header(name, value.replace('V', &version.to_string()))
    })
}

/// The headers, and the status of a read, of a write, and of a write to an absent key.
const CASES: [(&str, u16, u16, u16); 23] = [
    ("If-Match: *", 200, 200, 412),
    ("If-Match: \"V\"", 200, 200, 412),
    ("If-Match: \"1\"", 412, 412, 412),
    ("If-Match: \"0V\"", 412, 412, 412),
    ("If-Match: \"+V\"", 412, 412, 412),
    ("If-Match: W/\"V\"", 412, 412, 412),
    ("If-Match: \"x,V\", \"\"", 412, 412, 412),
    ("If-Match: \"a,b\" , ,\"1\",\"V\"", 200, 200, 412),
    ("If-Match: \"1\"\nIf-Match: \"V\"", 200, 200, 412),
    ("If-Match: \"1\", \"99999\"", 412, 412, 412),
    ("If-None-Match: *", 304, 412, 200),
    ("If-None-Match: \"V\"", 304, 412, 200),
    ("If-None-Match: W/\"V\"", 304, 412, 200),
    ("If-None-Match: \"0V\", \"+V\"", 200, 200, 200),
    ("If-None-Match: \"1\", \"99999\"", 200, 200, 200),
    ("If-None-Match: \"1\"\nIf-None-Match: \"V\"", 304, 412, 200),
    ("If-Match: \"V\"\nIf-None-Match: \"V\"", 304, 412, 412),
    ("If-Match: \"1\"\nIf-None-Match: \"V\"", 412, 412, 412),
    ("If-Match: \"V\"\nIf-None-Match: \"1\"", 200, 200, 412),
    ("If-Match: *\nIf-None-Match: \"1\"", 200, 200, 412),
    ("If-Match: *\nIf-None-Match: *", 304, 412, 412),
    ("If-Unmodified-Since: Sun, 06 Nov 1994 08:49:37 GMT", 200, 200, 200),
    ("If-None-Match: V", 400, 400, 400),
];

#[synod_slow::slow]
#[tokio::test]
async fn every_method_evaluates_every_form_of_condition() {
    let nodes = Nodes::start(1).await;
    let (mut client, url) = (nodes.client(), format!("{}/kv/k", nodes.url(0)));
    for (headers, read, write, absent) in CASES {
        for (method, status) in [("GET", read), ("HEAD", read), ("PUT", write), ("DELETE", write)] {
            let version = client.put("k", "old", Expect::Anything).await.unwrap();
            let body = if method == "PUT" { "new" } else { "" };
            let response = send(request(method, &url, headers, version), body).await;
            assert_eq!(response.status(), status, "{method} {headers}");
            if status == 304 {
                assert_eq!(response.headers()["etag"], format!("\"{version}\""));
                assert!(response.headers().get("content-length").is_none_or(|length| length == "3"));
                assert_eq!(text(response).await, "");
            }
            let has_changed = client.get("k").await.unwrap().map(|it| it.version) != Some(version);
            assert_eq!(
                has_changed,
                status == 200 && ["PUT", "DELETE"].contains(&method),
                "{method} {headers}"
            );
        }
        client.delete("k", Expect::Anything).await.unwrap();
        for (method, status) in
            [("GET", if read == 400 { 400 } else { 404 }), ("DELETE", absent), ("PUT", absent)]
        {
            assert_eq!(
                send(request(method, &url, headers, 2), "").await.status(),
                status,
                "{method} {headers}"
            );
        }
    }
}

#[tokio::test]
async fn a_list_of_tags_is_atomic_with_the_write() {
    let nodes = Nodes::start(3).await;
    for (headers, winners) in [("If-Match: \"1\", \"V\"", 1), ("If-None-Match: \"1\"", 30)] {
        let version = nodes.client().put("k", "old", Expect::Anything).await.unwrap();
        let put =
            |at: usize| send(request("PUT", &format!("{}/kv/k", nodes.url(at % 3)), headers, version), "new");
        let responses = join_all((0..30).map(put)).await;
        let count = |status: u16| responses.iter().filter(|it| it.status() == status).count();
        assert_eq!((count(200), count(412)), (winners, 30 - winners), "{headers}");
    }
}
