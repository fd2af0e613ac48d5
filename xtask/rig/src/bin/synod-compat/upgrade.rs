//! Upgrades a cluster of the latest release under load. Each version leads the other, and installs the other's snapshots.
//!
//! Three processes are killed and upgraded one by one, and one is rolled back on the way. Then the cluster
//! restarts. No acknowledged write may be lost. That runs for `synod-kv` with Raft and Paxos, for
//! `synod-shards`, and for `synod-booking`.

use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};

use crate::cargo::Workspace;
use crate::cluster::{BOOKING, Cluster, Node, SHARDS, WAIT, client};
use crate::load::{Load, Writer};
use crate::{markers, release, replicas, rivalry};

/// A node takes a snapshot after 64 MiB of commands, which are 256 values of the largest size.
const BULK_BYTES: usize = 256 << 10;
const MOST_BULK_WRITES: usize = 2000;
/// Rounds of writes before the first upgrade. That is enough for the release to create all 16 groups of `synod-shards`, or nearly all.
const GROUP_ROUNDS: usize = 12;
/// More than a writer can hold during one upgrade.
const SEATS: u16 = 10_000;

pub(crate) fn check(root: &Path) -> Result<bool> {
    let workspace = Workspace::open(root)?;
    let old = &release::programs(root)?;
    let new = &workspace.build(&["synod-kv", SHARDS, BOOKING, replicas::COMPOSED])?;
    let outcomes = [
        passes("replicas", "raft", |_| replicas::run("", old, new))?,
        passes("replicas", "paxos", |_| replicas::run("--paxos", old, new))?,
        passes("markers", "raft", |cluster| markers::run(cluster, old))?,
        passes("old nodes of the release", "raft", |cluster| rivalry::waits(cluster, old, new))?,
        passes("a recovery by the release", "raft", |cluster| rivalry::waits(cluster, new, old))?,
        passes("nodes", "raft", |cluster| run(cluster, old, new))?,
        passes("nodes", "paxos", |cluster| run(cluster, old, new))?,
        passes("groups", "raft", |cluster| run_groups(cluster, old, new))?,
        passes("SQLite", "raft", |cluster| run_sqlite(cluster, old, new))?,
    ];
    Ok(!outcomes.contains(&false))
}

/// Runs one upgrade in a new folder, which is kept if it fails.
fn passes(name: &str, protocol: &'static str, run: impl FnOnce(Cluster) -> Result<usize>) -> Result<bool> {
    let folder = tempfile::tempdir()?;
    let outcome = run(Cluster::new(folder.path(), protocol)?);
    match &outcome {
        Ok(writes) => println!("{name}, {protocol}: the cluster has all {writes} acknowledged writes"),
        Err(error) => {
            println!(
                "{name}, {protocol}: {error:#}\nThe logs and the data are in {}",
                folder.keep().display()
            );
        }
    }
    Ok(outcome.is_ok())
}

/// Each group has a replica on each node. While one is down, a group only answers if the node that was changed last takes part in it.
fn run_groups(mut cluster: Cluster, old: &Path, new: &Path) -> Result<usize> {
    let nodes = cluster.nodes.clone();
    let [first, second, third] = nodes.as_slice() else { return Err(anyhow!("three nodes are needed")) };
    nodes.iter().try_for_each(|node| cluster.spawn_shards(node, old))?;
    let load = Load::new(Vec::from([old, new].map(|programs| Writer::Shards(programs, &nodes))));
    load.during(|| {
        (0..GROUP_ROUNDS).try_for_each(|_| load.wait_for_writes())?;
        for (node, programs) in [(first, new), (second, new), (first, old), (third, new), (first, new)] {
            println!("{}", describe(node, programs == old));
            cluster.kill(node)?;
            load.wait_for_writes()?;
            load.verify_shards(programs, &nodes)?;
            cluster.spawn_shards(node, programs)?;
            load.wait_for_writes()?;
        }
        anyhow::Ok(())
    })?;
    nodes.iter().try_for_each(|node| cluster.kill(node))?;
    [first, second].into_iter().try_for_each(|node| cluster.spawn_shards(node, new))?;
    load.verify_shards(new, &nodes)
}

