//! Processes that crash, live for a moment, or block their runtime.

use std::time::Duration;

use synod::{Held, LockError, Locks};
use tokio::time::{interval, timeout};

use crate::server::{Kind, Server};

/// Runs a process of its own. When `main` returns, its tasks end without releasing anything.
pub(crate) async fn process<T: Send + 'static>(
    server: &Server,
    ttl: Duration,
    main: impl AsyncFnOnce(Locks) -> T + Send + 'static,
) -> T {
    let (kind, address) = (server.kind, server.address);
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async { main(kind.locks(address, ttl).await).await })
    };
    tokio::task::spawn_blocking(run).await.unwrap()
}

/// Each run allows the lock a third of its TTL. One that gives up leaves its place in the queue behind.
pub(crate) async fn a_cron_job_runs_again_after_a_crash(kind: Kind) {
    let (server, ttl) = (&Server::old(kind, &[]).await, Duration::from_secs(3));
    let job = async |name: &'static str, queues: bool, period: Duration| {
        let crashed = process(server, ttl, async move |locks| locks.lock(name).await.unwrap().token()).await;
        let mut schedule = interval(period);
        for _ in 0..20 {
            schedule.tick().await;
            let run = process(server, ttl, async move |locks| {
                let lock = async { if queues { locks.lock(name).await } else { locks.try_lock(name).await } };
                Some(timeout(ttl / 3, lock).await.ok()?.ok()?.token())
            });
            if let Some(token) = run.await {
                return assert!(token > crashed);
            }
        }
        panic!("no run of {name:?} has got the lock");
    };
    tokio::join!(
        job("seldom", true, ttl * 4 / 3),
        job("often", true, ttl / 3),
        job("trying", false, ttl / 3)
    );
}

pub(crate) async fn work_that_blocks_beyond_its_lease_is_lost(kind: Kind) {
    let (server, ttl) = (Server::old(kind, &[]).await, Duration::from_secs(1));
    let work = async |held: Held| {
        while !held.left().is_zero() {
            std::thread::park_timeout(held.left());
        }
    };
    let blocks = async move |locks: Locks| locks.run("a", work).await;
    assert_eq!(process(&server, ttl, blocks).await, Err(LockError::Lost));
}
