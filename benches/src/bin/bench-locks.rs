//! Grants and keep-alives of a replicated lock service, next to etcd: three processes each, on the same disk.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use etcd_client::{LeaseClient, LeaseKeepAliveStream, LeaseKeeper};
use synod::{Lock, LockTable, Locks, Node, Start};
use synod_benches::cluster::etcd::Etcd;
use synod_benches::cluster::load;
use synod_benches::cluster::processes::{Processes, data_directory};
use synod_benches::figure::Row;
use synod_benches::measure::Effort;
use synod_benches::runner::{print, summarize};
use synod_kit::load::{Caller, Round, Sample};
use tokio::task::JoinSet;

const TTL_SECONDS: u8 = 60;

/// Measures both and prints each figure as a line of JSON.
#[derive(Parser, Debug)]
struct Args {
    #[command(flatten)]
    effort: Effort,
    /// The program `etcd` [default: the one on PATH, or Debian's].
    #[arg(long, value_name = "FILE")]
    etcd: Option<PathBuf>,
    /// How many clients ask at the same time.
    #[arg(long, default_values_t = [1, 16, 64, 256])]
    clients: Vec<u64>,
    /// Be a node of our service: its data directory, its address, and the first node unless it is this one.
    #[arg(long, hide = true, num_args = 2..=3)]
    node: Vec<String>,
}

#[derive(Clone, Copy)]
enum Work {
    Grant,
    KeepAlive,
}

/// A task. All those of a service share its connections.
enum User {
    OurGrants(Locks, Vec<Lock>),
    OurKeepAlives(Lock),
    EtcdGrants(Box<LeaseClient>),
    EtcdKeepAlives(Box<(LeaseKeeper, LeaseKeepAliveStream)>),
}

#[tokio::main]
async fn main() -> Result<()> {
    let args = Args::parse();
    if let [directory, address, seeds @ ..] = args.node.as_slice() {
        let start = if seeds.is_empty() { Start::Create } else { Start::join(seeds) };
        let node =
            Node::builder(directory, LockTable::default()).listen(address.as_str()).start(start).await?;
        node.stopped().await;
        return Ok(());
    }
    let directory = data_directory(".")?;
    let (locks, nodes) = start(directory.path()).await?;
    let etcd = Etcd::start(args.etcd.as_deref(), directory.path()).await?;
    let (rounds, time) = load::rounds(args.effort);
    for (bench, metric, work) in
        [("locks", "grants", Work::Grant), ("leases", "keep-alives", Work::KeepAlive)]
    {
        for &clients in &args.clients {
            let (table, mut figures) = (Row::table(bench).with("clients", clients), Vec::new());
            for _ in 0..rounds {
                let ours = round(&nodes, clients, time, async || User::ours(&locks, work).await).await?;
                figures.extend(load::figures(&table.of("synod::Locks"), metric, &ours));
                let leases = etcd.client(true).await?.lease_client();
                let user = async || User::etcd(leases.clone(), work).await;
                let theirs = round(&etcd.processes, clients, time, user).await?;
                figures.extend(load::figures(&table.of(&etcd.name), metric, &theirs));
            }
            print(&summarize(&figures))?;
        }
    }
    Ok(())
}

async fn start(directory: &Path) -> Result<(Locks, Processes)> {
    let mut nodes = Processes::new(directory)?;
    let addresses = nodes.cluster.addresses().to_vec();
    nodes.cluster.start_all(std::env::current_exe()?, |cluster, node, command| {
        command.arg("--node").arg(cluster.data(node)).arg(cluster.address(node));
        command.args(addresses.first().filter(|_| node > 0));
    })?;
    let admin = synod::Admin::connect(&addresses);
    let all_vote = async || {
        ensure!(
            admin.overview().await?.members.iter().filter(|it| it.votes).count() == 3,
            "a node has no vote"
        );
        Ok(())
    };
    nodes.until_ready(all_vote).await?;
    Ok((Locks::connect(addresses).with_ttl(Duration::from_secs(TTL_SECONDS.into())), nodes))
}

async fn round(
    servers: &Processes,
    clients: u64,
    time: Duration,
    user: impl AsyncFn() -> Result<User>,
) -> Result<Sample> {
    let (mut users, mut releases) = (Vec::new(), JoinSet::new());
    for _ in 0..clients {
        users.push(user().await?);
    }
    let (sample, users) = Round::new(time).run(users, || servers.cpu_ns()).await?;
    for lock in users.into_iter().flat_map(User::into_locks) {
        releases.spawn(lock.release());
    }
    releases.join_all().await;
    Ok(sample)
}

impl User {
    async fn ours(locks: &Locks, work: Work) -> Result<Self> {
        Ok(match work {
            Work::Grant => Self::OurGrants(locks.clone(), Vec::new()),
            Work::KeepAlive => Self::OurKeepAlives(new_lock(locks).await?),
        })
    }

    async fn etcd(mut client: LeaseClient, work: Work) -> Result<Self> {
        Ok(match work {
            Work::Grant => Self::EtcdGrants(Box::new(client)),
            Work::KeepAlive => {
                let id = client.grant(TTL_SECONDS.into(), None).await?.id();
                Self::EtcdKeepAlives(Box::new(client.keep_alive(id).await?))
            }
        })
    }

    fn into_locks(self) -> Vec<Lock> {
        match self {
            Self::OurGrants(_, granted) => granted,
            Self::OurKeepAlives(lock) => vec![lock],
            Self::EtcdGrants(_) | Self::EtcdKeepAlives(_) => Vec::new(),
        }
    }
}

impl Caller for User {
    async fn call(&mut self) -> Result<bool> {
        match self {
            Self::OurGrants(locks, granted) => granted.push(new_lock(locks).await?),
            Self::OurKeepAlives(lock) => lock.renew().await?,
            Self::EtcdGrants(client) => drop(client.grant(TTL_SECONDS.into(), None).await?),
            Self::EtcdKeepAlives(streams) => {
                streams.0.keep_alive().await?;
                streams.1.message().await?.context("etcd has closed the stream")?;
            }
        }
        Ok(true)
    }
}

async fn new_lock(locks: &Locks) -> Result<Lock> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    Ok(locks.try_lock(&format!("lock {}", NEXT.fetch_add(1, Ordering::Relaxed))).await?)
}
