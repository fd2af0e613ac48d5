//! Commands per second of many concurrent callers: three nodes in one process, with their logs on disk and TCP between them.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use serde::{Deserialize, Serialize};
use synod::{App, Authority, Client, Consistency, Node, Remote, Replica, Start, Tls};
use synod_benches::cluster::processes::data_directory;
use synod_benches::figure::{Figure, Row};
use synod_benches::measure::Effort;
use synod_benches::runner::{print, summarize};
use synod_kit::load::{Caller, Round};

/// Prints each figure as a line of JSON.
#[derive(Parser, Debug)]
struct Args {
    #[command(flatten)]
    effort: Effort,
    /// How many tasks call at the same time.
    #[arg(long, default_values_t = [1, 100, 1000, 4000, 10_000, 20_000])]
    callers: Vec<u64>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Counter(u64);

impl App for Counter {
    type Command = u64;
    type Reply = u64;

    fn apply(&mut self, add: u64, _index: u64) -> u64 {
        self.0 += add;
        self.0
    }
}

type CounterNode = Node<Replica<Counter>>;

#[tokio::main]
async fn main() -> Result<()> {
    let args = Args::parse();
    let data = data_directory(".")?;
    let secret = data.path().join("secret");
    std::fs::write(&secret, Authority::new_secret()?)?;
    let (mut nodes, mut clients) = (Vec::new(), Vec::new());
    for (suffix, tls) in [("", None), ("-tls", Some(Tls::from_secret_file(&secret)?))] {
        let [leader, follower, third] =
            start(&data.path().join(format!("cluster{suffix}")), tls.as_ref()).await?;
        let seeds = [leader.address().to_string()];
        let remote = tls.map_or_else(|| Remote::connect(&seeds), |tls| Remote::connect_tls(tls, &seeds));
        for (name, client) in
            [("leader", leader.client()), ("follower", follower.client()), ("remote", remote.client())]
        {
            clients.push((format!("synod-{name}{suffix}"), leader.clone(), client));
        }
        nodes.extend([leader, follower, third]);
    }
    clients.sort_by(|a, b| a.0.cmp(&b.0));
    let (count, millis) = args.effort.choose((1, 500), (5, 1000), (9, 3000));
    let mut figures = Vec::new();
    // All cases take turns, so that a slow minute of the machine hits all of them.
    for callers in args.callers.repeat(count) {
        eprintln!("node: callers {callers}");
        for (name, leader, client) in &clients {
            leader.admin().transfer(Some(leader.identity().id.get())).await?;
            figures.extend(measure(name, leader, client, callers, Duration::from_millis(millis)).await?);
        }
    }
    for node in &nodes {
        node.stop().await;
    }
    print(&summarize(&figures))
}

async fn start(data: &Path, tls: Option<&Tls>) -> Result<[CounterNode; 3]> {
    let node = |name, start| {
        let builder = Node::builder(data.join(name), Counter::default()).listen("127.0.0.1:0");
        builder.options(|options| options.tls = tls.cloned()).start(start)
    };
    let first = node("1", Start::Bootstrap).await?;
    let join = || Start::join([first.address().to_string()]);
    let (second, third) = (node("2", join()).await?, node("3", join()).await?);
    Ok([first, second, third])
}

/// Each caller has a clone of the client, and sends its next command when it has a reply.
async fn measure(
    name: &str,
    leader: &CounterNode,
    client: &Client<Counter>,
    callers: u64,
    time: Duration,
) -> Result<[Figure; 3]> {
    let state = async || {
        anyhow::Ok((
            leader.read(Consistency::Linearizable, |counter| counter.0).await?,
            leader.status().committed,
        ))
    };
    let (before, first) = state().await?;
    let users = (0..callers).map(|_| User { client: client.clone(), commands: 0, errors: 0 });
    let round = Round { requests: 0, has_latencies: false, ..Round::new(time) };
    let (sample, users) = round.run(users, || Ok([])).await?;
    let (commands, errors) = users.iter().fold((0, 0), |sum, it| (sum.0 + it.commands, sum.1 + it.errors));
    let (after, last) = state().await.context("the final read")?;
    ensure!(
        (commands..=commands + errors).contains(&(after - before)),
        "{commands} commands have added {}",
        after - before
    );
    let row = Row::new("node", name).with("callers", callers);
    Ok([
        row.figure("commands", sample.throughput(), "1/s"),
        row.figure("log entries per command", (last - first) as f64 / commands as f64, "entries"),
        row.figure("errors", errors as f64, "errors"),
    ])
}

struct User {
    client: Client<Counter>,
    commands: u64,
    errors: u64,
}

impl Caller for User {
    async fn call(&mut self) -> Result<bool> {
        let is_ok = self.client.call(&1).await.is_ok();
        self.commands += u64::from(is_ok);
        self.errors += u64::from(!is_ok);
        Ok(is_ok)
    }
}
