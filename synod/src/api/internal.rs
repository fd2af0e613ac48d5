//! What Synod's own programs share. This module is not part of the stable API, and may change in any release.

use std::error::Error;
use std::iter::successors;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

use super::builder::NodeBuilder;
use super::node::Node;
#[cfg(feature = "process")]
pub use super::process::logging::init_logging_to;
use super::remote::Remote;
use crate::base::message::Response;
use crate::base::message::health::Cause;
use crate::services::admin::AdminError;
pub use crate::services::backup::founders::Founders;
pub use crate::services::backup::restore::restore_founder;
pub use crate::services::backup::states::create_from_hosts;
pub use crate::storage::moving::{create_directory, lock_directory};

/// Makes a new client for the cluster that a node has found. A client stays with the first cluster that it meets.
pub type Connect = Box<dyn Fn() -> Remote + Send + Sync>;

/// Runs `check` before an empty node joins a cluster. It returns whether the node may ask for a vote, or why it must stay out.
pub fn check_join<A>(
    mut builder: NodeBuilder<A>,
    check: impl Fn(Connect) -> BoxFuture<'static, Result<bool, String>> + Send + Sync + 'static,
) -> NodeBuilder<A> {
    let environment = builder.spec.environment.clone();
    builder.spec.extras.join_check = Some(Arc::new(move |network, seeds| {
        let environment = environment.clone();
        check(Box::new(move || Remote::new(environment.clone(), Arc::clone(&network), &seeds)))
    }));
    builder
}

/// While the node accepts plaintext, asks `check` before a remote caller gets a copy of the state. It gets the address of a node that
/// joins, or `None` for a backup. After `Unavailable`, the caller tries again.
pub fn check_copies<A>(
    mut builder: NodeBuilder<A>,
    check: impl Fn(Option<SocketAddr>) -> BoxFuture<'static, Result<(), AdminError>> + Send + Sync + 'static,
) -> NodeBuilder<A> {
    let response = |error| match error {
        AdminError::Unavailable(why) => Response::NotDone(why),
        AdminError::Refused(why) => Response::Refused(why),
    };
    let check = move |joiner| check(joiner).map(move |it| it.map_err(response)).boxed();
    builder.spec.extras.copy_check = Some(Box::new(check));
    builder
}

/// Lets a node follow etcd's procedures: it starts alone unless another cluster calls it, and admits members whatever its settings are.
pub fn start_like_etcd<A>(mut builder: NodeBuilder<A>) -> NodeBuilder<A> {
    builder.spec.extras.starts_like_etcd = true;
    builder
}

/// The id, the name and the members of this node's cluster, for [`create_from_hosts`].
///
/// # Errors
/// If they can't be encoded.
pub fn hosts<V>(node: &Node<V>) -> std::io::Result<Vec<u8>> {
    postcard::to_stdvec(&node.running.group.hosts()).map_err(std::io::Error::other)
}

/// The `host:port` that a member advertises.
pub fn advertised<V>(node: &Node<V>, member: &synod_membership::configuration::Member) -> String {
    node.running.group.changes.advertised(member)
}

/// When this node's cluster was restored or recovered, in microseconds since 1970 and with the clock offset. Zero if it wasn't.
pub fn restored_at<V>(node: &Node<V>) -> u64 {
    node.running.group.rivalry.restored_at()
}

/// Lets the status and the metrics say that the peer port bypasses the application's permissions.
pub fn report_open_peer_port<V>(node: &Node<V>, is_open: bool) {
    node.running.group.changes.health.set(Cause::OpenPeerPort, is_open);
}

/// Whether writes fail because no quorum has room on its disks.
pub fn lacks_space<V>(node: &Node<V>) -> bool {
    node.running.group.space.is_exhausted()
}

/// The message of an error, followed by those of its causes.
///
/// Many errors quote their cause, so that their message is complete when it is printed alone. Such a cause isn't repeated.
pub fn describe(error: &dyn Error) -> String {
    let causes = successors(error.source(), |&cause| cause.source()).map(ToString::to_string);
    causes.fold(
        error.to_string(),
        |text, cause| if text.contains(&cause) { text } else { format!("{text}: {cause}") },
    )
}
