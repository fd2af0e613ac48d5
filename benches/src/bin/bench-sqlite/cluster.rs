//! The processes of one cluster, as the benchmark sees them.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use crate::workload::{Report, Request};

const SETTLE_TIMEOUT: Duration = Duration::from_secs(3600);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Dropping it kills the nodes.
#[derive(Default)]
pub(crate) struct Cluster {
    nodes: Vec<Process>,
    /// The address of the first Synod node.
    seed: Option<String>,
    /// How many rows every node must have.
    rows: u64,
}

impl Cluster {
    /// Starts three nodes of the program in `benches/hiqlite`.
    pub(crate) fn hiqlite(program: &Path, data: &Path, settings: &[&str]) -> Result<Self> {
        let addresses = free_addresses(6)?;
        let start = |id: &str| {
            Process::start(Command::new(program).arg(data.join(id)).arg(id).args(settings).args(&addresses))
        };
        let nodes = ["1", "2", "3"].into_iter().map(start).collect::<Result<_>>()?;
        let mut cluster = Self { nodes, ..Self::default() };
        cluster.settle().map(|_| cluster)
    }

    /// Starts three Synod nodes.
    pub(crate) fn synod(data: &Path, flags: &[&str]) -> Result<Self> {
        let mut cluster = Self::default();
        for _ in 0..3 {
            cluster.add_synod(data, flags)?;
        }
        Ok(cluster)
    }

    /// Starts another Synod node, and returns its report once it has all rows.
    pub(crate) fn add_synod(&mut self, data: &Path, flags: &[&str]) -> Result<Report> {
        let address = free_addresses(1)?.concat();
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("node").arg(data.join(self.nodes.len().to_string())).arg(&address).args(flags);
        let mut node = Process::start(command.args(self.seed.iter().flat_map(|seed| ["--join", seed])))?;
        let rows = node.ask(Request::default())?.rows;
        if self.seed.is_none() {
            (self.seed, self.rows) = (Some(address), rows);
        }
        self.nodes.push(node);
        self.settle()?.pop().context("there is no node")
    }

    /// Runs callers in the leader's process. Returns the inserts per second, and the CPU time of all nodes per insert, in microseconds.
    pub(crate) fn round(&mut self, request: Request) -> Result<(f64, f64)> {
        let before = self.reports()?;
        let leader = self.nodes.iter_mut().zip(&before).find(|(_, report)| report.is_leader);
        let Report { inserted, time, .. } = leader.context("there is no leader")?.0.ask(request)?;
        self.rows += inserted;
        let cpu = total_cpu(&self.settle()?) - total_cpu(&before);
        Ok((inserted as f64 / time.as_secs_f64(), cpu.as_secs_f64() * 1e6 / inserted as f64))
    }

    /// Waits until each node has exactly the acknowledged rows and is idle, so that a snapshot doesn't disturb the round of another cluster.
    fn settle(&mut self) -> Result<Vec<Report>> {
        let (start, mut reports) = (Instant::now(), self.reports()?);
        loop {
            let cpu_before = total_cpu(&reports);
            std::thread::sleep(POLL_INTERVAL);
            reports = self.reports()?;
            ensure!(reports.iter().all(|it| it.rows <= self.rows), "a node has too many rows");
            let is_idle = total_cpu(&reports) - cpu_before < POLL_INTERVAL / 10;
            if is_idle && reports.iter().all(|it| it.rows == self.rows) {
                return Ok(reports);
            }
            ensure!(start.elapsed() < SETTLE_TIMEOUT, "a node lacks rows, or stays busy");
        }
    }

    fn reports(&mut self) -> Result<Vec<Report>> {
        self.nodes.iter_mut().map(|node| node.ask(Request::default())).collect()
    }
}

fn total_cpu(reports: &[Report]) -> Duration {
    reports.iter().map(|it| it.cpu).sum()
}

/// Distinct loopback addresses that were free just now.
fn free_addresses(count: usize) -> Result<Vec<String>> {
    let held =
        (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<Result<Vec<_>, _>>()?;
    held.iter().map(|listener| Ok(listener.local_addr()?.to_string())).collect()
}

struct Process {
    child: Child,
    requests: ChildStdin,
    reports: BufReader<ChildStdout>,
}

impl Process {
    fn start(command: &mut Command) -> Result<Self> {
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.with_context(|| format!("can't start {:?}", command.get_program()))?;
        let (requests, reports) = child.stdin.take().zip(child.stdout.take()).context("no pipes")?;
        Ok(Self { child, requests, reports: BufReader::new(reports) })
    }

    fn ask(&mut self, request: Request) -> Result<Report> {
        writeln!(self.requests, "{}", serde_json::to_string(&request)?).context("a node has ended")?;
        let mut line = String::new();
        self.reports.read_line(&mut line)?;
        serde_json::from_str(&line).context("a node has failed")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.child.kill().and_then(|()| self.child.wait()) {
            eprintln!("can't end a node: {error}");
        }
    }
}
