//! Locks that are safe even if their holder stalls.

use std::fmt;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures_util::Stream;
use futures_util::stream::try_unfold;
use metrics::{counter, histogram};
use synod_lease::holder::{Reading, State};
use synod_lease::table::{Acquire, Claim, Id, Mode, Operation, Refused};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::environment::Environment;
use crate::error::LockError;
use crate::grants::{Grants, POLL, retry};
use crate::holders::{self, LockHolder};
use crate::lease::{Clock, End, Lease};
use crate::list::LockPage;
use crate::lock::{Held, Lock};
use crate::retry::{DEFAULT_TIMEOUT, Retry};
use crate::watchdog::{Alarm, Watchdog};

/// How often a grant that arrives late is renewed before the caller gets it. If answers are always late, no renewal helps.
const MAX_LATE_GRANTS: u32 = 3;

/// Grants locks, in a cluster, in a database or in this process alone. Use it inside a tokio runtime.
///
/// Clones share their connection, but each has its own settings:
///
/// ```no_run
/// # async fn example(locks: synod_locks::Locks) -> Result<(), synod_locks::LockError> {
/// use std::time::Duration;
///
/// let locks = locks.named("worker 7").with_ttl(Duration::from_secs(30));
/// let lock = locks.shared().lock("catalogue").await?;
/// # Ok(()) }
/// ```
#[doc = include_str!("recipes.md")]
#[derive(Clone)]
pub struct Locks {
    pub(crate) grants: Arc<dyn Grants>,
    watchdog: Arc<Watchdog>,
    alarm: Alarm,
    clock: Clock,
    pub(crate) environment: Environment,
    /// The template for lock requests. Its lock name is empty.
    pub(crate) wanted: Acquire,
    /// Whether two holders would do no harm, so that the suspension of a restored cluster doesn't apply.
    pub(crate) is_exempt: bool,
}

/// A client of any grantor.
pub fn granted_by(grants: Arc<dyn Grants>, environment: Environment) -> Locks {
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
    }
}

