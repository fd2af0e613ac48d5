//! Opens data directories that a release has written. `fixtures/v2/generate.rs` says what is in them.
#![cfg(all(feature = "lease", feature = "paxos", feature = "registers"))]
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test's failure is a panic")]

mod ledger;
mod signatures;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use synod::{App, Consistency, Locks, Node, Opening, Protocol, Registers, Replica, Start};
use tempfile::TempDir;

use ledger::{COUNTS, Ledger, command};

const TIMEOUT: Duration = Duration::from_secs(120);

fn unpack(name: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let archive = format!("{}/tests/compat/fixtures/v2/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let mut tar = Command::new("tar");
    assert!(tar.args(["-xzf", &archive, "-C"]).arg(folder.path()).status().unwrap().success());
    folder
}

/// The words of each line of a file.
fn table(path: &Path) -> Vec<Vec<String>> {
    let text = std::fs::read_to_string(path).unwrap();
    text.lines().map(|line| line.split(' ').map(str::to_owned).collect()).collect()
}

fn from_hex(text: &str) -> Bytes {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

/// Starts a node that takes snapshots all the time, and waits until it has applied its log.
async fn start<A: App>(opening: Opening<A>, protocol: Protocol) -> Node<Replica<A>> {
    let opening = opening.listen("127.0.0.1:0").options(|options| {
        options.protocol = protocol;
        options.driver.snapshot_after_commands = 2;
    });
    let node = opening.start(Start::Existing).await.unwrap();
    let is_ready = async {
        while node.read(Consistency::Linearizable, |_| ()).await.is_err() {
            let status = node.handle().status();
            assert!(!status.stopped, "{:?}", status.failed);
            // Until an election is over, the read fails at once.
            node.handle().watch().wait_for(|it| it.leader.is_some() || it.stopped).await.unwrap();
        }
    };
    tokio::time::timeout(TIMEOUT, is_ready).await.unwrap();
    node
}

/// The second start reads what this version has added to the directory.
async fn application_continues(protocol: Protocol) {
    let folder = unpack(&protocol.to_string());
    let mut expected = Ledger::default();
    for number in 0..COUNTS.1 {
        expected.apply(command(number), 0);
    }
    for _ in 0..2 {
        let node = start(Node::open(folder.path().join("data"), Ledger::default()), protocol).await;
        // The release's clients repeat their last requests, byte for byte. One session is in the snapshot, one in the log.
        let retries = table(&folder.path().join("retries"));
        assert_eq!(retries.len(), 2);
        for retry in retries {
            assert_eq!(node.handle().propose(from_hex(&retry[0])).await.unwrap(), from_hex(&retry[1]));
        }
        assert_eq!(node.read(Consistency::Linearizable, Ledger::clone).await.unwrap(), expected);

        let client = synod::connect::<Ledger>([node.address().to_string()]).with_patience(TIMEOUT);
        for number in 0..COUNTS.0 {
            assert_eq!(client.call(&command(number)).await.unwrap(), expected.apply(command(number), 0));
        }
        assert_eq!(client.query(&command(0)).await.ok(), expected.query(command(0)));
        node.stop().await;
    }
}

#[tokio::test]
async fn an_application_on_raft_keeps_its_state_and_sessions() {
    application_continues(Protocol::Raft).await;
}

#[tokio::test]
async fn an_application_on_paxos_keeps_its_state_and_sessions() {
    application_continues(Protocol::Paxos).await;
}

#[tokio::test]
async fn a_lock_service_keeps_its_holders_tokens_and_saved_values() {
    let folder = unpack("locks");
    let tokens = table(&folder.path().join("tokens"));
    assert_eq!(tokens.len(), 2);
    for _ in 0..2 {
        let node = start(Locks::open(folder.path().join("data")), Protocol::Raft).await;
        let locks = node.locks();
        for line in &tokens {
            let (name, held, released) = (&line[0], line[1].parse().unwrap(), line[2].parse().unwrap());
            let holders = locks.holders(name).await.unwrap();
            assert_eq!(holders.len(), 1);
            assert_eq!((&holders[0].name, holders[0].token), (name, held));
            assert_eq!(holders[0].items["address"], name.as_bytes());
            assert!(locks.try_lock(name).await.is_err());

            let lock = locks.try_lock(&format!("released {name}")).await.unwrap();
            assert!(lock.token() > released);
            assert_eq!(lock.saved().await.unwrap().unwrap(), name.as_bytes());
            lock.release().await;
        }
        node.stop().await;
    }
}

#[tokio::test]
async fn registers_keep_their_values() {
    let folder = unpack("registers");
    for (before, after) in [("new", "newer"), ("newer", "newest")] {
        // The list only identifies the cluster, because this node is its only member.
        let node = Registers::join(folder.path().join("data"), 1, "127.0.0.1:0", ["127.0.0.1:27001"]);
        let node = node.await.unwrap();
        assert_eq!(node.get("empty").await, Ok(Some(Bytes::new())));
        assert_eq!(node.get("removed").await, Ok(None));
        assert_eq!(node.compare_and_set("changed", Some(before.into()), after).await, Ok(true));
        node.stop().await;
    }
}
