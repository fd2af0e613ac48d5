//! Starts a node of a cluster that has only locks.

use std::path::PathBuf;

use super::compat::Opening;
use super::node::Node;
use crate::locks::Locks;
use crate::services::locks::LockTable;

impl Locks {
    /// Prepares a node of a cluster that has only locks. A node with an application has them too: see [`Node::locks`].
    ///
    /// ```no_run
    /// # async fn start() -> Result<(), Box<dyn std::error::Error>> {
    /// use synod::{Locks, Start};
    ///
    /// let node = Locks::open("data/1").listen("127.0.0.1:7001").start(Start::Found).await?;
    /// let lock = node.locks().lock("jobs/7").await?;
    /// # Ok(()) }
    /// ```
    pub fn open(folder: impl Into<PathBuf>) -> Opening<LockTable> {
        Node::open(folder, LockTable::default())
    }
}
