//! Nodes whose files are damaged when they start.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use futures_util::future::{join, select_all};
use synod::{NodeOptions, Protocol, Registers, Start, StartError};
use tokio::time::timeout;

use super::harm::{ALL, File, Harm, inflict, split_log};
use super::hosts::Replicas;
use super::soon;
use crate::support::{PROTOCOLS, assert_says, files, flip};

const SNAPSHOT: (File, Harm) = (File::Snapshot, Harm::Flip(500));
/// A repair takes a fraction of this if it is possible.
const WAIT: Duration = Duration::from_millis(1000);

fn short_log(options: &mut NodeOptions) {
    options.consensus.keep_entries = 0;
}

/// Stops a node that has a snapshot, and several segments after it.
async fn prepare(hosts: &mut Replicas, at: usize) {
    hosts.write(at, 1, 1000).await;
    hosts.assert_current(at).await;
    soon(hosts.nodes[at].handle().snapshot()).await.unwrap();
    hosts.write(at, 4, 2500).await;
    hosts.assert_current(at).await;
    hosts.nodes[at].stop().await;
    split_log(&hosts.site.path(at));
}

/// The files of the stores, with their contents.
fn contents(dir: &Path) -> Vec<(PathBuf, Option<Vec<u8>>)> {
    let all = [
        files(&dir.join("log"), "wal"),
        files(&dir.join("identity"), "state"),
        vec![dir.join("snapshot/snapshot")],
    ];
    all.concat()
        .into_iter()
        .map(|path| (path.strip_prefix(dir).unwrap().into(), fs::read(path).ok()))
        .collect()
}

fn put_back(dir: &Path, contents: &[(PathBuf, Option<Vec<u8>>)]) {
    fs::create_dir_all(dir.join("log")).unwrap();
    contents.iter().for_each(|(name, bytes)| fs::write(dir.join(name), bytes.as_ref().unwrap()).unwrap());
}

