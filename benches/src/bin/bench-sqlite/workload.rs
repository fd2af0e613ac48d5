//! What the nodes of both systems do: the table, its rows, and the callers. `benches/hiqlite` includes this file too.
//!
//! A node is a process. It reads each [`Request`] as a line of JSON, answers with a [`Report`], and ends when its input does.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tokio::task::{JoinSet, spawn_blocking};

pub(crate) const SCHEMA: &str = "
    CREATE TABLE orders (id INTEGER PRIMARY KEY, customer INTEGER NOT NULL, email TEXT NOT NULL, cents INTEGER NOT NULL, note TEXT NOT NULL);
    CREATE INDEX orders_by_customer ON orders (customer)";
pub(crate) const INSERT: &str = "INSERT INTO orders (customer, email, cents, note) VALUES (?1, ?2, ?3, ?4)";
/// Rows are never deleted, so this counts them without reading the table.
pub(crate) const COUNT: &str = "SELECT coalesce(max(id), 0) AS count FROM orders";

const CUSTOMERS: u32 = 10_000;

/// A row of about 170 bytes.
#[derive(Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) customer: u32,
    pub(crate) email: String,
    pub(crate) cents: u32,
    pub(crate) note: String,
}

impl Order {
    pub(crate) fn new(number: u64) -> Self {
        let customer = scramble(number) % CUSTOMERS;
        let (email, note) = (format!("customer-{customer}@example.com"), format!("{number:016x}").repeat(8));
        Self { customer, email, cents: scramble(!number) % 100_000, note }
    }
}

/// A number that looks random, and is the same in each run.
pub(crate) fn scramble(number: u64) -> u32 {
    (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32
}

/// A node of either system.
pub(crate) trait Database: Clone + Send + Sync + 'static {
    /// Returns when the row is committed and applied.
    fn insert(&self, order: Order) -> impl Future<Output = Result<()>> + Send;
    /// How many rows this replica has.
    async fn rows(&self) -> Result<u64>;
    async fn is_leader(&self) -> Result<bool>;
    /// Runs as long as the callers do, and returns only if it fails.
    fn beside_callers(self) -> impl Future<Output = Result<()>> + Send {
        std::future::pending()
    }
}

/// This many tasks insert one row after another for this long.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) callers: u64,
    pub(crate) time: Duration,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Report {
    /// How many inserts of this request were acknowledged, and how long it took until the last one was.
    pub(crate) inserted: u64,
    pub(crate) time: Duration,
    pub(crate) rows: u64,
    pub(crate) is_leader: bool,
    /// Of the whole process, since it started.
    pub(crate) cpu: Duration,
}

pub(crate) async fn serve(database: impl Database) -> Result<()> {
    while let Some(line) = spawn_blocking(|| std::io::stdin().lines().next()).await? {
        let request = serde_json::from_str(&line?)?;
        let (inserted, time) = insert(&database, request).await?;
        let (rows, is_leader) = (database.rows().await?, database.is_leader().await?);
        let cpu = clock_gettime(ClockId::ProcessCPUTime).try_into()?;
        let report = Report { inserted, time, rows, is_leader, cpu };
        println!("{}", serde_json::to_string(&report)?);
    }
    Ok(())
}

async fn insert(database: &impl Database, Request { callers, time }: Request) -> Result<(u64, Duration)> {
    let first = database.rows().await?;
    let beside = (callers > 0).then(|| tokio::spawn(database.clone().beside_callers()));
    let (next, start, mut tasks) = (Arc::new(AtomicU64::new(first)), Instant::now(), JoinSet::new());
    for _ in 0..callers {
        let (database, next) = (database.clone(), Arc::clone(&next));
        tasks.spawn(async move {
            while start.elapsed() < time {
                database.insert(Order::new(next.fetch_add(1, Ordering::Relaxed))).await?;
            }
            anyhow::Ok(())
        });
    }
    tasks.join_all().await.into_iter().collect::<Result<()>>()?;
    let time = start.elapsed();
    if let Some(task) = beside {
        if task.is_finished() { task.await?? } else { task.abort() }
    }
    Ok((next.load(Ordering::Relaxed) - first, time))
}
