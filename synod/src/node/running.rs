//! A node that answers requests, whatever the type of its service.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use synod_tcp::Network;

use super::group::Group;
use super::lifecycle::Lifecycle;
use crate::rpc::Link;

/// A [`Node`](crate::Node) without its type parameter. The node stops when all clones and clients are dropped.
#[derive(Clone)]
pub(crate) struct RunningNode {
    pub(crate) group: Arc<Group>,
    pub(super) link: Link,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(super) network: Arc<dyn Network>,
    #[cfg(feature = "membership")]
    pub(super) gossip: Option<Arc<crate::members::Members>>,
}

impl RunningNode {
    /// See [`Node::stop`](crate::Node::stop).
    pub(super) fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.lifecycle.drain().await;
            if self.group.require_leader().is_ok() {
                if let Err(error) = self.group.changes.transfer(None).await {
                    tracing::debug!("nobody has taken over the leadership: {error}");
                }
            }
            self.group.handle.stop().await;
            self.lifecycle.stopped().await;
        })
    }
}
