//! What a large state costs: three nodes are filled, take snapshots, and one is restarted and one added, while a client keeps writing.

mod node;

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use synod::{Admin, Client, Lock, Locks};
use synod_benches::cluster::processes::data_directory;
use synod_benches::figure::{Figure, Row, write_all};
use synod_benches::measure::Effort;
use synod_kit::Piped;
use synod_kv::service::{Command, Expect};
use tokio::runtime::Builder;
use tokio::task::JoinSet;

use node::{Batched, Report};

/// How many keys a command writes, and how many tasks send such commands.
const BATCH: u64 = 500;
const WRITERS: u64 = 2;
const LOCK_CLIENTS: usize = 8;
const LOCKS_IN_FLIGHT: usize = 1024;
const LOCKS_PER_RUNTIME: u64 = 20_000;
/// Longer than a run, so that all locks stay held.
const TTL: Duration = Duration::from_secs(3600);
/// A client waits this long, so that a pause is measured instead of failing the run.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The client keeps writing this long after a phase, because its effects may come late.
const AFTERMATH: Duration = Duration::from_millis(500);

/// Prints each figure as a line of JSON. Without sizes, it runs with 1 and 10 million keys, and with a million locks.
#[derive(Parser, Debug)]
struct Args {
    #[command(flatten)]
    effort: Effort,
    /// Run with this many keys. Keys and values have 16 bytes each.
    #[arg(long)]
    keys: Vec<u64>,
    /// Run with this many locks.
    #[arg(long)]
    locks: Vec<u64>,
    /// Be a node: its data directory, its address, and the nodes to join.
    #[arg(long, hide = true, num_args = 2..)]
    node: Vec<String>,
}

#[derive(Clone, Copy)]
enum Load {
    Keys(u64),
    Locks(u64),
}

fn main() -> Result<()> {
    let args = Args::parse();
    if let [data, address, seeds @ ..] = args.node.as_slice() {
        return block_on(node::serve(data, address, seeds));
    }
    let mut loads: Vec<_> =
        args.keys.into_iter().map(Load::Keys).chain(args.locks.into_iter().map(Load::Locks)).collect();
    if loads.is_empty() {
        let unit = if args.effort.quick { 10_000 } else { 1_000_000 };
        loads = vec![Load::Keys(unit), Load::Keys(10 * unit), Load::Locks(unit)];
    }
    for load in loads {
        let data = data_directory(".")?;
        write_all(&run(data.path(), load)?, &mut std::io::stdout().lock())?;
    }
    Ok(())
}

fn run(data: &Path, load: Load) -> Result<Vec<Figure>> {
    let mut cluster = Cluster { data, load, nodes: Vec::new(), addresses: Vec::new(), figures: Vec::new() };
    (0..3).try_for_each(|_| cluster.add())?;
    cluster.measure("fill", |it| it.fill())?;
    cluster.measure("snapshot on all nodes", |it| it.ask_all("snapshot").map(drop))?;
    cluster
        .measure("compare states", |it| it.node_where(true).and_then(|at| it.ask(at, "compare")).map(drop))?;
    cluster.measure("restart a follower", Cluster::restart)?;
    cluster.measure("add a node", Cluster::add)?;
    cluster.measure("transfer leadership", |it| block_on(async { Ok(it.admin().transfer(None).await?) }))?;
    let (keys, locks) = match load {
        Load::Keys(count) => (count, 0),
        Load::Locks(count) => (0, count),
    };
    // The client that measures pauses has one more key.
    ensure!(cluster.ask_all("report")?.iter().all(|it| it.keys as u64 == keys + 1), "keys are missing");
    ensure!(block_on(count_locks(&cluster.addresses))? == locks, "locks are missing");
    Ok(cluster.figures)
}

struct Cluster<'a> {
    data: &'a Path,
    load: Load,
    nodes: Vec<Piped>,
    addresses: Vec<String>,
    figures: Vec<Figure>,
}

