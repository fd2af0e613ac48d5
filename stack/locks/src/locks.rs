//! Locks that are safe even if their holder stalls.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, try_unfold};
use futures_util::{Stream, StreamExt as _};
use synod_lease::holder::Reading;
use synod_lease::table::{Acquire, MIN_TTL, Mode, Refused};
use tokio::time::timeout;

use crate::environment::Environment;
use crate::error::LockError;
use crate::grants::{Grants, POLL, retry};
use crate::holders::{EXEMPT, LockHolder, MINIMUM_HOLD};
use crate::lease::Clock;
use crate::list::LockPage;
use crate::lock::{Held, Lock};
use crate::releases::{Releases, report_release};
use crate::retry::DEFAULT_TIMEOUT;
use crate::watchdog::{Alarm, Watchdog};

/// Grants locks, in a cluster, in a database or in this process alone. Use it inside a tokio runtime.
///
/// Clones share their connection, but each has its own settings:
///
/// ```no_run
/// # async fn example(locks: synod_locks::Locks) -> Result<(), synod_locks::LockError> {
/// use std::time::Duration;
///
/// let locks = locks.named("worker 7").with_ttl(Duration::from_secs(10));
/// let lock = locks.shared().lock("catalogue").await?;
/// # Ok(()) }
/// ```
#[doc = include_str!("recipes.md")]
#[derive(Clone)]
pub struct Locks {
    pub(crate) grants: Arc<dyn Grants>,
    pub(crate) watchdog: Arc<Watchdog>,
    pub(crate) alarm: Alarm,
    pub(crate) clock: Clock,
    pub(crate) environment: Environment,
    /// The template for lock requests. Its lock name is empty.
    pub(crate) wanted: Acquire,
    /// Whether two holders would do no harm, so that the suspension of a restored cluster doesn't apply.
    pub(crate) is_exempt: bool,
    pub(crate) minimum_hold: Duration,
    pub(crate) releases: Releases,
}

/// A client of any grantor.
pub fn granted_by(grants: Arc<dyn Grants>, environment: Environment, releases: Releases) -> Locks {
    let clocks = environment.clone();
    let wanted = Acquire::new("", format!("process {}", std::process::id()), Duration::from_secs(15));
    let alarm = |name: &str| tracing::error!("the lease on {name:?} has ended, but its holder goes on");
    Locks {
        grants,
        watchdog: Arc::default(),
        alarm: Arc::new(alarm),
        clock: Arc::new(move || clocks.read_clocks()),
        environment,
        wanted: Acquire { wait: true, ..wanted },
        is_exempt: false,
        minimum_hold: Duration::ZERO,
        releases,
    }
}

