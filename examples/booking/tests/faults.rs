//! No seat is sold twice, no confirmation is lost, and each hold expires once, whatever happens to the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Error, Result, bail, ensure};
use synod::CallError;
use synod_kit::Wait;
use synod_sqlite::Sqlite;
use synod_sqlite::rusqlite::{self, Connection, OpenFlags};

use crate::cluster::{Cluster, Program};
use crate::load::{Load, Promises};
use crate::program::{Command, Venue};
use crate::version_2;

/// No event announces a change of readiness or of a database file, so the test polls.
const WAIT: Wait = Wait::DEFAULT.every(Duration::from_millis(50));
/// The number of seats tells their databases apart.
const VENUES: [(&str, u16); 2] = [("opera", 5000), ("circus", 5001)];

#[synod_slow::slow]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn promises_hold_through_all_faults() {
    let mut test = Test { cluster: Cluster::bootstrap().await, loads: Default::default() };
    for (name, seats) in VENUES {
        let groups = test.cluster.remote().groups();
        groups.create(name, "venue").await.unwrap();
        groups.open::<Sqlite<Venue>>(name).await.unwrap().call(&Command::Open { seats }).await.unwrap();
    }
    test.start_load().await;
    test.recovers("the start").await;
    test.kill_a_leader().await;
    test.wipe_a_leader().await;
    test.lock_the_databases_of_a_leader().await;
    test.fill_the_databases_of_a_node().await;
    test.put_back_stale_databases().await;
    test.restore_a_backup().await;
    test.upgrade().await;
    test.check().await;
}

struct Test {
    cluster: Cluster,
    loads: [Load; 2],
}

impl Test {
    async fn kill_a_leader(&mut self) {
        let at = self.cluster.leader("opera").await;
        self.cluster.kill(at).await;
        self.sells("a node is down").await;
        self.cluster.start(at, Program::Version1).await;
        self.recovers("a kill").await;
    }

    async fn wipe_a_leader(&mut self) {
        let at = self.cluster.leader("circus").await;
        self.cluster.wipe(at).await;
        self.cluster.start(at, Program::Version1).await;
        self.recovers("a wipe").await;
    }

    async fn lock_the_databases_of_a_leader(&mut self) {
        let at = self.cluster.leader("opera").await;
        let locks =
            Vec::from_iter(self.cluster.databases(at).iter().map(|path| Connection::open(path).unwrap()));
        for lock in &locks {
            lock.busy_timeout(Duration::from_secs(60)).unwrap();
            lock.execute_batch("BEGIN IMMEDIATE").unwrap();
        }
        self.stalls(at, "database is locked").await;
        drop(locks);
        self.recovers("a busy database").await;
    }

    /// The leader's limit holds for all replicas, so the outcome depends on who leads, and nobody stalls.
    async fn fill_the_databases_of_a_node(&mut self) {
        let opera = self.cluster.remote().groups().open::<Sqlite<Venue>>("opera").await.unwrap();
        let hold = Command::Hold { seat: 5000, customer: "x".repeat(400_000), ttl: Duration::from_secs(1) };
        self.restart_with_limit(1, true).await;
        let refusal = opera.call(&hold).await.unwrap_err();
        assert!(refusal.to_string().contains("with_max_bytes"), "{refusal}");
        self.recovers("a command beyond the leader's limit").await;
        self.restart_with_limit(1, false).await;
        opera.call(&hold).await.unwrap();
        self.recovers("a command beyond a follower's limit").await;
        self.cluster.kill(1).await;
        self.cluster.start(1, Program::Version1).await;
        self.recovers("a full database").await;
    }

    async fn put_back_stale_databases(&mut self) {
        let paths = self.cluster.databases(2);
        let copy_of = |at: usize| self.cluster.hosts.path(format!("copy-{at}"));
        let copies = Vec::from_iter((0..paths.len()).map(copy_of));
        for (path, copy) in paths.iter().zip(&copies) {
            read_only(path).unwrap().execute("VACUUM INTO ?", [copy.to_str()]).unwrap();
        }
        self.recovers("a copy").await;
        self.cluster.kill(2).await;
        for (path, copy) in paths.iter().zip(&copies) {
            let directory = path.parent().unwrap();
            fs::remove_dir_all(directory).and_then(|()| fs::create_dir(directory)).unwrap();
            fs::rename(copy, path).unwrap();
        }
        self.cluster.start(2, Program::Version1).await;
        self.recovers("a stale database").await;
    }

    /// The customers pause, because a restore loses what was sold after the backup. Their last holds expire in the new cluster.
    async fn restore_a_backup(&mut self) {
        self.stop_load().await;
        let backup = self.cluster.hosts.path("backup");
        self.cluster.remote().admin().backup(&backup).await.unwrap();
        for at in 0..3 {
            self.cluster.wipe(at).await;
        }
        self.cluster.builder(0, Program::Version1).restore(backup).await.unwrap();
        self.cluster.start_all().await;
        self.start_load().await;
        self.recovers("a restore").await;
    }

    /// The new command is sent before the last node is upgraded. The leader may refuse it, or that node stalls.
    async fn upgrade(&mut self) {
        let opera = self.cluster.remote().groups().open::<Sqlite<version_2::Venue>>("opera").await.unwrap();
        for at in 0..3 {
            if at == 2 {
                let early = opera.call(&version_2::Command::SetPrice(10)).await;
                assert!(matches!(early, Ok(_) | Err(CallError::Refused(_))), "{early:?}");
                self.sells("a node is too old").await;
            }
            self.cluster.kill(at).await;
            self.cluster.start(at, Program::Version2).await;
            self.recovers("an upgrade").await;
        }
        let set_price = async || Ok(opera.call(&version_2::Command::SetPrice(20)).await?);
        WAIT.eventually_async("the new command", set_price).await.unwrap();
        self.recovers("a migration").await;
    }

