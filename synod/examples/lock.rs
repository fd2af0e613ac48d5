//! Runs a command while no other host does, like `flock` for a whole cluster.
//!
//! ```sh
//! cargo run -p synod --features raft --example lock -- serve data/1 127.0.0.1:7001                # for a cluster, add the other nodes' addresses
//! cargo run -p synod --features raft --example lock -- run 127.0.0.1:7001 backup -- sleep 10    # in several terminals
//! ```
//!
//! The command finds its fencing token in `LOCK_TOKEN`. `LOCK_TTL_SECONDS` changes the term of the lease. SIGINT and SIGTERM are forwarded, and
//! the lock is held until the command exits. All its processes are killed when it exits, when the lock is lost, and when this program is
//! killed, or stopped for the rest of the lease.
//!
//! The command runs in a background process group, so it can't read from the terminal. These can outlive the lock, and only a resource that
//! checks the token is safe from them:
//!
//! - descendants that leave the process group, such as daemons. On Linux they are killed too, unless this program is killed or stopped,
//! - processes that this user may not signal, and work that was handed to another service, such as a container runtime,
//! - everything, if both this program and its guard process are killed or stopped,
//! - everything, for a moment, when the host wakes from sleep.

#[path = "lock/supervisor.rs"]
mod supervisor;

use std::env;
use std::error::Error;
use std::process::{Command, ExitCode};
use std::time::Duration;

use synod::{LockTable, Locks, Node};

#[tokio::main]
async fn main() -> Result<ExitCode, Box<dyn Error>> {
    let args: Vec<String> = env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match args.as_slice() {
        ["serve", folder, address, others @ ..] => {
            let node = Node::builder(*folder, LockTable::default()).listen(*address);
            let node = node.bootstrap(others.iter().chain([address]).copied()).await?;
            println!("grants locks at {address}");
            Ok(node.stopped().await.map_or(ExitCode::SUCCESS, |_| ExitCode::FAILURE))
        }
        ["run", nodes, name, "--", program, args @ ..] => {
            let mut locks = Locks::connect(nodes.split(','));
            if let Some(seconds) = env::var_os("LOCK_TTL_SECONDS") {
                let seconds = seconds.to_str().and_then(|seconds| seconds.parse().ok());
                locks = locks
                    .with_ttl(Duration::from_secs(seconds.ok_or("LOCK_TTL_SECONDS is no whole number")?));
            }
            if let Some(holder) = locks.holders(name).await?.first() {
                eprintln!("waiting for {}", holder.name);
            }
            let run = locks.run(name, |held| async move {
                let mut command = Command::new(program);
                command.args(args).env("LOCK_TOKEN", held.token().to_string());
                // If the lock is lost, this future is dropped.
                supervisor::run(command, &held).await
            });
            Ok(if run.await?? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
        }
        ["guard"] => Ok(supervisor::guard().map(|()| ExitCode::FAILURE)?),
        _ => {
            Err("usage: lock serve DIRECTORY ADDRESS [NODE..], or lock run NODE,.. NAME -- COMMAND..".into())
        }
    }
}
