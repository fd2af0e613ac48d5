//! A follower installs a snapshot while a watcher and stalled lists still refer to its former state.

use std::net::TcpStream;

use anyhow::{Context as _, Result, ensure};
use futures_util::stream;
use serde_json::json;
use synod_etcd::internal::{Client, Done, RangeRequest};
use synod_etcd_check::Run;
use synod_etcd_check::cluster::{Cluster, Spec};
use synod_etcd_check::process::eventually;
use synod_kit::output;
use synod_kit::proc::peak_kib;
use tonic::Streaming;

use super::{await_events, put_all, send_json, watch};

const QUOTA_MIB: u64 = 1024;
/// As the manual says.
const BOUND_MIB: u64 = QUOTA_MIB + 512;
const VALUE_BYTES: usize = 64 << 10;
/// Each list has 101 MiB, and all together cover the state.
const LISTS: usize = 8;
const KEYS: usize = (808 << 20) / VALUE_BYTES;
/// More than a leader keeps in its log behind a snapshot.
const MISSED_WRITES: usize = 20_000;

pub(super) async fn check(run: &Run, readers: usize) -> Result<()> {
    // Three nodes that write snapshots to one disk must not cause an election.
    let flags =
        vec!["--election-timeout=10000".to_owned(), format!("--quota-backend-bytes={}", QUOTA_MIB << 20)];
    let spec = Spec { flags, ..Spec::new(run.server()?, 3) };
    let mut cluster = Cluster::start(&run.directory.join("memory"), spec)?;
    let result = install_snapshot(&mut cluster, readers).await;
    // The data takes gigabytes.
    result.and((0..3).try_for_each(|node| cluster.wipe(node)))
}

async fn install_snapshot(cluster: &mut Cluster, readers: usize) -> Result<()> {
    let client = Client::connect(&cluster.url(cluster.leader()?)?, None).await?;
    put_all(&client, (0..KEYS).map(|it| format!("{}/{it}", it % LISTS)), VALUE_BYTES).await?;
    let leader = cluster.leader()?;
    let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let (url, pid) = (cluster.url(follower)?, cluster.pid(follower)?);
    let peak = || {
        let mib = peak_kib(pid)? / 1024;
        ensure!(mib <= BOUND_MIB, "the follower has used {mib} MiB, and may use {BOUND_MIB}");
        Ok(mib)
    };
    catch_up(cluster, follower)?;
    // Afterwards the follower has no reason for a snapshot of its own.
    defragment(cluster, follower)?;
    let filled = peak()?;

    let mut watcher = watch(&url, vec!["watched".to_owned()], 0).await?;
    watcher.message().await?;
    let mut lists = Vec::new();
    for reader in 0..readers {
        lists.push(stall(&url, reader % LISTS).await?);
        // A server that buffers whole lists must not exhaust the host.
        peak().with_context(|| format!("with {} stalled lists", 2 * lists.len()))?;
    }
    let (stalled, before) = (peak()?, snapshots(cluster, follower)?);
    println!("The follower's peak is {filled} MiB with its data, and {stalled} MiB with the lists.");

    // The pause hides the lack of a leader, which would end the watch.
    cluster.pause(follower)?;
    let client = Client::connect(&cluster.url(leader)?, None).await?;
    put_all(&client, (0..MISSED_WRITES).map(|_| "missed".to_owned()).chain(["watched".to_owned()]), 1)
        .await?;
    [leader, other].into_iter().try_for_each(|node| defragment(cluster, node))?;
    cluster.resume(follower)?;
    catch_up(cluster, follower)?;
    ensure!(snapshots(cluster, follower)? > before, "the follower has caught up without a snapshot");
    println!("After the snapshot, it is {} MiB.", peak().context("after the snapshot")?);
    await_events(&mut watcher, 1).await
}

/// Asks for a list through gRPC and through the gateway, and only waits for the beginning of each response.
async fn stall(url: &str, list: usize) -> Result<(Streaming<Done>, TcpStream)> {
    let (key, range_end) = (format!("{list}/").into(), format!("{list}0").into());
    let request = RangeRequest { key, range_end, ..RangeRequest::default() };
    let socket = send_json(url, "/v3/kv/range", &request)?;
    let client = Client::connect(url, None).await?;
    Ok((client.streaming("/etcdserverpb.KV/Range", stream::iter([request])).await?, socket))
}

fn catch_up(cluster: &Cluster, node: usize) -> Result<()> {
    eventually("a linearizable read", || {
        cluster.post(node, "/v3/kv/range", &json!({ "key": "none" })).map(drop)
    })
}

/// Takes a snapshot, and purges the log.
fn defragment(cluster: &Cluster, node: usize) -> Result<()> {
    eventually("a snapshot", || {
        output(cluster.etcdctl(node)?.args(["defrag", "--command-timeout=60s"])).map(drop)
    })
}

/// How many the node has taken or received.
fn snapshots(cluster: &Cluster, node: usize) -> Result<u64> {
    let scrape = cluster.curl(node, "/metrics", &[])?;
    let line = scrape.lines().find(|it| it.starts_with("synod_snapshots_total"));
    Ok(line.and_then(|it| it.rsplit(' ').next()).context("snapshots aren't counted")?.parse()?)
}
