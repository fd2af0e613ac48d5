//! The program `synod-etcd`.

mod flags;
mod node;
mod tls;
mod url;

use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Arg, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use synod::process::{Signals, init_logging};
use synod_etcd::Endpoint;

use crate::flags::Flags;

/// The program uses mimalloc, because a batch allocates and frees more blocks of one size than glibc caches per thread.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A server with etcd's v3 API. Without arguments, it starts a single node on loopback.
///
/// Each flag has a variable, such as ETCD_DATA_DIR. Synod's own settings have variables such as SYNOD_PROTOCOL.
#[derive(Parser)]
#[command(name = "synod-etcd", version, args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    task: Option<Task>,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Subcommand)]
enum Task {
    /// Copy a running etcd that has no writers into a new cluster of synod-etcd, with its revisions and leases.
    Import(Import),
    /// After a majority is lost for good: make this stopped node the only member of a new cluster. Give it the node's usual flags.
    Recover {
        /// Continue this far ahead of the clock, because an earlier one was ahead.
        #[arg(long, default_value = "0s", value_name = "TIME", value_parser = humantime::parse_duration)]
        clock_offset: std::time::Duration,
        #[command(flatten)]
        flags: Box<Flags>,
    },
}

#[derive(clap::Args)]
struct Import {
    /// A client URL of etcd.
    #[arg(long, value_name = "URL")]
    from: String,
    /// A client URL of synod-etcd.
    #[arg(long, value_name = "URL")]
    to: String,
    /// Fail if a key is put within this time. The default exceeds the interval at which an idle kube-apiserver writes.
    #[arg(long, value_name = "DURATION", default_value = "12s", value_parser = humantime::parse_duration)]
    quiet: Duration,
    #[command(flatten)]
    tls: tls::ImportFlags,
}

fn main() -> anyhow::Result<ExitCode> {
    let logging = init_logging().context("cannot start logging")?;
    #[cfg(unix)]
    if let Err(error) = prepare_process() {
        tracing::debug!(%error, "the process keeps its limit for open files, or its transparent huge pages");
    }
    Ok(match flags::explain_unsupported().and_then(|()| run(parse())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            logging.print(&format!("synod-etcd: {}", synod::internal::describe(&*error)));
            ExitCode::FAILURE
        }
    })
}

/// As in etcd, an empty variable counts as unset.
fn parse() -> Cli {
    let skip_empty = |flag: Arg| match flag.get_env().and_then(std::env::var_os) {
        Some(value) if value.is_empty() => flag.env(None),
        _ => flag,
    };
    let command = Cli::command().mut_args(skip_empty).mut_subcommand("recover", |it| it.mut_args(skip_empty));
    Cli::from_arg_matches(&command.get_matches()).unwrap_or_else(|error| error.exit())
}

/// Raises the soft limit for open files, as Go programs do. Also disables transparent huge pages, which would make each 2 MiB of the heap
/// resident with its first byte.
#[cfg(unix)]
fn prepare_process() -> std::io::Result<()> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    #[cfg(target_os = "linux")]
    rustix::thread::disable_transparent_huge_pages(true)?;
    let maximum = getrlimit(Resource::Nofile).maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

fn run(Cli { task, flags }: Cli) -> anyhow::Result<()> {
    tokio::runtime::Runtime::new()?.block_on(async {
        match task {
            None => {
                let signals = Signals::catch().context("signals cannot be caught")?;
                // Serve on a worker thread, so that no request has to wake the main thread.
                tokio::spawn(node::serve(flags, signals)).await?
            }
            Some(Task::Recover { clock_offset, flags }) => node::recover(&flags, clock_offset).await,
            Some(Task::Import(task)) => import(task).await,
        }
    })
}

async fn import(Import { from, to, quiet, tls }: Import) -> anyhow::Result<()> {
    anyhow::ensure!(from != to, "--from and --to are the same server");
    let (source, target) = tls.load(&from, &to)?;
    let (source, target) = (Endpoint::new(from, source), Endpoint::new(to, target));
    let done = synod_etcd::import(&source, &target, quiet).await?;
    writeln!(
        std::io::stdout(),
        "imported {} versions of keys and {} leases, up to revision {}",
        done.versions,
        done.leases,
        done.revision
    )?;
    Ok(())
}
