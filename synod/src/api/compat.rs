//! Names and entry points of earlier releases, which forward to the current ones.

use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use synod_membership::configuration::StoreId;
use synod_node::Service;
use synod_service::{App, Replica};

use super::builder::NodeBuilder;
use super::data_directory::DataDirectory;
use super::node::Node;
use crate::base::error::{OperationError, StartError};
use crate::base::options::NodeOptions;
use crate::base::protocol::Protocol;
use crate::cluster::entry::Start;
use crate::locks::Locks;
use crate::services::admin::{Admin, AdminError};
use crate::services::locks::LockTable;
use crate::storage::record::NodeIdentity;

#[doc(hidden)]
#[deprecated(note = "use `NodeIdentity`")]
pub type Place = NodeIdentity;

#[doc(hidden)]
#[deprecated(note = "use `DataDirectory`")]
pub type Folder = DataDirectory;

impl DataDirectory {
    #[doc(hidden)]
    #[deprecated(note = "use `identity`")]
    pub fn place(&self) -> Option<NodeIdentity> {
        self.identity()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `bootstrap`")]
    pub fn found(&mut self, address: SocketAddr) -> Result<NodeIdentity, StartError> {
        self.bootstrap(address)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `bootstrap_with`")]
    pub fn found_with(
        &mut self,
        protocol: Protocol,
        address: SocketAddr,
    ) -> Result<NodeIdentity, StartError> {
        self.bootstrap_with(protocol, address)
    }
}

impl<V: Service + Send + 'static> Node<V> {
    #[doc(hidden)]
    #[deprecated(note = "use `identity`")]
    pub fn place(&self) -> NodeIdentity {
        self.identity()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `add_learner`")]
    pub async fn invite(&self, store: StoreId, address: SocketAddr) -> Result<NodeIdentity, OperationError> {
        self.add_learner(store, address).await
    }
}

impl Admin {
    #[doc(hidden)]
    #[deprecated(note = "use `with_timeout`")]
    #[must_use]
    pub fn with_patience(self, patience: Duration) -> Self {
        self.with_timeout(patience)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `promote`")]
    pub async fn add(&self, id: u64) -> Result<(), AdminError> {
        self.promote(id).await
    }
}

impl Locks {
    /// Like [`Node::builder`] with a [`LockTable`], but only logs the options that would have no effect.
    #[doc(hidden)]
    pub fn open(directory: impl Into<PathBuf>) -> Opening<LockTable> {
        Node::open(directory, LockTable::default())
    }
}

/// A [`NodeBuilder`] with the default parts.
// Only the re-export is hidden: rustdoc lists no auto traits of a hidden type, so `cargo xtask compat` couldn't compare them.
pub struct Opening<A>(NodeBuilder<A>);

impl<A> fmt::Debug for Opening<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<A: App> Node<Replica<A>> {
    /// Like [`builder`](Self::builder), but only logs the options that would have no effect.
    #[doc(hidden)]
    pub fn open(path: impl Into<PathBuf>, app: A) -> Opening<A> {
        let mut builder = Self::builder(path.into(), app);
        builder.spec.is_strict = false;
        Opening(builder)
    }
}

impl<A: App> Opening<A> {
    /// See [`NodeBuilder::listen`].
    #[must_use]
    pub fn listen(self, address: impl ToSocketAddrs + fmt::Debug) -> Self {
        Self(self.0.listen(name_of(&address, format!("{address:?}"))))
    }

    /// See [`NodeBuilder::options`].
    #[must_use]
    pub fn options(self, change: impl FnOnce(&mut NodeOptions)) -> Self {
        Self(self.0.options(change))
    }

    /// See [`NodeBuilder::skip`].
    #[must_use]
    pub fn skip(self, index: u64) -> Self {
        Self(self.0.skip(index))
    }

    /// See [`NodeBuilder::start`].
    ///
    /// # Errors
    /// Those of `NodeBuilder::start`.
    pub async fn start(self, start: Start) -> Result<Node<Replica<A>>, StartError> {
        self.0.start(start).await
    }
}

/// Converts an address to `host:port`. `shown` is its `Debug` output. The address isn't `Send`, and a DNS lookup here would block. So a string is
/// extracted from `shown` and resolved later, and only other types are resolved here.
fn name_of(address: &impl ToSocketAddrs, shown: String) -> String {
    let is_plain = |name: &&str| !name.contains(['"', '\\']);
    if let Some(name) = shown.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).filter(is_plain) {
        return name.to_owned();
    }
    crate::address::resolve_blocking(address).as_ref().map_or(shown, SocketAddr::to_string)
}
