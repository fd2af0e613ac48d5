//! Runs one node: `synod-kv serve --config synod.toml`.

use std::path::PathBuf;
use std::pin::Pin;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Parser, Subcommand};
use synod::internal::describe;
use synod::process::{Signals, init_logging};
use synod_kv::config::Task;
use synod_kv::server::Server;

/// mimalloc replaces glibc's allocator, because a batch allocates and frees more blocks of one size than glibc caches per thread.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
const PURGE_DELAY_MS: std::ffi::c_long = 10;

#[derive(Parser)]
#[command(name = "synod-kv", version, about = "One node of a replicated key-value service", long_about = None)]
struct Flags {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    server: Server,
}

#[derive(Subcommand)]
enum Command {
    /// Start a node from a configuration that is the same on all nodes, at every start.
    Serve {
        /// A TOML file; see docs/configuration.md. Variables such as SYNOD_LISTEN override it, or replace it.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// Stop when the process that started this one ends.
        #[arg(long, hide = true)]
        exit_with_parent: bool,
    },
    #[command(flatten)]
    Task(Task),
}

fn main() -> ExitCode {
    // By default, freed memory stays resident for seconds, which adds tens of MiB to a small node.
    if std::env::var_os("MIMALLOC_PURGE_DELAY").is_none() {
        mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, PURGE_DELAY_MS);
        mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_mult, 1);
    }
    // Disable transparent huge pages. In the kernel's mode `always`, each 2 MiB of the heap would become resident with its first byte.
    // mimalloc's feature `no_thp` isn't enough: it only stops mimalloc from asking for huge pages.
    #[cfg(target_os = "linux")]
    let huge_pages = rustix::thread::disable_transparent_huge_pages(true);
    let logging = match init_logging() {
        Ok(logging) => logging,
        Err(error) => {
            eprintln!("synod-kv: cannot start logging: {error}");
            return ExitCode::FAILURE;
        }
    };
    #[cfg(target_os = "linux")]
    if let Err(error) = huge_pages {
        tracing::debug!(%error, "transparent huge pages stay enabled, so the node may use more memory");
    }
    match run(Flags::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            logging.print(&format!("synod-kv: {}", describe(&*error)));
            ExitCode::FAILURE
        }
    }
}

fn run(Flags { command, server }: Flags) -> anyhow::Result<()> {
    let task = match command {
        Command::Task(task) => task,
        Command::Serve { config, exit_with_parent } => {
            let config = config.map_or_else(synod::Config::from_env, synod::Config::load)?;
            return until_signal(server, exit_with_parent, |server, stop| server.serve(config, stop));
        }
    };
    let exit_with_parent = match &task {
        Task::Bootstrap(config)
        | Task::Create(config)
        | Task::Join { config, .. }
        | Task::Run(config)
        | Task::Recover(config)
        | Task::Inspect(config) => config.exit_with_parent,
        Task::Migrate(_) => false,
    };
    until_signal(server, exit_with_parent, |server, stop| server.run(task, stop))
}

/// Runs a node, and gives it a future that is ready after SIGTERM or Ctrl-C.
fn until_signal<F: Future<Output = anyhow::Result<()>>>(
    server: Server,
    with_parent: bool,
    node: impl FnOnce(Server, Pin<Box<dyn Future<Output = ()>>>) -> F,
) -> anyhow::Result<()> {
    if with_parent {
        exit_with_parent()?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let signals = Signals::catch().context("signals cannot be caught")?;
        let server = server.with_signals(signals.clone());
        let stop = async move { signals.until_stop(std::future::pending()).await.unwrap_or_default() };
        node(server, Box::pin(stop)).await
    })
}

#[cfg(target_os = "linux")]
fn exit_with_parent() -> anyhow::Result<()> {
    use rustix::process::{Signal, set_parent_process_death_signal};
    set_parent_process_death_signal(Some(Signal::KILL)).context("--exit-with-parent")
}

#[cfg(not(target_os = "linux"))]
fn exit_with_parent() -> anyhow::Result<()> {
    anyhow::bail!("--exit-with-parent works on Linux alone")
}
