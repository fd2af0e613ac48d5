//! Databases in real data directories.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod::testing::MemoryNetwork;
use synod::{Node, NodeBuilder, Protocol, Start, StartError};

use super::ledger::{Content, Entries, Ledger, Probe};
use super::{LedgerNode, PROTOCOLS, append, assert_entries, create, soon, until};
use crate::support::{Hosts, set_timeouts};

/// The data directories of some nodes, which are numbered from 0.
pub(super) struct Site {
    pub(super) probe: Probe,
    /// Whether the default group's database is outside the data directory.
    pub(super) is_outside: bool,
    hosts: Hosts,
    protocol: Protocol,
}

impl Site {
    pub(super) fn new(protocol: Protocol) -> Self {
        let hosts = Hosts::on_disk(&MemoryNetwork::new(), move |it| {
            it.protocol = protocol;
            set_timeouts(it, 300, 30);
        });
        Self { probe: Probe::default(), is_outside: false, hosts, protocol }
    }

    pub(super) fn path(&self, name: impl std::fmt::Display) -> PathBuf {
        self.hosts.path(name)
    }

    pub(super) fn default_database(&self, at: usize) -> PathBuf {
        if self.is_outside {
            self.path(format!("{at}.db"))
        } else {
            self.path(at).join("replica-state/default")
        }
    }

    /// Of the first member of a group.
    pub(super) fn group_database(&self, at: usize, group: u64) -> PathBuf {
        self.path(at).join(format!("replica-state/group-{group}-1"))
    }

    pub(super) fn builder(&self, at: usize) -> NodeBuilder<Ledger> {
        let probe = self.probe.clone();
        let ledger =
            if self.is_outside { probe.ledger_in(&self.default_database(at)) } else { probe.ledger() };
        self.hosts.builder(at, ledger).group_kind("ledger", move || probe.ledger())
    }

    /// Node 0 bootstraps, and the others join it.
    pub(super) async fn start(&self, at: usize) -> Result<LedgerNode, StartError> {
        let has_node =
            ["identity/peers.state", "snapshot/snapshot"].iter().any(|it| self.path(0).join(it).exists());
        let first = if has_node { synod::Start::Existing } else { synod::Start::Create };
        soon(self.builder(at).start(if at == 0 { first } else { self.hosts.entry(at) })).await
    }

    /// Starts node 0 with the entries 1 and 2 in both groups. Only the first is in the default group's snapshot.
    pub(super) async fn filled(&self) -> LedgerNode {
        let node = self.start(0).await.unwrap();
        create(&node, "other", self.protocol).await;
        append(&node, 1).await;
        node.handle().snapshot().await.unwrap();
        append(&node, 2).await;
        node
    }

    /// Why the node doesn't start. Its database must stay as it is.
    pub(super) async fn refusal(&self, at: usize) -> String {
        let before = Content::of(&self.default_database(at));
        let Err(StartError::Database(why)) = self.start(at).await else { panic!("no refusal") };
        assert_eq!(Content::of(&self.default_database(at)), before);
        why
    }
}

/// Waits until the replica of "other" on the only node has failed, and checks that it serves nothing.
pub(super) async fn assert_other_fails(node: &LedgerNode) {
    until(async || {
        node.admin().redundancy().await.is_ok_and(|it| it.at_risk.iter().any(|it| it.name == "other"))
    })
    .await;
    let client = node.groups().open::<Ledger>("other").await.unwrap();
    assert!(client.with_timeout(Duration::from_millis(300)).ask(&Entries).await.is_err());
}

