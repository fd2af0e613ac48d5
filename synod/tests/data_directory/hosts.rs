//! A cluster on real files, whose nodes can be stopped and damaged.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use synod::testing::MemoryNetwork;
use synod::{Consistency, Node, NodeBuilder, NodeOptions, Protocol, Replica, Start};
use tempfile::TempDir;

use super::soon;

/// A text that grows.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Text(pub(crate) String);

impl synod::App for Text {
    /// `None` deletes everything.
    type Command = Option<String>;
    type Reply = usize;

    fn apply(&mut self, more: Option<String>, _index: u64) -> usize {
        self.0 = more.map_or(String::new(), |more| std::mem::take(&mut self.0) + &more);
        self.0.len()
    }

    fn frees_space(more: &Option<String>) -> bool {
        more.is_none()
    }
}

pub(crate) type TextNode = Node<Replica<Text>>;

pub(crate) struct Hosts {
    pub(crate) nodes: Vec<TextNode>,
    pub(crate) ports: Vec<usize>,
    /// Everything that was acknowledged.
    pub(crate) text: String,
    data: TempDir,
    network: MemoryNetwork,
    protocol: Protocol,
    options: fn(&mut NodeOptions),
}

impl Hosts {
    pub(crate) async fn start(count: usize, protocol: Protocol, options: fn(&mut NodeOptions)) -> Self {
        let (data, network, ports) =
            (tempfile::tempdir().unwrap(), MemoryNetwork::new(), (7001..).take(count).collect());
        let mut hosts =
            Self { nodes: Vec::new(), ports, text: String::new(), data, network, protocol, options };
        let started =
            soon(join_all((0..count).map(|at| hosts.builder(at).bootstrap(hosts.addresses())))).await;
        hosts.nodes = started.into_iter().map(Result::unwrap).collect();
        hosts
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.ports.iter().map(|port| format!("127.0.0.1:{port}")).collect()
    }

    pub(crate) fn dir(&self, at: usize) -> PathBuf {
        self.data.path().join(at.to_string())
    }

    pub(crate) fn builder(&self, at: usize) -> NodeBuilder<Text> {
        let builder = Node::builder(self.dir(at), Text::default()).network(self.network.host());
        builder.listen(&self.addresses()[at]).options(|options| {
            options.protocol = self.protocol;
            options.consensus.election_timeout = Duration::from_millis(300);
            options.consensus.heartbeat_interval = Duration::from_millis(30);
            (self.options)(options);
        })
    }

    pub(crate) async fn restart(&mut self, at: usize) {
        self.nodes[at] = soon(self.builder(at).start(Start::Existing)).await.unwrap();
    }

    pub(crate) async fn write(&mut self, through: usize, count: usize, bytes: usize) {
        let client = self.nodes[through].client().with_timeout(Duration::from_secs(60));
        for _ in 0..count {
            let more = ".".repeat(bytes) + &self.text.len().to_string();
            self.text += &more;
            assert_eq!(client.call(&Some(more)).await, Ok(self.text.len()));
        }
    }

    /// Waits until the node has every write.
    pub(crate) async fn assert_current(&self, at: usize) {
        let read = async || self.nodes[at].read(Consistency::Linearizable, |text| text.0.clone()).await;
        until(async || read().await.is_ok()).await;
        assert!(soon(read()).await.unwrap() == self.text, "node {at} has another text");
    }

    /// Waits until every node knows that the running ones are the members, and vote.
    pub(crate) async fn settle(&self) {
        let ids = || self.nodes.iter().map(|node| node.identity().id);
        for node in &self.nodes {
            soon(node.wait_for_members(|it| {
                it.iter().count() == self.nodes.len() && !it.is_joint() && ids().all(|id| it.votes(id))
            }))
            .await;
            until(async || node.is_joined()).await;
        }
    }
}

pub(crate) async fn until(holds: impl AsyncFn() -> bool) {
    let mut ticks = tokio::time::interval(Duration::from_millis(10));
    soon(async {
        while !holds().await {
            ticks.tick().await;
        }
    })
    .await;
}

pub(crate) fn flip(path: &Path, at: u64) {
    let (file, mut byte) = (fs::File::options().read(true).write(true).open(path).unwrap(), [0]);
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 0x10], at).unwrap();
}

/// The files in a directory with this extension, sorted.
pub(crate) fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let mut all: Vec<_> = fs::read_dir(dir).into_iter().flatten().map(|it| it.unwrap().path()).collect();
    all.retain(|path| path.extension().is_some_and(|it| it == extension));
    all.sort();
    all
}
