//! The `App` trait, which the author of a replicated service implements.

use core::time::Duration;
use std::time::SystemTime;

use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_transport::service::Frozen;
use synod_transport::store::StoreError;

use crate::codec::Format;
use crate::context::{ApplyError, Context, TimerChange, TimerId};
use crate::query::Queries;
use crate::sql_hooks::SqlHooks;
use crate::state::State;
use crate::state::StateHooks as _;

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
pub trait App: State + Sized {
    /// What clients can ask for.
    ///
    /// Any serde type works, up to [`MAX_DEPTH`](crate::MAX_DEPTH) levels deep. Commands stay in the log for a while and are read by newer
    /// versions of your program. So add variants at the end, and use them only once all nodes run the new version: a replica that can't read
    /// a command applies nothing more until it is upgraded. `docs/types.md` lists the other changes that are safe.
    ///
    /// The leader of a `synod::Node` refuses a variant that a member doesn't know. It counts an `alias` for
    /// the name in `#[serde(rename(serialize = "…"))]` as a new variant. It misses a new variant in these
    /// cases:
    ///
    /// - The type is neither an enum nor a newtype around one, or has `#[serde(tag)]` or
    ///   `#[serde(untagged)]`.
    /// - The variant has a `rename` that writes another name than it reads, and no `alias` with the written
    ///   name.
    /// - The leader's node has never reached the member, or the member has more than 128 kinds of groups or
    ///   32 KiB of variant names.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command. Clients may run another version, so the compatibility rules of `Command` apply to this type too.
    type Reply: Serialize + DeserializeOwned;

    /// The version of the state's types. Raise it when the new types can't read an older state, and convert that state in [`upgrade`](Self::upgrade).
    /// A node refuses to start if it would lose a stored value.
    ///
    /// An older program reads a newer state if it knows all its fields. So when the meaning of a field changes, change its name too.
    const VERSION: u32 = 0;

    /// Whether [`execute`](Self::execute) reads the time or sets timers. The leader then adds an entry with its time to each batch of commands.
    const USES_TIME: bool = false;

    /// States that no command can change an earlier clone of the state. Commands then wait only while the
    /// state is cloned for a snapshot, a backup or a comparison, and not while it is encoded. Keep large
    /// collections in a [`CowMap`](crate::CowMap), whose clone takes constant time.
    ///
    /// That is true unless clones share something mutable, such as an `Arc<Mutex<T>>` or an `Arc<AtomicU64>`.
    /// A snapshot of such a clone would contain later commands, and a restart would apply them again.
    const CLONES_ARE_INDEPENDENT: bool = false;

