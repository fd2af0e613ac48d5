//! All groups run on the protocol and the stores that the program has chosen.

use std::path::Path;

use synod::membership::configuration::History;
use synod::testing::MemoryNetwork;
use synod::transport::store::MemLogStore;
use synod::{Client, NodeBuilder, Protocol, Start};
use synod_paxos::log::MultiPaxos;
use synod_redb::{Options, RedbStore};
use synod_wal::{FileSnapshotStore, WalStore};

use super::{all_grow_to, builder, eventually, name, settled_on};
use crate::compose::{List, ListNode};
use crate::support::{Hosts, assert_says, simulate, soon};

fn plain(hosts: &Hosts, at: usize) -> NodeBuilder<List> {
    hosts.builder(at, List::default()).group_kind("list", List::default)
}

fn on_redb(builder: NodeBuilder<List>) -> NodeBuilder<List> {
    builder
        .options(|it| it.groups.use_node_protocol = true)
        .group_log_store(|it| {
            Ok(RedbStore::open(it.path("log.redb")?, &Options::default(), |work| it.spawn(work))?)
        })
        .group_snapshot_store(|it| Ok(FileSnapshotStore::open(it.path("files")?, u64::MAX)?))
}

fn hosts() -> Hosts {
    Hosts::on_disk(&MemoryNetwork::seeded(1), |it| it.protocol = Protocol::Paxos)
}

async fn open(node: &ListNode, count: usize) -> Vec<Client<List>> {
    let mut clients = Vec::new();
    for at in 0..count {
        node.groups().create(&name(at), "list").await.unwrap();
        clients.push(node.groups().open(&name(at)).await.unwrap());
    }
    clients
}

