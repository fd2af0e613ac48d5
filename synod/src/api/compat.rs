//! Entry points of release 9fda05c that [`Node::builder`] has superseded.

use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

use synod_service::{App, Replica};

use super::builder::NodeBuilder;
use super::node::Node;
use crate::base::error::StartError;
use crate::base::options::NodeOptions;
use crate::cluster::entry::Start;

/// A [`NodeBuilder`] with the default parts.
pub struct Opening<A>(NodeBuilder<A>);

impl<A> fmt::Debug for Opening<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<A: App> Node<Replica<A>> {
    /// Like [`builder`](Self::builder), with the default parts.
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
    /// The same.
    pub async fn start(self, start: Start) -> Result<Node<Replica<A>>, StartError> {
        self.0.start(start).await
    }
}

/// The value can't be sent to another thread, and resolving a name here would block. So a string is taken from its `Debug` output, and
/// resolved later.
fn name_of(address: &impl ToSocketAddrs, shown: String) -> String {
    let is_plain = |name: &&str| !name.contains(['"', '\\']);
    if let Some(name) = shown.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).filter(is_plain) {
        return name.to_owned();
    }
    crate::address::resolve_blocking(address).as_ref().map_or(shown, SocketAddr::to_string)
}