    /// For a state in a database: the files and subdirectories that it may create in [its directory](crate::State::open_in). When a replica
    /// moves away, a node removes only these, and keeps the operator's. By default, they are those that an empty database has after a commit.
    ///
    /// A numbered file of a log-structured store, such as `000004.log`, stands for its whole series. `"."` stands for everything in a directory
    /// that has one of the other files.
    const FILES: &'static [&'static str] = &[];

    /// Executes a command. `index` grows from command to command and is never used twice, so it can serve as an id or a version.
    ///
    /// Implement either this or [`execute`](Self::execute); a program with neither doesn't build.
    ///
    /// A panic stops the node with an error that names the entry: see [`Replica::skip`](crate::Replica::skip).
    ///
    /// ```compile_fail,E0080
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize)] struct Idle;
    /// impl synod_service::App for Idle { type Command = (); type Reply = (); }
    /// synod_service::App::apply(&mut Idle, (), 1);
    /// ```
    fn apply(&mut self, _command: Self::Command, _index: u64) -> Self::Reply {
        const { panic!("implement `App::apply` or `App::execute`") }
    }

    /// Like [`apply`](Self::apply), for a command that can fail, reads the time or sets timers.
    ///
    /// ```
    /// # use std::collections::BTreeMap;
    /// # use std::time::Duration;
    /// # use serde::{Deserialize, Serialize};
    /// # use synod_service::{App, ApplyError, Context};
    /// #[derive(Clone, Default, Serialize, Deserialize)]
    /// struct Holds(BTreeMap<u32, String>);
    ///
    /// #[derive(Serialize, Deserialize)]
    /// enum Command {
    ///     Hold(u32, String),
    ///     Expire(u32),
    /// }
    ///
    /// impl App for Holds {
    ///     type Command = Command;
    ///     type Reply = ();
    ///     const USES_TIME: bool = true;
    ///
    ///     fn execute(&mut self, command: Command, cx: &mut Context<Self>) -> Result<(), ApplyError> {
    ///         match command {
    ///             Command::Hold(seat, _) if self.0.contains_key(&seat) => return Err(ApplyError::refused("taken")),
    ///             Command::Hold(seat, name) => {
    ///                 cx.schedule(Duration::from_secs(600), &Command::Expire(seat));
    ///                 self.0.insert(seat, name)
    ///             }
    ///             Command::Expire(seat) => self.0.remove(&seat),
    ///         };
    ///         Ok(())
    ///     }
    /// }
    /// ```
    ///
    /// # Errors
    /// See [`ApplyError`].
    fn execute(&mut self, command: Self::Command, cx: &mut Context<Self>) -> Result<Self::Reply, ApplyError> {
        Ok(self.apply(command, cx.index()))
    }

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
    fn upgrade(_version: u32, _snapshot: &[u8]) -> Option<Self> {
        None
    }

    /// Lists the [`Query`](crate::Query) types that clients can send.
    fn queries(_queries: &mut Queries<Self>) {}

    /// Whether a command makes the state smaller, as a deletion does. A cluster whose disks are full accepts only such commands.
    fn frees_space(_command: &Self::Command) -> bool {
        false
    }

    /// Answers a read-only command without a log entry, which is cheaper than executing it. `None` if this command isn't read-only.
    fn query(&self, _question: Self::Command) -> Option<Self::Reply> {
        None
    }

    #[doc(hidden)]
    const SQL: SqlHooks<Self> = SqlHooks::NONE;
}

/// Freezes only the application's state, without sessions.
///
/// # Errors
/// See [`State::freeze`].
pub fn freeze_app<A: App>(app: &A, format: Format) -> Result<Frozen, StoreError> {
    if const { A::CLONES_ARE_INDEPENDENT } {
        app.hooks().freeze_clone_as(format)
    } else {
        app.hooks().freeze_as(format)
    }
}

impl<A: App> Context<A> {
    const HAS_TIME: () = assert!(A::USES_TIME, "set `const USES_TIME: bool = true` in the `App`");

    /// The leader's wall clock when it accepted this command, or a later time if earlier commands have seen one. So the time never goes back, unless an
    /// operator resets it, and a timer's command sees at least its deadline.
    pub fn now(&self) -> SystemTime {
        let () = Self::HAS_TIME;
        self.wall_time()
    }

    /// Executes a command exactly once on all replicas, at least `delay` from now. Its reply goes only to watches.
    ///
    /// Monotonic clocks measure the delay, so no wall clock can shorten it. A timer is late while its group has no leader. A command that
    /// can't be encoded stops the node, as a panic does.
    ///
    /// Timers fire in the order of their deadlines. If all replicas crash, a timer is late by the downtime
    /// plus up to ten minutes. The time between a backup and its restore doesn't count towards the delay
    /// either.
    pub fn schedule(&mut self, delay: Duration, command: &A::Command) -> TimerId {
        let () = Self::HAS_TIME;
        self.add_timer(delay, self.moment.format.encode_command(command), false)
    }

    /// Like [`schedule`](Self::schedule), but the timer is also set if this command is refused afterwards. Call it first in a recurring job, so that
    /// one failed run doesn't end the job.
    pub fn schedule_next(&mut self, delay: Duration, command: &A::Command) -> TimerId {
        let () = Self::HAS_TIME;
        self.add_timer(delay, self.moment.format.encode_command(command), true)
    }

    /// Cancels a timer. Nothing happens if it has already fired or was cancelled.
    pub fn cancel(&mut self, timer: TimerId) {
        self.changes.push(TimerChange::Cancel(timer));
    }
}

/// The empty application, for a node that only hosts groups, locks or registers.
impl App for () {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): (), _index: u64) {}
}
