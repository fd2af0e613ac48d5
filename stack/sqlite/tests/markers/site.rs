//! A cluster with one table of random rows.

use std::any::Any;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod::testing::MemoryNetwork;
use synod::{Admin, Client, Node, NodeBuilder, NodeOptions, Protocol, Remote, Replica, Start, StartError};
use synod_sqlite::rusqlite::{Connection, OpenFlags};

use super::files::files;
use crate::groups::{Db, Select, open, until};
use crate::limits::counting;
use crate::log::Log;
use crate::nodes::{Hosts, set_timeouts, soon};
use crate::support::{app, schema, script};

schema!(Rows, "CREATE TABLE t (k INTEGER PRIMARY KEY, v); CREATE INDEX by_length ON t (length(v))");

pub(super) const PATIENCE: Duration = Duration::from_secs(60);
const DIGEST: &str = "SELECT count(*) || ' ' || total(unicode(hex(v)) * k) FROM t";

#[derive(Clone, Copy)]
pub(super) struct Case {
    pub(super) protocol: Protocol,
    pub(super) group: Option<&'static str>,
}

/// What a replica's snapshot store has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stored {
    Nothing,
    Marker,
    Full,
}

pub(super) struct Site {
    pub(super) case: Case,
    pub(super) hosts: Hosts,
    /// Host `at` has the data directory `at/data` in here.
    pub(super) root: PathBuf,
    /// Whether the next node that starts has the option.
    pub(super) opts_in: bool,
    pub(super) options: fn(&mut NodeOptions),
    pub(super) log: Log,
    nodes: [Option<Node<Replica<Db<Rows>>>>; 6],
    guards: Vec<Box<dyn Any>>,
}