impl Locks {
    /// Changes the name under which others see who has a lock. Default: the process id.
    #[must_use]
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.wanted.owner = name.into();
        self
    }

    /// Sets the TTL, which is how long a crashed holder keeps a lock. Default: 15 seconds. See [Choose a TTL](#choose-a-ttl).
    /// It must be at least 3 seconds in a cluster, and at most the store's `max_ttl` in a database.
    ///
    /// A Synod cluster rejects TTLs below three election timeouts, because no lease could be renewed during
    /// an election. If a crashed holder was also that cluster's leader, the next leader restarts the TTL. The
    /// lock is then free up to one TTL later, plus a second or two for the election.
    ///
    /// A holder renews after a third of the TTL, ±10 %, which leaves time for retries. Its requests time out
    /// after 10 s. If it can't renew, it treats its lease as lost early, so that it has time to stop its
    /// work: by 5 % of the TTL, and at most 100 ms.
    ///
    /// A cluster's leader replicates the remaining time of long leases every 5 min, so a new leader extends a
    /// lease by at most that much.
    #[must_use]
    pub fn with_ttl(mut self, ttl: Duration) -> Self {
        self.wanted.ttl = ttl;
        self
    }

    /// Asks for locks that others can have at the same time, if they ask for a shared lock too.
    #[must_use]
    pub fn shared(mut self) -> Self {
        self.wanted.mode = Mode::Shared;
        self
    }

    /// Grants a lock only some time after its last holder has disappeared, so that the holder's last requests can arrive first. You need this only if
    /// the resource can't check [tokens](Held::token).
    #[must_use]
    pub fn with_lock_delay(mut self, delay: Duration) -> Self {
        self.wanted.lock_delay = delay;
        self
    }

    /// Grants each lock at most once in this time, even if its holder has released it or has crashed. So a scheduled job that starts on several
    /// hosts runs once. [`run`](Self::run) and [`lock`](Self::lock) then don't queue: like [`try_lock`](Self::try_lock), they fail with [`Refused::Held`].
    ///
    /// ```no_run
    /// # async fn example(locks: synod_locks::Locks) -> Result<(), synod_locks::LockError> {
    /// use std::time::Duration;
    /// use synod_locks::{LockError, Refused};
    ///
    /// match locks.with_minimum_hold(Duration::from_secs(300)).run("hourly report", async |_| println!("report")).await {
    ///     Err(LockError::Refused(Refused::Held { by, .. })) => println!("{by} has run it"),
    ///     done => done?,
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// Choose more than the hosts' start times differ by, and less than the job's period. The hold is the lock `NAME/minimum-hold`, so it binds only
    /// requests with this option. In a database, the server's clock ends it, and a failover can lose it. To end it early, [`revoke`](Self::revoke) that
    /// lock's holder.
    #[must_use]
    pub fn with_minimum_hold(mut self, hold: Duration) -> Self {
        self.minimum_hold = hold;
        self
    }

    /// Calls a function if a holder is still working one second after its lease has ended, because it blocks the runtime. The function runs on
    /// a thread of its own. By default, it logs an error. To be sure that the work stops, abort the process:
    ///
    /// ```no_run
    /// # fn example(locks: synod_locks::Locks) {
    /// let locks = locks.on_overrun(|_lock| std::process::abort());
    /// # }
    /// ```
    #[must_use]
    pub fn on_overrun(mut self, alarm: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.alarm = Arc::new(alarm);
        self
    }

    /// Measures leases with another clock, for tests.
    ///
    /// On Linux, macOS and Windows, the default clock keeps running while the host is asleep. On other
    /// systems it may stand still, so supply one that doesn't.
    #[must_use]
    pub fn with_clock(mut self, clock: impl Fn() -> Reading + Send + Sync + 'static) -> Self {
        self.clock = Arc::new(clock);
        self
    }

    /// Waits for a lock, does some work, and releases the lock. If the lease is lost meanwhile, the work is cancelled at its next
    /// `.await`. Work that ends only after its lease, because it blocks, gives [`LockError::Lost`] too. The lock is never released before
    /// the work has ended. Tasks that the work has spawned go on: give them a clone of [`Held`], which reports the lock as lost once it's released.
    ///
    /// ```no_run
    /// # async fn next() -> Option<u64> { None }
    /// # async fn store(token: u64, job: u64) {}
    /// # async fn example(locks: synod_locks::Locks) -> Result<(), Box<dyn std::error::Error>> {
    /// locks.run("jobs", |held| async move {
    ///     while let Some(job) = next().await {
    ///         store(held.token(), job).await; // rejects tokens that are older than others it has seen
    ///     }
    /// }).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`LockError`]. If the lease is lost because the database refuses this client, the error is [`LockError::Unusable`], with the cause.
    pub async fn run<W: Future>(
        &self,
        name: &str,
        work: impl FnOnce(Held) -> W,
    ) -> Result<W::Output, LockError> {
        let lock = self.lock(name).await?;
        // Leaving the `select!` drops the work's future, so the work has ended before the lock is released.
        let done = tokio::select! {
            biased;
            () = lock.held.lost() => Err(lock.held.loss()),
            // Work that blocks the runtime blocks the heartbeat and the branch above too.
            done = work(lock.held.clone()) => if lock.left().is_zero() { Err(lock.held.loss()) } else { Ok(done) },
        };
        if done.is_ok() {
            lock.release().await;
        }
        done
    }

    /// Like [`run`](Self::run), for work that needs several locks. It gets a [`Held`] for each name, in the order of `names`, and is cancelled
    /// if any lease is lost. A name may occur twice.
    ///
    /// The locks are taken in the order of their names, so two such calls never wait for each other for ever, as nested calls of `run` can.
    ///
    /// ```no_run
    /// # async fn transfer(from: u64, to: u64) {}
    /// # async fn example(locks: synod_locks::Locks) -> Result<(), synod_locks::LockError> {
    /// locks.run_all(&["account/7", "account/3"], async |held| transfer(held[0].token(), held[1].token()).await).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The same. The locks that were taken before an error are released.
    pub async fn run_all<W: Future>(
        &self,
        names: &[impl AsRef<str>],
        work: impl FnOnce(Vec<Held>) -> W,
    ) -> Result<W::Output, LockError> {
        let locks = self.lock_all(names.iter().map(AsRef::as_ref).collect()).await?;
        let held = names.iter().filter_map(|name| Some(locks.get(name.as_ref())?.held.clone())).collect();
        let mut losses = FuturesUnordered::from_iter(locks.values().map(async |lock| {
            lock.lost().await;
            lock.loss()
        }));
        let done = tokio::select! {
            biased;
            Some(loss) = losses.next() => Err(loss),
            done = work(held) => locks.values().find(|lock| lock.left().is_zero()).map_or(Ok(done), |lock| Err(lock.loss())),
        };
        drop(losses);
        if done.is_ok() {
            join_all(locks.into_values().map(Lock::release)).await;
        }
        done
    }

    /// Takes the locks in order. Begins again if one is lost during the wait for a later one, because no work has begun.
    async fn lock_all<'a>(&self, names: BTreeSet<&'a str>) -> Result<BTreeMap<&'a str, Lock>, LockError> {
        loop {
            let mut locks = BTreeMap::new();
            for name in &names {
                let wanted = self.wanted(name)?;
                let wait = wanted.wait && self.minimum_hold.is_zero();
                locks.insert(*name, self.request(Acquire { wait, ..wanted }).await?);
            }
            if locks.values().any(|lock| lock.left().is_zero()) {
                continue;
            }
            let Err(error) = self.begin_holds(&names).await else { return Ok(locks) };
            join_all(locks.into_values().map(Lock::release)).await;
            return Err(error);
        }
    }

    /// Waits for a lock. Locks are granted in the order in which they were asked for. If you stop waiting, you leave the queue.
    /// Locks aren't reentrant: a holder that asks again waits for itself.
    ///
    /// In a database, a waiter polls every 5 ms while the queue moves, and otherwise slows down to every 850
    /// ms with the default TTL. A waiter that has exited is skipped two seconds after its turn has come.
    ///
    /// # Errors
    /// See [`LockError`].
    pub async fn lock(&self, name: &str) -> Result<Lock, LockError> {
        if !self.minimum_hold.is_zero() {
            return self.request_once(name).await;
        }
        self.request(self.wanted(name)?).await
    }

    /// Takes a lock if it's free. Without a cluster, this can wait for one TTL, to make sure that the lease of a crashed holder is over;
    /// `trust_server_clock` avoids that.
    ///
    /// The waits of successive processes count towards the same TTL. After a holder's crash, a job that waits
    /// only 5 seconds per run gets the lock within about five runs, with the default TTL.
    ///
    /// In a database, a wrong clock can make this wait or refuse needlessly. It can also cost waiters their
    /// place, and make [`holders`](Self::holders) out of date.
    ///
    /// # Errors
    /// [`Refused::Held`] if somebody has it. For other errors, see [`LockError`].
    pub async fn try_lock(&self, name: &str) -> Result<Lock, LockError> {
        if !self.minimum_hold.is_zero() {
            return self.request_once(name).await;
        }
        self.request(Acquire { wait: false, ..self.wanted(name)? }).await
    }

    /// Waits for a lock, and asks everybody who has it to [release](Held::at_risk) it.
    ///
    /// This keeps caches up to date. Once the writer has the lock, nobody can use an old copy, even if some
    /// readers have crashed or can't be reached:
    ///
    /// ```no_run
    /// # async fn load() -> String { String::new() }
    /// # async fn store(_: &str) {}
    /// # async fn example(locks: synod_locks::Locks) -> Result<(), Box<dyn std::error::Error>> {
    /// // a reader
    /// let lock = locks.clone().shared().lock("page/7").await?;
    /// let copy = load().await;
    /// lock.check(std::time::Duration::ZERO)?; // before each use of the copy
    /// lock.at_risk().await; // somebody wants to change the page
    /// drop((copy, lock));
    ///
    /// // a writer
    /// let lock = locks.recall("page/7").await?;
    /// store("new text").await;
    /// lock.release().await;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`LockError`].
    pub async fn recall(&self, name: &str) -> Result<Lock, LockError> {
        let wanted = self.wanted(name)?;
        let own = wanted.owner.clone();
        let mut lock = pin!(self.request(wanted));
        loop {
            if let Ok(lock) = timeout(POLL, &mut lock).await {
                return lock;
            }
            // Revoke on every round: somebody else may have got the lock before our request reached the queue.
            for holder in self.holders(name).await?.iter().filter(|holder| holder.owner != own) {
                match self.revoke(holder).await {
                    Ok(()) | Err(LockError::Refused(Refused::Ended)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
    }

    /// Waits until the locks that were dropped are released, and the requests that were cancelled have left their queues. Call it before the
    /// program exits, for example after a `select!` has ended [`run`](Self::run) on a signal. Otherwise the next holder waits for a TTL.
    ///
    /// It covers all clones, leaves locks in use alone, and gives up with a warning after ten seconds.
    ///
    /// ```no_run
    /// use synod_locks::{LockError, Locks};
    ///
    /// async fn lead(
    ///     locks: Locks,
    ///     work: impl Future<Output = ()>,
    ///     sigterm: impl Future,
    /// ) -> Result<(), LockError> {
    ///     let result = tokio::select! {
    ///         result = locks.run("leader", |_held| work) => result,
    ///         _ = sigterm => Ok(()),
    ///     };
    ///     locks.flush().await;
    ///     result
    /// }
    /// ```
    pub async fn flush(&self) {
        if timeout(DEFAULT_TIMEOUT, self.releases.flush()).await.is_err() {
            tracing::warn!(
                "not all locks were released within {DEFAULT_TIMEOUT:?}, so others may wait for their TTL"
            );
        }
    }

    /// The current holders of a lock. A holder that has crashed is listed until its lease is over, in a database by the server's clock.
    ///
    /// # Errors
    /// If nobody answers.
    pub async fn holders(&self, name: &str) -> Result<Vec<LockHolder>, LockError> {
        self.grants.find(name).await
    }

    /// A page of all held locks, ordered by name. Begin with `None`, and continue with [`LockPage::next`]. Each page is a linearizable read
    /// of its own.
    ///
    /// A page ends with the lock that brings it to `limit` holders, which counts as 1 to 1000. The holders of a shared lock are never split.
    ///
    /// In a database, a page reads all 256 values, and is no snapshot.
    ///
    /// # Errors
    /// If nobody answers.
    pub async fn list(&self, after: Option<&str>, limit: usize) -> Result<LockPage, LockError> {
        self.grants.list(after.map(str::to_owned), limit).await
    }

    /// Follows who has a lock, or who leads an election: first the current holders, then each change. A holder that comes and goes between two
    /// looks is left out. The stream ends after an error, when nobody has answered for ten seconds.
    ///
    /// ```no_run
    /// # async fn example(locks: synod_locks::Locks) -> Result<(), synod_locks::LockError> {
    /// use futures_util::TryStreamExt;
    ///
    /// let mut leaders = locks.watch_holders("leader");
    /// while let Some(holders) = leaders.try_next().await? {
    ///     println!("{:?} leads", holders.first().map(|holder| &holder.name));
    /// }
    /// # Ok(()) }
    /// ```
    pub fn watch_holders(
        &self,
        name: &str,
    ) -> impl Stream<Item = Result<Vec<LockHolder>, LockError>> + Send + Unpin + use<> {
        let start = (self.clone(), name.to_owned(), None::<Vec<LockHolder>>);
        Box::pin(try_unfold(start, |(locks, name, known)| async move {
            loop {
                if let Some(known) = &known {
                    locks.grants.await_holders(&name, known).await;
                }
                let holders = locks.holders(&name).await?;
                if known.as_ref() != Some(&holders) {
                    return Ok(Some((holders.clone(), (locks, name, Some(holders)))));
                }
            }
        }))
    }

    /// Asks a holder to release a lock. The holder learns of this through [`Held::at_risk`], and loses the lock at the end of its TTL.
    ///
    /// The holder of `NAME/minimum-hold` is a [minimum hold](Self::with_minimum_hold), which ends at once. Revoking the holder of `NAME` leaves it.
    ///
    /// # Errors
    /// [`Refused::Ended`] if it doesn't have the lock any more. For other errors, see [`LockError`].
    pub async fn revoke(&self, holder: &LockHolder) -> Result<(), LockError> {
        retry(|| self.grants.revoke(holder)).await
    }

    /// A request with an owner that nobody else uses.
    fn wanted(&self, name: &str) -> Result<Acquire, LockError> {
        Ok(Acquire { name: name.to_owned(), owner: self.owner(self.is_exempt)?, ..self.wanted.clone() })
    }

    fn owner(&self, is_exempt: bool) -> Result<String, LockError> {
        let (name, number) = (&self.wanted.owner, self.environment.random()?);
        Ok(if is_exempt { format!("{name}#{EXEMPT}{:x}", number >> 4) } else { format!("{name}#{number:x}") })
    }

    /// Takes the lock if it is free, and begins its minimum hold. The lock is released again if that fails.
    async fn request_once(&self, name: &str) -> Result<Lock, LockError> {
        let lock = self.request(Acquire { wait: false, ..self.wanted(name)? }).await?;
        let Err(error) = self.begin_holds(&[name].into()).await else { return Ok(lock) };
        lock.release().await;
        Err(error)
    }

    /// With a minimum hold, takes a second lock beside each of these, which is left to expire. Takes all of them, or none.
    async fn begin_holds(&self, names: &BTreeSet<&str>) -> Result<(), LockError> {
        if self.minimum_hold.is_zero() {
            return Ok(());
        }
        let (owner, mut holds) = (self.owner(true)?, Vec::new());
        for name in names {
            let hold = Acquire::new(format!("{name}{MINIMUM_HOLD}"), &owner, self.minimum_hold.max(MIN_TTL));
            let taken = retry(|| self.grants.hold(&hold)).await;
            // After another error, only the answer may be lost. The hold would then keep every host from running the job.
            if !matches!(taken, Err(LockError::Refused(_))) {
                holds.push(hold);
            }
            if let Err(error) = taken {
                for hold in &holds {
                    report_release(&hold.name, retry(|| self.grants.withdraw_failed(hold)).await);
                }
                return Err(error);
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Locks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Locks")
            .field("wanted", &self.wanted)
            .field("minimum_hold", &self.minimum_hold)
            .finish_non_exhaustive()
    }
}
