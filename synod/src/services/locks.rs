//! Grants [`Locks`] in a cluster, or in one process.

mod cluster;
mod in_process;
mod measure;
pub(super) mod permit;
pub(crate) mod request;
pub(crate) mod server;
mod suspension;
pub(crate) mod table;
#[cfg(all(test, feature = "sim"))]
#[allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]
mod tests;

use std::path::Path;
use std::sync::Arc;

use synod_lease::local::LocalError;
use synod_locks::internal::{Releases, granted_by};

use crate::base::environment::Environment;
use crate::locks::Locks;
use crate::net::rpc::{Link, Router};
use cluster::Cluster;
use in_process::InProcess;
pub use table::LockTable;

impl Locks {
    /// Uses the locks of a cluster in other processes. List all nodes that you know, such as `10.0.0.1:7000`: one of them must be reachable.
    pub fn connect(nodes: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let router = Router::new(
            Arc::new(synod_tcp::Tcp::default()),
            nodes.into_iter().map(Into::into).collect(),
            None,
        );
        Self::through(&Link::new(Arc::new(router), Environment::default()))
    }

    /// Grants locks to the tasks of this process, without a cluster. The directory contains a few bytes. After a crash, the first lock has to
    /// wait until the leases of the crashed process are over.
    ///
    /// # Errors
    /// If the directory can't be used, for example because another process uses it, or a newer version wrote it. For several processes, use a
    /// cluster, or [`File::lock`](std::fs::File::lock) on a single host.
    pub fn local(directory: impl AsRef<Path>) -> Result<Self, LocalError> {
        let grants = Arc::new(InProcess::open(directory.as_ref())?);
        Ok(granted_by(grants, Environment::default().for_locks(), Releases::default()).into())
    }

    pub(crate) fn through(link: &Link) -> Self {
        granted_by(Arc::new(Cluster::new(link)), link.environment.for_locks(), link.releases.clone()).into()
    }
}