impl Site {
    pub(super) fn new(case: Case) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut this = Self::at(case, &directory.path().canonicalize().unwrap());
        this.guards.push(Box::new(directory));
        this
    }

    pub(super) fn at(case: Case, root: &Path) -> Self {
        let hosts = Hosts::in_memory(&MemoryNetwork::new(), move |it| {
            set_timeouts(it, 1000, 50);
            (it.protocol, it.groups.use_node_protocol) = (case.protocol, true);
        });
        let ((log, guard), nodes) = (Log::capture(), Default::default());
        let guards: Vec<Box<dyn Any>> = vec![Box::new(guard)];
        Self { case, hosts, root: root.to_owned(), opts_in: true, options: |_| (), log, nodes, guards }
    }

    /// Starts this many nodes, each with 1 MB of rows and without a log.
    pub(super) async fn filled(mut self, count: usize) -> Self {
        for at in 0..count {
            self.start(at).await;
        }
        self.insert(1).await;
        self.agree().await;
        self.purge().await;
        self
    }

    pub(super) fn builder(&self, at: usize) -> NodeBuilder<Db<Rows>> {
        let opts_in = self.opts_in;
        let new = move || if opts_in { app::<Rows>().with_database_as_snapshot() } else { app() };
        std::fs::create_dir_all(self.root.join(at.to_string())).unwrap();
        self.hosts.builder_in(self.data(at).into(), at, new()).group_kind("sql", new).options(self.options)
    }

    /// Another process may have created the cluster.
    fn entry(&self, at: usize) -> Start {
        match at {
            0 if ["identity/peers.state", "snapshot"].iter().any(|it| self.data(0).join(it).exists()) => {
                Start::Existing
            }
            _ => self.hosts.entry(at),
        }
    }

    /// Starts node 0, and declares its old cluster lost if it waits for that.
    pub(super) async fn start_alone(&mut self) {
        let (remote, address) = (self.hosts.remote(1), self.hosts.addresses[0].clone());
        let declare = async {
            let answer = remote.declare_lost(&address, PATIENCE).await;
            assert!(
                answer.as_ref().err().is_none_or(|it| it.to_string().contains("is running")),
                "{answer:?}"
            );
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = self.start(0) => {}
            () = declare => {}
        }
    }

    pub(super) async fn try_start(&mut self, at: usize) -> Result<(), StartError> {
        let entry = self.entry(at);
        self.nodes[at] = Some(soon(self.builder(at).start(entry)).await?);
        Ok(())
    }

    pub(super) async fn start(&mut self, at: usize) {
        self.try_start(at).await.unwrap();
    }

    /// Starts nodes at the same time, as after an outage.
    pub(super) async fn start_together(&mut self, all: &[usize]) {
        let start = |at: &usize| (*at, tokio::spawn(self.builder(*at).start(self.entry(*at))));
        for (at, starting) in Vec::from_iter(all.iter().map(start)) {
            self.nodes[at] = Some(soon(starting).await.unwrap().unwrap());
        }
    }

    /// Lets a node join while `meanwhile` runs.
    pub(super) async fn join_during(&mut self, at: usize, meanwhile: impl AsyncFnOnce(&Self)) {
        let starting = tokio::spawn(self.builder(at).start(Start::join(&self.hosts.addresses[..1])));
        meanwhile(self).await;
        self.nodes[at] = Some(soon(starting).await.unwrap().unwrap());
    }

    pub(super) async fn stop(&mut self, at: usize) {
        soon(self.nodes[at].take().unwrap().stop()).await;
    }

    pub(super) async fn stop_all(&mut self) {
        for at in self.running() {
            self.stop(at).await;
        }
    }

    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|at| self.nodes[*at].is_some()).collect()
    }

    pub(super) fn node(&self, at: usize) -> &Node<Replica<Db<Rows>>> {
        self.nodes[at].as_ref().unwrap()
    }

    pub(super) fn id(&self, at: usize) -> u64 {
        self.node(at).identity().id.get()
    }

    pub(super) fn admin(&self) -> Admin {
        self.hosts.remote(4).admin().with_timeout(PATIENCE)
    }

    pub(super) async fn client(&self) -> Client<Db<Rows>> {
        open(&self.hosts, self.case.group).await
    }

    pub(super) async fn insert(&self, megabytes: usize) {
        let insert = format!("{} INSERT INTO t (v) SELECT randomblob(1000) FROM n", counting(250));
        let client = self.client().await;
        for _ in 0..4 * megabytes {
            client.call(&script(&[&insert])).await.unwrap();
        }
    }

    pub(super) async fn digest(&self) -> String {
        self.client().await.ask(&Select(DIGEST.into())).await.unwrap().unwrap()
    }

    /// Lets each running node take a snapshot of all that is committed, and purge its log.
    pub(super) async fn purge(&self) {
        let digest = self.digest().await;
        for at in self.running() {
            if self.database(at).is_some() {
                self.has(at, &digest).await;
            }
            self.admin().snapshot(self.id(at)).await.unwrap();
        }
    }

    /// Waits until all running nodes are healthy, and have all rows.
    pub(super) async fn agree(&self) {
        let digest = self.digest().await;
        for at in self.running() {
            self.has(at, &digest).await;
            until(async || self.node(at).check_ready().await.is_ok()).await;
            until(async || self.node(at).admin().details().await.unwrap().stall.is_none()).await;
        }
    }

    /// Waits until a node's database has these rows. It doesn't open the file during a transfer.
    pub(super) async fn has(&self, at: usize, digest: &str) {
        until(async || {
            !self.status(at).await.contains("restoring")
                && self.query(at, DIGEST).is_some_and(|it| it == digest)
        })
        .await;
    }

    pub(super) fn query(&self, at: usize, sql: &str) -> Option<String> {
        let file = self.database(at)?.join("state.sqlite");
        let connection = Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_WRITE).ok()?;
        connection.busy_timeout(Duration::ZERO).ok()?;
        connection.query_row(sql, [], |row| row.get(0)).ok()
    }

    /// Waits until each running node has a marker, and no other snapshot of any group.
    pub(super) async fn has_only_markers(&self) {
        for at in self.running() {
            until(async || self.stored(at) == Stored::Marker).await;
            until(async || self.snapshot_bytes(at) < 100_000).await;
        }
    }

    pub(super) fn snapshot_bytes(&self, at: usize) -> u64 {
        ["snapshot", "groups-snapshots"].iter().map(|it| bytes(&self.data(at).join(it))).sum()
    }

    /// How a [status](Self::status) names the group.
    pub(super) fn group_name(&self) -> String {
        self.case.group.map_or("the default group".to_owned(), |it| format!("{it}\\\""))
    }

    /// What `synodctl status` says about a node, which may still be joining.
    pub(super) async fn status(&self, at: usize) -> String {
        let remote = Remote::connect_on(self.hosts.networks[0].host(), &self.hosts.addresses[at..=at]);
        match remote.admin().with_timeout(Duration::from_secs(2)).details().await {
            Ok(it) => format!("{:?}", (it.stall, it.snapshot_failure, it.problems, it.notes)),
            Err(error) => error.to_string(),
        }
    }

    /// Waits until the status of a node contains a text, and returns it.
    pub(super) async fn shows(&self, at: usize, text: &str) -> String {
        let mut status = String::new();
        until(async || {
            let before = std::mem::replace(&mut status, self.status(at).await);
            if before != status {
                println!("node {at}: {status}");
            }
            status.contains(text)
        })
        .await;
        status
    }

    pub(super) fn data(&self, at: usize) -> PathBuf {
        self.root.join(format!("{at}/data"))
    }

    /// The directory of the replica's database.
    pub(super) fn database(&self, at: usize) -> Option<PathBuf> {
        let all = self.data(at).join("replica-state").read_dir().ok()?.flatten().map(|it| it.path());
        let is_own = |it: &PathBuf| it.ends_with("default") == self.case.group.is_none();
        all.filter(|it| it.is_dir() && it.extension().is_none()).filter(is_own).max()
    }

    pub(super) fn snapshot_file(&self, at: usize) -> Option<PathBuf> {
        match self.case.group {
            Some(_) => files(&self.data(at).join("groups-snapshots"), "snapshot").pop(),
            None => Some(self.data(at).join("snapshot/snapshot")),
        }
    }

    pub(super) fn stored(&self, at: usize) -> Stored {
        let (file, mut magic) = (self.snapshot_file(at), [0; 8]);
        match file.and_then(|it| File::open(it).and_then(|mut it| it.read_exact(&mut magic)).ok()) {
            None => Stored::Nothing,
            Some(()) if magic == *b"synodsnp" => Stored::Full,
            Some(()) => Stored::Marker,
        }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let sizes = synod_kit::output(std::process::Command::new("du").arg("-ak").arg(&self.root));
            println!("{}{}", self.log.text(), sizes.unwrap_or_else(|error| error.to_string()));
        }
    }
}

/// The length of all files in and below a directory.
pub(super) fn bytes(path: &Path) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries.flatten().map(|it| bytes(&it.path())).sum(),
        Err(_) => path.metadata().map_or(0, |it| it.len()),
    }
}
