//! Starts the server on data directories that the releases have written. `fixtures/generate.py` says what is in them.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test's failure is a panic")]

mod cluster;

use serde_json::json;

use cluster::Cluster;

#[test]
fn a_single_node_of_version_1_opens_whole() {
    let mut cluster = Cluster::unpack("v1/single", 1);
    cluster.migrate_and_start(1);
    cluster.verify(1);
    cluster.write(1, "after");
    cluster.kill(1);
    cluster.start(1, "run");
    cluster.verify(1);
}

#[test]
fn a_cluster_of_version_1_keeps_committed_writes_drops_the_others_and_can_grow() {
    let mut cluster = Cluster::unpack("v1/cluster", 3);
    // These two must agree on the log of the one that has every committed write.
    let [behind, second, third] = cluster.behind_first();
    cluster.migrate_and_start(behind);
    cluster.migrate_and_start(second);
    cluster.verify(behind);
    cluster.write(behind, "without the third");
    cluster.migrate_and_start(third);
    cluster.verify(third);

    cluster.kill(second);
    cluster.start(second, "run");
    cluster.verify(second);
    cluster.join(4);
    cluster.verify(4);
}

#[test]
fn a_directory_of_version_1_is_never_mistaken_for_a_cluster_but_can_be_recovered() {
    let mut cluster = Cluster::unpack("v1/cluster", 3);
    let [_, complete, _] = cluster.behind_first();
    for task in ["bootstrap", "run"] {
        let output = cluster.command(complete, task).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains("format version 1"), "{error}");
    }
    for task in ["inspect", "recover"] {
        let output = cluster.command(complete, task).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    cluster.start(complete, "run");
    cluster.verify(complete);
}

#[test]
fn a_single_node_of_version_2_opens_whole() {
    let mut cluster = Cluster::unpack("v2/single", 1);
    for key in ["first start", "second start"] {
        cluster.start(1, "run");
        cluster.verify(1);
        cluster.write(1, key);
        cluster.kill(1);
    }
}

#[test]
fn a_cluster_of_version_2_opens_whole() {
    let mut cluster = Cluster::unpack("v2/cluster", 3);
    // All three have moved, so they need each other's addresses.
    (1..=3).for_each(|id| cluster.join(id));
    cluster.write(1, "after");
    (1..=3).for_each(|id| cluster.verify(id));
}

#[test]
fn a_migration_takes_the_old_file_and_keeps_a_directory_with_its_node() {
    let mut cluster = Cluster::unpack("v1/single", 1);
    for _ in 0..2 {
        synod_kit::output(&mut cluster.migration_with_file(1)).unwrap();
    }
    for (flags, reason) in [
        (&["--id=2", "--peer=2=127.0.0.1:1"][..], "belongs to node 1"),
        (&["--cluster=1"], "another cluster"),
    ] {
        let output = cluster.migration_with_file(1).args(flags).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains(reason), "{output:?}");
    }
    cluster.start(1, "run");
    cluster.verify(1);
}

#[test]
fn every_node_answers_a_retry_in_a_session_alike() {
    let mut cluster = Cluster::empty(3);
    cluster.start(1, "create");
    (2..=3).for_each(|id| cluster.join(id));
    let client = cluster.request(1, "POST /session", "", b"").json()["client"].clone();
    let ids =
        |number: u64| format!("X-Client-Id: {client}\r\nX-Request-Id: {number}\r\nIf-None-Match: *\r\n");
    let first = cluster.request(1, "PUT /kv/k", &ids(2), b"v");
    let version = first.json()["version"].clone();
    assert!(first.head.contains(&format!("etag: \"{version}\"")), "{}", first.head);
    for id in 1..=3 {
        assert_eq!(cluster.request(id, "PUT /kv/k", &ids(2), b"v").json(), json!({ "version": version }));
    }
    let refused = [
        (ids(1), 409, "superseded"),
        (ids(3), 412, "mismatch"),
        (ids(u64::MAX), 400, "bad-request"),
        ("X-Client-Id: 999\r\nX-Request-Id: 1\r\n".to_owned(), 410, "session-expired"),
        (format!("X-Client-Id: {client}\r\n"), 400, "bad-request"),
        (format!("X-Client-Id: {client}\r\nX-Request-Id: a-b\r\n"), 400, "bad-request"),
    ];
    for (headers, status, code) in refused {
        let response = cluster.request(2, "PUT /kv/k", &headers, b"other");
        assert_eq!((response.status, &response.json()["error"]), (status, &json!(code)));
    }
    assert_eq!(cluster.request(3, "GET /kv/k", "", b"").body, b"v");
    let status = cluster.request(3, "GET /status", "", b"").json();
    assert_eq!((&status["keys"], status["sessions"].as_u64() > Some(0)), (&json!(1), true));
}

#[test]
fn a_new_cluster_has_the_sessions_of_version_1_too() {
    let mut cluster = Cluster::empty(1);
    cluster.start(1, "bootstrap");
    let client = cluster.request(1, "POST /session", "", b"").json()["client"].clone();
    let headers = format!("X-Client-Id: {client}\r\nX-Request-Id: 0\r\n");
    let [first, retry] = [(); 2].map(|()| cluster.request(1, "PUT /kv/k", &headers, b"v"));
    assert_eq!((first.status, first.json()), (200, retry.json()));
}

#[test]
fn a_request_id_without_a_client_id_is_ignored() {
    let mut cluster = Cluster::empty(1);
    cluster.start(1, "bootstrap");
    let twice = "1\r\nX-Request-Id: 2";
    for id in ["12345", "0b9c1f0e-7a52-4c3d-9d1e-5f6a7b8c9d0e", "18446744073709551615", "ü", "", twice] {
        let header = format!("X-Request-Id: {id}\r\n");
        // The second key needs decoding, so its puts go through the router.
        for line in ["PUT /kv/a", "PUT /kv/%61", "GET /kv/a", "DELETE /kv/a", "POST /session", "GET /status"]
        {
            assert_eq!(cluster.request(1, line, &header, b"").status, 200, "{line} with {id:?}");
        }
        // A session would refuse this condition, and answer the second put like the first.
        let headers = format!("{header}If-None-Match: \"1\", \"2\"\r\n");
        let [first, second] = [(); 2].map(|()| cluster.request(1, "PUT /kv/a", &headers, b"x"));
        assert_eq!((first.status, second.status), (200, 200), "{id:?}");
        assert_ne!(first.json(), second.json());
    }
}
