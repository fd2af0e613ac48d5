//! Commands per second of many concurrent callers: three nodes in one process, with their logs on disk and TCP between them.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use serde::{Deserialize, Serialize};
use synod::{App, Authority, Client, Consistency, Node, Remote, Replica, Start, Tls};
use synod_benches::cluster::processes::data_directory;
use synod_benches::figure::{Row, write_all};
use synod_benches::measure::{Effort, median};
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

/// What the rounds of one case have measured.
#[derive(Default)]
struct Rounds {
    rates: Vec<f64>,
    /// The most in any round.
    entries_per_command: f64,
    errors: u64,
}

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
    let (count, time) = match (args.effort.quick, args.effort.long) {
        (true, _) => (1, Duration::from_millis(500)),
        (_, true) => (9, Duration::from_secs(3)),
        _ => (5, Duration::from_secs(1)),
    };
    let mut rounds = BTreeMap::<_, Rounds>::new();
    // All cases take turns, so that a slow minute of the machine hits all of them.
    for callers in args.callers.repeat(count) {
        for (name, leader, client) in &clients {
            leader.admin().transfer(Some(leader.identity().id.get())).await?;
            measure(leader, client, callers, time, rounds.entry((callers, name)).or_default()).await?;
        }
    }
    let mut figures = Vec::new();
    for ((callers, name), rounds) in rounds {
        let row = Row::new("node", name).with("callers", callers);
        figures.push(row.figure("commands", median(&rounds.rates), "1/s"));
        figures.push(row.figure("log entries per command", rounds.entries_per_command, "entries"));
        figures.push(row.figure("errors", rounds.errors as f64, "errors"));
    }
    for node in &nodes {
        node.stop().await;
    }
    Ok(write_all(&figures, &mut std::io::stdout().lock())?)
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
    leader: &CounterNode,
    client: &Client<Counter>,
    callers: u64,
    time: Duration,
    rounds: &mut Rounds,
) -> Result<()> {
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
    rounds.rates.push(sample.throughput());
    rounds.entries_per_command = rounds.entries_per_command.max((last - first) as f64 / commands as f64);
    rounds.errors += errors;
    Ok(())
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