#[tokio::test]
async fn a_restart_rebuilds_nothing_and_removes_only_our_leftovers() {
    for protocol in PROTOCOLS {
        let site = Site::new(protocol);
        site.filled().await.stop().await;
        let work = site.probe.work();
        // This snapshot ends with the entry of a new leader, so it looks newer than the database.
        let node = site.start(0).await.unwrap();
        let snapshot = node.handle().snapshot().await.unwrap();
        node.stop().await;
        assert!(snapshot.at.index.get() > Content::of(&site.default_database(0)).applied);

        let root = site.path(0).join("replica-state");
        let (ours, foreign) = (["group-9-1", "group-1-1.scratch"], ["notes", "group-09-1", "group-9-1.old"]);
        ours.iter().chain(&foreign).for_each(|name| Content::default().write(&root.join(name)));
        let node = site.start(0).await.unwrap();
        assert_entries(&node, &[1, 2]).await;
        assert_eq!(site.probe.work(), work);
        until(async || ours.iter().all(|name| !root.join(name).exists())).await;
        assert!(foreign.iter().all(|name| root.join(name).exists()));
        assert!(root.join("group-9-1.orphan-1").exists(), "a database without a log may be the only copy");
        node.stop().await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_dump_outlasts_a_replica_whose_application_names_no_files() {
    let names = |path: &Path| Vec::from_iter(path.read_dir().unwrap().map(|it| it.unwrap().file_name()));
    for protocol in PROTOCOLS {
        let site = Site::new(protocol);
        site.filled().await.stop().await;
        let directory = site.group_database(0, 1);
        fs::write(directory.join("ledger.json.bak"), "dump").unwrap();
        let node = site.start(0).await.unwrap();
        node.groups().delete("other").await.unwrap();
        until(async || !directory.exists()).await;
        assert_eq!(names(&directory.with_extension("orphan-1")), ["ledger.json.bak"]);

        create(&node, "other", protocol).await;
        append(&node, 3).await;
        node.groups().delete("other").await.unwrap();
        until(async || !site.group_database(0, 2).exists()).await;
        assert_eq!(names(directory.parent().unwrap()).len(), 2, "only `default` and the dump remain");
        node.stop().await;
    }
}

#[tokio::test]
async fn a_state_in_memory_gets_no_directory() {
    let data = tempfile::tempdir().unwrap();
    let builder = Node::builder(data.path(), ()).group_kind("unit", || ()).network(MemoryNetwork::new());
    let node = builder.start(Start::Bootstrap).await.unwrap();
    node.groups().create("unit", "unit").await.unwrap();
    node.groups().open::<()>("unit").await.unwrap().call(&()).await.unwrap();
    node.stop().await;
    assert_eq!(fs::read_dir(data.path().join("replica-state")).unwrap().count(), 0);
}

#[cfg(unix)]
#[tokio::test]
async fn databases_are_private_in_a_data_directory_that_everybody_can_read() {
    use std::os::unix::fs::PermissionsExt as _;

    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    let publish = |path: &Path| fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    let site = Site::new(Protocol::Raft);
    let own = ["identity", "log", "snapshot", "groups-log", "groups-snapshots", "replica-state"];
    let (own, foreign) = (own.map(|it| site.path(0).join(it)), [site.path(0), site.path("0/public")]);
    fs::create_dir_all(&foreign[1]).unwrap();
    foreign.iter().for_each(|it| publish(it));
    site.filled().await.stop().await;
    assert_eq!(own.each_ref().map(|it| mode(it)), [0o700; 6]);

    // As an earlier release has left them.
    own.iter().for_each(|it| publish(it));
    let node = site.start(0).await.unwrap();
    assert_entries(&node, &[1, 2]).await;
    node.stop().await;
    assert_eq!(own.each_ref().map(|it| mode(it)), [0o700; 6]);
    assert_eq!(foreign.each_ref().map(|it| mode(it)), [0o755; 2]);

    // A link may lead to a directory that others use too.
    let shared = site.path("shared");
    fs::rename(&own[5], &shared).and_then(|()| std::os::unix::fs::symlink(&shared, &own[5])).unwrap();
    [&shared, &site.default_database(0)].into_iter().for_each(|it| publish(it));
    site.start(0).await.unwrap().stop().await;
    assert_eq!((mode(&shared), mode(&site.default_database(0))), (0o755, 0o700));
}

#[tokio::test]
async fn a_corrupt_database_names_its_directory_and_is_rebuilt_once_that_is_gone() {
    for protocol in PROTOCOLS {
        let site = Site::new(protocol);
        let node = site.filled().await;
        node.registers().set("colour", "red").await.unwrap();
        node.stop().await;
        let (default, other) = (site.default_database(0), site.group_database(0, 1));
        [&default, &other].into_iter().for_each(|it| Content::corrupt(it));
        let Err(StartError::Database(why)) = site.start(0).await else { panic!("no refusal") };
        assert!(why.contains("expected value") && why.contains("replica-state/default away"), "{why}");

        fs::remove_dir_all(&default).unwrap();
        let node = site.start(0).await.unwrap();
        assert_eq!(node.ask(&Entries).await, Ok(vec![1, 2]));
        assert_other_fails(&node).await;

        // The replica of a group tries again by itself.
        fs::rename(&other, site.path("corrupt")).unwrap();
        assert_entries(&node, &[1, 2]).await;
        assert_eq!(node.registers().get("colour").await, Ok(Some("red".into())));
        node.stop().await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_repair_sets_the_databases_aside_with_their_logs() {
    for protocol in PROTOCOLS {
        let site = Site::new(protocol);
        let nodes = [site.filled().await, site.start(1).await.unwrap(), site.start(2).await.unwrap()];
        let complete = |root: &Path| {
            let is_complete = |it: &&PathBuf| it.starts_with(root) && Content::of(it).entries == [1, 2];
            site.probe.directories().iter().filter(is_complete).count()
        };
        until(async || complete(&site.path(2)) == 2 && nodes[0].admin().can_stop(&[3]).await.is_ok()).await;
        nodes[2].stop().await;
        fs::remove_dir_all(site.path(2).join("log")).unwrap();
        let segments = fs::read_dir(site.path(2).join("groups-log")).unwrap().map(|it| it.unwrap().path());
        segments.filter(|it| !it.ends_with("LOCK")).for_each(|it| fs::write(it, [7; 4096]).unwrap());
        let before: Vec<_> =
            site.probe.directories().into_iter().filter(|it| it.starts_with(site.path(2))).collect();
        let repaired = site.start(2).await.unwrap();
        until(async || complete(&site.path(2)) == 2).await;
        for (incident, old) in ["damaged/1", "damaged/2"].into_iter().zip(&before) {
            let kept = site.path(2).join(incident).join(old.strip_prefix(site.path(2)).unwrap());
            assert_eq!(Content::of(&kept).entries, [1, 2], "{}", kept.display());
        }
        assert!(!before[1].exists());
        for node in nodes.iter().chain([&repaired]) {
            node.stop().await;
        }
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_cluster_is_restored_and_recovered_with_its_databases_inside_or_outside() {
    for (protocol, is_outside) in PROTOCOLS.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let site = Site { is_outside, ..Site::new(protocol) };
        let node = site.filled().await;
        node.admin().backup(site.path("backup")).await.unwrap();
        append(&node, 99).await;
        node.stop().await;
        fs::remove_dir_all(site.path(0)).unwrap();
        site.builder(0).restore(site.path("backup")).await.unwrap();
        let node = site.start(0).await.unwrap();
        assert_entries(&node, &[1, 2]).await;
        append(&node, 3).await;
        node.stop().await;

        for _ in 0..2 {
            site.builder(0).recover().await.unwrap();
        }
        let node = site.start(0).await.unwrap();
        assert_entries(&node, &[1, 2, 3]).await;
        node.stop().await;
        let (work, node) = (site.probe.work(), site.start(0).await.unwrap());
        assert_entries(&node, &[1, 2, 3]).await;
        assert_eq!((site.probe.work(), site.probe.directories().len()), (work, 2));
        node.stop().await;
    }
}
