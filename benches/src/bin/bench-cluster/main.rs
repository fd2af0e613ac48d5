//! Durable puts and linearizable reads of `synod-kv`, next to etcd: three processes each, on the same disk.

mod bare;
mod kv;
mod workload;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use synod_benches::cluster::etcd::Etcd;
use synod_benches::cluster::http;
use synod_benches::cluster::load::{self, Sample};
use synod_benches::cluster::processes::data_directory;
use synod_benches::figure::{Row, write_all};
use synod_benches::measure::Effort;

use kv::Kv;
use workload::{Connection, Operation, Workload};

/// Measures both and prints each figure as a line of JSON.
#[derive(Parser, Debug)]
struct Args {
    #[command(flatten)]
    effort: Effort,
    /// Only the rows whose name contains one of these, such as `puts/leader/64/`, `/http` or `bare`.
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// The program `etcd` [default: the one on PATH, or Debian's].
    #[arg(long, value_name = "FILE")]
    etcd: Option<PathBuf>,
    /// The program `synod-kv` [default: builds it].
    #[arg(long, value_name = "FILE")]
    server: Option<PathBuf>,
    /// A directory on the disk to measure.
    #[arg(long, value_name = "DIRECTORY", default_value = ".")]
    data: PathBuf,
    /// How many keys the callers share.
    #[arg(long, default_value_t = 16_384)]
    keys: u64,
    /// Requests per second in the open loop.
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Contender {
    Remote,
    Http,
    Etcd,
}

/// One table.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    at_leader: bool,
    workload: Workload,
}

// The load generator has one thread, so that it leaves the other cores to the servers.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    let is_chosen = |name: &str| args.only.is_empty() || args.only.iter().any(|it| name.contains(it));
    let mut tables = Vec::new();
    for case in cases(&args) {
        let mut contenders = case.contenders();
        contenders.retain(|it| is_chosen(&case.row_name(*it)));
        tables.extend((!contenders.is_empty()).then_some((case, contenders)));
    }
    ensure!(!tables.is_empty() || is_chosen("bare"), "no row has such a name");
    let needs = |etcd| tables.iter().flat_map(|(_, all)| all).any(|it| (*it == Contender::Etcd) == etcd);
    let directory = data_directory(&args.data)?;
    let mut systems = Systems { kv: None, etcd: None };
    if needs(false) {
        systems.kv = Some(Kv::start(args.server.as_deref(), directory.path()).await?);
    }
    if needs(true) {
        systems.etcd = Some(Etcd::start(args.etcd.as_deref(), directory.path()).await?);
    }
    let (rounds, time) = load::rounds(args.effort);
    if is_chosen("bare") {
        write_all(&bare::measure(directory.path(), rounds, time / 2)?, &mut std::io::stdout())?;
    }
    for (case, contenders) in tables {
        let mut samples: Vec<Vec<Sample>> = contenders.iter().map(|_| Vec::new()).collect();
        for _ in 0..rounds {
            for (contender, samples) in contenders.iter().zip(&mut samples) {
                let name = case.row_name(*contender);
                let sample = systems.round(case, *contender, time).await.context(name.clone())?;
                eprintln!("{name}: {:.0}/s", sample.throughput());
                samples.push(sample);
            }
        }
        for (contender, samples) in contenders.iter().zip(&samples) {
            let row =
                Row::new(case.name, systems.name(case, *contender)).with("callers", case.workload.callers);
            let row = case.workload.rate.into_iter().fold(row, |row, rate| row.with("rate", rate.into()));
            write_all(&load::figures(&row, "throughput", samples), &mut std::io::stdout())?;
        }
    }
    Ok(())
}

fn cases(args: &Args) -> Vec<Case> {
    let case = |name, at_leader, operation, callers, rate| Case {
        name,
        at_leader,
        workload: Workload { operation, callers, rate, keys: args.keys },
    };
    let mut cases = Vec::new();
    cases.extend(
        [1, 16, 64, 256, 4096].map(|callers| case("puts/leader", true, Operation::Put, callers, None)),
    );
    cases.extend([64, 256, 4096].map(|callers| case("puts/follower", false, Operation::Put, callers, None)));
    cases.push(case("reads/leader", true, Operation::Read, 64, None));
    cases.push(case("open/leader", true, Operation::Put, 128, Some(args.rate)));
    cases.push(case("open/follower", false, Operation::Put, 128, Some(args.rate)));
    cases
}

impl Case {
    fn contenders(self) -> Vec<Contender> {
        let mut all = vec![Contender::Remote, Contender::Http, Contender::Etcd];
        all.retain(|it| *it != Contender::Http || self.workload.callers <= http::MAX_CONNECTIONS);
        all
    }

    fn row_name(self, contender: Contender) -> String {
        let contender = match contender {
            Contender::Remote => "remote",
            Contender::Http => "http",
            Contender::Etcd => "etcd",
        };
        format!("{}/{}/{contender}", self.name, self.workload.callers)
    }
}

/// Each runs only if a chosen row needs it.
struct Systems {
    kv: Option<Kv>,
    etcd: Option<Etcd>,
}

impl Systems {
    fn name(&self, case: Case, contender: Contender) -> &str {
        match contender {
            Contender::Remote if case.at_leader => "synod-kv",
            // A follower forwards what comes over HTTP, as etcd does, but it sends our client to the leader.
            Contender::Remote => "synod-kv, redirected",
            Contender::Http => "synod-kv over HTTP",
            Contender::Etcd => self.etcd.as_ref().map_or("etcd", |etcd| &etcd.name),
        }
    }

    async fn round(&self, case: Case, contender: Contender, time: Duration) -> Result<Sample> {
        let Case { workload, at_leader, .. } = case;
        if contender == Contender::Etcd {
            let etcd = self.etcd.as_ref().context("etcd doesn't run")?;
            let client = etcd.client(at_leader).await?;
            let connect = async || Ok(Connection::Etcd(Box::new(client.kv_client())));
            let progress = async || {
                let header =
                    client.kv_client().get("ready", None).await?.take_header().context("no header")?;
                Ok((header.raft_term(), header.revision().try_into()?))
            };
            return workload.round(&etcd.processes, time, connect, progress).await;
        }
        let kv = self.kv.as_ref().context("synod-kv doesn't run")?;
        let node = kv.node(at_leader).await?;
        let client = synod_kv::client::Client::new([&node.address], Duration::from_secs(10));
        let connect = async || match contender {
            Contender::Http => Ok(Connection::Http(http::Client::connect(&node.http).await?)),
            _ => Ok(Connection::Remote(client.clone())),
        };
        workload.round(&kv.processes, time, connect, async || kv.progress().await).await
    }
}
