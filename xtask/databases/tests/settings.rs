//! Unsafe servers are refused, with the reason.

use std::time::Duration;

use synod::LockError;
use synod::lock_store::{Postgres, Redis};

use crate::judge::{WAIT, soon};
use crate::server::{Kind, Server};

async fn refusal(server: &Server) -> String {
    server.kind.store(server.address).await.err().unwrap().to_string()
}

#[tokio::test]
async fn postgres_must_be_a_durable_primary() {
    let mut server = soon(Server::old(Kind::Postgres, &[])).await;
    assert!(refusal(&soon(server.replica()).await).await.contains("is a standby"));
    let locks = server.kind.locks(server.address, Duration::from_secs(1)).await;
    server.execute("alter table synod_locks set unlogged", "").await;
    assert!(locks.try_lock("a").await.unwrap_err().to_string().contains("is unlogged"));
    server.settings.push("--fsync=off".to_owned());
    soon(server.restart()).await;
    assert!(refusal(&server).await.contains("`fsync = off`"));
}

#[tokio::test]
async fn postgres_needs_only_the_documented_privileges() {
    let server = soon(Server::new(Kind::Postgres, &[])).await;
    server.execute("create user app; revoke create on schema public from public", "").await;
    let url = server.kind.url(server.address).replace("synod@", "app@");
    let refused = Postgres::connect(&url).await.unwrap_err();
    assert!(matches!(&refused, LockError::Unusable(why) if why.contains("permission denied")), "{refused}");
    let manual = include_str!("../../../synod/src/locks/store/guarantees.md");
    server.execute(manual.split("```sql").nth(1).unwrap().split("```").next().unwrap(), "").await;
    server.execute("grant select, insert, update on synod_locks, synod_lock_epochs to app", "").await;
    let locks = synod::Locks::on(Postgres::connect(&url).await.unwrap()).with_ttl(Duration::from_secs(1));
    soon(locks.lock("a")).await.unwrap().release().await;
    let without_tls = Postgres::connect(&format!("{url}?sslmode=require")).await.unwrap_err();
    assert!(without_tls.to_string().contains("TLS"), "{without_tls}");
}

#[tokio::test]
async fn redis_must_be_a_single_primary_that_evicts_no_locks() {
    let server = soon(Server::old(Kind::Redis, &["--maxmemory-policy", "allkeys-lru"])).await;
    assert!(refusal(&soon(server.replica()).await).await.contains("is a replica"));
    let locks = server.kind.locks(server.address, Duration::from_secs(1)).await;
    server.execute("", "CONFIG SET maxmemory 100mb").await;
    for refused in [locks.try_lock("a").await.unwrap_err(), locks.holders("a").await.unwrap_err()] {
        assert!(
            matches!(&refused, LockError::Unusable(why) if why.contains("`maxmemory-policy`")),
            "{refused}"
        );
    }
    let bus = synod_kit::ports::reserve().unwrap().port().to_string();
    let cluster = soon(Server::new(Kind::Redis, &["--cluster-enabled", "yes", "--cluster-port", &bus])).await;
    assert!(refusal(&cluster).await.contains("Redis Cluster"));
}

#[tokio::test]
async fn redis_needs_only_the_documented_commands() {
    let server = soon(Server::new(Kind::Redis, &[])).await;
    server
        .execute("", "ACL SETUSER app on >secret ~synod:locks +evalsha +script|load +info +time +hmget +hset")
        .await;
    let store = Redis::connect(&format!("redis://app:secret@{}", server.address)).await.unwrap();
    assert!(!format!("{store:?}").contains("secret"));
    soon(synod::Locks::on(store).with_ttl(Duration::from_secs(1)).lock("a")).await.unwrap().release().await;
    let wrong = Redis::connect(&format!("redis://app:hunter2@{}", server.address)).await.unwrap_err();
    assert!(matches!(&wrong, LockError::Unusable(why) if !why.contains("hunter2")), "{wrong}");
}

#[tokio::test]
async fn postgres_skips_a_host_that_is_silent() {
    let server = soon(Server::new(Kind::Postgres, &[])).await;
    // Linux drops further connection attempts once the backlog of a listener is full.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let listener = socket.listen(0).unwrap();
    let silent = listener.local_addr().unwrap();
    let _backlog = tokio::net::TcpStream::connect(silent).await.unwrap();
    let url = format!("postgres://synod@{silent},{}/postgres", server.address);
    WAIT.until_async(async || Postgres::connect(&url).await.is_ok()).await;
}

#[tokio::test]
async fn a_malformed_url_is_refused_without_its_password() {
    for start in ["postgresql+asyncpg://", " postgres://", "", "postgre://", "'redis://"] {
        let url = format!("{start}app:hunter2@127.0.0.1/app?sslmode=disable");
        for refused in [Postgres::connect(&url).await.unwrap_err(), Redis::connect(&url).await.unwrap_err()] {
            assert!(matches!(&refused, LockError::Unusable(why) if !why.contains("hunter2")), "{refused}");
        }
    }
}
