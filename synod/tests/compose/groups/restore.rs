//! One group returns from a backup, while the others serve.

use std::path::PathBuf;

use futures_util::future::{AbortHandle, Abortable};
use serde::{Deserialize, Deserializer, Serialize};
use synod::backup::BackupError;
use synod::groups::{GroupError, GroupSpec, Groups, ReplicaState};
use synod::testing::Cluster;
use synod::{App, CallError, MemoryStorage, Node, Protocol};
use tempfile::TempDir;

use super::{all_grow_to, builder, cluster, create, eventually, name, settled_on};
use crate::compose::{Length, List, PROTOCOLS, soon};
use crate::support::{assert_says, simulate};

/// So short that a state takes several requests.
const REQUEST_BYTES: usize = 1024;

async fn backup(cluster: &Cluster<List>) -> (TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    cluster.remote().admin().backup(&file).await.unwrap();
    (directory, file)
}

/// Has the group "long", whose list has 200 elements.
async fn with_long_group(nodes: usize, protocol: Protocol) -> Cluster<List> {
    let build = move |it| {
        builder(it).options(|it| (it.protocol, it.driver.max_frame_bytes) = (protocol, REQUEST_BYTES))
    };
    let cluster = simulate(nodes, build).await;
    let groups = cluster.remote().groups();
    groups.create("long", GroupSpec::new("list").protocol(protocol)).await.unwrap();
    let client = groups.open::<List>("long").await.unwrap();
    for _ in 0..200 {
        client.call(&u64::MAX).await.unwrap();
    }
    cluster
}

