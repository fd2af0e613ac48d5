//! A Synod node with SQLite, in a process of its own.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Serialize};
use synod::{App, Client, Consistency, Node, Queries, Query, Replica, Start, TimerId};
use synod_sqlite::{Context, Error, SqlApp, Sqlite, Transaction};

use crate::workload::{self, COUNT, Database, INSERT, Order, SCHEMA, scramble};

/// How many rows or timers one command of the set-up adds.
pub(crate) const BULK: u32 = 10_000;
pub(crate) const LARGE_NOTE_BYTES: u32 = 950;
/// Longer than a snapshot or a restore takes.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(3600);
/// The varied rows of one command belong to this many customers. With one for each row, the set-up would take
/// several times as long.
const CUSTOMERS_PER_BULK: u64 = 100;
const UPDATE: &str = "UPDATE orders SET cents = ?2, note = ?3 WHERE id = ?1";

/// Shows whether a joining node has replayed the log, instead of restoring a snapshot.
static HAS_FILLED: AtomicBool = AtomicBool::new(false);

pub(crate) struct Orders;

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Insert(Order),
    /// Also sets a timer, and cancels the previous one.
    InsertWithTimer(Order),
    AddTimers,
    AddLargeRows,
    /// `first` is the id that the first new row gets.
    AddVariedRows {
        first: u64,
    },
    /// Replaces the prices and the notes of adjacent rows.
    Update {
        first: u64,
        orders: Vec<Order>,
    },
}

impl SqlApp for Orders {
    type Command = Command;
    type Reply = ();
    const SCHEMA: &str = SCHEMA;

    fn execute(&self, tx: &Transaction, command: Command, cx: &mut Context<Self>) -> Result<(), Error> {
        let insert = |it: Order| tx.execute(INSERT, (it.customer, it.email, it.cents, it.note)).map(drop);
        match command {
            Command::Insert(order) => insert(order)?,
            Command::InsertWithTimer(order) => {
                insert(order)?;
                replace_timer(cx, &Command::AddTimers);
            }
            Command::AddTimers => add_timers(cx, &Command::AddTimers),
            Command::AddLargeRows => {
                HAS_FILLED.store(true, Ordering::Relaxed);
                let customer = scramble(cx.index());
                for number in 0..BULK {
                    let note = "x".repeat(LARGE_NOTE_BYTES as usize);
                    insert(Order { customer, note, ..Order::new(number.into()) })?;
                }
            }
            Command::AddVariedRows { first } => {
                for id in first..first + u64::from(BULK) {
                    let Order { customer, email, .. } =
                        Order::new(first + u64::from(scramble(id)) % CUSTOMERS_PER_BULK);
                    insert(Order { customer, email, ..varied_order(id, 0) })?;
                }
            }
            Command::Update { first, orders } => {
                for (id, order) in (first as i64..).zip(orders) {
                    tx.execute(UPDATE, (id, order.cents, order.note))?;
                }
            }
        }
        Ok(())
    }

    fn queries(queries: &mut Queries<Sqlite<Self>>) {
        queries.add::<Endless>();
    }
}

/// A row with a note of 96 to 704 bytes. All versions of a row have notes of the same length.
pub(crate) fn varied_order(id: u64, version: u64) -> Order {
    let text = format!("{:08x}{:08x}", scramble(id), scramble(version));
    Order { note: text.repeat(6 + scramble(!id) as usize % 39), ..Order::new(id ^ version) }
}

/// Keeps a core busy and a read transaction open until its caller has gone.
#[derive(Serialize, Deserialize)]
struct Endless;

impl Query<Sqlite<Orders>> for Endless {
    const NAME: &str = "endless";
    type Reply = Result<i64, Error>;

    fn run(self, orders: &Sqlite<Orders>) -> Self::Reply {
        let sql = "WITH RECURSIVE n (i) AS (SELECT max(id) FROM orders UNION ALL SELECT i FROM n) SELECT count(*) FROM n";
        orders.read()?.query_row(sql, [], |row| row.get(0))
    }
}

pub(crate) fn add_timers<A: App>(cx: &mut synod::Context<A>, command: &A::Command) {
    for number in 0..BULK {
        cx.schedule(delay(cx.index() * u64::from(BULK) + u64::from(number)), command);
    }
}

