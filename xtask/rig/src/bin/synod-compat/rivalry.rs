//! A recovered node meets its old cluster, and one of the two runs the release. The old nodes go on.

use std::path::Path;

use anyhow::{Context as _, Result};

use crate::cluster::{Cluster, Node, WAIT, client};

/// The recovered node waits while the old nodes serve, and serves once they are empty. Returns the number of its writes.
pub(crate) fn waits(mut cluster: Cluster, original: &Path, recovered: &Path) -> Result<usize> {
    let (survivor, others) = recover_one(&mut cluster, original, recovered)?;
    cluster
        .processes
        .process(survivor.id - 1)?
        .wait_for_line("would replace a member of a working cluster")?;
    for node in &others {
        WAIT.eventually("an old node that serves", || node.check_current())?;
    }
    others.iter().try_for_each(|node| cluster.kill(node))?;
    for node in &others {
        std::fs::remove_dir_all(&node.data)?;
        cluster.spawn(node, recovered)?;
    }
    WAIT.eventually("the recovered node", || survivor.request("PUT /kv/after", b"new")?.ok().map(drop))?;
    for node in &others {
        WAIT.eventually("a node that has joined", || node.request("GET /kv/after", b"")?.ok().map(drop))?;
    }
    Ok(1)
}

/// Recovers one of three nodes, and starts it. Returns that node and the others.
fn recover_one(cluster: &mut Cluster, original: &Path, recovered: &Path) -> Result<(Node, Vec<Node>)> {
    let mut others = cluster.nodes.clone();
    let survivor = others.pop().context("three nodes are needed")?;
    for node in others.iter().chain([&survivor]) {
        cluster.start(node, if node.id == survivor.id { recovered } else { original })?;
        if cluster.running().len() == 1 {
            // A node admits others only after a restart with `run`.
            cluster.kill(node)?;
            cluster.start(node, original)?;
        }
        WAIT.eventually("a new voter", || {
            client(original, &cluster.running(), &["add", &node.id.to_string()])
        })?;
    }
    cluster.kill(&survivor)?;
    cluster.recover(&survivor, recovered)?;
    cluster.spawn(&survivor, recovered)?;
    Ok((survivor, others))
}