async fn length(groups: &Groups, name: &str) -> Result<usize, CallError> {
    groups.open::<List>(name).await.unwrap().ask(&Length).await
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_group_without_a_copy_is_restored_and_no_other_is_touched() {
    for protocol in PROTOCOLS {
        let mut cluster = with_long_group(5, protocol).await;
        let (groups, admin) = (cluster.remote().groups(), cluster.remote().admin().forced());
        groups.create("pair", GroupSpec::new("list").replicas(2).protocol(protocol)).await.unwrap();
        let old = [groups.open::<List>("pair").await.unwrap()];
        all_grow_to(&old, 1).await;
        let (_directory, file) = backup(&cluster).await;
        all_grow_to(&old, 2).await;
        assert_eq!(groups.open::<List>("long").await.unwrap().call(&0).await, Ok(201));

        let before = groups.get("pair").await.unwrap();
        for node in before.replicas.iter().map(|it| it.node.unwrap()) {
            assert_says(groups.restore("pair", &file, |_, _| ()).await.unwrap_err(), "has a replica of it");
            // The other group is repaired in between, and so keeps its quorum.
            let is_repaired =
                async || admin.redundancy().await.unwrap().at_risk.iter().all(|it| it.name != "long");
            eventually(is_repaired).await;
            cluster.crash(usize::try_from(node).unwrap() - 1);
            admin.remove(node).await.unwrap();
        }
        let restored = groups.restore("pair", &file, |_, _| ()).await.unwrap();
        assert_eq!((&restored.protocol, restored.wanted_replicas), (&before.protocol, 2));
        assert!(matches!(old[0].call(&0).await, Err(CallError::Refused(_))));
        all_grow_to(&[groups.open::<List>("pair").await.unwrap()], 2).await;
        assert_eq!(length(&groups, "long").await, Ok(201));
        eventually(async || admin.redundancy().await.unwrap().at_risk.is_empty()).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn an_interrupted_restore_serves_nothing_and_can_be_repeated() {
    for protocol in PROTOCOLS {
        let mut cluster = with_long_group(3, protocol).await;
        let (groups, (_directory, file)) = (cluster.remote().groups(), backup(&cluster).await);
        groups.delete("long").await.unwrap();

        let (abort, registration) = AbortHandle::new_pair();
        let cut_short = groups.restore("long", &file, |done, total| {
            assert!(done < total);
            abort.abort();
        });
        assert!(Abortable::new(cut_short, registration).await.is_err());
        // A program that creates its groups at each start doesn't get an empty one.
        let placeholder = groups.create("long", GroupSpec::new("list").protocol(protocol)).await.unwrap();
        assert_eq!(placeholder.replicas, []);
        assert!(length(&groups, "long").await.is_err());
        let partial = cluster.remote().admin().backup(file.with_extension("2")).await.unwrap_err();
        assert!(partial.to_string().contains("would lack the group \"long\""), "{partial}");

        let leader = cluster.leader().await;
        let network = cluster.network(leader).clone();
        let failed = groups.restore("long", &file, |_, _| network.isolate()).await.unwrap_err();
        assert!(matches!(failed, BackupError::Restore(_, GroupError::Unavailable(_))), "{failed}");
        network.heal();

        groups.restore("long", &file, |_, _| ()).await.unwrap();
        settled_on(&groups, |_| true).await;
        for at in 0..3 {
            cluster.crash(at);
            assert_eq!(length(&groups, "long").await, Ok(200));
            cluster.restart(at).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn another_cluster_restores_a_group_only_if_it_can_read_it() {
    let source = cluster(1).await;
    create(&source.remote().groups(), 1).await;
    let (directory, file) = backup(&source).await;
    let restore =
        async |groups: Groups, name: &str, file: &PathBuf| soon(groups.restore(name, file, |_, _| ())).await;

    let target = cluster(1).await;
    let missing = restore(target.remote().groups(), "other", &file).await;
    assert!(matches!(missing, Err(BackupError::NoSuchGroup(..))), "{missing:?}");
    let (mut bytes, damaged) = (std::fs::read(&file).unwrap(), directory.path().join("damaged"));
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&damaged, bytes).unwrap();
    let refused = restore(target.remote().groups(), &name(0), &damaged).await;
    assert!(matches!(refused, Err(BackupError::Damaged(..))), "{refused:?}");
    assert_eq!(target.remote().groups().list().await.unwrap(), []);
    restore(target.remote().groups(), &name(0), &file).await.unwrap();
    assert_eq!(length(&target.remote().groups(), &name(0)).await, Ok(1));

    for (kind, reason) in [("other", "no kind of group \"list\""), ("list", "node 1: ")] {
        let build = move |it| Node::builder(it, List::default()).group_kind(kind, || ());
        let unable = simulate(1, build).await;
        assert_says(restore(unable.remote().groups(), &name(0), &file).await.unwrap_err(), reason);
        assert!(unable.remote().groups().list().await.unwrap().iter().all(|it| it.replicas.is_empty()));
    }
}

/// Panics on any stored state.
#[derive(Clone, Serialize)]
struct Unreadable;

impl<'de> Deserialize<'de> for Unreadable {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        panic!("an unknown layout");
    }
}

impl App for Unreadable {
    type Command = ();
    type Reply = ();

    fn apply(&mut self, (): (), _index: u64) {}
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn an_application_that_panics_on_the_backup_stops_no_node() {
    let source = cluster(1).await;
    create(&source.remote().groups(), 1).await;
    let (_directory, file) = backup(&source).await;
    let build = |it| Node::builder(it, List::default()).group_kind("list", || Unreadable);
    let target = simulate(1, build).await;
    assert_says(target.remote().groups().restore(&name(0), &file, |_, _| ()).await.unwrap_err(), "panicked");
    assert_eq!(target.remote().client::<List>().call(&1).await, Ok(1));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_restore_keeps_the_replica_that_a_recovery_has_given_up() {
    let mut cluster = cluster(7).await;
    let (groups, admin) = (cluster.remote().groups(), cluster.remote().admin().forced());
    let created = groups.create("wide", GroupSpec::new("list").replicas(5)).await.unwrap();
    all_grow_to(&[groups.open::<List>("wide").await.unwrap()], 1).await;
    let (_directory, file) = backup(&cluster).await;
    let mut lose = async |nodes: Vec<u64>| {
        nodes.iter().for_each(|node| cluster.crash(usize::try_from(*node).unwrap() - 1));
        for node in nodes {
            admin.remove(node).await.unwrap();
        }
    };
    lose(created.replicas.iter().take(3).map(|it| it.node.unwrap()).collect()).await;
    groups.recover("wide").await.unwrap();
    let recovered = groups.get("wide").await.unwrap();
    let best = recovered.replicas.iter().filter(|it| it.state == ReplicaState::Active);
    lose(best.map(|it| it.node.unwrap()).collect()).await;
    assert_says(groups.restore("wide", &file, |_, _| ()).await.unwrap_err(), "has a replica of it");
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn restoring_a_group_again_and_again_leaves_its_log_behind_the_clock() {
    let cluster = cluster(1).await;
    let groups = cluster.remote().groups();
    create(&groups, 1).await;
    for _ in 0..3 {
        let (_directory, file) = backup(&cluster).await;
        groups.delete(&name(0)).await.unwrap();
        groups.restore(&name(0), &file, |_, _| ()).await.unwrap();
    }
    let (_directory, file) = backup(&cluster).await;
    synod::backup::restore(&file, MemoryStorage::new(), |_, _| ()).unwrap();
}
