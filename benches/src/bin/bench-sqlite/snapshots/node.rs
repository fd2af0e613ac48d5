//! A node whose database is its own snapshot, in a process of its own. It answers each [`Request`] with a
//! [`Report`], and ends when its input does.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use synod::{Client, Consistency, Node, Start};
use synod_sqlite::Sqlite;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::node::{Command, Orders, TIMEOUT, varied_order};
use crate::workload::{COUNT, scramble};

/// The steady load: half inserts and half updates, each of one row.
pub(crate) const WRITES_PER_SECOND: u32 = 500;
const STEADY_CALLERS: u32 = 50;
/// A command of the rewrites has this many adjacent rows, and this many callers send such commands.
const RUN: u64 = 100;
const REWRITERS: u64 = 4;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Report,
    /// Add a few MB of rows.
    Fill,
    /// Rewrite rows at random places, until their notes have had this many bytes.
    Rewrite(u64),
    StartLoad,
    StopLoad,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Report {
    /// From a linearizable read.
    pub(crate) rows: u64,
    pub(crate) term: u64,
    pub(crate) bytes_in: u64,
    /// Empty, except in the answer to `StopLoad`.
    pub(crate) load: Load,
}

/// The acknowledged writes of the steady load.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Load {
    pub(crate) inserts: u64,
    pub(crate) updates: u64,
    pub(crate) slowest: Duration,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Args {
    data: PathBuf,
    address: String,
    /// Join this node. Without it, create a cluster or restart.
    #[arg(long)]
    join: Option<String>,
    /// Purge the log after 1 MiB, so that a quick run needs a transfer too.
    #[arg(long)]
    short_log: bool,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(args: Args) -> Result<()> {
    let state = Sqlite::new(Orders).with_database_as_snapshot();
    let first = if args.data.join("identity").exists() { Start::Existing } else { Start::Create };
    let builder = Node::builder(args.data, state).listen(args.address).options(|options| {
        if args.short_log {
            (options.driver.snapshot_after_bytes, options.consensus.keep_entries) = (1 << 20, 0);
        }
    });
    let node = builder.start(args.join.map_or(first, |seed| Start::join([seed]))).await?;
    let client = node.client().with_timeout(TIMEOUT);
    let (is_over, mut callers, mut rows) = (Arc::new(AtomicBool::new(false)), JoinSet::new(), 0);
    while let Some(line) = spawn_blocking(|| std::io::stdin().lines().next()).await? {
        let mut load = Load::default();
        match serde_json::from_str(&line?)? {
            Request::Report => {}
            Request::Fill => client.call(&Command::AddVariedRows { first: rows + 1 }).await?,
            Request::Rewrite(bytes) => {
                let rewriter = |caller| rewrite(client.clone(), caller, rows, bytes / REWRITERS);
                let all = JoinSet::from_iter((0..REWRITERS).map(rewriter)).join_all().await;
                all.into_iter().collect::<Result<()>>()?;
            }
            Request::StartLoad => {
                let caller = |caller| write_steadily(client.clone(), caller, rows, Arc::clone(&is_over));
                callers.extend((0..STEADY_CALLERS).map(caller));
            }
            Request::StopLoad => {
                is_over.store(true, Ordering::Relaxed);
                while let Some(ended) = callers.join_next().await {
                    let Load { inserts, updates, slowest } = ended??;
                    (load.inserts, load.updates) = (load.inserts + inserts, load.updates + updates);
                    load.slowest = load.slowest.max(slowest);
                }
            }
        }
        let count = |orders: &Sqlite<Orders>| orders.read()?.query_row(COUNT, [], |row| row.get::<_, i64>(0));
        rows = node.read(Consistency::Linearizable, count).await.context("counting the rows")??.try_into()?;
        let bytes_in = node.handle().status().counters.bytes_in;
        println!("{}", serde_json::to_string(&Report { rows, term: node.status().term, bytes_in, load })?);
    }
    Ok(())
}

async fn rewrite(client: Client<Sqlite<Orders>>, caller: u64, rows: u64, bytes: u64) -> Result<()> {
    let (mut written, mut number) = (0, caller);
    while written < bytes {
        let first = 1 + u64::from(scramble(number)) % (rows - RUN);
        let orders = Vec::from_iter((first..first + RUN).map(|id| varied_order(id, number + 1)));
        written += orders.iter().map(|it| it.note.len() as u64).sum::<u64>();
        client.call(&Command::Update { first, orders }).await?;
        number += REWRITERS;
    }
    Ok(())
}

/// A caller that is late makes up for it afterwards.
async fn write_steadily(
    client: Client<Sqlite<Orders>>,
    caller: u32,
    rows: u64,
    is_over: Arc<AtomicBool>,
) -> Result<Load> {
    let gap = Duration::from_secs(1) / WRITES_PER_SECOND;
    sleep(gap * caller).await;
    let (mut ticks, mut load) = (interval(gap * STEADY_CALLERS), Load::default());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    while !is_over.load(Ordering::Relaxed) {
        ticks.tick().await;
        let number = (load.inserts + load.updates) * u64::from(STEADY_CALLERS) + u64::from(caller);
        let (first, start) = (1 + u64::from(scramble(number)) % rows, Instant::now());
        if load.inserts == load.updates {
            client.call(&Command::Insert(varied_order(rows + number, 0))).await?;
            load.inserts += 1;
        } else {
            client.call(&Command::Update { first, orders: vec![varied_order(first, !number)] }).await?;
            load.updates += 1;
        }
        load.slowest = load.slowest.max(start.elapsed());
    }
    Ok(load)
}
