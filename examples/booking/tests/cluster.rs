//! Three nodes with real files, on a network in memory.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use synod::testing::MemoryNetwork;
use synod::{Node, NodeBuilder, Remote, Replica};
use synod_sqlite::{SqlApp, Sqlite};
use tempfile::TempDir;

use crate::{program, version_2};

const PEERS: [&str; 3] = ["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"];

#[derive(Clone, Copy)]
pub(crate) enum Program {
    Version1,
    /// Version 1, with room for 400 kB in each database.
    Full,
    Version2,
}

pub(crate) struct Cluster {
    pub(crate) data: TempDir,
    hosts: [MemoryNetwork; 3],
    nodes: [Option<Node<Replica<()>>>; 3],
}

impl Cluster {
    pub(crate) async fn bootstrap() -> Self {
        let network = MemoryNetwork::new();
        let hosts = [(); 3].map(|()| network.host());
        let mut this = Self { data: tempfile::tempdir().unwrap(), hosts, nodes: [None, None, None] };
        let start = async |at| Some(this.builder(at, Program::Version1).bootstrap(PEERS).await.unwrap());
        this.nodes = tokio::join!(start(0), start(1), start(2)).into();
        this
    }

    pub(crate) fn builder(&self, at: usize, program: Program) -> NodeBuilder<()> {
        fn hosting<A: SqlApp>(builder: NodeBuilder<()>, new: fn() -> Sqlite<A>) -> NodeBuilder<()> {
            builder.group_kind("venue", new)
        }
        let builder = Node::builder(self.directory(at), ()).network(self.hosts[at].clone()).listen(PEERS[at]);
        let builder = builder.options(|it| {
            it.consensus.election_timeout = Duration::from_millis(200);
            it.consensus.heartbeat_interval = Duration::from_millis(40);
            // A replica that falls behind soon needs a snapshot.
            it.consensus.keep_entries = 20;
            it.driver.snapshot_after_commands = 100;
        });
        match program {
            Program::Version1 => hosting(builder, || Sqlite::new(program::Venue)),
            Program::Full => hosting(builder, || Sqlite::new(program::Venue).with_max_bytes(400_000)),
            Program::Version2 => hosting(builder, || Sqlite::new(version_2::Venue)),
        }
    }

    pub(crate) async fn start(&mut self, at: usize, program: Program) {
        self.nodes[at] = Some(self.builder(at, program).bootstrap(PEERS).await.unwrap());
    }

    /// Cuts the connections first, so that the node can't answer its clients or hand over its leadership.
    pub(crate) async fn kill(&mut self, at: usize) {
        self.hosts[at].crash();
        self.nodes[at].take().unwrap().stop().await;
    }

    pub(crate) async fn wipe(&mut self, at: usize) {
        self.kill(at).await;
        fs::remove_dir_all(self.directory(at)).unwrap();
    }

    pub(crate) fn node(&self, at: usize) -> &Node<Replica<()>> {
        self.nodes[at].as_ref().unwrap()
    }

    pub(crate) fn remote(&self) -> Remote {
        Remote::connect_on(self.hosts[0].host(), PEERS)
    }

    /// The node that leads this group.
    pub(crate) async fn leader(&self, group: &str) -> usize {
        let id = self.remote().groups().leader(group).await.unwrap();
        (0..3).find(|at| self.node(*at).identity().id.get() == id).unwrap()
    }

    /// The database files of a node.
    pub(crate) fn databases(&self, at: usize) -> Vec<PathBuf> {
        fn find(path: &Path) -> Vec<PathBuf> {
            match fs::read_dir(path) {
                Ok(_) if path.ends_with("damaged") => Vec::new(),
                Ok(entries) => entries.flatten().flat_map(|entry| find(&entry.path())).collect(),
                Err(_) => Vec::from_iter(path.ends_with("state.sqlite").then(|| path.to_owned())),
            }
        }
        find(&self.directory(at))
    }

    fn directory(&self, at: usize) -> PathBuf {
        self.data.path().join(at.to_string())
    }
}

/// Waits until the condition has no objection. It has to poll, because no event announces a change of readiness or of a database file.
pub(crate) async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> Result<(), String>) {
    let deadline = Instant::now() + Duration::from_secs(60);
    let mut pace = tokio::time::interval(Duration::from_millis(50));
    while let Err(why) = condition().await {
        assert!(Instant::now() < deadline, "{what}: {why}");
        pace.tick().await;
    }
}
