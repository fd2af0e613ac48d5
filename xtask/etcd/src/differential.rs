//! Sends the same seeded requests to three nodes and to a real etcd, and compares all that they answer.
//!
//! A gRPC response must also encode to the same bytes after it is decoded, so that a field that our definitions lack can't go unnoticed.
//!
//! These aren't compared, because they depend on chance or on timing: ids of clusters and members, terms,
//! hashes, lease ids that the server chooses, the order of leases and of their keys, the remaining TTL, and
//! how events are grouped into responses. The package's README lists the intended differences. A watcher gets
//! no progress before its start revision, because a client that resumed from there would get events from
//! before its start. Later versions of etcd withhold that progress too.

mod auth;
mod backlog;
mod coverage;
mod endpoint;
mod pair;
mod requests;
mod stream;
mod watches;

use std::path::Path;
use std::time::Instant;

use anyhow::Result;
use synod_etcd_check::cluster::{Cluster, Server, Spec};
use synod_etcd_check::process::{name, step};
use synod_etcd_check::{Run, Scenario};

use self::pair::Pair;
use self::requests::{Generator, MAX_OPERATIONS, MAX_REQUEST_BYTES};
use self::watches::Watches;

/// After this many requests, the events are compared, and the history may be compacted.
const ROUND_REQUESTS: usize = 200;

#[derive(clap::Args)]
pub(crate) struct Differential {
    /// Run only this part [default: all].
    part: Option<Part>,
    /// Determines all requests.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How many requests to compare.
    #[arg(long, default_value_t = 100_000)]
    requests: u64,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Part {
    /// Watches break in the middle of a backlog, and resume.
    Backlog,
    /// Each identity calls each method.
    Auth,
    /// Seeded requests to KV, Lease and Watch.
    Seeded,
}

impl Scenario for Differential {
    fn run(&self, run: &Run) -> Result<()> {
        let parts = self.part.map_or(vec![Part::Backlog, Part::Auth, Part::Seeded], |only| vec![only]);
        parts.into_iter().try_for_each(|part| step(&name(&part), || self.check(run, part)))
    }
}

impl Differential {
    fn check(&self, run: &Run, part: Part) -> Result<()> {
        let mut flags = match part {
            Part::Backlog => Vec::new(),
            Part::Auth => vec!["--bcrypt-cost=4".to_owned()],
            Part::Seeded => vec![
                format!("--max-request-bytes={MAX_REQUEST_BYTES}"),
                format!("--max-txn-ops={MAX_OPERATIONS}"),
                "--experimental-watch-progress-notify-interval=100ms".to_owned(),
            ],
        };
        let spec = Spec { flags: flags.clone(), ..Spec::new(run.server()?, 3) };
        // In the sandbox's memory, because each request waits for the one before, and no node fails.
        let mut tested = Cluster::start(&Path::new("/dev/shm").join(name(&part)), spec)?;
        flags.push("--unsafe-no-fsync".to_owned());
        let etcd =
            Cluster::start(&run.directory.join(name(&part)), Spec { flags, ..Spec::new(Server::Etcd, 1) })?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let pair = Pair::connect(&tested.urls(), &etcd.url(0)?).await?;
            match part {
                Part::Backlog => backlog::compare(&pair, run.options.real_etcd).await,
                Part::Auth => auth::compare(pair, &tested, run.options.real_etcd).await,
                Part::Seeded => compare(pair, Generator::new(self.seed), self.requests).await,
            }
        })?;
        tested.ensure_running()
    }
}

async fn compare(mut pair: Pair, mut generator: Generator, requests: u64) -> Result<()> {
    let (mut watches, mut reported) = (Watches::open(&pair).await?, Instant::now());
    while pair.coverage.requests < requests {
        for _ in 0..ROUND_REQUESTS {
            generator.revisions = pair.revisions;
            if generator.one_in(25) {
                watches.create(&mut pair, &mut generator).await?;
            } else {
                pair.send(&generator.request(), generator.route()).await?;
            }
        }
        watches.finish_round(&mut pair, &mut generator).await?;
        // Only now, because it is a matter of timing whether a compaction cancels a watcher that is behind.
        generator.revisions = pair.revisions;
        pair.send(&generator.compaction(), generator.route()).await?;
        if reported.elapsed().as_secs() >= 30 {
            println!("{} requests are compared", pair.coverage.requests);
            reported = Instant::now();
        }
    }
    pair.finish()
}
