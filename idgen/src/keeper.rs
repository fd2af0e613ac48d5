//! Prevents repeated ids after a restart.
//!
//! A generator that restarts does not remember its ids. If the clock was set back in the meantime, it repeats them.
//! Storing each id would be too slow. So a keeper stores a ceiling from time to time, and ids stay below it. After a
//! restart, ids start at the stored ceiling, even if the clock shows an earlier time.
//!
//! ```text
//!  start: next = the stored ceiling              extend: 1. store.set(clock + window)
//!                                                        2. only then raise the generator's ceiling
//!
//!  ──ids──▶ next ──────────────▶ ceiling         at the ceiling, try_next() returns Err(Ceiling)
//!                  └─ half left: extend is due
//! ```
//!
//! A process may crash between the two steps, or long before ids reach the new ceiling. Then ids start further ahead
//! of the clock than necessary, which is safe. Unless the clock was set back, they are ahead by at most one window.
//! The generator's policy [`Backward`](crate::generator::Backward) decides what happens next. By default, ids continue
//! right away, with times in the near future. [`Keeper::ahead`] tells how far ahead they are.
//!
//! Many restarts in a row must not push ids further and further into the future. So while ids are ahead of the clock,
//! the ceiling is only raised in small steps: first by a thousandth of a window (2 ms of 2 s), then by as much as was
//! used since the start, up to an eighth. As long as restarts are a thousandth of a window apart, their steps don't
//! add up.
//!
//! A keeper also detects a second process that was started by mistake. Each start increments a stored counter, and a
//! keeper that finds a different value there stops extending. Its ids end below those of the other process. But this
//! is not a lock: the store can't compare and replace in one step, so two processes that read it at the same moment
//! may repeat ids. Use a [`NodeLock`](crate::machine::NodeLock) or a lease to prevent that.
//!
//! Nothing runs in the background. One of your threads or tasks owns the keeper and calls [`extend`](Keeper::extend)
//! whenever [`due_in`](Keeper::due_in) has passed. If it is late, ids fail at the ceiling until it calls `extend`.

pub(crate) mod reach;
mod record;
#[cfg(test)]
mod spec_states;
#[cfg(test)]
mod threads;

use alloc::string::String;
use alloc::sync::Arc;
use core::fmt;
use core::time::Duration;

use synod_transport::store::{StateStore, StoreError};

use crate::generator::{BuildError, Builder, Generator};
use crate::layout::{Layout, Position};
use crate::node::{Always, NodeId, Ownership};
use crate::process::Process;
use crate::wall::TimeSource;
use reach::Reach;
pub use record::{Kept, RecordError};

/// Where the ceiling is stored, and how far it reaches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeeperOptions {
    /// The name of the stored value. Each generator needs its own; see [`KeeperOptions::of_node`].
    pub name: String,
    /// How far the ceiling reaches beyond the clock: at least a tick, and at most half of `max_ahead`. A longer window
    /// means fewer writes, but ids that are further ahead of the clock after a crash.
    pub window: Duration,
    /// How far a stored ceiling may be ahead of the clock at the start. See [`KeeperError::Future`].
    pub max_ahead: Duration,
    /// How far the clock may be past the ceiling when [`Keeper::extend`] is called. See [`KeeperError::Jumped`].
    pub max_jump: Duration,
}

impl Default for KeeperOptions {
    /// The name `idgen`, a window of 2 s, up to an hour ahead, and jumps of any length, since a process may have been
    /// asleep.
    fn default() -> Self {
        Self {
            name: "idgen".into(),
            window: Duration::from_secs(2),
            max_ahead: Duration::from_secs(3600),
            max_jump: Duration::MAX,
        }
    }
}

impl KeeperOptions {
    /// The defaults, with a name for each node, such as `idgen-node-7`. Use it if processes take turns with several
    /// nodes in one store. Processes that run at the same time need separate stores, since `FileStateStore` locks its
    /// folder.
    pub fn of_node<L: Layout>(node: NodeId<L>) -> Self {
        Self { name: alloc::format!("idgen-node-{node}"), ..Self::default() }
    }
}

