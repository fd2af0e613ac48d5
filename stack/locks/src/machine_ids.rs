//! Node numbers for id generators.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use synod_idgen::layout::{Layout, Position};
use synod_idgen::machine::{Grant, NodeGrants};
use synod_idgen::node::NodeId;
use synod_idgen::wall::{System, TimeSource as _};
use synod_lease::table::Refused;
use tokio::runtime::Handle;

use crate::error::LockError;
use crate::lease::End;
use crate::lock::Lock;
use crate::locks::Locks;

/// The most that the stored ceiling of [`Snowflakes`](crate::Snowflakes) is ahead of the clock. Ids can be made for this long without the cluster.
pub(crate) const MAX_WINDOW: Duration = Duration::from_secs(10);
/// How far the clocks of two holders may differ if the ceiling of the first one is lost.
const MAX_SKEW: Duration = Duration::from_secs(5);
/// How long a cluster's generators may still make ids after the cluster is lost.
const LOST_CEILINGS: Duration = MAX_WINDOW.saturating_add(MAX_SKEW);

/// Gives each process a node number of its own, so that their Snowflake ids differ. In async code, use [`Locks::snowflakes`]. Otherwise a
/// [`Granted`](synod_idgen::machine::Granted) uses it:
///
/// ```no_run
/// # fn example(locks: synod_locks::Locks) -> Result<(), Box<dyn std::error::Error>> {
/// use synod_idgen::layout::Twitter;
/// use synod_idgen::machine::{GrantOptions, Granted};
/// use synod_idgen::wall;
/// use synod_locks::MachineIds;
///
/// let runtime = tokio::runtime::Runtime::new()?;
/// let nodes = MachineIds::new(locks, "orders", runtime.handle().clone());
/// let mut granted = Granted::<Twitter, _, _, _>::start(nodes, wall::System, wall::System, GrantOptions::default())?;
/// let id = granted.generator().try_next()?;
/// // Call `granted.renew()` whenever `granted.due_in()` has passed.
/// // If `granted.left()` has reached zero, the number is lost: start a new `Granted`.
/// # Ok(()) }
/// ```
///
/// The lock service remembers up to which time each number was used. So ids stay unique even if a clock is wrong. After a
/// restore, that needs clocks within five seconds of each other. With a window of more than ten seconds, no number
/// is granted until locks resume (`synod::Admin::resume_locks`).
///
/// Only [`release`](NodeGrants::release) frees a number at once. If this value is dropped, the number is free when its TTL is over,
/// because other threads may still use the generator until then.
///
/// Unlike other stored data, the persisted upper bound has no format version, because release 2 would read a
/// longer value as zero.
#[derive(Debug)]
pub struct MachineIds {
    locks: Locks,
    name: String,
    runtime: Handle,
    lock: Option<Lock>,
}

impl MachineIds {
    /// Uses locks that begin with this name. Generators with the same name never get the same number. The functions of [`NodeGrants`]
    /// block, so don't call them in async functions.
    pub fn new(locks: impl Into<Locks>, name: impl Into<String>, runtime: Handle) -> Self {
        Self { locks: locks.into(), name: name.into(), runtime, lock: None }
    }

    fn wait<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, LockError>> + Send + 'static,
    ) -> Result<T, LockError> {
        let (done, result) = mpsc::channel();
        // The send fails if the caller has timed out.
        self.runtime.spawn(async move { drop(done.send(work.await)) });
        let late = |error| LockError::Unavailable(format!("{error}"));
        result.recv_timeout(Duration::from_secs(30)).map_err(late)?
    }
}

impl<L: Layout> NodeGrants<L> for MachineIds {
    type Error = LockError;

    fn acquire(&mut self, wanted: Position<L>) -> Result<Grant<L>, LockError> {
        let (locks, name) = (self.locks.clone(), self.name.clone());
        let (lock, grant) = self.wait(async move { claim_number(&locks, &name, wanted).await })?;
        self.lock = Some(lock);
        Ok(grant)
    }

    fn renew(&mut self, grant: &Grant<L>, wanted: Position<L>) -> Result<Grant<L>, LockError> {
        let lock = self.lock.take_if(|lock| lock.token() == grant.turn).ok_or(LockError::Lost)?;
        let mut next = *grant;
        let (lock, renewed) = self.wait(async move {
            let renewed = async {
                lock.renew().await?;
                if wanted > next.ceiling {
                    lock.save_unchecked(&wanted.as_u64().to_le_bytes()).await?;
                    next.ceiling = wanted;
                }
                next.term = lock.left();
                Ok(next)
            };
            let renewed = renewed.await;
            Ok((lock, renewed))
        })?;
        self.lock = Some(lock);
        renewed
    }

