//! Three processes with many groups that have had one command each, and are idle since. Then one process is killed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use synod::groups::Groups;
use synod::{Client, Remote};
use synod_benches::figure::{Figure, Row};
use synod_benches::measure::number;
use tokio::time::sleep;

use crate::app::{self, Counter, KIND};

/// How many groups the client works on at a time.
const WINDOW: usize = 512;
/// Longer than tokio keeps an idle blocking thread.
const SETTLE: Duration = Duration::from_secs(12);
/// A client waits this long, so that a pause is measured instead of failing the run.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn serve(data: &str, address: &str, peers: &str) -> Result<()> {
    let reason = app::start(Path::new(data), address, peers).await?.stopped().await;
    Err(anyhow!("the node has stopped: {reason:?}"))
}

struct Process {
    child: Child,
    data: PathBuf,
}

/// What a process uses.
#[derive(Clone, Copy, Default)]
struct Usage {
    cpu_ns: u64,
    resident_kib: u64,
    threads: u64,
    /// Files and sockets.
    descriptors: u64,
    files_on_disk: u64,
}

impl Process {
    fn start(data: PathBuf, address: &str, peers: &str) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        let child = command.arg("--node").arg(&data).args([address, peers]).stdin(Stdio::null()).spawn()?;
        Ok(Self { child, data })
    }

    fn usage(&self) -> Result<Usage> {
        let root = PathBuf::from(format!("/proc/{}", self.child.id()));
        let first = |text: &str| {
            Ok::<u64, anyhow::Error>(text.split_whitespace().next().context("no number")?.parse()?)
        };
        let status = fs::read_to_string(root.join("status"))?;
        let field = |name| first(status.split_once(name).with_context(|| format!("no {name}"))?.1);
        let mut usage =
            Usage { resident_kib: field("VmRSS:")?, threads: field("Threads:")?, ..Usage::default() };
        // In ticks of 10 ms. Unlike `schedstat`, it includes threads that have ended.
        let stat = fs::read_to_string(root.join("stat"))?;
        for ticks in stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2) {
            usage.cpu_ns += first(ticks)? * 10_000_000;
        }
        usage.descriptors = fs::read_dir(root.join("fd"))?.count() as u64;
        for folder in fs::read_dir(&self.data)? {
            usage.files_on_disk += fs::read_dir(folder?.path())?.count() as u64;
        }
        Ok(usage)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.child.kill().and_then(|()| self.child.wait()) {
            eprintln!("cannot end node {}: {error}", self.child.id());
        }
    }
}

pub(crate) async fn run(count: u64, time: Duration) -> Result<Vec<Figure>> {
    let (data, addresses) = (app::directory()?, app::addresses()?);
    let start = |(at, address): (usize, &String)| {
        Process::start(data.path().join(at.to_string()), address, &addresses.join(","))
    };
    let mut nodes = addresses.iter().enumerate().map(start).collect::<Result<Vec<_>>>()?;
    let remote = Remote::connect(&addresses);
    let groups = remote.groups().with_timeout(TIMEOUT);
    while groups.nodes().await?.len() < nodes.len() {
        sleep(Duration::from_millis(100)).await;
    }
    let (empty, mut figures) = idle(&nodes, 0, time).await?;

    let begun = Instant::now();
    let clients: Vec<_> =
        stream::iter(0..count).map(|at| create(&groups, at)).buffered(WINDOW).try_collect().await?;
    let row = Row::new("idle groups", "synod-node").with("groups", count);
    let created = row.figure("to create and write to all", begun.elapsed().as_secs_f64(), "s");
    let (full, more) = idle(&nodes, count, time).await?;
    let growth =
        empty.iter().zip(&full).map(|(before, after)| after.resident_kib.saturating_sub(before.resident_kib));
    figures.extend(more);
    figures.extend([
        row.figure("memory per group", number(growth.max().unwrap_or(0)) / number(count), "KiB"),
        created,
    ]);

    // The worst case: it also leads the default group.
    let overview = remote.admin().overview().await?;
    let victim = overview.members.iter().find(|it| it.id == overview.leader).context("no leader")?;
    let at =
        addresses.iter().position(|it| *it == victim.address.to_string()).context("an unknown leader")?;
    let (led, others): (Vec<_>, Vec<_>) = clients.iter().partition(|(leader, _)| *leader == victim.id);
    drop(nodes.remove(at));
    let (begun, row) = (Instant::now(), Row::new("a node is killed", "synod-node").with("groups", count));
    for (metric, clients) in [("until those that it led have served", led), ("until all have", others)] {
        let write = async |(_, client): &(u64, Client<Counter>)| write(client, 2).await;
        stream::iter(clients).map(Ok).try_for_each_concurrent(WINDOW, write).await?;
        figures.push(row.figure(metric, begun.elapsed().as_secs_f64(), "s"));
    }
    Ok(figures)
}

/// Returns the preferred leader, and a client.
async fn create(groups: &Groups, at: u64) -> Result<(u64, Client<Counter>)> {
    let name = format!("group-{at}");
    let replicas = groups.create(&name, KIND).await?.replicas;
    let leader =
        replicas.iter().find(|it| it.is_preferred_leader).and_then(|it| it.node).context("no leader")?;
    let client = groups.open(&name).await?;
    write(&client, 1).await.map(|()| (leader, client))
}

async fn write(client: &Client<Counter>, expected: u64) -> Result<()> {
    let count = client.call(&app::command()).await?;
    ensure!(count == expected, "a group has counted {count} commands instead of {expected}");
    Ok(())
}

/// Each figure is that of the node that uses most.
async fn idle(nodes: &[Process], groups: u64, time: Duration) -> Result<(Vec<Usage>, Vec<Figure>)> {
    let usages = || nodes.iter().map(Process::usage).collect::<Result<Vec<_>>>();
    sleep(SETTLE.min(time * 2)).await;
    let before = usages()?;
    sleep(time).await;
    let after = usages()?;
    let cpu =
        before.iter().zip(&after).map(|(before, after)| after.cpu_ns - before.cpu_ns).max().unwrap_or(0);
    let most = |field: fn(&Usage) -> u64| number(after.iter().map(field).max().unwrap_or(0));
    let row = Row::new("idle groups", "synod-node").with("groups", groups);
    let figures = vec![
        row.figure("CPU", number(cpu) / 1e7 / time.as_secs_f64(), "% of a core"),
        row.figure("memory", most(|it| it.resident_kib) / 1024.0, "MiB"),
        row.figure("threads", most(|it| it.threads), "count"),
        row.figure("open files and sockets", most(|it| it.descriptors), "count"),
        row.figure("files on disk", most(|it| it.files_on_disk), "count"),
    ];
    Ok((after, figures))
}
