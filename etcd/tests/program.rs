//! What the program refuses before it starts a node.

use std::process::Command;

#[test]
fn what_is_unsupported_or_unsafe_is_refused_with_its_cause() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(directory.path().join("old/member")).unwrap();
    for (variable, arguments, cause) in [
        ("ETCD_AUTH_TOKEN", "", "ETCD_AUTH_TOKEN is not supported"),
        ("", "--cipher-suites x", "unexpected argument '--cipher-suites'"),
        ("ETCD_LOG_LEVEL", "", "set RUST_LOG"),
        ("", "--experimental-initial-corrupt-check=true", "always verifies its checksums"),
        ("", "--election-timeout 100", "--election-timeout and --heartbeat-interval"),
        ("", "--data-dir old", "is a data directory of etcd"),
        ("", "--listen-client-urls http://0.0.0.0:0", "--allow-anonymous"),
        ("", "--listen-client-urls https://127.0.0.1:0", "needs --cert-file"),
        ("", "--listen-client-urls unix://socket:0", "expected http://HOST:PORT"),
        ("", "--listen-peer-urls https://127.0.0.1:0", "needs --peer-cert-file"),
        ("", "--initial-cluster other=http://127.0.0.1:0", "must list \"default\" once"),
        ("", "--auto-compaction-mode revision --auto-compaction-retention 1h", "a number of revisions"),
        ("", "--max-request-bytes 99999999999", "between 1 KiB and 16 MiB"),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_synod-etcd"));
        command.args(arguments.split_whitespace()).current_dir(&directory);
        command
            .envs(["ETCD_LISTEN_CLIENT_URLS", "ETCD_LISTEN_PEER_URLS"].map(|it| (it, "http://127.0.0.1:0")));
        let output = command.envs((!variable.is_empty()).then_some((variable, "x"))).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && error.contains(cause), "{arguments}: {error}");
    }
    assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 1, "a refused start has created data");
}
