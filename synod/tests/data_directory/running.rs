//! Damage and full disks while nodes run.

use std::fs;
use std::time::Duration;

use synod::{CallError, ChangeError, Consistency, NodeOptions, Protocol, Replica};
use synod_kit::until_async;

use super::harm::last_group;
use super::hosts::Replicas;
use super::soon;
use crate::support::{PROTOCOLS, Texts, assert_says, files, flip, pass, simulate_with, undisturbed};

/// Only one node has the writes that another one needs, and no scrub finds its damage.
async fn a_follower_catches_up(protocol: Protocol, options: fn(&mut NodeOptions), is_in_log: bool) {
    let mut hosts = Replicas::start(3, protocol, options).await;
    hosts.nodes[2].stop().await;
    hosts.write(0, 3, 100_000).await;
    hosts.assert_current(0).await;
    let name = if is_in_log { "log/0000000000000001.wal" } else { "snapshot/snapshot" };
    if is_in_log {
        // It has no entry in its cache afterwards.
        hosts.nodes[0].stop().await;
        hosts.restart(0).await;
        hosts.assert_current(0).await;
    } else {
        soon(hosts.nodes[0].handle().snapshot()).await.unwrap();
    }
    soon(hosts.nodes[0].admin().transfer(Some(hosts.nodes[0].identity().id.get()))).await.unwrap();
    hosts.assert_current(0).await;
    hosts.nodes[1].stop().await;
    flip(&hosts.site.path(0).join(name), 150_000);

    hosts.restart(2).await;
    hosts.assert_current(2).await;
    assert!(hosts.site.path(0).join("damaged/1").join(name).exists());
    hosts.write(2, 1, 10).await;
    until_async(async || !is_in_log || !hosts.site.path(0).join(name).exists()).await;
    let before = hosts.nodes[0].identity();
    hosts.nodes[0].stop().await;
    hosts.restart(0).await;
    assert_eq!(hosts.nodes[0].identity(), before, "its files are intact again");
}

