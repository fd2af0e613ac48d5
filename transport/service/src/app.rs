//! What the author of a service writes.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::query::Queries;
use crate::state::State;

/// A replicated application, such as a job queue.
///
/// Every node has its own copy and applies the same commands in the same order, so all copies stay equal. That only works if the
/// result depends on nothing but the state and the command: no clocks, no random numbers, and no network. Hash maps are fine unless
/// their order affects a result, because each copy has its own order.
///
/// ```
/// use serde::{Deserialize, Serialize};
/// use synod_service::App;
///
/// #[derive(Clone, Default, Serialize, Deserialize)]
/// struct Counter(u64);
///
/// impl App for Counter {
///     type Command = u64;
///     type Reply = u64;
///
///     fn apply(&mut self, add: u64, _index: u64) -> u64 {
///         self.0 += add;
///         self.0
///     }
/// }
/// ```
pub trait App: State {
    /// What clients can ask for.
    ///
    /// Any serde type works, up to [`MAX_DEPTH`](crate::MAX_DEPTH) levels deep. Commands stay in the log for a while and are read by newer
    /// versions of your program. So add variants at the end, and use them only once all nodes run the new version: a node that can't read
    /// a command stops. `docs/upgrades.md` lists the other changes that are safe.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command. Clients may run another version too, so the same rules apply.
    type Reply: Serialize + DeserializeOwned;

    /// The version of the state's types. Raise it when they can't read an older state, and let [`upgrade`](Self::upgrade) do that. A node
    /// refuses to start if it would lose a stored value.
    ///
    /// An older program reads a newer state if it knows all its fields. So when the meaning of a field changes, change its name too.
    const VERSION: u32 = 0;

    /// Executes a command. `index` grows from command to command and is never used twice, so it can serve as an id or a version.
    ///
    /// A panic stops the node with an error that names the entry: see [`Replica::skip`](crate::Replica::skip).
    fn apply(&mut self, command: Self::Command, index: u64) -> Self::Reply;

    /// Reads the state from a snapshot of another version, with [`from_snapshot`](crate::from_snapshot):
    ///
    /// ```
    /// # use synod_service::{App, from_snapshot};
    /// # #[derive(serde::Deserialize)] struct OldQueue;
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize)] struct Queue;
    /// # impl From<OldQueue> for Queue { fn from(_: OldQueue) -> Self { Self } }
    /// # impl App for Queue { type Command = (); type Reply = (); fn apply(&mut self, _: (), _: u64) {}
    /// fn upgrade(version: u32, snapshot: &[u8]) -> Option<Self> {
    ///     match version {
    ///         0 => from_snapshot::<OldQueue>(snapshot).map(Queue::from),
    ///         _ => None,
    ///     }
    /// }
    /// # }
    /// ```
    fn upgrade(_version: u32, _snapshot: &[u8]) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    /// Lists the [`Query`](crate::Query) types that clients can send.
    fn queries(_queries: &mut Queries<Self>)
    where
        Self: Sized,
    {
    }

    /// Whether a command makes the state smaller, as a deletion does. A cluster whose disks are full takes only these.
    fn frees_space(_command: &Self::Command) -> bool
    where
        Self: Sized,
    {
        false
    }

    /// Answers a question without changing anything, which is cheaper than a command. `None` if this command isn't a question.
    fn query(&self, _question: Self::Command) -> Option<Self::Reply> {
        None
    }
}

/// For a node that only hosts groups, locks or registers.
impl App for () {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): (), _index: u64) {}
}