/// Why a ceiling could not be read or extended. Ids continue up to the old ceiling.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeeperError {
    /// The store failed. The generator's ceiling has not changed; the stored one is either the old or the new one.
    #[error("can't access the stored ceiling: {0}")]
    Store(#[from] StoreError),
    /// The stored value does not belong to this generator. Nothing was changed.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The generator can't be created. Nothing was written.
    #[error(transparent)]
    Build(#[from] BuildError),
    /// The window is shorter than a tick, so that no id would fit below the ceiling, or longer than half of the
    /// allowed lead, so that a restart would reject its own ceiling. Caused by the caller. Nothing was read.
    #[error("the window is {window:?}, but must be at least a tick and at most {most:?}")]
    Window {
        /// [`KeeperOptions::window`].
        window: Duration,
        /// Half of [`KeeperOptions::max_ahead`].
        most: Duration,
    },
    /// The stored ceiling is too far ahead of the clock. Either the clock is wrong now, because it is not set yet, for
    /// example, or it was wrong before. Nothing was changed. You have these choices:
    ///
    /// * Set the clock and start again.
    /// * Allow a greater lead, if the generator's policies accept it.
    /// * Use a node that has made no ids yet.
    /// * If no ids from the future are left anywhere, [`overrule`] the ceiling.
    #[error("the stored ceiling is {ahead:?} ahead of the wall clock, but at most {most:?} is allowed")]
    Future {
        /// How far it is ahead.
        ahead: Duration,
        /// [`KeeperOptions::max_ahead`].
        most: Duration,
    },
    /// The clock is too far past the ceiling, so it may be wrong. Nothing was written. If the clock is right, call
    /// [`Keeper::extend_over_jump`].
    #[error("the wall clock is {by:?} past the ceiling, but at most {most:?} is allowed")]
    Jumped {
        /// How far the clock is past the ceiling.
        by: Duration,
        /// [`KeeperOptions::max_jump`].
        most: Duration,
    },
    /// Another keeper has started on this store. Maybe a second process with the same node was started by mistake.
    /// Nothing was written. This generator's ids end at its ceiling, below the ids of the other.
    #[error("start {turn} has taken over from start {own}")]
    TakenOver {
        /// Which start of a keeper on this store the other one is.
        turn: u64,
        /// Which start this one is.
        own: u64,
    },
    /// The node is no longer held, so its ceiling belongs to somebody else. Nothing was written.
    #[error("the node is no longer held")]
    NotHeld,
    /// This process is a forked child, and node, ceiling and store belong to its parent. Nothing was written.
    #[error("the keeper belongs to the parent process")]
    Forked,
}

/// Owns a generator's store and extends its ceiling.
///
/// The store can be any [`StateStore`] that only this process uses, such as
/// `synod_wal::FileStateStore::open(folder)`. If you write your own, `set` must return only once the new value is
/// durable. If it fails or the process crashes, the store must contain either the old or the new value.
///
/// The keeper stores what the clock shows. If the clock is ever far in the future, the next start fails with
/// [`KeeperError::Future`]. Limit [`KeeperOptions::max_jump`] to reject most such readings.
///
/// ```
/// use synod_idgen::generator::Generator;
/// use synod_idgen::keeper::{Keeper, KeeperOptions};
/// use synod_idgen::layout::Twitter;
/// use synod_idgen::{node::NodeId, wall};
/// use synod_transport::store::MemStateStore;
///
/// let store = MemStateStore::new(); // in production: synod_wal::FileStateStore::open(folder)?
/// let node = NodeId::<Twitter>::new(7)?;
/// let mut keeper = Keeper::start(Generator::builder(node), wall::System, store, KeeperOptions::default())?;
/// let before = keeper.generator().try_next()?;
/// if keeper.is_due() {
///     keeper.extend()?;
/// }
///
/// // After a restart, ids continue above the old ones, even though the clock is a second behind.
/// let behind = wall::from_fn(|| wall::TimeSource::wall(&wall::System) - core::time::Duration::from_secs(1));
/// let keeper = Keeper::start(Generator::builder(node), behind, keeper.into_store(), KeeperOptions::default())?;
/// assert!(keeper.generator().try_next()? > before);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Keeper<L: Layout, W, S, H = Always> {
    generator: Arc<Generator<L, W, H>>,
    node: NodeId<L>,
    store: S,
    options: KeeperOptions,
    reach: Reach<L>,
    /// How many keepers have started on this store so far, including this one.
    turn: u64,
    process: Process,
}

impl<L: Layout, W: TimeSource, S: StateStore, H: Ownership> Keeper<L, W, S, H> {
    /// Creates the generator and extends its ceiling. Its ids are greater than those of all earlier runs on this
    /// store. They also start above the position that the builder [resumes](Builder::resume) from. The builder's
    /// ceiling is ignored.
    ///
    /// # Errors
    /// Any [`KeeperError`] except [`KeeperError::Jumped`] and [`KeeperError::TakenOver`]. If a write fails with
    /// [`KeeperError::Store`], start again.
    pub fn start(
        builder: Builder<L, H>,
        wall: W,
        store: S,
        options: KeeperOptions,
    ) -> Result<Self, KeeperError> {
        let (window, most) = (options.window, options.max_ahead / 2);
        if !Reach::<L>::is_window(window, most) {
            return Err(KeeperError::Window { window, most });
        }
        let node = builder.node();
        let (stored, turn) = match store.get(&options.name)? {
            Some(value) => record::decode(node, &value)?,
            None => (Position::ZERO, 0),
        };
        let ahead = stored.time().saturating_sub(wall.wall());
        if stored > Position::ZERO && ahead > options.max_ahead {
            return Err(KeeperError::Future { ahead, most: options.max_ahead });
        }
        // No id at or above the stored ceiling was ever given, on spare nodes either.
        let generator = builder.resume_all(stored).ceiling(stored).build(wall)?;
        let started = generator.high_water();
        let reach = Reach::new(options.window, started);
        let generator = Arc::new(generator);
        let (turn, process) = (turn.saturating_add(1), Process::current());
        let mut keeper = Self { generator, node, store, options, reach, turn, process };
        keeper.check()?;
        keeper.write()?;
        Ok(keeper)
    }