#[synod_slow::slow]
#[tokio::test]
async fn a_leader_replaces_a_damaged_snapshot_instead_of_sending_it() {
    for protocol in PROTOCOLS {
        a_follower_catches_up(protocol, |options| options.consensus.keep_entries = 0, false).await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_leader_sends_a_snapshot_instead_of_a_damaged_entry() {
    for protocol in PROTOCOLS {
        a_follower_catches_up(protocol, |_| (), true).await;
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_leader_that_cannot_send_an_uncommitted_entry_makes_way() {
    for protocol in PROTOCOLS {
        let options = move |it: &mut NodeOptions| (it.protocol, it.consensus.keep_entries) = (protocol, 0);
        let mut cluster = simulate_with::<Texts>(3, options).await;
        let (leader, command) = (cluster.leader().await, "x".to_owned());
        let (handle, followers) = (cluster.node(leader).handle().clone(), [1, 2].map(|it| (leader + it) % 3));
        cluster.node(leader).call(&command).await.unwrap();
        handle.snapshot().await.unwrap();
        followers.into_iter().for_each(|at| cluster.crash(at));
        let proposal = handle.propose(Replica::<Texts>::plain(&command).unwrap());
        tokio::time::timeout(Duration::from_millis(10), proposal).await.unwrap_err();
        cluster.storage(leader).set_log_damaged(true);
        for at in followers {
            cluster.restart(at).await.unwrap();
        }
        let stopped = tokio::time::timeout(Duration::from_secs(120), cluster.node(leader).stopped());
        assert_says(stopped.await.unwrap().unwrap(), "start this node again");
        assert_eq!(cluster.node(followers[0]).call(&command).await.unwrap().0, 2);
        cluster.restart(leader).await.unwrap();
        let texts = async || cluster.node(leader).read(Consistency::Linearizable, |it| it.0.len()).await;
        until_async(async || texts().await == Ok(2)).await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn the_scrub_heals_every_kind_of_file_even_of_the_only_voter() {
    for protocol in PROTOCOLS {
        let scrub = |options: &mut NodeOptions| options.disk.scrub_interval = Duration::from_millis(20);
        let mut hosts = Replicas::start(1, protocol, scrub).await;
        let dir = hosts.site.path(0);
        for is_removed in [false, true] {
            hosts.write(0, 2, 1000).await;
            soon(hosts.nodes[0].handle().snapshot()).await.unwrap();
            let segment = files(&dir.join("log"), "wal").remove(0);
            let (snapshot, record) = (dir.join("snapshot/snapshot"), dir.join("identity/charter.state"));
            for (path, at) in [(&segment, last_group(&segment).offset + 40), (&snapshot, 0), (&record, 0)] {
                if is_removed {
                    fs::remove_file(path).unwrap();
                } else {
                    flip(path, at);
                }
                let is_intact = |path| fs::read(path).is_ok_and(|bytes| bytes.starts_with(b"synod"));
                until_async(async || {
                    if *path == segment {
                        !path.exists() && files(&dir.join("log"), "wal").len() == 1
                    } else {
                        is_intact(path)
                    }
                })
                .await;
                hosts.write(0, 1, 10).await;
            }
            assert_eq!(fs::read_dir(dir.join("damaged")).unwrap().count(), 3);
            hosts.nodes[0].stop().await;
            hosts.restart(0).await;
            hosts.assert_current(0).await;
        }
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn no_node_can_stop_until_deleted_files_are_written_again() {
    for protocol in PROTOCOLS {
        let mut hosts = Replicas::start(3, protocol, undisturbed).await;
        hosts.write(0, 2, 1000).await;
        hosts.settle().await;
        let all_can_stop = async || {
            for node in 1..=3 {
                until_async(async || hosts.nodes[0].admin().can_stop(&[node]).await.is_ok()).await;
            }
        };
        all_can_stop().await;
        let dirs = [0, 1, 2].map(|at| hosts.site.path(at));
        // The second time, the logs have no entry left to purge.
        for _ in 0..2 {
            dirs.iter()
                .flat_map(|it| files(&it.join("log"), "wal"))
                .for_each(|it| fs::remove_file(it).unwrap());
            all_can_stop().await;
            assert!(dirs.iter().all(|it| !files(&it.join("log"), "wal").is_empty()));
        }
        let snapshots = dirs.map(|it| it.join("snapshot/snapshot"));
        snapshots.iter().for_each(|it| fs::remove_file(it).unwrap());
        all_can_stop().await;
        assert!(snapshots.iter().all(|it| it.exists()));
        for at in 0..3 {
            let before = hosts.nodes[at].identity();
            hosts.nodes[at].stop().await;
            hosts.restart(at).await;
            hosts.assert_current(at).await;
            assert_eq!(hosts.nodes[at].identity(), before, "its files are intact again");
        }
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn asking_whether_a_node_can_stop_spares_those_whose_log_directory_is_gone() {
    let mut hosts = Replicas::start(3, Protocol::Raft, undisturbed).await;
    hosts.write(0, 1, 10).await;
    hosts.settle().await;
    for at in 0..3 {
        hosts.assert_current(at).await;
    }
    (0..3).for_each(|at| fs::remove_dir_all(hosts.site.path(at).join("log")).unwrap());
    for at in 0..3 {
        assert_says(hosts.nodes[0].admin().can_stop(&[1]).await.unwrap_err(), "missing");
        hosts.assert_current(at).await;
    }
}

#[tokio::test]
async fn the_reserve_is_measured_on_the_real_file_system() {
    let hosts =
        Replicas::start(1, Protocol::Raft, |options| options.disk.reserve_bytes = Some(1 << 60)).await;
    let write = async || hosts.nodes[0].call(&"text".to_owned()).await;
    until_async(async || write().await == Err(CallError::DiskFull("the disk is full on node 1".to_owned())))
        .await;
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn writes_need_a_quorum_with_room_and_everything_else_goes_on() {
    for protocol in PROTOCOLS {
        let cluster = simulate_with::<Texts>(3, move |it| it.protocol = protocol).await;
        let (disks, remote) = ([0, 1, 2].map(|at| cluster.storage(at)), cluster.remote());
        let write = async || remote.client::<Texts>().call(&"x".to_owned()).await.map(|it| it.0);
        let (first, lock) = (cluster.leader().await, remote.locks().lock("held").await.unwrap());

        disks[first].set_full(true);
        until_async(async || cluster.leader().await != first).await;
        assert_eq!(write().await, Ok(1));

        let second = cluster.leader().await;
        disks[second].set_full(true);
        // Its successor may take a write from the reserve before it learns of that disk.
        until_async(async || cluster.leader().await != second).await;
        until_async(async || matches!(write().await, Err(CallError::DiskFull(_)))).await;
        assert_eq!(remote.registers().set("key", "value").await, Err(ChangeError::DiskFull));
        assert!(cluster.node(first).read(Consistency::Linearizable, |it| it.0.len()).await.unwrap() >= 1);
        assert_eq!(
            cluster.remote().client::<Texts>().call(&String::new()).await.map(|it| it.0),
            Ok(0),
            "a new session deletes"
        );
        remote.admin().transfer(None).await.unwrap();
        assert!(tokio::time::timeout(Duration::from_secs(60), lock.lost()).await.is_err(), "it is renewed");
        assert!(matches!(write().await, Err(CallError::DiskFull(_))));

        disks.iter().for_each(|disk| disk.set_full(false));
        until_async(async || write().await == Ok(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_joining_node_stays_a_learner_until_its_disk_has_room() {
    for protocol in PROTOCOLS {
        let mut cluster = simulate_with::<Texts>(2, move |it| it.protocol = protocol).await;
        cluster.node(0).admin().remove(2).await.unwrap();
        cluster.wipe(1);
        cluster.storage(1).set_full(true);
        cluster.restart(1).await.unwrap();
        let id = cluster.node(1).identity().id;

        pass(Duration::from_secs(5)).await;
        assert!(!cluster.node(0).members().votes(id), "{protocol:?}");
        cluster.node(0).call(&"text".to_owned()).await.unwrap();

        cluster.storage(1).set_full(false);
        until_async(async || cluster.node(0).members().votes(id)).await;
    }
}
