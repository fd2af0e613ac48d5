//! The locks that release 2078c7b4 has stored, and its signatures. The dumps are among the fixtures of `synod`.

use std::time::Duration;

use synod::LockError;
use synod::lock_store::{Postgres, Redis};
use tokio_postgres::Socket;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};

use crate::server::{Kind, Server};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../synod/tests/compat/fixtures/v4");
const TTL: Duration = Duration::from_secs(2);

pub(crate) async fn stored_locks_continue(kind: Kind) {
    let folder = format!("{kind:?}").to_lowercase();
    let read = |file| std::fs::read_to_string(format!("{FIXTURES}/{folder}/{file}")).unwrap();
    let server = Server::new(kind, &[]).await;
    load(&server, &read("dump")).await;
    let (locks, tokens) = (kind.locks(server.address, TTL).await, read("tokens"));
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

#[allow(dead_code, reason = "only type-checked")]
fn signatures<T>(url: &str, tls: T)
where
    T: MakeTlsConnect<Socket, Stream: Send, TlsConnect: Send> + Clone + Send + Sync + 'static,
    <T::TlsConnect as TlsConnect<Socket>>::Future: Send,
{
    fn connects<S>(_: impl Future<Output = Result<S, LockError>> + Send) {}
    connects::<Redis>(Redis::connect(url));
    connects::<Postgres>(Postgres::connect(url));
    connects::<Postgres>(Postgres::connect_with_tls::<T>(url, tls));
}