    /// The generator. Clone the `Arc` for everybody who makes ids.
    pub fn generator(&self) -> &Arc<Generator<L, W, H>> {
        &self.generator
    }

    /// Where the ids of this run start. All ids of earlier runs are below it.
    pub fn started_at(&self) -> Position<L> {
        self.reach.started()
    }

    /// How far the next id is ahead of the clock, or zero. Right after a start, this is how long ids will have times
    /// in the future.
    pub fn ahead(&self) -> Duration {
        self.generator.high_water().time().saturating_sub(self.generator.clock().wall())
    }

    /// Whether the ceiling should be extended now.
    pub fn is_due(&self) -> bool {
        self.due_in().is_zero()
    }

    /// How long to wait before extending the ceiling. Normally that is when half a window is left. While ids are ahead
    /// of the clock and close to the ceiling, it is more often.
    pub fn due_in(&self) -> Duration {
        let generator = &self.generator;
        self.reach.due_in(generator.high_water(), generator.ceiling(), generator.clock().wall())
    }

    /// Stores a new ceiling and then raises the generator's. Does nothing before it is [due](Self::due_in). Blocks
    /// while the store is writing. Meanwhile, threads get ids up to the old ceiling.
    ///
    /// # Errors
    /// [`KeeperError::Store`], [`KeeperError::TakenOver`], [`KeeperError::Jumped`], [`KeeperError::NotHeld`],
    /// [`KeeperError::Forked`], or [`KeeperError::Record`] if somebody else has written there. The generator's ceiling
    /// does not change.
    pub fn extend(&mut self) -> Result<Position<L>, KeeperError> {
        let by = self.generator.clock().wall().saturating_sub(self.generator.ceiling().time());
        let most = self.options.max_jump;
        if by > most {
            return Err(KeeperError::Jumped { by, most });
        }
        self.extend_over_jump()
    }

    /// Like [`extend`](Self::extend), but accepts a clock that has jumped ahead. Make sure first that it is right.
    ///
    /// # Errors
    /// Like [`extend`](Self::extend), without [`KeeperError::Jumped`].
    pub fn extend_over_jump(&mut self) -> Result<Position<L>, KeeperError> {
        self.check()?;
        if self.is_due() {
            let stored = self.store.get(&self.options.name)?.ok_or(RecordError::Damaged)?;
            let (_, turn) = record::decode(self.node, &stored)?;
            if turn != self.turn {
                return Err(KeeperError::TakenOver { turn, own: self.turn });
            }
            self.write()?;
        }
        Ok(self.generator.ceiling())
    }

    fn check(&self) -> Result<(), KeeperError> {
        if self.process.is_another() {
            return Err(KeeperError::Forked);
        }
        if !self.generator.ownership().is_held() {
            return Err(KeeperError::NotHeld);
        }
        Ok(())
    }

    /// Stores the new ceiling first, then lets the generator use it.
    fn write(&mut self) -> Result<(), KeeperError> {
        let new = self.reach.target(self.generator.high_water(), self.generator.clock().wall());
        let new = new.max(self.generator.ceiling());
        self.store.set(&self.options.name, &record::encode(self.node, new, self.turn))?;
        self.generator.raise_ceiling(new);
        Ok(())
    }

    /// Returns the store. The generator's ids end at its ceiling.
    pub fn into_store(self) -> S {
        self.store
    }
}

impl<L: Layout, W, S, H> fmt::Debug for Keeper<L, W, S, H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keeper")
            .field("generator", &self.generator)
            .field("options", &self.options)
            .field("turn", &self.turn)
            .finish_non_exhaustive()
    }
}

/// Returns what is stored under a name. Look at it before you [`overrule`] it.
///
/// # Errors
/// [`KeeperError::Store`], or [`RecordError::Damaged`].
pub fn inspect<S: StateStore>(store: &S, name: &str) -> Result<Option<Kept>, KeeperError> {
    Ok(store.get(name)?.map(|value| Kept::read(&value)).transpose()?)
}

/// Replaces the stored ceiling. You need this if the value is damaged, or to recover from [`KeeperError::Future`] when
/// the clock was wrong once.
///
/// Ids at or above `ceiling` that were given before may then be given again. Only do this if none of them are left
/// anywhere.
///
/// # Errors
/// [`KeeperError::Store`].
pub fn overrule<S: StateStore, L: Layout>(
    store: &mut S,
    name: &str,
    node: NodeId<L>,
    ceiling: Position<L>,
) -> Result<(), KeeperError> {
    // If a keeper is still running, it must notice this.
    let kept = store.get(name)?.and_then(|value| Kept::read(&value).ok());
    let turn = kept.map_or(0, |kept| kept.turn).saturating_add(1);
    Ok(store.set(name, &record::encode(node, ceiling, turn))?)
}
