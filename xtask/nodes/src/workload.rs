//! The clients, which run during all episodes.

use std::time::Duration;

use anyhow::Result;
use synod_node::Consistency;
use synod_service::{Client, WatchError};
use synod_transport::rng::Rng;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::history::History;
use crate::hosts::{ELECTION_TIMEOUT, LedgerNode, Process};
use crate::ledger::{Ledger, Length};
use crate::planted::testing::MemoryNetwork;
use crate::planted::{ChangeError, Lock, Locks, RegisterClient, Remote};
use crate::world::World;

pub(crate) const LOCK: &str = "lock";
pub(crate) const TTL: Duration = ELECTION_TIMEOUT.saturating_mul(3);
pub(crate) const COUNTER: &str = "counter";

pub(crate) struct Workload {
    /// The hosts of the remote clients.
    pub(crate) hosts: Vec<MemoryNetwork>,
    tasks: JoinSet<()>,
    stop: CancellationToken,
}

/// What each client has.
struct User {
    rng: Rng,
    history: History,
    stop: CancellationToken,
}

impl Workload {
    pub(crate) fn start(world: &mut World) -> Self {
        let (hosts, stop) = (vec![world.network.host(), world.network.host()], CancellationToken::new());
        let (mut tasks, mut rng) = (JoinSet::new(), world.rng.fork(1));
        let mut user =
            || User { rng: Rng::new(rng.next_u64()), history: world.history.clone(), stop: stop.clone() };
        for host in &hosts {
            let remote = Remote::connect_on(host.clone(), world.addresses());
            // These share a session.
            tasks.spawn(user().call(remote.client()));
            tasks.spawn(user().call(remote.client()));
            tasks.spawn(user().watch(remote.client()));
            tasks.spawn(user().hold(remote.locks().with_ttl(TTL), remote.client()));
            tasks.spawn(user().update(remote.registers()));
        }
        for host in &world.hosts {
            tasks.spawn(user().use_node(host.process.clone()));
        }
        Self { hosts, tasks, stop }
    }

    pub(crate) async fn finish(mut self) -> Result<()> {
        self.stop.cancel();
        while let Some(ended) = self.tasks.join_next().await {
            ended?;
        }
        Ok(())
    }
}

impl User {
    /// Pauses, and returns whether to go on.
    async fn next(&mut self, most_ms: u64) -> bool {
        sleep(Duration::from_millis(self.rng.between(1, most_ms))).await;
        !self.stop.is_cancelled()
    }

    async fn call(mut self, client: Client<Ledger>) {
        while self.next(200).await {
            self.call_once(&client).await;
        }
    }

    /// The history has the results.
    async fn call_once(&mut self, client: &Client<Ledger>) {
        let short = Duration::from_millis(self.rng.between(1, 1500));
        let write = async |client: &Client<Ledger>| drop(self.history.append(client).await);
        match self.rng.below(6) {
            0 | 1 => drop(self.history.read(client.ask(&Length)).await),
            2 => write(&client.clone().with_timeout(short)).await,
            3 if timeout(short / 30, write(client)).await.is_err() => {
                self.history.lock().count("writes that were cancelled");
            }
            _ => write(client).await,
        }
    }

    /// Uses whichever process runs on a host, until that ends.
    async fn use_node(mut self, process: Process) {
        while self.next(400).await {
            let Some(node) = process.node() else { continue };
            let work = async {
                match self.rng.below(4) {
                    0 => drop(self.history.read(length_on(&node)).await),
                    1 => self.read_counter(&node.registers()).await,
                    _ => self.call_once(&node.client()).await,
                }
            };
            tokio::select! {
                biased;
                () = work => {}
                _ = node.stopped() => {}
            }
        }
    }

    async fn watch(mut self, client: Client<Ledger>) {
        while self.next(100).await {
            let Ok((mut length, mut watch)) = client.ask_and_watch(&Length).await else { continue };
            while let Some(change) = self.stop.run_until_cancelled(watch.next()).await {
                let mut events = self.history.lock();
                match change {
                    Ok(change) => {
                        length += 1;
                        events.watch(length, change.reply, change.command);
                    }
                    Err(WatchError::NoQuorum) => events.count("watches without a quorum"),
                    Err(error) => {
                        events.count("watches that fell behind");
                        events.expect(matches!(error, WatchError::Missed(_)), || {
                            format!("a watch failed: {error}")
                        });
                        break;
                    }
                }
            }
        }
    }

    /// Writes without looking at its lease, and even after its release.
    async fn hold(mut self, locks: Locks, client: Client<Ledger>) {
        while self.next(300).await {
            let Some(Ok(lock)) = self.stop.run_until_cancelled(locks.lock(LOCK)).await else { continue };
            note_holder(&self.history, &lock);
            let (held, history) = ((*lock).clone(), self.history.clone());
            let write = async || {
                history.write(Some(held.token()), async |write| client.call_fenced(&held, &write).await).await
            };
            for _ in 0..self.rng.between(1, 8) {
                if !self.next(200).await || write().await.is_err() {
                    break;
                }
            }
            lock.release().await;
            if self.next(600).await {
                drop(write().await);
            }
        }
    }

    async fn update(mut self, registers: RegisterClient) {
        while self.next(150).await {
            let before = self.history.lock().count;
            let updated =
                registers.update(COUNTER, |old| Some((count_in(old) + 1).to_le_bytes().to_vec())).await;
            let mut events = self.history.lock();
            match updated.map(|new| count_in(new.as_deref())) {
                Ok(count) => {
                    events.count("updates");
                    let is_new = events.counts.insert(count) && count > before;
                    events.expect(is_new, || {
                        format!("an update returned {count}, but {before} was known before")
                    });
                    events.count = events.count.max(count);
                }
                Err(ChangeError::Unknown) => events.doubtful_updates += 1,
                Err(_) => events.count("updates that failed"),
            }
        }
    }

    async fn read_counter(&self, registers: &RegisterClient) {
        let before = self.history.lock().count;
        let Ok(count) = registers.get(COUNTER).await.map(|it| count_in(it.as_deref())) else { return };
        let mut events = self.history.lock();
        events.expect(count >= before, || format!("a register had {count}, but {before} was known before"));
        events.count = events.count.max(count);
    }
}

/// All clocks are the same here, so two holders must never both believe in their leases.
pub(crate) fn note_holder(history: &History, lock: &Lock) {
    let mut events = history.lock();
    events.count("locks");
    let rival = events.holders.iter().find(|other| !other.left().is_zero()).map(crate::planted::Held::token);
    events.expect(lock.left().is_zero() || rival.is_none(), || {
        format!("holder {} has the lock together with {rival:?}", lock.token())
    });
    events.holders.push((**lock).clone());
}

/// A linearizable read of a node's own ledger.
pub(crate) async fn length_on(node: &LedgerNode) -> Result<usize> {
    Ok(node.read(Consistency::Linearizable, |ledger| ledger.0.len()).await?)
}

pub(crate) fn count_in(value: Option<&[u8]>) -> u64 {
    value.and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_le_bytes)
}
