//! Three nodes with real files, on a network in memory.

use std::fs;
use std::path::{Path, PathBuf};

use synod::testing::MemoryNetwork;
use synod::{Node, NodeBuilder, Remote, Replica};
use synod_sqlite::{SqlApp, Sqlite};

use crate::nodes::{Hosts, set_timeouts};
use crate::{program, version_2};

#[derive(Clone, Copy)]
pub(crate) enum Program {
    Version1,
    /// Version 1, with room for 400 kB in each database. Its priority makes the node lead all groups, or none.
    Full {
        leads: bool,
    },
    Version2,
}

pub(crate) struct Cluster {
    pub(crate) hosts: Hosts,
    nodes: [Option<Node<Replica<()>>>; 3],
}

impl Cluster {
    pub(crate) async fn bootstrap() -> Self {
        let hosts = Hosts::on_disk(&MemoryNetwork::new(), |it| {
            set_timeouts(it, 200, 40);
            it.leader_priority = 1;
            // A replica that falls behind soon needs a snapshot.
            it.consensus.keep_entries = 20;
            it.driver.snapshot_after_commands = 100;
        });
        let mut this = Self { hosts, nodes: [None, None, None] };
        this.start_all().await;
        this
    }

    /// New and restored nodes wait for each other.
    pub(crate) async fn start_all(&mut self) {
        let start = async |at| Some(self.launch(at, Program::Version1).await);
        self.nodes = tokio::join!(start(0), start(1), start(2)).into();
    }

    pub(crate) fn builder(&self, at: usize, program: Program) -> NodeBuilder<()> {
        fn hosting<A: SqlApp>(builder: NodeBuilder<()>, new: fn() -> Sqlite<A>) -> NodeBuilder<()> {
            builder.group_kind("venue", new)
        }
        let builder = self.hosts.builder(at, ());
        match program {
            Program::Version1 => hosting(builder, || Sqlite::new(program::Venue)),
            Program::Full { leads } => {
                let builder = builder.options(|it| it.leader_priority = if leads { 2 } else { 0 });
                hosting(builder, || Sqlite::new(program::Venue).with_max_bytes(400_000))
            }
            Program::Version2 => hosting(builder, || Sqlite::new(version_2::Venue)),
        }
    }

    pub(crate) async fn start(&mut self, at: usize, program: Program) {
        self.nodes[at] = Some(self.launch(at, program).await);
    }

    /// Cuts the connections first, so that the node can't answer its clients or hand over its leadership.
    pub(crate) async fn kill(&mut self, at: usize) {
        self.hosts.crash(at);
        self.nodes[at].take().unwrap().stop().await;
    }

    pub(crate) async fn wipe(&mut self, at: usize) {
        self.kill(at).await;
        fs::remove_dir_all(self.hosts.path(at)).unwrap();
    }

    pub(crate) fn node(&self, at: usize) -> &Node<Replica<()>> {
        self.nodes[at].as_ref().unwrap()
    }

    pub(crate) fn remote(&self) -> Remote {
        self.hosts.remote(3)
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
        find(&self.hosts.path(at))
    }

    async fn launch(&self, at: usize, program: Program) -> Node<Replica<()>> {
        self.builder(at, program).bootstrap(&self.hosts.addresses[..3]).await.unwrap()
    }
}