/// The same steps with databases and timers. In the end each node is down once, so that no single replica answers for all.
fn run_sqlite(mut cluster: Cluster, old: &Path, new: &Path) -> Result<usize> {
    let nodes = cluster.nodes.clone();
    let [first, second, third] = nodes.as_slice() else { return Err(anyhow!("three nodes are needed")) };
    nodes.iter().try_for_each(|node| cluster.spawn_booking(node, old))?;
    WAIT.eventually("a ready node", || first.request("GET /absent/reports", b""))?;
    for venue in 0..nodes.len() {
        first.request(&format!("POST /{venue}/open/{SEATS}"), b"")?.ok()?;
    }
    let load = Load::new(nodes.iter().map(Writer::Booking).collect());
    let mut replace = |node: &Node, programs: &Path, witness: &Node| {
        println!("{}", describe(node, programs == old));
        cluster.kill(node)?;
        load.verify_holds(witness)?;
        cluster.spawn_booking(node, programs)?;
        load.wait_for_writes()
    };
    load.during(|| {
        load.wait_for_writes()?;
        let upgrade = [(first, new), (second, new), (first, old), (third, new), (first, new)];
        for (node, programs) in upgrade.into_iter().chain(nodes.iter().map(|node| (node, new))) {
            replace(node, programs, if node.id == first.id { second } else { first })?;
        }
        Ok(())
    })?;
    load.verify_holds(third)
}

fn describe(node: &Node, is_old: bool) -> String {
    format!("node {} to {}", node.id, if is_old { "the release" } else { "this version" })
}

fn run(mut cluster: Cluster, old: &Path, new: &Path) -> Result<usize> {
    let nodes = cluster.nodes.clone();
    let [first, second, third] = nodes.as_slice() else { return Err(anyhow!("three nodes are needed")) };
    for node in &nodes {
        cluster.start(node, old)?;
        WAIT.eventually("a new voter", || client(old, &cluster.running(), &["add", &node.id.to_string()]))?;
    }
    let programs = [old, new].map(|programs| Writer::Program(programs, &nodes));
    let load = Load::new(nodes.iter().map(Writer::Http).chain(programs).collect());
    load.during(|| {
        load.wait_for_writes()?;
        let step = |cluster: &mut Cluster, node: &Node, programs: &Path, catch_up| {
            let step = describe(node, programs == old);
            println!("{step}");
            replace(cluster, node, programs, catch_up).and_then(|()| load.wait_for_writes()).context(step)
        };
        step(&mut cluster, first, new, CatchUp::Snapshot)?;
        step(&mut cluster, second, new, CatchUp::Log)?;
        // So the release has to open a snapshot that this version has taken.
        take_snapshots(&mut cluster)?;
        step(&mut cluster, first, old, CatchUp::Snapshot)?;
        step(&mut cluster, third, new, CatchUp::Log)?;
        step(&mut cluster, first, new, CatchUp::Log)?;
        // The cluster uses CBOR already, and must accept the request all the same.
        println!("migration to CBOR");
        WAIT.eventually("the migration", || client(new, &nodes, &["migrate"]))?;
        load.wait_for_writes()?;
        take_snapshots(&mut cluster)?;
        load.wait_for_writes()
    })?;
    nodes.iter().try_for_each(|node| cluster.kill(node))?;
    nodes.iter().try_for_each(|node| cluster.spawn(node, new))?;
    nodes.iter().try_fold(0, |_, node| load.verify(node))
}

/// What a node needs from the leader when it returns.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CatchUp {
    Log,
    Snapshot,
}

/// Kills a node, starts it with other programs, and makes it the leader.
fn replace(cluster: &mut Cluster, node: &Node, programs: &Path, catch_up: CatchUp) -> Result<()> {
    cluster.kill(node)?;
    let before = node.snapshot_time();
    if catch_up == CatchUp::Snapshot {
        // A leader keeps up to 64 MiB of its log behind its latest snapshot.
        take_snapshots(cluster)?;
        take_snapshots(cluster)?;
    }
    cluster.start(node, programs)?;
    if catch_up == CatchUp::Snapshot {
        ensure!(node.snapshot_time() != before, "the node has installed no snapshot");
    }
    WAIT.eventually("a transfer", || client(programs, &cluster.nodes, &["transfer", &node.id.to_string()]))
        .map(drop)
}

/// Writes until every running node has a new snapshot.
fn take_snapshots(cluster: &mut Cluster) -> Result<()> {
    let mut waiting: Vec<_> =
        cluster.running().into_iter().map(|node| (node.snapshot_time(), node)).collect();
    let value = vec![b'x'; BULK_BYTES];
    for _ in 0..MOST_BULK_WRITES {
        cluster.processes.ensure_running()?;
        waiting.retain(|(before, node)| node.snapshot_time() == *before);
        let Some((_, node)) = waiting.first() else { return Ok(()) };
        WAIT.eventually("a write", || node.request("PUT /kv/bulk", &value)?.ok())?;
    }
    Err(anyhow!("a node takes no snapshot"))
}
