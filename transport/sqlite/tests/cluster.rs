//! Three nodes, each with its own databases.

use std::time::Duration;

use synod::sim::Simulation;
use synod::testing::Cluster;
use synod::{CallError, Consistency, Node};
use synod_sqlite::Sqlite;

use crate::support::{Scripts, app, rows, schema, script};

schema!(
    Log,
    "CREATE TABLE t (k INTEGER PRIMARY KEY, luck DEFAULT (random()), at DEFAULT (unixepoch('subsec')))"
);

type Db = Sqlite<Scripts<Log>>;

async fn start() -> Cluster<Db> {
    let build = |storage| {
        Node::builder(storage, app::<Log>()).group_kind("log", app::<Log>).options(|it| {
            it.consensus.keep_entries = 4;
            it.driver.snapshot_after_commands = 10;
        })
    };
    Cluster::start_with(3, build).await.unwrap()
}

async fn read(cluster: &Cluster<Db>, at: usize, sql: &str) -> String {
    let reader = cluster.node(at).read(Consistency::Linearizable, Sqlite::reader).await.unwrap().unwrap();
    rows(&reader, sql).unwrap()
}

#[tokio::test(start_paused = true)]
async fn replicas_are_equal_after_a_crash_and_a_lost_disk() {
    let mut cluster = start().await;
    let (client, insert) =
        (cluster.remote().client::<Db>(), script(&["INSERT INTO t DEFAULT VALUES RETURNING k"]));
    for round in 0..3 {
        for row in 1..=20 {
            assert_eq!(client.call(&insert).await.unwrap(), (round * 20 + row).to_string());
        }
        let leader = cluster.leader().await;
        if round == 1 {
            cluster.wipe(leader);
        }
        cluster.restart(leader).await.unwrap();
    }
    let refusal =
        client.call(&script(&["INSERT INTO t DEFAULT VALUES", "INSERT INTO t (k) VALUES (1)"])).await;
    assert_eq!(refusal, Err(CallError::Refused("UNIQUE constraint failed: t.k".into())));

    assert_eq!(read(&cluster, 0, "SELECT count(DISTINCT luck), min(at) > 0 FROM t").await, "60,1");
    for at in 1..3 {
        assert_eq!(read(&cluster, at, "SELECT * FROM t").await, read(&cluster, 0, "SELECT * FROM t").await);
    }
}

#[tokio::test(start_paused = true)]
async fn each_group_has_its_own_database_and_keeps_it_across_restarts() {
    let mut cluster = start().await;
    let groups = cluster.remote().groups().with_timeout(Duration::from_secs(60));
    let insert = script(&["INSERT INTO t DEFAULT VALUES RETURNING k"]);
    for at in 0..3 {
        for name in ["a", "b"] {
            groups.create(name, "log").await.unwrap();
            assert_eq!(
                groups.open::<Db>(name).await.unwrap().call(&insert).await.unwrap(),
                (at + 1).to_string()
            );
        }
        cluster.restart(at).await.unwrap();
    }
    assert_eq!(read(&cluster, 0, "SELECT count(*) FROM t").await, "0");

    groups.delete("a").await.unwrap();
    groups.create("a", "log").await.unwrap();
    assert_eq!(groups.open::<Db>("a").await.unwrap().call(&insert).await.unwrap(), "1");
}

/// The simulation also compares all replicas after each command, and restores each snapshot.
#[test]
fn each_command_counts_once_in_a_simulation() {
    Simulation::of(app::<Log>).seeds(0..2).run(
        2,
        |client, _| async move {
            for _ in 0..8 {
                client.call(&script(&["INSERT INTO t DEFAULT VALUES"])).await.unwrap();
            }
        },
        |_, db| assert_eq!(rows(db.read().unwrap(), "SELECT count(*) FROM t").unwrap(), "16"),
    );
}
