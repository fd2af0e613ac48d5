//! Three processes of `synod-kv`, with its default settings.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use synod::Admin;
use synod_benches::cluster::processes::{Processes, build_kv};
use synod_kv::client::Client;

pub(crate) struct Kv {
    nodes: Vec<Node>,
    pub(crate) processes: Processes,
}

pub(crate) struct Node {
    pub(crate) address: String,
    pub(crate) http: String,
}

impl Node {
    pub(crate) fn client(&self) -> Client {
        Client::new([&self.address], Duration::from_secs(10))
    }
}

impl Kv {
    pub(crate) async fn start(program: Option<&Path>, directory: &Path) -> Result<Self> {
        let program = program.map_or_else(build_kv, |it| Ok(it.to_owned()))?;
        let mut processes = Processes::new(&directory.join("kv"))?;
        processes.start_kv(&program)?;
        let nodes =
            Vec::from_iter(processes.running().into_iter().map(|(address, http)| Node { address, http }));
        for node in &nodes {
            let put =
                async || crate::http::Client::connect(&node.http).await?.request("PUT", "ready", &[]).await;
            processes.until_ready(put).await?;
        }
        Ok(Self { nodes, processes })
    }

    /// The leader, or a follower.
    pub(crate) async fn node(&self, is_leader: bool) -> Result<&Node> {
        for node in &self.nodes {
            let status = Admin::connect([&node.address]).status().await?;
            if (status.leader == Some(status.id)) == is_leader {
                return Ok(node);
            }
        }
        bail!("synod-kv has no leader")
    }

    /// The leader's term and commit index.
    pub(crate) async fn progress(&self) -> Result<(u64, u64)> {
        let status = Admin::connect([&self.node(true).await?.address]).status().await?;
        Ok((status.term, status.committed))
    }
}
