//! What a cluster needs on a real network: one configuration, host names, TLS and limits.

mod addresses;
mod bootstrap;
mod grown;
mod hosts;
mod identity;
mod joins;
mod limits;
#[cfg(target_os = "linux")]
mod memory;
mod restores;
mod roles;
mod tls;
mod wire;

use std::time::Duration;

use synod::{MemoryStorage, Node, NodeBuilder};

use crate::support::{Padding, Sum, SumNode, Total, pass, soon};

fn builder(storage: &MemoryStorage) -> NodeBuilder<Sum> {
    Node::builder(storage.clone(), Sum::default()).listen("127.0.0.1:0")
}

/// The future must end long before a client's timeout of an hour would.
const FOREVER: Duration = Duration::from_secs(3600);

#[track_caller]
fn assert_says(error: impl std::fmt::Display, expected: &str) {
    assert!(error.to_string().contains(expected), "{error} doesn't contain {expected:?}");
}