pub(crate) fn replace_timer<A: App>(cx: &mut synod::Context<A>, command: &A::Command) {
    let timer = cx.schedule(delay(cx.index()), command);
    cx.cancel(TimerId::new(timer.get() - 1));
}

/// Between 1 and 51 days, so that no timer fires.
fn delay(number: u64) -> Duration {
    Duration::from_secs(24 * 3600) + Duration::from_millis(scramble(number).into())
}

#[derive(clap::Args, Debug)]
pub(crate) struct Args {
    data: PathBuf,
    address: String,
    /// Join this node. Without it, create a cluster.
    #[arg(long)]
    join: Option<String>,
    /// Only count the rows, in memory. No database can be faster than that.
    #[arg(long)]
    without_database: bool,
    #[arg(long)]
    database_as_snapshot: bool,
    /// Each insert also sets a timer, and cancels the previous one.
    #[arg(long)]
    sets_timers: bool,
    /// An endless query runs beside the inserts.
    #[arg(long)]
    long_query: bool,
    /// In a new cluster, first set this many timers.
    #[arg(long, default_value_t = 0)]
    timers: u32,
    /// In a new cluster, first insert this many large rows, and replace the log by a snapshot.
    #[arg(long, default_value_t = 0)]
    large_rows: u32,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(args: Args) -> Result<()> {
    let start = args.join.as_ref().map_or(Start::Create, |seed| Start::join([seed]));
    if args.without_database {
        let node = Node::builder(args.data, RowCount(0)).listen(args.address).start(start).await?;
        return workload::serve(WithoutDatabase(node.client(), node)).await;
    }
    let state = Sqlite::new(Orders);
    let state = if args.database_as_snapshot { state.with_database_as_snapshot() } else { state };
    let builder = Node::builder(args.data, state).listen(args.address).options(|options| {
        if args.large_rows > 0 {
            options.consensus.keep_entries = 0;
        }
    });
    let node = builder.start(start).await?;
    ensure!(args.join.is_none() || !HAS_FILLED.load(Ordering::Relaxed), "the node has got no snapshot");
    let client = node.client().with_timeout(TIMEOUT);
    if args.join.is_none() {
        for (count, command) in [(args.timers, Command::AddTimers), (args.large_rows, Command::AddLargeRows)]
        {
            for _ in 0..count.div_ceil(BULK) {
                client.call(&command).await?;
            }
        }
        if args.large_rows > 0 {
            node.handle().snapshot().await?;
        }
    }
    let insert = if args.sets_timers { Command::InsertWithTimer } else { Command::Insert };
    workload::serve(Synod { node, client, insert, has_long_query: args.long_query }).await
}

#[derive(Clone)]
struct Synod {
    node: Node<Replica<Sqlite<Orders>>>,
    client: Client<Sqlite<Orders>>,
    insert: fn(Order) -> Command,
    has_long_query: bool,
}

impl Database for Synod {
    async fn insert(&self, order: Order) -> Result<()> {
        Ok(self.client.call(&(self.insert)(order)).await?)
    }

    async fn rows(&self) -> Result<u64> {
        let count = |orders: &Sqlite<Orders>| orders.read()?.query_row(COUNT, [], |row| row.get::<_, i64>(0));
        Ok(self.node.read(Consistency::Stale, count).await??.try_into()?)
    }

    async fn is_leader(&self) -> Result<bool> {
        let status = self.node.status();
        Ok(status.leader == Some(status.id))
    }

    async fn beside_callers(self) -> Result<()> {
        if !self.has_long_query {
            return std::future::pending().await;
        }
        bail!("the query has ended: {:?}", self.client.ask(&Endless).await)
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct RowCount(u64);

impl App for RowCount {
    type Command = Order;
    type Reply = ();

    fn apply(&mut self, _: Order, _index: u64) {
        self.0 += 1;
    }
}

#[derive(Clone)]
struct WithoutDatabase(Client<RowCount>, Node<Replica<RowCount>>);

impl Database for WithoutDatabase {
    async fn insert(&self, order: Order) -> Result<()> {
        Ok(self.0.call(&order).await?)
    }

    async fn rows(&self) -> Result<u64> {
        Ok(self.1.read(Consistency::Stale, |count| count.0).await?)
    }

    async fn is_leader(&self) -> Result<bool> {
        let status = self.1.status();
        Ok(status.leader == Some(status.id))
    }
}
