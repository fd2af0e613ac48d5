//! PgBouncer in transaction mode.
//!
//! If a client disconnects between the answers to two pipelined queries, version 1.18 returns the server's connection to the pool, and
//! the next client gets the second answer.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{join, join_all, select};
use synod::lock_store::{LockStore as _, Postgres};
use synod::{LockError, Locks};
use tokio::time::timeout;
use tokio_postgres::SimpleQueryMessage;

use crate::judge::{Judge, WAIT, soon};
use crate::server::{Kind, Server, client_at};

async fn await_backend(server: &Server, wait_event: &str) {
    let count = format!("select count(*) from pg_stat_activity where wait_event = '{wait_event}'");
    WAIT.until_async(async || server.value(&count).await != "0").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn our_answers_never_reach_another_client() {
    let server = soon(Server::old(Kind::Postgres, &[])).await;
    let slow = "create function slow() returns trigger as 'begin perform pg_sleep(2); return new; end' language plpgsql;
        create trigger slow before insert on synod_locks for each row execute function slow()";
    server.execute(slow, "").await;
    let pooler = soon(server.pooler(1)).await;
    let store = Postgres::connect(&server.kind.url(pooler.address)).await.unwrap();
    let (read, application) = (store.read(1).await.unwrap(), client_at(pooler.address).await);
    tokio::select! {
        answers = join(store.read(2), store.compare_and_swap(1, &read, b"never decoded")) => panic!("{answers:?}"),
        () = await_backend(&server, "PgSleep") => drop(store),
    }
    let answer = soon(application.simple_query("select 'own'")).await.unwrap();
    let rows =
        answer.iter().filter_map(|it| if let SimpleQueryMessage::Row(row) = it { row.get(0) } else { None });
    assert_eq!(Vec::from_iter(rows), ["own"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_answer_for_another_client_grants_nothing() {
    let server = soon(Server::old(Kind::Postgres, &[])).await;
    let pooler = soon(server.pooler(1)).await;
    let store = Postgres::connect(&server.kind.url(pooler.address)).await.unwrap();
    let stale = store.read(1).await.unwrap();
    assert_eq!(store.compare_and_swap(1, &stale, b"first").await, Ok(true));
    // These are the answers to a successful swap, in release 5 and now.
    for answer in ["'1', null", "'1', '1', null"] {
        let url = server.kind.url(pooler.address);
        let (other, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
        let second = format!("select {answer} from pg_sleep(2)");
        // Queue both queries before the connection runs, or the first may be answered before the second is sent.
        let mut both =
            select(Box::pin(other.simple_query("select 1")), Box::pin(other.simple_query(&second)));
        assert!((&mut both).now_or_never().is_none());
        let connection = tokio::spawn(connection);
        both.await;
        await_backend(&server, "PgSleep").await;
        connection.abort();
        let swapped = soon(store.compare_and_swap(1, &stale, b"second")).await;
        assert!(matches!(swapped, Ok(false) | Err(LockError::Unavailable(_))), "{swapped:?}");
        WAIT.until_async(async || store.read(1).await.is_ok_and(|it| it.value.unwrap() == b"first")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn contenders_take_turns_while_other_callers_time_out() {
    let server = soon(Server::old(Kind::Postgres, &[])).await;
    let (pooler, judge) = (soon(server.pooler(2)).await, &Judge::default());
    let impatient = async |locks: &Locks, caller: u64| {
        for round in (0..).take_while(|_| judge.holders() < 200) {
            let patience = Duration::from_millis(1 + (caller + round) % 8);
            if let Ok(answer) = timeout(patience, locks.holders(&format!("other/{caller}"))).await {
                assert_eq!(answer, Ok(Vec::new()));
            }
        }
    };
    let process = async |_| {
        let locks = server.kind.locks(pooler.address, Duration::from_secs(15)).await;
        let patient = async {
            while judge.holders() < 200 {
                locks.run("a", async |held| judge.enter(&held)).await.unwrap();
            }
        };
        join(patient, join_all((0..4).map(|caller| impatient(&locks, caller)))).await;
    };
    soon(join_all((0..3).map(process))).await;
}
