//! What all parts use: an application, and a node that hosts it.

use std::path::Path;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use synod::{App, Node, Replica};
use tokio::runtime::{Builder, Runtime};

pub(crate) const KIND: &str = "counter";
pub(crate) const COMMAND_BYTES: usize = 64;

/// Counts its commands.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Counter(u64);

impl App for Counter {
    type Command = String;
    type Reply = u64;

    fn apply(&mut self, _: String, _index: u64) -> u64 {
        self.0 += 1;
        self.0
    }
}

pub(crate) fn command() -> String {
    "x".repeat(COMMAND_BYTES)
}

/// A node with the default options.
pub(crate) async fn start(data: &Path, address: &str, peers: &str) -> Result<Node<Replica<Counter>>> {
    let builder = Node::builder(data, Counter::default()).group_kind(KIND, Counter::default);
    Ok(builder.listen(address).bootstrap([peers]).await?)
}

pub(crate) fn runtime() -> Result<Runtime> {
    Ok(Builder::new_multi_thread().enable_all().build()?)
}