impl Locks {
    /// Changes the name under which others see who has a lock. Default: the process id.
    #[must_use]
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.wanted.owner = name.into();
        self
    }

    /// Sets the TTL, which is how long a crashed holder keeps a lock. Default: 15 seconds, and at least 3 in a cluster. See [Choose a TTL](#choose-a-ttl).
    #[must_use]
    pub fn with_ttl(mut self, ttl: Duration) -> Self {
        self.wanted.term = ttl;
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
        self.wanted.rest = delay;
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
    /// See [`LockError`].
    pub async fn run<W: Future>(
        &self,
        name: &str,
        work: impl FnOnce(Held) -> W,
    ) -> Result<W::Output, LockError> {
        let lock = self.lock(name).await?;
        // Leaving the `select!` drops the work's future, so the work has ended before the lock is released.
        let done = tokio::select! {
            biased;
            () = lock.held.lost() => Err(LockError::Lost),
            // Work that blocks the runtime blocks the heartbeat and the branch above too.
            done = work(lock.held.clone()) => if lock.left().is_zero() { Err(LockError::Lost) } else { Ok(done) },
        };
        if done.is_ok() {
            lock.release().await;
        }
        done
    }

    /// Waits for a lock. Locks are granted in the order in which they were asked for. If you stop waiting, you leave the queue.
    ///
    /// # Errors
    /// See [`LockError`].
    pub async fn lock(&self, name: &str) -> Result<Lock, LockError> {
        self.request(self.wanted(name)?).await
    }

    /// Takes a lock if it's free. Without a cluster, this can wait for one TTL, to make sure that the lease of a crashed holder is over;
    /// `trust_server_clock` avoids that.
    ///
    /// # Errors
    /// [`Refused::Held`] if somebody has it. For other errors, see [`LockError`].
    pub async fn try_lock(&self, name: &str) -> Result<Lock, LockError> {
        self.request(Acquire { wait: false, ..self.wanted(name)? }).await
    }

    /// Waits for a lock, and asks everybody who has it to [release](Held::at_risk) it.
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
    /// # Errors
    /// [`Refused::Ended`] if it doesn't have the lock any more. For other errors, see [`LockError`].
    pub async fn revoke(&self, holder: &LockHolder) -> Result<(), LockError> {
        retry(|| self.grants.revoke(holder)).await.map(drop)
    }

    /// A request with an owner that nobody else uses.
    fn wanted(&self, name: &str) -> Result<Acquire, LockError> {
        let number = self.environment.random()?;
        let owner = match self.is_exempt {
            true => format!("{}#{}{:x}", self.wanted.owner, holders::EXEMPT, number >> 4),
            false => format!("{}#{number:x}", self.wanted.owner),
        };
        Ok(Acquire { name: name.to_owned(), owner, ..self.wanted.clone() })
    }

    async fn request(&self, wanted: Acquire) -> Result<Lock, LockError> {
        let lock = self.spawn(wanted).await;
        lock.map_err(|_| LockError::Unavailable("the runtime is shutting down".to_owned()))?
    }

    /// Runs the request in its own task, which can still withdraw the claim if the caller stops waiting.
    fn spawn(&self, wanted: Acquire) -> oneshot::Receiver<Result<Lock, LockError>> {
        let (ready, lock) = oneshot::channel();
        tokio::spawn(self.clone().serve(wanted, ready));
        lock
    }

    /// Acquires a lock, hands it to the caller, renews its lease while the lock is in use, and then releases it or lets it expire.
    async fn serve(self, wanted: Acquire, mut ready: oneshot::Sender<Result<Lock, LockError>>) {
        let mut id = None;
        let granted = tokio::select! {
            granted = self.acquire(&wanted, &mut id) => Some(granted),
            () = ready.closed() => None,
        };
        match granted {
            Some(Ok((claim, token, sent))) => {
                // Those who share a lock have the same token, but shouldn't renew it at the same time.
                let seed = self.environment.random().unwrap_or(token);
                let lease = Arc::new(Lease::new(Arc::clone(&self.clock), sent, claim.term, seed));
                let (returned, release) = oneshot::channel();
                let held = Held {
                    lease: Arc::clone(&lease),
                    token,
                    fence: holders::fence(claim.id, token, &wanted.owner).into(),
                };
                let (name, grants) = (wanted.name.clone(), Arc::clone(&self.grants));
                let lock = Lock {
                    held,
                    name,
                    id: claim.id,
                    grants,
                    release: Some(release),
                    saves: AtomicU64::new(0),
                    on_drop: End::Release,
                };
                // A simulation gets no watchdog, because the watchdog's thread doesn't follow simulated time.
                let watch = || self.watchdog.watch(&wanted.name, &lease, Arc::clone(&self.alarm));
                if let Some(Err(error)) = (!self.environment.is_simulated()).then(watch) {
                    tracing::warn!(%error, "nobody watches whether the holder of {:?} gets stuck", wanted.name);
                }
                // If nobody waits any more, this drops the lock.
                drop(ready.send(Ok(lock)));
                self.keep(&wanted.name, &lease, claim).await;
                if lease.end() == Some(End::Release) {
                    self.give_back(&wanted.name, claim.id).await;
                }
                drop(self);
                // Signal only after dropping `self`: the caller of `release` may go on to reopen the directory of `Locks::local`.
                let _ = returned.send(());
            }
            Some(Err(error)) => {
                drop(ready.send(Err(error)));
                if let Some(id) = id {
                    self.give_back(&wanted.name, id).await;
                }
            }
            None => {
                // The first request may have arrived, although nobody has seen the answer. Repeating it returns the same claim.
                if id.is_none() {
                    let again = Operation::Acquire(Acquire { wait: true, ..wanted.clone() });
                    id = self
                        .grants
                        .ask(&wanted.name, again)
                        .await
                        .ok()
                        .and_then(Result::ok)
                        .map(|claim| claim.id);
                }
                if let Some(id) = id {
                    self.give_back(&wanted.name, id).await;
                }
            }
        }
    }

    /// Returns the claim, its token, and when the request was sent.
    ///
    /// A lease counts from that moment, and a request can be pending for long: in the queue, or until the leases of a crashed process are
    /// over. So a grant whose first renewal is already due is renewed first.
    async fn acquire(
        &self,
        wanted: &Acquire,
        id: &mut Option<Id>,
    ) -> Result<(Claim, u64, Reading), LockError> {
        let mut retry = Retry::within(DEFAULT_TIMEOUT);
        let (mut granted, mut late_grants) = (None, 0);
        loop {
            let sent = (self.clock)();
            let answer = match *id {
                Some(id) if granted == Some(id) => self.grants.ask(&wanted.name, Operation::Renew(id)).await,
                Some(id) => self.grants.wait(&wanted.name, id).await,
                None => self.grants.ask(&wanted.name, Operation::Acquire(wanted.clone())).await,
            };
            match answer {
                Ok(Ok(claim)) => {
                    if let Some(token) = claim.token {
                        let is_late = (self.clock)().fastest_since(sent) > claim.term / 3;
                        if !is_late || late_grants == MAX_LATE_GRANTS {
                            return Ok((claim, token, sent));
                        }
                        (granted, late_grants) = (Some(claim.id), late_grants + 1);
                    }
                    *id = Some(claim.id);
                }
                // Our waiting claim has expired while the service was unreachable, so queue again.
                Ok(Err(Refused::Ended)) if id.is_some() => *id = None,
                // Our claim was revoked before we learned that it was granted.
                Ok(Err(Refused::Revoked)) => {
                    match id.take() {
                        Some(id) => self.give_back(&wanted.name, id).await,
                        // We never received the claim's id, so we can't release it. Wait until it expires.
                        None => sleep(POLL).await,
                    }
                }
                Ok(Err(refused)) => return Err(refused.into()),
                Err(failure) if !failure.is_final && retry.pause().await => continue,
                Err(failure) => return Err(failure.error),
            }
            retry = Retry::within(DEFAULT_TIMEOUT);
        }
    }

    /// Renews a lease until it isn't used any more.
    async fn keep(&self, name: &str, lease: &Lease, claim: Claim) {
        let (mut known, mut reason) = (State::Valid, "late");
        loop {
            let (state, changes_in) = lease.update();
            // A release isn't counted as a loss.
            if lease.is_over() {
                return;
            }
            if state > known {
                let label = if state == State::Lost { "lost" } else { "at risk" };
                counter!("synod_locks_total", "state" => label, "reason" => reason).increment(1);
            }
            known = state;
            if state == State::Lost {
                return lease.finished().await;
            }
            let pause = lease.due_in().min(changes_in);
            if !pause.is_zero() {
                tokio::select! {
                    () = lease.finished() => return,
                    () = sleep(pause) => continue,
                }
            }
            histogram!("synod_lock_seconds_left_at_renewal").record(lease.left());
            let sent = lease.sent();
            let renewal = timeout(claim.term / 6, self.grants.ask(name, Operation::Renew(claim.id)));
            let answer = tokio::select! {
                () = lease.finished() => return,
                answer = renewal => answer,
                // Don't wait for the answer beyond the lease's next change of state, which the work must learn of at once.
                () = sleep(lease.update().1) => continue,
            };
            match answer {
                Ok(Ok(Ok(claim))) => lease.renewed(sent, claim.term),
                Ok(Ok(Err(Refused::Revoked))) => {
                    reason = "revoked";
                    lease.revoked();
                }
                Ok(Ok(Err(_))) => {
                    reason = "ended";
                    lease.lost();
                }
                // There is time for another attempt.
                Ok(Err(_)) | Err(_) => {}
            }
        }
    }

    /// Releases a claim. If that fails, the lease expires by itself.
    async fn give_back(&self, name: &str, id: Id) {
        match retry(|| self.grants.ask(name, Operation::Release(id))).await {
            // An earlier attempt may have been successful.
            Ok(_) | Err(LockError::Refused(Refused::Ended)) => {}
            Err(error) => tracing::debug!("a lock wasn't released: {error}"),
        }
    }
}

impl fmt::Debug for Locks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Locks").field("wanted", &self.wanted).finish_non_exhaustive()
    }
}
