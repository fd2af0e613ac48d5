//! Crowded keys in Redis are split into subkeys.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use redis::Commands as _;
use synod::{Lock, LockError, Locks};
use synod_kit::{TIMEOUT, until_async};
use tokio::task::{JoinSet, block_in_place};
use tokio::time::timeout;

use crate::compat::old_client;
use crate::judge::soon;
use crate::server::{Kind, Server};

const LONG: Duration = Duration::from_secs(600);
const HASH: &str = "synod:locks";

fn key_of(name: &str) -> u32 {
    crc32c::crc32c(name.as_bytes()) & 0xff
}

/// Other names in the key of the lock "a".
fn neighbours() -> impl Iterator<Item = String> {
    (0..).map(|number| format!("job/{number}")).filter(|name| key_of(name) == key_of("a"))
}

fn connect(server: &Server) -> redis::Client {
    redis::Client::open(server.kind.url(server.address)).unwrap()
}

fn is_split(server: &Server) -> bool {
    connect(server).hget::<_, _, Vec<u8>>(HASH, key_of("a")).unwrap().starts_with(&[2])
}

async fn crowd(locks: &Locks, names: impl Iterator<Item = String>) -> Vec<Lock> {
    let mut held = Vec::new();
    for name in names {
        held.push(locks.try_lock(&name).await.unwrap());
    }
    held
}

async fn assert_held(locks: &Locks, name: &str) {
    assert!(matches!(locks.try_lock(name).await, Err(LockError::Refused(_))), "{name}");
}

#[tokio::test(flavor = "multi_thread")]
async fn holders_waiters_tokens_and_saved_values_outlast_a_split() {
    let server = soon(Server::old(Kind::Redis, Kind::Redis.durable())).await;
    let client = async || Kind::Redis.locks(server.address, LONG).await;
    let (one, other) = (client().await, client().await);
    let lock = one.try_lock("a").await.unwrap();
    lock.save(b"saved").await.unwrap();
    let third = client().await;
    let mut waiter = tokio::spawn(async move { third.lock("a").await });
    timeout(Duration::from_millis(300), &mut waiter).await.unwrap_err();

    let mut held = crowd(&other, neighbours().take(15)).await;
    assert!(!is_split(&server));
    held.extend(crowd(&other, neighbours().skip(15).take(25)).await);
    assert!(is_split(&server));

    for name in neighbours().take(40) {
        assert_held(&one, &name).await;
    }
    assert_eq!(client().await.list(None, 100).await.unwrap().locks.len(), 41);
    assert_eq!(client().await.holders("a").await.unwrap()[0].token, lock.token());
    for lock in held.iter().chain([&lock]) {
        lock.renew().await.unwrap();
    }
    assert!(!waiter.is_finished());
    let token = lock.token();
    lock.release().await;
    let next = soon(waiter).await.unwrap().unwrap();
    assert!(next.token() > token);
    assert_eq!(next.saved().await.unwrap().unwrap(), b"saved");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_in_a_subkey_outlasts_a_durable_restart() {
    let mut server = soon(Server::old(Kind::Redis, Kind::Redis.durable())).await;
    let held = crowd(&Kind::Redis.locks(server.address, LONG).await, neighbours().take(40)).await;
    assert!(is_split(&server));
    server.restart().await;
    for lock in &held {
        until_async(async || lock.renew().await.is_ok()).await;
    }
}

/// The hash returns within its epoch, so only the store's check tells the first client.
#[tokio::test(flavor = "multi_thread")]
async fn clients_exclude_each_other_after_a_split_is_undone() {
    let server = soon(Server::old(Kind::Redis, &[])).await;
    let client = async || Kind::Redis.locks(server.address, LONG).await;
    let one = client().await;
    let held = crowd(&one, neighbours().take(17)).await;
    one.try_lock("a").await.unwrap().release().await;
    assert!(is_split(&server));
    connect(&server).hdel::<_, _, ()>(HASH, key_of("a")).unwrap();

    let _lock = client().await.try_lock("a").await.unwrap();
    assert_held(&one, "a").await;
    assert!(held[0].renew().await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_outlasts_the_loss_of_a_split() {
    const TTL: Duration = Duration::from_secs(4);
    let mut server = soon(Server::old(Kind::Redis, &[])).await;
    let locks = Kind::Redis.locks(server.address, TTL).await;
    let lock = locks.try_lock("a").await.unwrap();
    server.redis("SAVE").unwrap();
    let _held = crowd(&locks, neighbours().take(16)).await;
    assert!(is_split(&server));
    // By then, only renewals in the subkey keep the lease valid.
    timeout(TTL, lock.lost()).await.unwrap_err();

    server.restart().await;
    assert!(!is_split(&server));
    timeout(TTL, lock.lost()).await.unwrap_err();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_can_forbid_splits_while_clients_run() {
    let server = soon(Server::old(Kind::Redis, &[])).await;
    let locks = Kind::Redis.locks(server.address, LONG).await;
    let _held = crowd(&locks, neighbours().take(16)).await;
    server.redis("HSET synod:locks split no").unwrap();
    let _lock = locks.try_lock("a").await.unwrap();
    assert!(!is_split(&server));
}

#[tokio::test(flavor = "multi_thread")]
async fn contenders_take_turns_while_their_key_is_split() {
    let server = soon(Server::old(Kind::Redis, &[])).await;
    let names = Vec::from_iter(neighbours().take(40).map(|name| (name, Arc::new(AtomicU64::new(0)))));
    let mut tasks = JoinSet::new();
    for _ in 0..4 {
        let locks = Kind::Redis.locks(server.address, LONG).await;
        for (locks, (name, last)) in std::iter::repeat(locks).zip(names.clone()) {
            tasks.spawn(async move {
                for _ in 0..5 {
                    let lock = locks.lock(&name).await.unwrap();
                    assert!(last.swap(lock.token(), Ordering::SeqCst) < lock.token());
                    lock.renew().await.unwrap();
                    assert_eq!(last.load(Ordering::SeqCst), lock.token());
                    lock.release().await;
                }
            });
        }
    }
    soon(tasks.join_all()).await;
    assert!(is_split(&server));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_hash_of_the_previous_release_is_split_only_once_an_operator_allows_it() {
    let server = soon(Server::new(Kind::Redis, &[])).await;
    let mut old = old_client("d9d0fc72", &Kind::Redis.url(server.address));
    let mut ask = |command: &str| {
        old.send(command).unwrap();
        block_in_place(|| old.receive(TIMEOUT))
    };
    ask("lock").unwrap().parse::<u64>().unwrap();
    let new = Kind::Redis.bounded(server.address, Duration::from_secs(4)).await;
    let _held = soon(crowd(&new, neighbours().take(40))).await;
    assert_held(&new, "a").await;
    assert_eq!(ask("release").unwrap(), "released");
    assert!(!is_split(&server));

    server.redis("HSET synod:locks split yes").unwrap();
    until_async(async || is_split(&server)).await;
    ask("try_lock").expect_err("the old client fails, and grants nothing");
    new.try_lock("a").await.unwrap().release().await;
}