fn redb_files(data: &Path) -> Vec<std::path::PathBuf> {
    let stores = data.join("groups-stores").read_dir().unwrap();
    stores.map(|it| it.unwrap().path().join("log.redb")).filter(|it| it.exists()).collect()
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn twenty_groups_on_redb_with_paxos_outlast_a_replacement_and_a_restore() {
    let hosts = hosts();
    let start = async |at, start| soon(on_redb(plain(&hosts, at)).start(start)).await.unwrap();
    let mut nodes = Vec::new();
    for at in 0..3 {
        nodes.push(start(at, hosts.entry(at)).await);
    }
    let clients = open(&nodes[0], 20).await;
    all_grow_to(&clients, 1).await;
    for id in 1..=3 {
        nodes[0].admin().snapshot(id).await.unwrap();
    }

    nodes[2].stop().await;
    std::fs::remove_dir_all(hosts.path(2)).unwrap();
    nodes[2] = start(2, hosts.entry(2)).await;
    let groups = settled_on(&nodes[0].groups(), |node| node != 3).await;
    assert!(groups.iter().all(|it| it.protocol == "paxos"));
    assert_eq!(redb_files(&hosts.path(2)).len(), 20);
    all_grow_to(&clients, 2).await;

    nodes[0].admin().backup(hosts.path("backup")).await.unwrap();
    for node in nodes {
        node.stop().await;
    }
    on_redb(plain(&hosts, 3)).restore(hosts.path("backup")).await.unwrap();
    assert_eq!(hosts.path(3).join("groups-stores").read_dir().unwrap().count(), 20);
    let restored = start(3, Start::Existing).await;
    all_grow_to(&open(&restored, 20).await, 3).await;
    restored.groups().delete(&name(0)).await.unwrap();
    eventually(async || redb_files(&hosts.path(3)).len() == 19).await;
    restored.stop().await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_group_keeps_its_files_and_its_protocol_and_never_runs_without_them() {
    let hosts = hosts();
    let node = plain(&hosts, 0).start(Start::Bootstrap).await.unwrap();
    all_grow_to(&open(&node, 1).await, 1).await;
    node.stop().await;

    let node = on_redb(plain(&hosts, 0)).start(Start::Existing).await.unwrap();
    let clients = open(&node, 2).await;
    assert_eq!([clients[0].call(&0).await, clients[1].call(&0).await], [Ok(2), Ok(1)]);
    assert_eq!(
        Vec::from_iter(node.groups().list().await.unwrap().into_iter().map(|it| it.protocol)),
        ["raft", "paxos"]
    );
    let [file] = redb_files(&hosts.path(0)).try_into().unwrap();
    node.stop().await;

    let node = plain(&hosts, 0).start(Start::Existing).await.unwrap();
    eventually(async || node.admin().details().await.unwrap().stall.is_some()).await;
    assert_says(node.admin().details().await.unwrap().stall.unwrap(), "group_log_store");
    node.stop().await;

    let node = on_redb(plain(&hosts, 0)).start(Start::Existing).await.unwrap();
    assert_eq!(open(&node, 2).await[1].call(&0).await, Ok(2));
    node.stop().await;

    std::fs::rename(&file, file.with_extension("bak")).unwrap();
    let node = on_redb(plain(&hosts, 0)).start(Start::Existing).await.unwrap();
    assert!(node.groups().open::<List>(&name(1)).await.unwrap().call(&0).await.is_err());
    assert!(node.admin().redundancy().await.unwrap().at_risk[0].is_quorum_lost);
    node.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_group_runs_a_custom_protocol_and_has_a_trace() {
    let directory = tempfile::tempdir().unwrap();
    let trace = directory.path().join("node.ndjson");
    let build = move |it| {
        let own = builder(it).replicated_log::<MultiPaxos<History>>("own");
        own.options(|it| (it.groups.use_node_protocol, it.trace) = (true, Some(trace.clone())))
    };
    let cluster = simulate(1, build).await;
    all_grow_to(&open(cluster.node(0), 1).await, 1).await;
    assert_eq!(cluster.node(0).groups().get(&name(0)).await.unwrap().protocol, "own");
    assert_says(
        std::fs::read_to_string(directory.path().join("node.groups/group-1-1.ndjson")).unwrap(),
        "Propose",
    );
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_recovery_keeps_the_custom_log_of_a_replica_that_has_lost_its_snapshot() {
    let hosts = hosts();
    let node = on_redb(plain(&hosts, 0)).start(Start::Bootstrap).await.unwrap();
    all_grow_to(&open(&node, 1).await, 1).await;
    node.admin().snapshot(1).await.unwrap();
    node.stop().await;
    let [file] = redb_files(&hosts.path(0)).try_into().unwrap();
    std::fs::remove_dir_all(file.parent().unwrap().with_extension("snapshots")).unwrap();
    on_redb(plain(&hosts, 0)).recover().await.unwrap();
    let node = on_redb(plain(&hosts, 0)).start(Start::Existing).await.unwrap();
    crate::support::pass(std::time::Duration::from_secs(10)).await;
    node.stop().await;
    assert_eq!(
        redb_files(&hosts.path(0)),
        [file.parent().unwrap().with_extension("orphan-1").join("log.redb")]
    );
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn an_operators_copy_outlasts_a_custom_store() {
    let hosts = hosts();
    let node = on_redb(plain(&hosts, 0)).start(Start::Bootstrap).await.unwrap();
    all_grow_to(&open(&node, 1).await, 1).await;
    let [file] = redb_files(&hosts.path(0)).try_into().unwrap();
    std::fs::copy(&file, file.with_extension("redb.bak")).unwrap();
    node.groups().delete(&name(0)).await.unwrap();
    eventually(async || redb_files(&hosts.path(0)).is_empty()).await;
    node.stop().await;
    assert!(file.parent().unwrap().with_extension("orphan-1").join("log.redb.bak").exists());
    assert_eq!(hosts.path(0).join("groups-stores").read_dir().unwrap().count(), 1);
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn no_node_can_stop_while_a_custom_store_of_another_has_lost_its_files() {
    let hosts = hosts();
    let mut nodes = Vec::new();
    for at in 0..3 {
        let builder = on_redb(plain(&hosts, at))
            .log_store(|it| {
                // A store needn't use each path that it has asked for.
                it.path("unused")?;
                Ok(RedbStore::open(it.path("log.redb")?, &Options::default(), |work| it.spawn(work))?)
            })
            .snapshot_store(|it| Ok(FileSnapshotStore::open(it.path("files")?, u64::MAX)?));
        nodes.push(soon(builder.start(hosts.entry(at))).await.unwrap());
    }
    all_grow_to(&open(&nodes[2], 1).await, 1).await;
    let can_stop = async |id| nodes[0].admin().can_stop(&[id]).await;
    eventually(async || can_stop(2).await.is_ok()).await;
    nodes[0].admin().snapshot(3).await.unwrap();

    let data = hosts.path(2);
    let [group_log] = redb_files(&data).try_into().unwrap();
    let group_snapshots = group_log.parent().unwrap().with_extension("snapshots");
    let mut snapshots = data.join("files").read_dir().unwrap().map(|it| it.unwrap().path());
    let snapshot = snapshots.find(|it| !it.ends_with("LOCK")).unwrap();
    for path in [data.join("log.redb"), snapshot, group_log, group_snapshots] {
        std::fs::rename(&path, hosts.path("aside")).unwrap();
        assert_says(can_stop(2).await.expect_err(path.to_str().unwrap()), "is missing");
        can_stop(3).await.unwrap();
        std::fs::rename(hosts.path("aside"), &path).unwrap();
        eventually(async || can_stop(2).await.is_ok()).await;
    }
    for node in nodes {
        node.stop().await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn no_node_can_stop_while_a_custom_log_of_another_lacks_one_segment() {
    let hosts = hosts();
    let mut nodes = Vec::new();
    for at in 0..3 {
        let builder = plain(&hosts, at).log_store(|it| {
            let options = synod_wal::Options { segment_bytes: 4096, ..synod_wal::Options::default() };
            Ok(WalStore::open(it.path("own")?, &options, |work| it.spawn(work))?.0)
        });
        nodes.push(soon(builder.start(hosts.entry(at))).await.unwrap());
    }
    for _ in 0..100 {
        nodes[2].call(&0).await.unwrap();
    }
    let can_stop = async |id| nodes[0].admin().can_stop(&[id]).await;
    eventually(async || can_stop(2).await.is_ok()).await;

    let files = hosts.path(2).join("own").read_dir().unwrap().map(|it| it.unwrap().path());
    let segments = Vec::from_iter(files.filter(|it| it.extension().is_some_and(|it| it == "wal")));
    assert!(segments.len() > 1, "{segments:?}");
    std::fs::remove_file(segments.iter().min().unwrap()).unwrap();
    assert_says(can_stop(2).await.unwrap_err(), "is missing");
    can_stop(3).await.unwrap();
    for node in nodes {
        node.stop().await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn can_stop_counts_on_a_custom_log_that_has_emptied_its_spool() {
    let hosts = hosts();
    let mut nodes = Vec::new();
    for at in 0..3 {
        let builder = plain(&hosts, at).log_store(|it| {
            std::fs::write(it.path("spool")?, "on its way to another host")?;
            Ok(MemLogStore::new())
        });
        nodes.push(soon(builder.start(hosts.entry(at))).await.unwrap());
    }
    eventually(async || nodes[0].admin().can_stop(&[2]).await.is_ok()).await;
    std::fs::remove_file(hosts.path(2).join("spool")).unwrap();
    nodes[0].admin().can_stop(&[2]).await.unwrap();
    for node in nodes {
        node.stop().await;
    }
}
