//! Clients that are far from their database, and how many requests they send.

use std::time::Duration;

use futures_util::TryStreamExt as _;
use futures_util::future::{join_all, try_join_all};
use sqlx::postgres::PgPoolOptions;
use synod::Locks;
use synod::lock_store::{LockStore, Postgres};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::judge::{Judge, WAIT, soon};
use crate::proxy::Proxy;
use crate::server::{Kind, Server};

const TTL: Duration = Duration::from_secs(15);
const ROUND_TRIP: Duration = Duration::from_millis(20);

#[tokio::test(flavor = "multi_thread")]
async fn a_crowd_of_locks_in_a_pool_shares_round_trips() {
    let server = soon(Server::old(Kind::Postgres, &[])).await;
    let proxy = Proxy::distant(server.address, ROUND_TRIP).await;
    let pool = PgPoolOptions::new().connect_lazy(&server.kind.url(proxy.address)).unwrap();
    let locks = Locks::on(Postgres::connect_with_pool(&pool).await.unwrap()).with_ttl(TTL);
    let leader = locks.lock("leader").await.unwrap();
    let (names, before) = (Vec::from_iter((0..300).map(|number| format!("job/{number}"))), proxy.requests());
    let (held, renewed) =
        tokio::join!(try_join_all(names.iter().map(|name| locks.try_lock(name))), leader.renew());
    assert_eq!((held.as_ref().map(Vec::len), renewed), (Ok(300), Ok(())));
    let requests = proxy.requests() - before;
    assert!(requests < 100, "{requests} requests");
}

pub(crate) async fn renewals_overtake_a_crowd_on_the_same_lock(kind: Kind) {
    let server = Server::old(kind, &[]).await;
    let proxy = Proxy::distant(server.address, ROUND_TRIP).await;
    let locks = kind.locks(proxy.address, TTL).await;
    let (leader, before) = (locks.lock("a").await.unwrap(), proxy.requests());
    tokio::select! {
        biased;
        _ = join_all((0..300).map(|_| locks.lock("a"))) => panic!("the lock has two holders"),
        // The second renewal comes after all requests of the crowd.
        renewed = async { leader.renew().await.and(leader.renew().await) } => renewed.unwrap(),
    }
    let requests = proxy.requests() - before;
    assert!(requests < 50, "{requests} requests");
}

pub(crate) async fn a_distant_worker_gets_its_turn(kind: Kind) {
    let (server, judge) = (Server::old(kind, &[]).await, Judge::default());
    let work = async |locks: &Locks, judge: &Judge| {
        let job = async |held| {
            judge.enter(&held);
            timeout(Duration::from_millis(5), held.lost()).await.unwrap_err();
        };
        locks.run("a", job).await.unwrap();
    };
    let (one, other) = (kind.locks(server.address, TTL).await, kind.locks(server.address, TTL).await);
    let near = async |locks| loop {
        work(locks, &judge).await;
    };
    // On a busy host, the near workers leave pauses that a shorter round trip would fit in.
    let proxy = Proxy::distant(server.address, 5 * ROUND_TRIP).await;
    let distant = async {
        let locks = kind.locks(proxy.address, TTL).await;
        WAIT.until_async(async || judge.holders() > 10).await;
        let before = proxy.requests();
        for _ in 0..5 {
            work(&locks, &judge).await;
        }
        proxy.requests() - before
    };
    tokio::select! {
        _ = join_all([&one, &other].map(near)) => {}
        requests = distant => assert!(requests < 5 * 30, "{requests} requests"),
    }
}

pub(crate) async fn the_oldest_reservation_prevails_until_it_ends(kind: Kind) {
    let (server, second) = (Server::old(kind, &[]).await, Duration::from_secs(1));
    let (old, young) = (kind.store(server.address).await.unwrap(), kind.store(server.address).await.unwrap());
    let swaps = async |store: &dyn LockStore| {
        let read = store.read(1).await.unwrap();
        store.compare_and_swap(1, &read, &read.now.as_nanos().to_le_bytes()).await.unwrap()
    };
    // On a busy host, a reservation can end before it is checked.
    WAIT.until_async(async || {
        for (store, since) in [(&young, 2 * second), (&old, second), (&young, 2 * second)] {
            store.reserve(1, since, second).await.unwrap();
        }
        !swaps(&*young).await && swaps(&*old).await && swaps(&*young).await
    })
    .await;
    for duration in [second, Duration::ZERO] {
        old.reserve(1, second, duration).await.unwrap();
    }
    assert!(swaps(&*young).await);
    old.reserve(1, second, second).await.unwrap();
    WAIT.until_async(async || swaps(&*young).await).await;
}

pub(crate) async fn idle_standbys_send_about_one_request_per_second(kind: Kind) {
    let server = Server::old(kind, &[]).await;
    let (proxy, mut standbys) = (Proxy::to(server.address).await, JoinSet::new());
    let leader = kind.locks(server.address, TTL).await.lock("a").await.unwrap();
    for _ in 0..4 {
        let locks = kind.locks(proxy.address, TTL).await;
        standbys.spawn(async move { locks.lock("a").await.map(drop) });
    }
    let mut holders = kind.locks(proxy.address, TTL).await.watch_holders("a");
    assert_eq!(holders.try_next().await.unwrap().unwrap().len(), 1);
    timeout(Duration::from_secs(5), holders.try_next()).await.unwrap_err();
    let before = proxy.requests();
    timeout(Duration::from_secs(10), holders.try_next()).await.unwrap_err();
    let requests = proxy.requests() - before;
    assert!(requests <= 5 * 15, "{requests} requests of five clients in ten seconds");
    leader.release().await;
    assert_eq!(standbys.join_all().await, [const { Ok(()) }; 4]);
}

pub(crate) async fn callers_that_give_up_leave_nothing_behind(kind: Kind) {
    let server = Server::old(kind, &[]).await;
    let proxy = Proxy::distant(server.address, ROUND_TRIP / 4).await;
    let locks = kind.locks(proxy.address, 40 * TTL).await;
    for round in 0..100 {
        drop(timeout(Duration::from_millis(round % 12), locks.lock("a")).await);
    }
    locks.lock("a").await.unwrap().release().await;
    assert_eq!(proxy.connections(), 1);
}