    fn release(&mut self, grant: &Grant<L>) -> Result<(), LockError> {
        let lock = self.lock.take_if(|lock| lock.token() == grant.turn).ok_or(LockError::Lost)?;
        self.wait(async move {
            lock.release().await;
            Ok(())
        })
    }
}

/// Locks a free node number. It stays locked for its TTL after the lock is dropped, because the generator may outlive that.
pub(crate) async fn claim_number<L: Layout>(
    locks: &Locks,
    name: &str,
    wanted: Position<L>,
) -> Result<(Lock, Grant<L>), LockError> {
    // Disable the overrun alarm. The ceiling keeps ids unique after the lease has ended, so holding the lock beyond its lease is harmless.
    let mut locks = locks.clone().on_overrun(|_| {}).with_minimum_hold(Duration::ZERO);
    // Only a window up to `MAX_WINDOW` is exempt from a suspension. With a longer one, only the lease separates the ids from those of a lost cluster.
    locks.is_exempt = wanted <= Position::at(System.wall() + MAX_WINDOW);
    // That lease must then be waited for, whatever the database's clock says.
    locks.grants = locks.grants.trusting(false).filter(|_| !locks.is_exempt).unwrap_or(locks.grants);
    // Processes that start together begin at different numbers.
    let (asked, count) = (Instant::now(), 1 << L::NODE_BITS);
    let first = locks.environment.random()? % count;
    for node in (first..count).chain(0..first) {
        let Ok(id) = NodeId::<L>::new(node) else { continue };
        match locks.try_lock(&format!("{name}/{node}")).await {
            Ok(lock) => {
                let (mut lock, grant) = start(&locks, lock, id, wanted, asked).await?;
                lock.on_drop = End::Expire;
                return Ok((lock, grant));
            }
            Err(LockError::Refused(Refused::Held { .. })) => {}
            Err(error) => return Err(error),
        }
    }
    Err(LockError::Unavailable(format!("all {count} numbers are in use")))
}

/// Stores a new ceiling for the number, and returns a grant whose ids are above all that earlier holders could make.
///
/// The caller computed `wanted` at `asked`, and counts the TTL from then. Getting the lock may have taken long, so both are extended by the wait.
async fn start<L: Layout>(
    locks: &Locks,
    lock: Lock,
    node: NodeId<L>,
    wanted: Position<L>,
    asked: Instant,
) -> Result<(Lock, Grant<L>), LockError> {
    // Format version 2 has exactly eight bytes. A later one must have another length.
    let decode = |bytes: Vec<u8>| Position::from_u64(u64::from_le_bytes(bytes.try_into().ok()?));
    let Some(floor) = lock.saved().await?.map_or(Some(Position::ZERO), decode) else {
        let what = format!("the ceiling of {:?} for the layout {}", lock.name, L::NAME);
        lock.release().await;
        return Err(LockError::Unreadable(what));
    };
    let lost_at = locks.grants.complete_since(&lock.name, lock.token()).await?;
    let floor = floor.max(outwait_lost_cluster(locks, lost_at).await);
    let ceiling = wanted.plus_time(asked.elapsed()).max(floor.plus(1 << L::SEQUENCE_BITS));
    lock.save_unchecked(&ceiling.as_u64().to_le_bytes()).await?;
    // Read the elapsed time first, so that a pause between the two readings shortens the TTL instead of lengthening it.
    let term = asked.elapsed() + lock.left();
    let grant = Grant { node, turn: lock.token(), floor, ceiling, term };
    Ok((lock, grant))
}

/// Returns a floor above the ceilings of a lost cluster, after waiting for the clock to reach that floor. A restored or recovered cluster
/// doesn't know those ceilings, and neither does a database in a new epoch.
async fn outwait_lost_cluster<L: Layout>(locks: &Locks, lost_at: Duration) -> Position<L> {
    let mut end = lost_at.saturating_add(LOST_CEILINGS);
    if !locks.is_exempt {
        // A longer window ends with the lost lease, which is over by now.
        end = end.max(System.wall().min(lost_at.saturating_add(locks.wanted.ttl)) + MAX_SKEW);
    }
    // If the clock is further behind, the generator treats that as a step back.
    let wait = end.saturating_sub(System.wall()).min(LOST_CEILINGS);
    if !wait.is_zero() {
        tracing::info!(
            "ids wait for {wait:.1?}, so that they don't repeat those from before a possible loss of data"
        );
        tokio::time::sleep(wait).await;
    }
    Position::at(end)
}
