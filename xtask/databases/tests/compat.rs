//! The locks that the releases from 4 on have stored, and their clients.
//! The dumps are among the fixtures of `synod`.

use std::process::Command;
use std::time::Duration;

use synod::lock_store::Postgres;
use synod::{LockError, Locks};
use synod_kit::{Piped, TIMEOUT, output};
use tokio::task::block_in_place;

use crate::judge::soon;
use crate::server::{Kind, Server};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../synod/tests/compat/fixtures");
const RELEASES: [&str; 4] = ["2078c7b4", "5a67fd69", "89a2fa03", "d9d0fc72"];
const TTL: Duration = Duration::from_secs(2);

pub(crate) async fn stored_locks_continue(kind: Kind) {
    for version in ["v4", "v5", "v6", "v7"] {
        dump_continues(kind, version).await;
    }
}

async fn dump_continues(kind: Kind, version: &str) {
    let folder = format!("{kind:?}").to_lowercase();
    let read = |file| std::fs::read_to_string(format!("{FIXTURES}/{version}/{folder}/{file}")).unwrap();
    let server = Server::new(kind, &[]).await;
    load(&server, &read("dump")).await;
    let (locks, tokens) = (kind.bounded(server.address, TTL).await, read("tokens"));
    assert_eq!(tokens.lines().count(), 2);
    for line in tokens.lines() {
        let [name, _, released] = Vec::from_iter(line.split(' '))[..] else { panic!("{line}") };
        let lock = locks.lock(&format!("released {name}")).await.unwrap();
        assert!(lock.token() > released.parse().unwrap());
        assert_eq!(lock.saved().await.unwrap().unwrap(), name.as_bytes());
        // However old the dump is, a contender must wait for the holder's TTL of ten minutes.
        tokio::time::timeout(TTL, locks.lock(name)).await.unwrap_err();
    }
}

pub(crate) async fn clients_of_the_release_exclude_ours(kind: Kind) {
    for commit in RELEASES {
        client_excludes_ours(kind, commit).await;
    }
}

async fn client_excludes_ours(kind: Kind, commit: &str) {
    let server = Server::new(kind, &[]).await;
    let mut old = old_client(commit, &kind.url(server.address));
    let mut ask = |command: &str| {
        old.send(command).unwrap();
        block_in_place(|| old.receive(TIMEOUT)).unwrap()
    };
    let new = kind.bounded(server.address, 2 * TTL).await;
    let mut last = 0;
    let mut grows = |token: u64| assert!(token > std::mem::replace(&mut last, token));
    for new in [new.clone(), new.clone().trust_server_clock()] {
        grows(ask("lock").parse().unwrap());
        assert!(matches!(new.try_lock("a").await, Err(LockError::Refused(_))));
        // The waiter sees the renewals of the other release, for longer than the TTL.
        let mut waiter = tokio::spawn(async move { new.lock("a").await.unwrap() });
        tokio::time::timeout(3 * TTL, &mut waiter).await.unwrap_err();
        assert_eq!(ask("release"), "released");
        let lock = waiter.await.unwrap();
        grows(lock.token());
        assert_eq!(lock.saved().await.unwrap().unwrap(), b"old");
        assert_eq!(ask("try_lock"), "refused");
        // The other release gets the lock from the queue, but only once it is released.
        let holder = tokio::spawn(async move {
            tokio::time::timeout(3 * TTL, lock.lost()).await.unwrap_err();
            lock.renew().await.unwrap();
            lock.release().await;
        });
        grows(ask("lock").parse().unwrap());
        holder.await.unwrap();
        assert_eq!(ask("release"), "released");
    }
    grows(ask("lock").parse().unwrap());
    old.process.kill().unwrap();
    grows(new.lock("a").await.unwrap().token());
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_each_release_find_the_same_chosen_schema() {
    let server = soon(Server::new(Kind::Postgres, &[])).await;
    let url = server.kind.url(server.address);
    // Releases 5 and 6 create a set under `$user` only if there is no other, so this one comes first.
    for (choice, options, schema) in [
        ("", "", "synod"),
        ("", "?options=-csearch_path%3Dstated", "stated"),
        ("alter database postgres set search_path = of_database", "", "of_database"),
        ("alter role synod set search_path = of_role", "", "of_role"),
    ] {
        server.execute(&format!("create schema {schema}; {choice}"), "").await;
        let url = format!("{url}{options}");
        let mut clients = RELEASES.map(|commit| old_client(commit, &url));
        let first = clients.first_mut().unwrap();
        first.send("lock").unwrap();
        let token: u64 = block_in_place(|| first.receive(TIMEOUT)).unwrap().parse().unwrap();
        for old in &mut clients[1..] {
            old.send("try_lock").unwrap();
            assert_eq!(block_in_place(|| old.receive(TIMEOUT)).unwrap(), "refused");
        }
        let (pool, named) = (sqlx::PgPool::connect_lazy(&url).unwrap(), format!("{schema}.synod_locks"));
        for store in [
            Postgres::connect(&url).await,
            Postgres::connect_with_pool(&pool).await,
            Postgres::builder().table(named).connect(&url).await,
        ] {
            assert_eq!(Locks::on(store.unwrap()).holders("a").await.unwrap()[0].token, token, "{schema}");
        }
    }
}

pub(crate) fn old_client(commit: &str, url: &str) -> Piped {
    let build = concat!(env!("CARGO_MANIFEST_DIR"), "/release/build.sh");
    let program = block_in_place(|| output(Command::new(build).arg(commit))).unwrap();
    Piped::start(Command::new(program.trim()).arg(url)).unwrap()
}

async fn load(server: &Server, dump: &str) {
    if server.kind == Kind::Postgres {
        return server.execute(dump, "").await;
    }
    let mut client = redis::Client::open(server.kind.url(server.address)).unwrap();
    for (field, hex) in dump.lines().map(|line| line.split_once(' ').unwrap()) {
        let value = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap());
        redis::Cmd::hset("synod:locks", field, Vec::from_iter(value)).exec(&mut client).unwrap();
    }
}
