//! Snowflake ids whose node number is a lock.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use synod_idgen::Generator;
use synod_idgen::generator::GeneratorError;
use synod_idgen::layout::{Id, Layout, Position, Twitter};
use synod_idgen::machine::Grant;
use synod_idgen::wall::{System, TimeSource as _};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::error::LockError;
use crate::lock::Lock;
use crate::locks::Locks;
use crate::machine_ids::{MAX_WINDOW, claim_number};
use crate::retry::{DEFAULT_TIMEOUT, Retry};

/// How often the stored ceiling is raised within its window.
const RAISES: u32 = 8;

/// Makes Snowflake ids that are unique among all generators with the same name. Clones share a node number.
///
/// A background task renews the lease of that number, and stores a ceiling up to ten seconds ahead of the clock. Ids below it need no
/// leader, so an election goes unnoticed. The next holder of the number begins above the ceiling, so ids stay unique even if this process is
/// paused or its clock is wrong. If the lease is lost, the task gets another number. After the last clone is dropped, the lease expires.
///
/// ```no_run
/// # async fn example(locks: synod_locks::Locks) -> Result<(), synod_locks::LockError> {
/// let ids = locks.snowflakes("jobs").await?;
/// println!("{}", ids.next().await?);
/// # Ok(()) }
/// ```
///
/// In a database, ids stay unique unless somebody deletes, restores or copies the locks on one server, or two
/// primaries accept writes. Where writes are lost, that needs the clocks of the server and of the clients
/// within five seconds of each other. After any restart of the server, new generators wait 15 seconds. A
/// restart of a server whose clock is ahead can stop ids, with an error, until that time has come.
#[derive(Clone)]
pub struct Snowflakes<L: Layout = Twitter> {
    current: watch::Receiver<Current<L>>,
    _task: Arc<AbortOnDropHandle<()>>,
}

struct Current<L: Layout> {
    generator: Generator<L>,
    /// Why the last attempt to raise the ceiling, or to get a new number, has failed.
    failure: Option<LockError>,
}

/// [`Locks`], or anything that dereferences to them, such as `synod::Locks`. Deref coercion alone fails for `&connect().await`.
pub trait AsLocks {
    /// The locks.
    fn as_locks(&self) -> &Locks;
}

impl AsLocks for Locks {
    fn as_locks(&self) -> &Locks {
        self
    }
}

impl<D: Deref<Target: AsLocks>> AsLocks for D {
    fn as_locks(&self) -> &Locks {
        self.deref().as_locks()
    }
}

impl Locks {
    /// Leases a node number for Snowflake ids. It is one of the locks `name/0` to `name/1023`.
    ///
    /// # Errors
    /// See [`LockError`].
    pub async fn snowflakes(&self, name: &str) -> Result<Snowflakes, LockError> {
        Snowflakes::start(self, name).await
    }
}

impl<L: Layout> Snowflakes<L> {
    /// Like [`Locks::snowflakes`], with any layout.
    ///
    /// # Errors
    /// See [`LockError`].
    pub async fn start(locks: &impl AsLocks, name: &str) -> Result<Self, LockError> {
        let locks = locks.as_locks();
        // Keep the window below the TTL. Then a crashed holder's ceiling has passed when its lease ends, and the next holder needn't wait.
        let lease = NumberLease {
            window: MAX_WINDOW.min(locks.wanted.ttl * 2 / 3),
            locks: locks.clone(),
            name: name.to_owned(),
        };
        let (lock, generator) = lease.claim().await?;
        let (sender, current) = watch::channel(Current { generator, failure: None });
        Ok(Self { current, _task: Arc::new(AbortOnDropHandle::new(tokio::spawn(lease.keep(lock, sender)))) })
    }

    /// The next id. It waits only if all ids of this tick are taken, or if the ceiling is reached.
    ///
    /// # Errors
    /// If the cluster has been unavailable for ten seconds beyond the ceiling, or the clock is wrong.
    pub async fn next(&self) -> Result<Id<L>, LockError> {
        let mut retry = None;
        loop {
            let next = self.current.borrow().generator.try_next();
            match next {
                Ok(id) => return Ok(id),
                Err(GeneratorError::NotYet { wait }) if wait < DEFAULT_TIMEOUT => sleep(wait).await,
                Err(GeneratorError::Ceiling)
                    if retry.get_or_insert_with(|| Retry::within(DEFAULT_TIMEOUT)).pause().await => {}
                Err(error) => {
                    let failure =
                        self.current.borrow().failure.clone().filter(|_| error == GeneratorError::Ceiling);
                    return Err(failure.unwrap_or_else(|| LockError::Ids(error.to_string())));
                }
            }
        }
    }
}

impl<L: Layout> fmt::Debug for Snowflakes<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snowflakes").field("node", &self.current.borrow().generator.node()).finish()
    }
}

struct NumberLease {
    locks: Locks,
    name: String,
    window: Duration,
}

impl NumberLease {
    async fn claim<L: Layout>(&self) -> Result<(Lock, Generator<L>), LockError> {
        let (lock, Grant { node, floor, ceiling, .. }) =
            claim_number(&self.locks, &self.name, self.ceiling()).await?;
        let generator = Generator::builder(node).resume(floor).ceiling(ceiling).build(System);
        Ok((lock, generator.map_err(|error| LockError::Ids(error.to_string()))?))
    }

    fn ceiling<L: Layout>(&self) -> Position<L> {
        Position::at(System.wall() + self.window)
    }

    async fn keep<L: Layout>(self, mut lock: Lock, current: watch::Sender<Current<L>>) {
        loop {
            sleep(self.window / RAISES).await;
            let kept = if lock.left().is_zero() {
                self.claim().await.map(|(new, generator)| {
                    lock = new;
                    current.send_replace(Current { generator, failure: None });
                })
            } else {
                // If the clock has stepped back, the stored ceiling must not follow it.
                let ceiling = self.ceiling().max(current.borrow().generator.ceiling());
                lock.save_unchecked(&ceiling.as_u64().to_le_bytes())
                    .await
                    .map(|()| current.borrow().generator.raise_ceiling(ceiling))
            };
            current.send_modify(|current| current.failure = kept.err());
        }
    }
}