impl Cluster<'_> {
    /// CPU time is that of all nodes together, and the peak of memory is that of the largest.
    fn measure(&mut self, phase: &str, work: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let term = |reports: &[Report]| reports.iter().map(|it| it.term).max().unwrap_or(0);
        let first_term = term(&self.ask_all("reset")?);
        let (stop, addresses) = (Arc::new(AtomicBool::new(false)), self.addresses.clone());
        let is_over = Arc::clone(&stop);
        // On a runtime of its own, so that filling doesn't delay it.
        let client = std::thread::spawn(move || block_on(longest_pause(addresses, &is_over)));
        let start = Instant::now();
        work(self).with_context(|| phase.to_owned())?;
        let time = start.elapsed();
        std::thread::sleep(AFTERMATH);
        stop.store(true, Ordering::Relaxed);
        let pause = client.join().ok().context("the client has panicked")??;
        let reports = self.ask_all("report")?;
        let (what, count) = match self.load {
            Load::Keys(count) => ("keys", count),
            Load::Locks(count) => ("locks", count),
        };
        let step = reports.iter().map(|it| it.longest_step).max().unwrap_or_default();
        let row = Row::new("large", phase).with(what, count);
        let figures = [
            row.figure("time", time.as_secs_f64(), "s"),
            row.figure("CPU", reports.iter().map(|it| it.cpu).sum::<Duration>().as_secs_f64(), "s"),
            row.figure(
                "peak memory",
                reports.iter().map(|it| it.peak_kib >> 10).max().unwrap_or(0) as f64,
                "MiB",
            ),
            row.figure("elections", (term(&reports) - first_term) as f64, "terms"),
            row.figure("longest pause", pause.as_secs_f64() * 1e3, "ms"),
            row.figure("longest step", step.as_secs_f64() * 1e3, "ms"),
        ];
        let line = figures.each_ref().map(|it| format!("{} {:.1} {}", it.metric, it.value, it.unit));
        eprintln!("{count} {what}, {phase}: {}", line.join(", "));
        self.figures.extend(figures);
        Ok(())
    }

    /// Starts another node, and waits until it has the whole state and votes.
    fn add(&mut self) -> Result<()> {
        let report = self.start(self.nodes.len(), "127.0.0.1:0")?;
        self.addresses.push(report.address);
        block_on(async { Ok(self.admin().promote(report.id).await?) })
    }

    fn start(&mut self, at: usize, address: &str) -> Result<Report> {
        let mut command = std::process::Command::new(std::env::current_exe()?);
        command.arg("--node").arg(self.data.join(at.to_string())).arg(address).args(&self.addresses);
        self.nodes.insert(at, Piped::start(&mut command)?);
        self.ask(at, "report")
    }

    fn admin(&self) -> Admin {
        Admin::connect(&self.addresses).with_timeout(TIMEOUT)
    }

    fn fill(&self) -> Result<()> {
        match self.load {
            Load::Keys(count) => block_on(write_keys(&self.addresses, count)),
            // A lock that outlives its runtime is not released, so the clients needn't keep a million of them.
            Load::Locks(count) => (0..count.div_ceil(LOCKS_PER_RUNTIME)).try_for_each(|round| {
                let numbers = round * LOCKS_PER_RUNTIME..count.min((round + 1) * LOCKS_PER_RUNTIME);
                block_on(acquire_locks(&self.addresses, numbers)).map(drop)
            }),
        }
    }

    /// Kills a follower, and waits until it answers a linearizable read again.
    fn restart(&mut self) -> Result<()> {
        let at = self.node_where(false)?;
        drop(self.nodes.remove(at));
        let address = self.addresses.get(at).context("no such node")?.clone();
        self.start(at, &address).map(drop)
    }

    fn node_where(&mut self, is_leader: bool) -> Result<usize> {
        self.ask_all("report")?.iter().position(|it| it.is_leader == is_leader).context("there is no leader")
    }

    fn ask(&mut self, at: usize, request: &str) -> Result<Report> {
        let node = self.nodes.get_mut(at).context("no such node")?;
        node.send(request).and_then(|()| receive(node))
    }

    /// The nodes work at the same time.
    fn ask_all(&mut self, request: &str) -> Result<Vec<Report>> {
        self.nodes.iter_mut().try_for_each(|node| node.send(request))?;
        self.nodes.iter_mut().map(receive).collect()
    }
}

fn receive(node: &mut Piped) -> Result<Report> {
    Ok(serde_json::from_str(&node.receive(Duration::MAX)?)?)
}

async fn write_keys(addresses: &[String], count: u64) -> Result<()> {
    let mut tasks = JoinSet::<Result<()>>::new();
    for writer in 0..WRITERS {
        let client = synod::connect::<Batched>(addresses).with_timeout(TIMEOUT);
        tasks.spawn(async move {
            for batch in (0..count.div_ceil(BATCH)).filter(|batch| batch % WRITERS == writer) {
                client.call(&(batch * BATCH..count.min((batch + 1) * BATCH)).map(put).collect()).await?;
            }
            Ok(())
        });
    }
    tasks.join_all().await.into_iter().collect()
}

async fn acquire_locks(addresses: &[String], numbers: Range<u64>) -> Result<Vec<Lock>> {
    let clients: Vec<_> = (0..LOCK_CLIENTS).map(|_| Locks::connect(addresses).with_ttl(TTL)).collect();
    let (mut tasks, mut held) = (JoinSet::new(), Vec::new());
    for (number, client) in numbers.zip(clients.iter().cloned().cycle()) {
        if tasks.len() == LOCKS_IN_FLIGHT {
            held.push(tasks.join_next().await.context("no task")???);
        }
        tasks.spawn(async move { client.try_lock(&scrambled(number)).await });
    }
    tasks.join_all().await.into_iter().try_for_each(|lock| lock.map(|lock| held.push(lock)))?;
    Ok(held)
}

async fn count_locks(addresses: &[String]) -> Result<u64> {
    let (locks, mut after, mut count) = (Locks::connect(addresses), None, 0);
    loop {
        let page = locks.list(after.as_deref(), usize::MAX).await?;
        (after, count) = (page.next, count + page.locks.len() as u64);
        if after.is_none() {
            return Ok(count);
        }
    }
}

/// Ends all tasks of the future before it returns the result.
fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    Builder::new_current_thread().enable_all().build()?.block_on(work)
}

/// Writes one key again and again, and returns the longest time that a write took.
async fn longest_pause(addresses: Vec<String>, is_over: &AtomicBool) -> Result<Duration> {
    let client: Client<Batched> = synod::connect(addresses).with_timeout(TIMEOUT);
    let mut longest = Duration::ZERO;
    while !is_over.load(Ordering::Relaxed) {
        let start = Instant::now();
        client.call(&vec![put(u64::MAX)]).await?;
        longest = longest.max(start.elapsed());
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    Ok(longest)
}

fn put(number: u64) -> Command {
    let key = scrambled(number);
    Command::Write { value: Some(key.clone().into()), key: key.into(), expect: Expect::Anything }
}

/// A different name for each number. Those of a batch share a prefix, and the prefixes are in no order.
fn scrambled(number: u64) -> String {
    format!("{:012x}/{:03x}", (number / BATCH).wrapping_mul(0x9e37_79b9_7f4b) % (1 << 48), number % BATCH)
}
