//! For the crates `synod` and `synod-replica` only. It may change in any release.

use synod_transport::ids::Term;
use synod_transport::store::SnapshotMeta;

use crate::error::SnapshotError;
use crate::handle::Handle;
pub use crate::queue::Calls;
pub use crate::request::Part;
use crate::request::StoreCall;
pub use crate::status::{Stage, Storing};

/// Stores the next part of another replica's state. After the last part, that state is the latest snapshot, and the service is restored from it.
/// Use it while the service is stalled, so that it takes no snapshot of its own.
///
/// # Errors
/// If the store fails, or this node doesn't have the entry at which the state ends. Begin again then.
pub async fn install<V>(handle: &Handle<V>, part: Part) -> Result<(), SnapshotError> {
    handle.ask_store(StoreCall::Install(part)).await.map(drop)
}

/// Like [`Handle::snapshot`], but ends a transfer instead of waiting for it.
///
/// # Errors
/// See [`SnapshotError`].
pub async fn snapshot_now<V>(handle: &Handle<V>) -> Result<SnapshotMeta, SnapshotError> {
    handle.ask_store(StoreCall::UrgentSnapshot).await
}

/// Like [`Handle::propose`] for each of these numbered commands, at the cost of one.
pub fn propose_all<V>(handle: &Handle<V>, commands: &[(usize, impl AsRef<[u8]>)]) -> Calls {
    handle.propose_all(commands, None)
}

/// Queues a command at once, which enters the log only while this node leads in this term.
pub fn propose_in_term<V>(handle: &Handle<V>, term: Term, command: &[u8]) -> Calls {
    handle.propose_all(&[(0, command)], Some(term))
}
