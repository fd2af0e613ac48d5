//! The program `synod-etcd`.

mod arguments;
mod compat;
mod config_file;
mod copies;
mod directory;
mod flags;
mod joining;
mod marker;
mod node;
mod peer_port;
mod process;
mod snapshot;
mod status;
mod tls;
mod unused;
mod url;

use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Arg, CommandFactory as _, Parser, Subcommand};
use synod::process::Signals;
use synod_etcd::Endpoint;

use crate::arguments::Arguments;
use crate::flags::Flags;

/// The program uses mimalloc, because a batch allocates and frees more blocks of one size than glibc caches per thread.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Scripts look for the second line.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "\netcd Version: 3.5.16");

/// A server with etcd's v3 API. Without arguments, it starts a single node on loopback.
///
/// Each flag has a variable, such as ETCD_DATA_DIR. Synod's own settings have variables such as SYNOD_PROTOCOL.
#[derive(Parser)]
#[command(name = "synod-etcd", version = VERSION, args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    task: Option<Task>,
    #[command(flatten)]
    flags: Flags,
}

#[derive(Subcommand)]
enum Task {
    /// Copy a running etcd that has no writers into a new cluster of synod-etcd, with its revisions and leases.
    ///
    /// The import only reads from etcd. Its cost for etcd grows faster than the history, so compact first. It
    /// fails if the data exceeds the quota. Until it has succeeded, the new cluster refuses its clients:
    /// /health fails and `etcdctl endpoint status` says why. /readyz succeeds, so that the import can reach
    /// the node.
    Import(Import),
    /// Restore or verify a snapshot, also one of etcd.
    #[command(subcommand)]
    Snapshot(snapshot::Snapshot),
    /// List all flags of etcd, and how this program treats them.
    Flags,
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
    /// A user with the role root, for the servers that require authentication.
    #[arg(long, env = "ETCDCTL_USER", hide_env_values = true, value_name = "NAME[:PASSWORD]")]
    user: Option<String>,
    /// That user's password.
    #[arg(long, env = "ETCDCTL_PASSWORD", hide_env_values = true)]
    password: Option<String>,
    #[command(flatten)]
    tls: tls::ImportFlags,
}

fn main() -> anyhow::Result<ExitCode> {
    let words = snapshot::with_command_first(std::env::args_os().collect());
    let (cli, notes) = match parse(&words) {
        Ok(parsed) => parsed,
        Err(error) => {
            let error = error.downcast().unwrap_or_else(|it| {
                clap::Error::raw(clap::error::ErrorKind::InvalidValue, format!("{it:#}\n"))
            });
            if let Some(directory) = snapshot::directory_in(&words).filter(|_| error.use_stderr()) {
                directory::reserve(&directory).with_context(|| error.to_string())?;
            }
            error.exit()
        }
    };
    let logging = process::init_logging(&cli.flags)?;
    notes.iter().for_each(|note| tracing::warn!("{note}"));
    #[cfg(unix)]
    if let Err(error) = process::prepare() {
        tracing::debug!(%error, "the process keeps its limit for open files, or its transparent huge pages");
    }
    Ok(match run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            logging.print(&format!("synod-etcd: {}", synod::internal::describe(&*error)));
            ExitCode::FAILURE
        }
    })
}

/// Also returns what was ignored.
fn parse(all: &[OsString]) -> anyhow::Result<(Cli, Vec<String>)> {
    let (mut command, mut words) = (Cli::command(), all.iter().cloned().peekable());
    command.build();
    let mut start = Vec::from_iter(words.next());
    let command = match words.peek().and_then(|it| command.find_subcommand(it)) {
        Some(task) if task.get_name() != "recover" => return Ok((Cli::try_parse_from(all)?, Vec::new())),
        Some(recover) => {
            start.extend(words.next());
            recover
        }
        None => &command,
    };
    let Arguments { for_clap, notes } = Arguments::gather(command, words)?;
    Ok((Cli::parse_from(start.into_iter().chain(for_clap)), notes))
}

fn run(Cli { task, flags }: Cli) -> anyhow::Result<()> {
    tokio::runtime::Runtime::new()?.block_on(async {
        match task {
            None => {
                let signals = Signals::catch().context("signals cannot be caught")?;
                // Serve on a worker thread, so that no request has to wake the main thread.
                tokio::spawn(node::serve(flags, signals)).await?.map_err(joining::name_the_flags)
            }
            Some(Task::Recover { clock_offset, flags }) => node::recover(&flags, clock_offset).await,
            Some(Task::Import(task)) => import(task).await,
            Some(Task::Snapshot(task)) => Ok(writeln!(std::io::stdout(), "{}", task.run()?)?),
            Some(Task::Flags) => {
                let table = unused::table(Cli::command().get_arguments().filter_map(Arg::get_long));
                Ok(write!(std::io::stdout(), "{table}")?)
            }
        }
    })
}

async fn import(Import { from, to, quiet, user, password, tls }: Import) -> anyhow::Result<()> {
    anyhow::ensure!(from != to, "--from and --to are the same server");
    let (source, target) = tls.load(&from, &to)?;
    let user = user
        .as_deref()
        .and_then(|it| password.as_deref().map(|password| (it, password)).or(it.split_once(':')));
    let [source, target] = [Endpoint::new(from, source), Endpoint::new(to, target)].map(|it| match user {
        Some((name, password)) => it.with_user(name, password),
        None => it,
    });
    let done = synod_etcd::import(&source, &target, quiet).await?;
    writeln!(
        std::io::stdout(),
        "imported {} versions of keys and {} leases, up to revision {}",
        done.versions,
        done.leases,
        done.revision
    )?;
    for user in done.users_without_password {
        writeln!(
            std::io::stdout(),
            "etcd doesn't reveal the password of {user:?}; if it needs one, run `etcdctl user passwd`"
        )?;
    }
    Ok(())
}
