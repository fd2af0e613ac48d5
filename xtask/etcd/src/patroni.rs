//! Patroni fails a real PostgreSQL over. Its leader key has a lease, and it speaks only to the JSON gateway.

mod member;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use synod_etcd_check::cluster::{Cluster, Spec};
use synod_etcd_check::process::{eventually, step};
use synod_etcd_check::{Run, Scenario};
use synod_kit::output;

use member::{Member, TTL_SECONDS};

#[derive(clap::Args)]
pub(crate) struct Patroni {}

impl Scenario for Patroni {
    fn prepare(&self, _run: &Run) -> Result<()> {
        member::install().map(drop)
    }

    fn run(&self, run: &Run) -> Result<()> {
        let mut store = Cluster::start(&run.directory.join("nodes"), Spec::new(run.server()?, 3))?;
        let urls = store.urls();
        let start = |name| Member::start(&run.directory, name, &urls);
        let first = step("bootstrap a primary", || {
            let first = start("first")?;
            eventually("a primary", || {
                first.sql("CREATE TABLE IF NOT EXISTS rows (writer text PRIMARY KEY)")
            })?;
            Ok(first)
        })?;
        let second = step("add a replica", || replicate(&first, start("second")?))?;
        step("the primary stays when the store's leader is killed", || outlast_election(&mut store, &first))?;
        step("kill the primary", || {
            drop(first);
            expect_promotion(&store, 0, &second, "first")
        })?;
        let third = step("add another replica", || replicate(&second, start("third")?))?;
        step("kill the primary and the store's leader", || {
            let leader = store.leader()?;
            drop(second);
            store.kill(leader)?;
            expect_promotion(&store, (leader + 1) % 3, &third, "first second")
        })?;
        store.ensure_running()
    }
}

/// Writes a row with the primary's name, and waits until the replica has it.
fn replicate(primary: &Member, replica: Member) -> Result<Member> {
    eventually("the replica's start", || replica.sql("SELECT FROM rows"))?;
    primary.sql(&format!("INSERT INTO rows VALUES ('{}')", primary.name))?;
    eventually("the row on the replica", || {
        ensure!(replica.rows()?.contains(primary.name), "it is missing");
        Ok(())
    })?;
    ensure!(!replica.is_primary()?, "there are two primaries");
    Ok(replica)
}

/// The leader key must outlive its TTL. A key that expired and was created again would have another revision.
fn outlast_election(store: &mut Cluster, primary: &Member) -> Result<()> {
    let leader = store.leader()?;
    let before = leader_key(store, leader)?;
    store.kill(leader)?;
    let end = Instant::now() + Duration::from_secs(TTL_SECONDS * 3 / 2);
    while Instant::now() < end {
        ensure!(primary.is_primary()?, "the primary was demoted");
        std::thread::sleep(Duration::from_millis(500));
    }
    store.restart(leader)?;
    store.wait_until_ready()?;
    let after = leader_key(store, leader)?;
    ensure!(after == before, "the leader key has changed from {before:?} to {after:?}");
    Ok(())
}

fn expect_promotion(store: &Cluster, node: usize, replica: &Member, rows: &str) -> Result<()> {
    eventually("the promotion", || replica.sql("UPDATE rows SET writer = writer"))?;
    let found = replica.rows()?;
    ensure!(found == rows, "the rows are {found:?} instead of {rows:?}");
    let key = leader_key(store, node)?;
    ensure!(key.contains(&format!("\"Value\" : \"{}\"", replica.name)), "the leader key is {key:?}");
    Ok(())
}

/// Its creation revision and its value.
fn leader_key(store: &Cluster, node: usize) -> Result<String> {
    let fields = output(store.etcdctl(node)?.args(["get", "/service/check/leader", "--write-out=fields"]))?;
    let wanted = |line: &&str| line.starts_with("\"CreateRevision\"") || line.starts_with("\"Value\"");
    let key = Vec::from_iter(fields.lines().filter(wanted)).join(", ");
    ensure!(!key.is_empty(), "there is no leader key");
    Ok(key)
}