    async fn check(&mut self) {
        self.stop_load().await;
        for (venue, load) in self.loads.iter_mut().enumerate() {
            let settled = async || {
                let replicas: Vec<_> =
                    (0..3).map(|at| Tables::of(&self.cluster, at, venue)).collect::<Result<_>>()?;
                ensure!(replicas.iter().all(|it| it.open_holds == 0 && *it == replicas[0]), "{replicas:?}");
                Ok(replicas)
            };
            let replicas = WAIT.eventually_async("the end of all holds", settled).await.unwrap();
            replicas[0].check(&load.promises());
            assert_eq!(replicas[0].price, [Some(20), None][venue]);
        }
    }

    async fn restart_with_limit(&mut self, at: usize, leads: bool) {
        self.cluster.kill(at).await;
        self.cluster.start(at, Program::Full { leads }).await;
        let has_role = async || {
            ((self.cluster.leader("opera").await == at) == leads).then_some(()).context("wrong leader")
        };
        WAIT.eventually_async("the preferred leader", has_role).await.unwrap();
        self.recovers("a restart").await;
    }

    async fn start_load(&mut self) {
        for ((name, _), load) in VENUES.iter().zip(&mut self.loads) {
            load.start(&self.cluster.remote().groups().open(name).await.unwrap());
        }
    }

    async fn stop_load(&mut self) {
        for load in &mut self.loads {
            load.stop().await;
        }
    }

    /// Waits until each venue has sold some more seats.
    async fn sells(&mut self, situation: &str) {
        let goals = self.loads.each_mut().map(|load| load.promises().sold.len() + 3);
        for (load, goal) in self.loads.iter_mut().zip(goals) {
            let has_sold = async || (load.promises().sold.len() >= goal).then_some(()).context("no sales");
            WAIT.eventually_async(situation, has_sold).await.unwrap();
        }
    }

    /// The node names the cause, and the others keep selling.
    async fn stalls(&mut self, at: usize, cause: &str) {
        let names_cause = async || match self.cluster.node(at).check_ready().await {
            Err(why) if why.contains(cause) => Ok(()),
            other => bail!("{other:?}"),
        };
        WAIT.eventually_async(cause, names_cause).await.unwrap();
        self.sells(cause).await;
    }

    /// Seats are sold, and all nodes are ready and have them in their databases.
    async fn recovers(&mut self, fault: &str) {
        self.sells(fault).await;
        let promises = self.loads.each_mut().map(Load::promises);
        for at in 0..3 {
            let has_all = async || {
                self.cluster.node(at).check_ready().await.map_err(Error::msg)?;
                for (venue, promises) in promises.iter().enumerate() {
                    let sold = Tables::of(&self.cluster, at, venue)?.sold;
                    let lost = promises.sold.iter().find(|(seat, sale)| sold.get(seat) != Some(sale));
                    ensure!(lost.is_none(), "{lost:?} is missing");
                }
                Ok(())
            };
            WAIT.eventually_async(&format!("node {at} after {fault}"), has_all).await.unwrap();
        }
    }
}

/// What the database of one replica contains.
#[derive(PartialEq, Debug)]
struct Tables {
    seats: u16,
    price: Option<u32>,
    open_holds: u32,
    sold: BTreeMap<u16, (u64, String)>,
    expired: Vec<(u64, String)>,
}

impl Tables {
    fn of(cluster: &Cluster, at: usize, venue: usize) -> Result<Self> {
        let mut all = Vec::from_iter(cluster.databases(at).iter().map(|path| Self::read(path)));
        let found = all.iter().position(|it| it.as_ref().is_ok_and(|it| it.seats == VENUES[venue].1));
        let found = found.with_context(|| format!("the venue has no database among {all:?}"))?;
        Ok(all.remove(found).unwrap())
    }

    fn read(path: &Path) -> rusqlite::Result<Self> {
        let database = read_only(path)?;
        database.execute_batch("BEGIN")?;
        let mut sold = database.prepare("SELECT seat, id, customer FROM holds WHERE sold")?;
        let mut expired = database.prepare("SELECT hold, at FROM expired ORDER BY rowid")?;
        Ok(Self {
            seats: database.query_row("SELECT max(seat) FROM seats", [], |row| row.get(0))?,
            price: database.query_row("SELECT * FROM seats", [], |row| Ok(row.get("price").ok()))?,
            open_holds: database
                .query_row("SELECT count(*) FROM holds WHERE NOT sold", [], |row| row.get(0))?,
            sold: sold
                .query_map([], |row| Ok((row.get(0)?, (row.get(1)?, row.get(2)?))))?
                .collect::<Result<_, _>>()?,
            expired: expired.query_map([], |row| row.try_into())?.collect::<Result<_, _>>()?,
        })
    }

    fn check(&self, promises: &Promises) {
        let sold = BTreeSet::from_iter(self.sold.values().map(|(hold, _)| *hold));
        let expired = BTreeSet::from_iter(self.expired.iter().map(|(hold, _)| *hold));
        assert!(
            promises.sold.iter().all(|(seat, sale)| self.sold.get(seat) == Some(sale)),
            "a confirmation is lost"
        );
        assert!(sold.is_subset(&promises.may_be_sold), "a seat was sold without a confirmation");
        assert_eq!(expired.len(), self.expired.len(), "a hold has expired twice");
        assert!(
            promises.holds.iter().all(|hold| sold.contains(hold) != expired.contains(hold)),
            "each hold ends once"
        );
        assert!(!expired.is_empty() && promises.refusals > 0, "the customers didn't compete");
    }
}

fn read_only(path: &Path) -> rusqlite::Result<Connection> {
    Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)
}
