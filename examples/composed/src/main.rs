//! Opens a replica from the parts, and serves its peers and clients on one port, and operators on another.

mod api;

use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use axum::{Router, extract::State, routing::post};
use clap::Parser;
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use synod_composed::{log::SqliteLog, network, state::Kv};
use synod_replica::{Authentication, CallError, Options, Replica, Start, log::ThreadedLog};
use synod_transport::ids::ClusterId;
use tokio::net::TcpListener;

/// One node of a replicated key-value service. By default, a new node waits until a member adds it.
#[derive(Parser)]
struct Args {
    /// The data directory.
    data: PathBuf,
    /// The host and port at which the others reach this node.
    #[arg(long, default_value = "127.0.0.1:7001")]
    listen: String,
    /// A file with the secret that all nodes share, from `openssl rand -hex 32`.
    #[arg(long)]
    secret_file: Option<PathBuf>,
    /// Accept peers without a secret, such as those of release 7. Whoever reaches `--listen` controls the cluster.
    #[arg(long)]
    trust_network: bool,
    /// Accept changes of the members on this port of the loopback address.
    #[arg(long)]
    admin_port: Option<u16>,
    /// Create a cluster of these nodes, including this one.
    #[arg(long, value_name = "URL,URL", value_delimiter = ',')]
    bootstrap: Option<Vec<String>>,
    /// Create a cluster of only this node, to which you add the others. This works once.
    #[arg(long, conflicts_with_all = ["bootstrap", "recover"])]
    create: bool,
    /// Continue alone, because the cluster with this id has lost its majority for good.
    #[arg(long, conflicts_with = "bootstrap", value_parser = |id: &str| u128::from_str_radix(id, 16))]
    recover: Option<u128>,
    /// Run Multi-Paxos instead of Raft.
    #[arg(long)]
    paxos: bool,
    /// Take a snapshot after this many commands, and keep as many entries before it.
    #[arg(long, default_value_t = 10_000)]
    snapshot_after: u64,
}

#[tokio::main]
async fn main() -> Result<()> {
    let args = Args::parse();
    tracing_subscriber::fmt().init();
    let authentication = authentication(&args)?;
    let listener = TcpListener::bind(&args.listen).await.context(args.listen.clone())?;

    // This creates the data directory too.
    let snapshots = synod_wal::FileSnapshotStore::open(args.data.join("snapshots"), u64::MAX)?;
    let log = ThreadedLog::open(SqliteLog::open(&args.data.join("log.db"))?)?;
    let state = Kv::open(&args.data.join("state.db"))?;
    let client = Client::builder(TokioExecutor::new()).build_http();
    let send = move |url, message| network::send(client.clone(), url, message);

    let start = match (args.bootstrap, args.recover) {
        (Some(founders), _) => Start::Bootstrap(founders),
        (_, Some(lost)) => Start::Recover(ClusterId(lost)),
        _ if args.create => Start::Create,
        _ => Start::Join,
    };
    let mut options = Options::new(format!("http://{}", args.listen), start, authentication);
    options.snapshot_after_commands = args.snapshot_after;
    options.consensus.keep_entries = args.snapshot_after;
    let replica = match args.paxos {
        true => {
            Replica::open(synod_paxos::log::MultiPaxos::new, log, snapshots, state, send, options).await?
        }
        false => Replica::open(synod_raft::Raft::new, log, snapshots, state, send, options).await?,
    };

    let receive = async |replica: State<Replica<Kv>>, message| replica.receive(message).await;
    let routes = Router::new().route("/replica", post(receive)).merge(api::routes());
    tokio::select! {
        served = axum::serve(listener, routes.with_state(replica.clone())) => Ok(served?),
        error @ CallError::Failed(_) = replica.failed() => Err(error.into()),
        stopped = stop_on_interrupt(&replica) => stopped,
        Err(error) = serve_admin(args.admin_port, replica.clone()) => Err(error),
    }
}

/// The server goes on meanwhile, because a leader needs it to hand over.
async fn stop_on_interrupt(replica: &Replica<Kv>) -> Result<()> {
    tokio::signal::ctrl_c().await?;
    replica.stop().await;
    Ok(())
}

fn authentication(args: &Args) -> Result<Authentication> {
    let Some(path) = &args.secret_file else {
        ensure!(args.trust_network, "pass --secret-file, with a secret from `openssl rand -hex 32`");
        return Ok(Authentication::trusted_network());
    };
    let secret = Authentication::secret(&fs::read_to_string(path).context("--secret-file")?)?;
    Ok(if args.trust_network { secret.or(Authentication::trusted_network()) } else { secret })
}

async fn serve_admin(port: Option<u16>, replica: Replica<Kv>) -> Result<()> {
    let Some(port) = port else { return Ok(()) };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.context("--admin-port")?;
    Ok(axum::serve(listener, api::admin_routes().with_state(replica)).await?)
}