async fn a_minority_heals(protocol: Protocol) {
    let mut hosts = Replicas::start(3, protocol, short_log).await;
    for (number, damage) in ALL.into_iter().enumerate() {
        let (at, dir) = (number % 3, hosts.site.path(number % 3));
        prepare(&mut hosts, at).await;
        let (before, name) = (hosts.nodes[at].identity(), inflict(&dir, damage));
        let damaged = fs::read(dir.join(&name)).ok();
        let builder = hosts.builder(at);
        let started = match number % 4 {
            0 => soon(builder.start(Start::Existing)).await,
            1 => soon(builder.start(Start::Bootstrap)).await,
            2 => soon(builder.start(Start::join(["127.0.0.1:9"]))).await,
            _ => soon(builder.bootstrap(hosts.addresses())).await,
        };
        hosts.nodes[at] = started.map_err(|error| format!("{damage:?}: {error}")).unwrap();
        let after = hosts.nodes[at].identity();
        assert!(after.cluster == before.cluster && after.id > before.id, "{damage:?}: {after:?}");
        hosts.settle().await;
        hosts.assert_current(at).await;
        // Opening a log may add a mark to it.
        let kept = fs::read(dir.join("damaged/1").join(&name)).ok();
        assert!(kept == damaged || (matches!(damage.1, Harm::CutAtRecord) && kept.is_some()), "{damage:?}");
        fs::remove_dir_all(dir.join("damaged")).unwrap();
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_minority_of_raft_heals_from_any_damage() {
    a_minority_heals(Protocol::Raft).await;
}

#[synod_slow::slow]
#[tokio::test]
async fn a_minority_of_multi_paxos_heals_from_any_damage() {
    a_minority_heals(Protocol::Paxos).await;
}

#[tokio::test]
async fn the_only_voter_is_refused_with_the_name_of_the_file() {
    for protocol in PROTOCOLS {
        let mut hosts = Replicas::start(1, protocol, short_log).await;
        prepare(&mut hosts, 0).await;
        let (dir, intact) = (hosts.site.path(0), contents(&hosts.site.path(0)));
        for damage in ALL {
            let name = inflict(&dir, damage);
            let error = soon(hosts.builder(0).start(Start::Bootstrap)).await.unwrap_err().to_string();
            assert!(error.contains(name.file_name().unwrap().to_str().unwrap()), "{damage:?}: {error}");
            assert!(!dir.join("damaged").exists());
            put_back(&dir, &intact);
        }
        // It learns these again.
        inflict(&dir, (File::Record("peers"), Harm::Flip(0)));
        hosts.restart(0).await;
        hosts.assert_current(0).await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn without_an_intact_quorum_nodes_wait_and_keep_their_files() {
    for (protocol, count) in [(Protocol::Raft, 3), (Protocol::Paxos, 3), (Protocol::Raft, 2)] {
        let mut hosts = Replicas::start(3, protocol, short_log).await;
        for at in 0..3 {
            prepare(&mut hosts, at).await;
            hosts.restart(at).await;
        }
        for node in &hosts.nodes[..count] {
            node.stop().await;
        }
        let all = |hosts: &Replicas| (0..count).map(|at| contents(&hosts.site.path(at))).collect::<Vec<_>>();
        let intact = all(&hosts);
        let kinds = [SNAPSHOT, (File::Record("node"), Harm::Remove), (File::MiddleSegment, Harm::Remove)];
        kinds
            .into_iter()
            .take(count)
            .enumerate()
            .for_each(|(at, it)| drop(inflict(&hosts.site.path(at), it)));
        let damaged = all(&hosts);
        let mut starts: Vec<_> =
            (0..count).map(|at| Box::pin(hosts.builder(at).bootstrap(hosts.addresses()))).collect();
        assert!(timeout(WAIT, select_all(&mut starts)).await.is_err(), "a damaged node has started");
        assert!(all(&hosts) == damaged && !hosts.site.path(0).join("damaged").exists());

        // An operator finds the files of all but the first node, which has kept waiting.
        let first = starts.swap_remove(0);
        drop(starts);
        for (at, intact) in intact.iter().enumerate().skip(1) {
            put_back(&hosts.site.path(at), intact);
            hosts.nodes[at] = soon(async {
                loop {
                    // The port of a dropped start is free a moment later.
                    match hosts.builder(at).start(Start::Existing).await {
                        Err(synod::StartError::Network(_)) => tokio::task::yield_now().await,
                        started => break started.unwrap(),
                    }
                }
            })
            .await;
        }
        hosts.nodes[0] = soon(first).await.unwrap();
        hosts.settle().await;
        hosts.assert_current(0).await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_damaged_copy_of_a_running_node_is_refused_and_replaces_nobody() {
    let mut hosts = Replicas::start(3, Protocol::Raft, short_log).await;
    for at in 0..3 {
        hosts.write(at, 1, 1000).await;
        hosts.assert_current(at).await;
        soon(hosts.nodes[at].handle().snapshot()).await.unwrap();
        let copy = hosts.site.path(3 + at);
        assert!(
            Command::new("cp")
                .arg("-r")
                .args([hosts.site.path(at), copy.clone()])
                .status()
                .unwrap()
                .success()
        );
        inflict(&copy, SNAPSHOT);
        let before = hosts.nodes[at].members();
        let refused = soon(hosts.builder(3 + at).start(Start::Existing)).await.unwrap_err();
        assert!(
            matches!(refused, StartError::Copy(original) if original == hosts.nodes[at].address()),
            "{refused}"
        );
        assert_eq!(hosts.nodes[at].members(), before);
    }
    fs::remove_dir_all(hosts.site.path(3)).unwrap();
    hosts.nodes.push(hosts.site.start(3, hosts.site.entry(3)).await);
    hosts.assert_current(3).await;
}

#[synod_slow::slow]
#[tokio::test]
async fn two_of_five_heal_at_once_even_at_new_addresses() {
    for protocol in PROTOCOLS {
        let mut hosts = Replicas::start(5, protocol, short_log).await;
        for at in 0..2 {
            prepare(&mut hosts, at).await;
            inflict(&hosts.site.path(at), SNAPSHOT);
        }
        hosts.site.addresses[1] = "127.0.0.1:8000".to_owned();
        let [first, second] = [0, 1].map(|at| hosts.builder(at).start(Start::Existing));
        let (first, second) = soon(join(first, second)).await;
        (hosts.nodes[0], hosts.nodes[1]) = (first.unwrap(), second.unwrap());
        hosts.settle().await;
        hosts.assert_current(1).await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_repair_ignores_a_full_quarantine_and_brings_back_no_removed_node() {
    let mut hosts = Replicas::start(3, Protocol::Raft, short_log).await;
    prepare(&mut hosts, 0).await;
    inflict(&hosts.site.path(0), SNAPSHOT);
    let incident = |number: u32| hosts.site.path(0).join(format!("damaged/{number}"));
    (1..=16).for_each(|number| fs::create_dir_all(incident(number)).unwrap());
    let start = hosts.builder(0).start(Start::Existing);
    let (healed, kept) = (soon(start).await.unwrap(), incident(17).join("snapshot/snapshot"));
    assert!(kept.exists() && incident(1).exists());
    hosts.nodes[0] = healed;
    hosts.settle().await;

    prepare(&mut hosts, 1).await;
    soon(hosts.nodes[0].admin().remove(hosts.nodes[1].identity().id.get())).await.unwrap();
    inflict(&hosts.site.path(1), SNAPSHOT);
    assert_says(soon(hosts.builder(1).start(Start::Existing)).await.unwrap_err(), "snapshot/snapshot");
    fs::remove_dir_all(hosts.site.path(1)).unwrap();
    hosts.nodes[1] = hosts.site.start(1, hosts.site.entry(1)).await;
    hosts.assert_current(1).await;
}

#[synod_slow::slow]
#[tokio::test]
async fn the_only_voter_is_restored_from_a_backup_after_damage() {
    let mut hosts = Replicas::start(1, Protocol::Raft, short_log).await;
    hosts.write(0, 1, 1000).await;
    hosts.nodes[0].handle().snapshot().await.unwrap();
    hosts.nodes[0].admin().backup(hosts.site.path("backup")).await.unwrap();
    hosts.nodes[0].stop().await;
    inflict(&hosts.site.path(0), SNAPSHOT);
    assert_says(soon(hosts.builder(0).start(Start::Existing)).await.unwrap_err(), "snapshot/snapshot");
    fs::rename(hosts.site.path(0), hosts.site.path("away")).unwrap();
    hosts.builder(0).restore(hosts.site.path("backup")).await.unwrap();
    hosts.restart(0).await;
    hosts.assert_current(0).await;
}

#[synod_slow::slow]
#[tokio::test]
async fn damaged_registers_are_refused_with_the_name_of_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let open = async || soon(Registers::open(dir.path(), 1, ["127.0.0.1:0"])).await;
    let (node, value) = (open().await.unwrap(), "a value that is easy to find");
    node.set("key", value).await.unwrap();
    node.stop().await;
    let names = ["registers.redb", "identity/node.state", "identity/format-version.state"];
    let intact = names.map(|name| fs::read(dir.path().join(name)).unwrap());
    let copies = intact[0].windows(value.len()).enumerate().filter(|(_, it)| *it == value.as_bytes());
    let values: Vec<_> = copies.map(|(at, _)| at as u64).collect();
    let pages = values.iter().map(|at| at - at % 4096).collect();
    let flips = [(0, vec![0]), (0, values), (0, pages), (1, vec![0]), (1, vec![20]), (2, vec![16])];
    let flips = flips.into_iter().map(|(file, offsets)| (file, Ok(offsets)));
    let lengths = [Some(0), Some(5000), None].map(|len| (0, Err(len)));
    for (file, harm) in flips.chain(lengths).chain([(1, Err(Some(0)))]) {
        let path = dir.path().join(names[file]);
        match &harm {
            Ok(offsets) => offsets.iter().for_each(|at| flip(&path, *at)),
            Err(Some(len)) => fs::write(&path, &intact[file][..*len]).unwrap(),
            Err(None) => fs::remove_file(&path).unwrap(),
        }
        let error = open().await.map(drop).unwrap_err().to_string();
        assert!(error.contains(names[file]), "{harm:?}: {error}");
        names.iter().zip(&intact).for_each(|(name, bytes)| fs::write(dir.path().join(name), bytes).unwrap());
    }
    assert_eq!(open().await.unwrap().get("key").await, Ok(Some(value.into())));
}
