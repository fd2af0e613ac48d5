#![doc = include_str!("../README.md")]

mod backup;
mod cert;
mod cluster;
mod connect;
mod groups;
mod output;
mod status;
mod stream;

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand};
use tracing_subscriber::filter::LevelFilter;

use output::{Format, PipeClosed, printable};

/// What a shell reports for a process that a closed pipe has ended.
const PIPE_CLOSED: u8 = 141;

/// Operates any cluster that is built on Synod.
#[derive(Parser)]
#[command(version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    options: connect::Options,
}

#[derive(Subcommand)]
enum Command {
    /// Show the members, the leader and their lag. Without a leader, show what each given node knows, and fail.
    ///
    /// The lag is the number of committed entries that a member isn't known to have. The command succeeds as
    /// long as the default group has a leader, even if nodes are down or other groups have no quorum.
    Status(Format),
    /// List or change the members.
    Members {
        #[command(subcommand)]
        command: Option<cluster::Members>,
    },
    /// Exit with 0 only if every group keeps its quorum and its data without these nodes. Ask before you stop or wipe one.
    CanStop {
        /// The id or the `host:port` of each.
        #[arg(required = true, value_name = "NODE")]
        members: Vec<String>,
    },
    /// Transfer the leadership.
    Transfer {
        /// The id or the `host:port` of the next leader [default: the voter with the longest log].
        #[arg(value_name = "NODE")]
        to: Option<String>,
    },
    /// List, show, create, recover, restore or delete groups.
    #[command(alias = "groups")]
    Group {
        #[command(subcommand)]
        command: Option<groups::Command>,
    },
    /// Move all replicas of groups off a node, and wait for that. It takes no new ones.
    Drain {
        /// Its id or its `host:port`.
        node: String,
    },
    /// Let a drained node take replicas again.
    Undrain {
        /// Its id or its `host:port`.
        node: String,
    },
    /// Make members take a snapshot of each of their groups now, and purge their logs. That frees disk space.
    ///
    /// They do so one after the other. The timeout applies to each.
    Snapshot {
        /// The id or the `host:port` of each [default: all members].
        #[arg(value_name = "NODE")]
        members: Vec<String>,
    },
    /// List the held locks.
    Locks(Format),
    /// Switch a cluster of format version 2 to version 3. This can't be undone.
    Migrate,
    /// Set the time that commands see back to the leaders' clocks, in all groups where a wrong clock has put it ahead.
    ResetTime,
    /// Create secrets, CAs and certificates, or show a certificate.
    #[command(subcommand)]
    Cert(cert::Command),
    /// Write the state of the running cluster, with all groups, to a new file.
    ///
    /// With `-`, it outputs nothing until the backup is verified, and prints its messages to standard error.
    Backup {
        /// It must not exist. `-` is the standard output.
        file: PathBuf,
    },
    /// Make the first node of a new cluster from a backup. Stop all old nodes first.
    Restore {
        /// The backup. `-` is the standard input.
        file: PathBuf,
        /// A new or empty data directory.
        #[arg(value_parser = stream::real_path())]
        directory: PathBuf,
        #[command(flatten)]
        clock: backup::Clock,
    },
    /// Tell a waiting node that the cluster for which it waits is lost for good, so that it starts.
    ///
    /// The node refuses while it hears that cluster work. Nodes of that cluster stop if they return, and their later writes are lost.
    DeclareLost {
        /// The waiting node.
        #[arg(value_name = "HOST:PORT")]
        node: String,
    },
    /// Let a restored or recovered cluster grant locks again.
    ResumeLocks {
        /// The longest TTL plus lock delay that your programs use, or 0s if no lease of the lost cluster can still be in use.
        #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
        after: Duration,
    },
    /// Describe a backup, or the data directory of a stopped node. Changes nothing.
    Inspect {
        /// The file or the directory. `-` is the standard input.
        path: PathBuf,
        #[command(flatten)]
        format: Format,
    },
    /// Check all checksums of a backup, or of the data directory of a stopped node. Changes nothing.
    Verify {
        /// The file or the directory. `-` is the standard input.
        path: PathBuf,
    },
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let logger = tracing_subscriber::fmt().with_max_level(LevelFilter::WARN).with_writer(io::stderr);
    logger.without_time().with_target(false).log_internal_errors(false).init();
    match run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is::<PipeClosed>() => ExitCode::from(PIPE_CLOSED),
        Err(error) => {
            // If writing the message fails too, the exit status still reports the failure.
            drop(writeln!(io::stderr(), "error: {}", printable(&synod::internal::describe(&*error))));
            ExitCode::FAILURE
        }
    }
}

fn run(Cli { command, options }: Cli) -> Result<()> {
    match command {
        Command::Status(format) => online(status::show(&options, format)),
        Command::Members { command } => online(cluster::members(&options, command)),
        Command::CanStop { members } => online(cluster::can_stop(&options, &members)),
        Command::Transfer { to } => online(cluster::transfer(&options, to.as_deref())),
        Command::Group { command } => online(groups::run(&options, command)),
        Command::Drain { node } => online(groups::drain(&options, &node)),
        Command::Undrain { node } => online(groups::undrain(&options, &node)),
        Command::Snapshot { members } => online(cluster::snapshot(&options, &members)),
        Command::Locks(format) => online(cluster::locks(&options, format)),
        Command::Migrate => online(cluster::migrate(&options)),
        Command::ResetTime => online(cluster::reset_time(&options)),
        Command::Cert(command) => cert::run(&options, command),
        Command::Backup { file } => online(backup::take(&options, &file)),
        Command::Restore { file, directory, clock } => online(backup::restore(&file, &directory, clock)),
        Command::DeclareLost { node } => online(backup::declare_lost(&options, &node)),
        Command::ResumeLocks { after } => online(backup::resume_locks(&options, after)),
        Command::Inspect { path, format } => online(backup::inspect(&path, format)),
        Command::Verify { path } => online(backup::verify(&path)),
    }
}

fn online(work: impl Future<Output = Result<()>>) -> Result<()> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting tokio")?;
    let done = runtime.block_on(work);
    // Limit the wait for blocking tasks, because neither the lookup of a host name nor a copy through a pipe can be cancelled.
    runtime.shutdown_timeout(Duration::from_secs(1));
    done
}
