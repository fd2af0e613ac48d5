//! An operator does what the error of a stopped or refused node says, and gets a whole cluster back.

use std::fs;
use std::time::Duration;

use synod::transport::store::StateStore as _;
use synod::{Start, StartError};
use synod_wal::FileStateStore;

use super::hosts::Replicas;
use super::soon;
use crate::support::{PROTOCOLS, assert_says, copy, pass};

/// Longer than a node takes to notice that it was removed, or that its directory is gone.
const LONG: Duration = Duration::from_secs(12);

async fn three(protocol: synod::Protocol) -> Replicas {
    let mut hosts = Replicas::start(3, protocol, |_| ()).await;
    hosts.write(0, 1, 10).await;
    hosts.settle().await;
    hosts
}

/// Replaces node 2, which has stopped.
async fn join_empty(hosts: &mut Replicas) {
    fs::remove_dir_all(hosts.site.path(2)).unwrap();
    hosts.nodes[2] = soon(hosts.builder(2).bootstrap(hosts.addresses())).await.unwrap();
    assert_whole(hosts).await;
}

async fn assert_whole(hosts: &mut Replicas) {
    hosts.settle().await;
    hosts.write(2, 1, 10).await;
    hosts.assert_current(2).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_that_was_cut_off_goes_on_and_a_removed_one_returns_with_an_empty_directory() {
    for protocol in PROTOCOLS {
        let mut hosts = three(protocol).await;
        hosts.site.networks[2].isolate();
        pass(LONG).await;
        hosts.site.networks[2].heal();
        assert_whole(&mut hosts).await;

        hosts.nodes[0].admin().remove(hosts.nodes[2].identity().id.get()).await.unwrap();
        assert_says(soon(hosts.nodes[2].stopped()).await.unwrap(), "with an empty directory");
        join_empty(&mut hosts).await;
    }
}

#[cfg(unix)]
#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_directory_may_move_behind_a_link_and_one_that_has_vanished_is_put_back() {
    for protocol in PROTOCOLS {
        let mut hosts = three(protocol).await;
        let (path, moved) = (hosts.site.path(2), hosts.site.path("moved"));
        pass(LONG).await;
        fs::rename(&path, &moved).unwrap();
        std::os::unix::fs::symlink(&moved, &path).unwrap();
        assert_whole(&mut hosts).await;
        pass(LONG).await;
        hosts.nodes[2].check_ready().await.unwrap();

        fs::remove_file(&path).unwrap();
        assert_says(soon(hosts.nodes[2].stopped()).await.unwrap(), "is gone");
        fs::rename(&moved, &path).unwrap();
        hosts.restart(2).await;
        assert_whole(&mut hosts).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_does_without_its_hints_and_is_replaced_without_its_identity() {
    for protocol in PROTOCOLS {
        let mut hosts = three(protocol).await;
        let (identity, before) = (hosts.site.path("2/identity"), hosts.nodes[2].identity());
        hosts.nodes[2].stop().await;
        fs::remove_file(identity.join("peers.state")).unwrap();
        hosts.restart(2).await;
        assert_eq!(hosts.nodes[2].identity(), before);

        hosts.nodes[2].stop().await;
        fs::remove_dir_all(identity).unwrap();
        assert_says(soon(hosts.builder(2).start(Start::Existing)).await.unwrap_err(), "replace the member");
        join_empty(&mut hosts).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_refused_copy_is_made_again_after_the_original_has_stopped() {
    for protocol in PROTOCOLS {
        let mut hosts = three(protocol).await;
        let (original, target) = (hosts.site.path(2), hosts.site.path(3));
        pass(LONG).await;
        copy(&original, &target);
        assert_says(soon(hosts.builder(3).start(Start::Existing)).await.unwrap_err(), "stop it first");
        hosts.nodes[2].stop().await;
        fs::remove_dir_all(&target).unwrap();
        copy(&original, &target);
        hosts.nodes[2] = hosts.site.start(3, Start::Existing).await;
        assert_whole(&mut hosts).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_whose_write_has_failed_can_stop_and_is_healthy_after_a_restart() {
    let mut hosts = three(PROTOCOLS[0]).await;
    let (admin, obstacle) = (hosts.nodes[0].admin(), hosts.site.path("2/identity/node.state.synod.tmp"));
    let [other, own] = [1, 2].map(|at| hosts.nodes[at].identity().id.get());
    pass(LONG).await;
    fs::create_dir(&obstacle).unwrap();
    assert_says(admin.can_stop(&[other]).await.unwrap_err(), "a write to the data directory has failed");
    admin.can_stop(&[own]).await.unwrap();
    hosts.nodes[2].stop().await;
    fs::remove_dir(obstacle).unwrap();
    hosts.restart(2).await;
    assert_whole(&mut hosts).await;
    pass(LONG).await;
    admin.can_stop(&[other]).await.unwrap();
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_starts_once_its_volume_is_mounted_and_its_protocol_is_set() {
    let mut hosts = three(PROTOCOLS[0]).await;
    let (path, volume) = (hosts.site.path(2), hosts.site.path("volume"));
    hosts.nodes[2].stop().await;
    fs::rename(&path, &volume).unwrap();
    assert_says(soon(hosts.builder(2).start(Start::Existing)).await.unwrap_err(), "mount its volume");
    copy(&volume, &path);
    let other = hosts.builder(2).options(|it| it.protocol = PROTOCOLS[1]);
    assert_says(soon(other.start(Start::Existing)).await.unwrap_err(), "set `protocol`");
    hosts.restart(2).await;
    assert_whole(&mut hosts).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_directory_that_was_refused_for_its_version_serves_a_program_that_knows_it() {
    let mut hosts = three(PROTOCOLS[0]).await;
    let before = hosts.nodes[2].identity();
    hosts.nodes[2].stop().await;
    let records = || FileStateStore::open(hosts.site.path("2/identity")).unwrap();
    let known = records().check_version(u32::MAX).unwrap();
    records().set("format-version", &(known + 1).to_le_bytes()).unwrap();
    let refusal = soon(hosts.builder(2).start(Start::Existing)).await.unwrap_err();
    assert_says(refusal, &format!("version {}", known + 1));
    // There is no later program to run, so the version changes instead.
    records().set("format-version", &known.to_le_bytes()).unwrap();
    hosts.restart(2).await;
    assert_eq!(hosts.nodes[2].identity(), before);
    assert_whole(&mut hosts).await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_only_voter_is_recovered_from_its_snapshot_after_the_loss_of_its_log() {
    for protocol in PROTOCOLS {
        let mut hosts = Replicas::start(1, protocol, |_| ()).await;
        hosts.write(0, 1, 10).await;
        hosts.nodes[0].handle().snapshot().await.unwrap();
        hosts.nodes[0].stop().await;
        fs::remove_dir_all(hosts.site.path("0/log")).unwrap();
        assert_says(soon(hosts.builder(0).start(Start::Existing)).await.unwrap_err(), "recover the cluster");
        hosts.builder(0).recover().await.unwrap();
        hosts.restart(0).await;
        hosts.write(0, 1, 10).await;
        hosts.assert_current(0).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_starts_once_its_directory_is_free_and_its_stores_can_be_opened() {
    let mut hosts = three(PROTOCOLS[0]).await;
    let (log, aside) = (hosts.site.path("2/log"), hosts.site.path("aside"));
    let before = hosts.nodes[2].identity();
    let second = soon(hosts.builder(2).listen("127.0.0.1:8000").start(Start::Existing)).await;
    assert!(matches!(second, Err(StartError::Files(_))), "{second:?}");
    hosts.nodes[2].stop().await;

    fs::rename(&log, &aside).and_then(|()| fs::write(&log, "no directory")).unwrap();
    let refusal = soon(hosts.builder(2).start(Start::Existing)).await.unwrap_err();
    assert_says(refusal, "a directory that this user can read");
    fs::remove_file(&log).and_then(|()| fs::rename(&aside, &log)).unwrap();
    hosts.restart(2).await;
    assert_eq!(hosts.nodes[2].identity(), before);
    assert_whole(&mut hosts).await;
}
