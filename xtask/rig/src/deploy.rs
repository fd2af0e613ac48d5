//! `cargo xtask deploy`: checks the files in `docs/deploy`, and real clusters of real processes.

mod client;
mod cluster;
mod manifests;
mod monitoring;
mod nat;
mod pod_spec;
mod pods;
mod scaling;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context as _, Result};
use clap::Parser;
use synod::process::{Signals, init_logging};
use xtask::tools::Unavailable;
use xtask::{Verdict, workspace_root};

use crate::app::Store;
use crate::{network, process};

/// Checks deployments. Logs and screenshots go to target/deploy, and downloaded programs to target/tools.
#[derive(Parser)]
#[command(name = "cargo xtask deploy", bin_name = "cargo xtask deploy")]
enum Task {
    /// Check the systemd unit, the alert rules and the Kubernetes manifest with their own tools.
    Manifests,
    /// Let Prometheus scrape three nodes, kill two, and expect an alert. Load the status page in Chromium.
    Monitoring,
    /// Bootstrap, wipe and move three nodes in network namespaces and rotate their CA, under load. Needs root.
    Cluster {
        /// Use only this version of IP.
        only: Option<network::Family>,
    },
    /// Run the pods of the Kubernetes manifest in network namespaces, probe them, and scale them up and down. Needs root.
    Scaling,
    /// Bootstrap, replace, repair and restore those pods, each behind a NAT. Needs root.
    Nat,
    #[command(hide = true)]
    Node {
        config: PathBuf,
        /// Also host groups.
        #[arg(long)]
        groups: bool,
    },
    #[command(hide = true)]
    Client { config: PathBuf },
}

/// Runs the task with the arguments of this process.
pub fn main() -> ExitCode {
    let task = Task::parse();
    // A node sets up its log itself.
    if !matches!(task, Task::Node { .. }) {
        tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    }
    xtask::finish(match task {
        Task::Manifests => check("manifests", manifests::run),
        Task::Monitoring => check("monitoring", monitoring::run),
        Task::Cluster { only } => check("cluster", |out| cluster::run(out, only)),
        Task::Scaling => check("scaling", scaling::run),
        Task::Nat => check("nat", nat::run),
        Task::Node { config, groups } => node(&config, groups).map(|()| Verdict::Holds),
        Task::Client { config } => client::serve(&config).map(|()| Verdict::Holds),
    })
}

/// Runs a check in an empty directory.
fn check(name: &str, run: impl FnOnce(&Path) -> Result<()>) -> Result<Verdict> {
    let (out, begun) = (workspace_root()?.join("target/deploy").join(name), Instant::now());
    if out.exists() {
        fs::remove_dir_all(&out).with_context(|| format!("cannot remove {}", out.display()))?;
    }
    fs::create_dir_all(&out).with_context(|| format!("cannot create {}", out.display()))?;
    process::catch_interrupts()?;
    match run(&out) {
        Ok(()) => {
            println!("Passed in {:.1?}. Its files are in {}.", begun.elapsed(), out.display());
            Ok(Verdict::Holds)
        }
        Err(error) if error.is::<Unavailable>() => Err(error),
        Err(error) => {
            println!("FAILED: {error:#}\nThe logs are in {}.", out.display());
            Ok(Verdict::Broken)
        }
    }
}

/// A whole node: an application, its configuration, and no operations code.
#[tokio::main(flavor = "current_thread")]
async fn node(config: &Path, groups: bool) -> Result<()> {
    let (_logging, signals) = (init_logging()?, Signals::catch()?);
    let config = synod::Config::load(config)?;
    let start = async {
        if !groups {
            return anyhow::Ok(config.serve(Store::default()).await?);
        }
        let builder = config.builder(Store::default())?.group_kind("store", Store::default);
        Ok(config.http.iter().fold(builder, synod::NodeBuilder::http).bootstrap(&config.bootstrap).await?)
    };
    let Some(node) = signals.until_stop(start).await else { return Ok(()) };
    Ok(signals.run(&node?).await?)
}
