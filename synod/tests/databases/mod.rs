//! States in a database: their directories, and databases that don't belong to their replica.
#![cfg(all(feature = "paxos", feature = "sim"))]

mod files;
mod ledger;
mod memory;
mod owners;
mod simulation;

use std::time::Duration;

use synod::groups::GroupSpec;
use synod::{Client, Node, Protocol, Replica};
use synod_kit::Wait;

use ledger::{Entries, Ledger};

use crate::support::{PROTOCOLS, soon};

type LedgerNode = Node<Replica<Ledger>>;

async fn create(node: &LedgerNode, name: &str, protocol: Protocol) {
    let groups = node.groups().with_timeout(Duration::from_secs(60));
    groups.create(name, GroupSpec::new("ledger").protocol(protocol)).await.unwrap();
}

/// For the default group and the group "other".
async fn clients(node: &LedgerNode) -> [Client<Ledger>; 2] {
    let other = node.groups().with_timeout(Duration::from_secs(60)).open("other").await.unwrap();
    [node.client(), other].map(|client| client.with_timeout(Duration::from_secs(60)))
}

/// Appends to both groups.
async fn append(node: &LedgerNode, entry: u64) {
    for client in clients(node).await {
        client.call(&entry).await.unwrap();
    }
}

async fn assert_entries(node: &LedgerNode, expected: &[u64]) {
    for client in clients(node).await {
        assert_eq!(client.ask(&Entries).await.unwrap(), expected);
    }
}

async fn until(holds: impl AsyncFnMut() -> bool) {
    Wait::DEFAULT.every(Duration::from_millis(50)).until_async(holds).await;
}
