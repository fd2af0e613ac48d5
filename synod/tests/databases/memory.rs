//! The temporary directories of `testing::Cluster`.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use synod::groups::ReplicaState;
use synod::testing::Cluster;
use synod::{Consistency, Node, Protocol};

use super::ledger::{Content, Entries, Ledger, OWNER, Probe};
use super::{PROTOCOLS, append, assert_entries, create, until};
use crate::support::simulate;

/// Both groups have the entries 1 and 2.
async fn cluster(nodes: usize, protocol: Protocol) -> (Cluster<Ledger>, Probe) {
    let probe = Probe::default();
    let shared = probe.clone();
    let build = move |storage| {
        let probe = shared.clone();
        let builder = Node::builder(storage, probe.ledger()).options(|it| it.protocol = protocol);
        builder.group_kind("ledger", move || probe.ledger())
    };
    let cluster = simulate(nodes, build).await;
    create(cluster.node(0), "other", protocol).await;
    for entry in [1, 2] {
        append(cluster.node(0), entry).await;
    }
    until_all_have(&probe, nodes + nodes.min(3), &[1, 2]).await;
    (cluster, probe)
}

/// Waits until so many databases exist, each with these entries.
async fn until_all_have(probe: &Probe, count: usize, entries: &[u64]) {
    let has_entries = |directory: &PathBuf| Content::of(directory).entries == entries;
    until(async || probe.directories().len() == count && probe.directories().iter().all(has_entries)).await;
}

async fn root(cluster: &Cluster<Ledger>, at: usize) -> PathBuf {
    cluster.node(at).read(Consistency::Stale, |it| it.directory().parent().unwrap().to_owned()).await.unwrap()
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restarted_node_gets_its_databases_back_and_a_wiped_one_does_not() {
    for protocol in PROTOCOLS {
        let (mut cluster, probe) = cluster(3, protocol).await;
        let (directories, work) = (probe.directories(), probe.work());
        for at in 0..3 {
            cluster.restart(at).await.unwrap();
        }
        append(cluster.node(0), 3).await;
        until_all_have(&probe, 6, &[1, 2, 3]).await;
        assert_eq!((probe.directories(), probe.work()), (directories, work + 6), "only the new commands ran");

        let old = root(&cluster, 2).await;
        assert_eq!(old.metadata().unwrap().permissions().mode() & 0o777, 0o700);
        cluster.wipe(2);
        cluster.restart(2).await.unwrap();
        assert_ne!(root(&cluster, 2).await, old);
        until(async || !old.exists()).await;
        until_all_have(&probe, 6, &[1, 2, 3]).await;

        drop(cluster);
        until(async || probe.directories().is_empty()).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_database_moves_with_its_replica_and_goes_with_its_group() {
    for protocol in PROTOCOLS {
        let (cluster, probe) = cluster(4, protocol).await;
        let groups = cluster.remote().groups();
        let node = groups.get("other").await.unwrap().replicas[0].node.unwrap();
        let drained = root(&cluster, usize::try_from(node).unwrap() - 1).await;
        let on_drained = || probe.directories().iter().filter(|it| it.starts_with(&drained)).count();
        assert_eq!(on_drained(), 2);
        groups.drain(node).await.unwrap();
        until(async || on_drained() == 1).await;
        until_all_have(&probe, 7, &[1, 2]).await;

        groups.delete("other").await.unwrap();
        until_all_have(&probe, 4, &[1, 2]).await;
        create(cluster.node(0), "other", protocol).await;
        assert_eq!(groups.open::<Ledger>("other").await.unwrap().ask(&Entries).await, Ok(vec![]));
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_repaired_node_rebuilds_the_default_group_and_no_snapshot_carries_an_owner() {
    for protocol in PROTOCOLS {
        let (mut cluster, probe) = cluster(3, protocol).await;
        let (id, default) = (cluster.node(2).identity().id, root(&cluster, 2).await.join("default"));
        let owner = Content::of(&default).notes[&OWNER].clone();
        let mut snapshot = Vec::new();
        let freeze = synod_transport::service::Service::snapshot;
        let frozen = cluster.node(2).handle().read(Consistency::Stale, freeze).await.unwrap();
        frozen.unwrap()(&mut snapshot).unwrap();
        assert!(!snapshot.windows(owner.len()).any(|it| it == owner));

        cluster.crash(2);
        cluster.storage(2).set_log_damaged(true);
        cluster.restart(2).await.unwrap();
        assert_ne!(cluster.node(2).identity().id, id);
        append(cluster.node(2), 3).await;
        until_all_have(&probe, 6, &[1, 2, 3]).await;
        assert_ne!(Content::of(&default).notes[&OWNER], owner);
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn one_group_is_restored_and_recovered_without_leftovers() {
    for protocol in PROTOCOLS {
        let (mut cluster, probe) = cluster(5, protocol).await;
        let (groups, admin) = (cluster.remote().groups(), cluster.remote().admin().forced());
        let backups = tempfile::tempdir().unwrap();
        admin.backup(backups.path().join("backup")).await.unwrap();
        groups.open::<Ledger>("other").await.unwrap().call(&99).await.unwrap();
        groups.delete("other").await.unwrap();
        groups.restore("other", backups.path().join("backup"), |_, _| ()).await.unwrap();
        until_all_have(&probe, 8, &[1, 2]).await;

        let replicas = async || groups.get("other").await.unwrap().replicas;
        until(async || replicas().await.iter().all(|it| it.state == ReplicaState::Active)).await;
        let nodes: Vec<_> = replicas().await.iter().map(|it| it.node.unwrap()).collect();
        let at = |node: u64| usize::try_from(node).unwrap() - 1;
        nodes[1..].iter().for_each(|node| cluster.wipe(at(*node)));
        for node in &nodes[1..] {
            admin.remove(*node).await.unwrap();
        }
        groups.recover("other").await.unwrap();
        append(cluster.node(at(nodes[0])), 3).await;
        assert_entries(cluster.node(at(nodes[0])), &[1, 2, 3]).await;
        until_all_have(&probe, 6, &[1, 2, 3]).await;
    }
}
