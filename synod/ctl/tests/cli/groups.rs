//! Groups: their commands, and their backups.

use std::fs::{self, File};
use std::io::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod::backup::{BackupError, BackupInfo, inspect, restore};
use synod::groups::{GroupSpec, Groups, ReplicaState};
use synod::{Admin, App, MemoryStorage, Node, NodeBuilder, Protocol, Start, Storage};
use synod_kit::until_async;
use tokio::sync::Notify;

use super::{Shell, Sum, SumNode, cells, join, terminal};
use crate::files::{files, flip};
use crate::nodes::{start_all, voters};

/// Too long to be fetched into memory.
const LARGE: usize = 6 << 20;

/// A command adds this many bytes. The reply is the length, and the command's index.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Text(String);

impl App for Text {
    type Command = usize;
    type Reply = (usize, u64);

    fn apply(&mut self, bytes: usize, index: u64) -> (usize, u64) {
        self.0.push_str(&"x".repeat(bytes));
        (self.0.len(), index)
    }
}

fn host(storage: impl Into<Storage>) -> NodeBuilder<Sum> {
    Node::builder(storage, Sum::default()).group_kind("text", Text::default).listen("127.0.0.1:0")
}

async fn hosts(shell: &mut Shell, count: usize) -> Vec<SumNode> {
    let node =
        |id: usize| host(shell.path(&id.to_string())).options(|it| it.groups.zone = format!("zone\x1b{id}"));
    let nodes = start_all(count, &|at| node(at + 1)).await;
    shell.point_at(&nodes);
    nodes
}

async fn create(groups: &Groups, name: &str, spec: impl Into<GroupSpec>, bytes: usize) {
    groups.create(name, spec).await.unwrap();
    grow(groups, name, bytes).await;
}

async fn grow(groups: &Groups, name: &str, bytes: usize) -> (usize, u64) {
    groups.open::<Text>(name).await.unwrap().call(&bytes).await.unwrap()
}

async fn lengths(groups: &Groups) -> Vec<(String, usize)> {
    let mut all = Vec::new();
    for group in groups.list().await.unwrap() {
        all.push((group.name.clone(), grow(groups, &group.name, 0).await.0));
    }
    all
}

fn named<const N: usize>(lengths: [(&str, usize); N]) -> Vec<(String, usize)> {
    lengths.map(|(name, len)| (name.to_owned(), len)).into()
}

/// Runs a backup until `pauses` likes its progress. It continues only when the result is polled.
async fn paused(
    admin: Admin,
    file: PathBuf,
    mut pauses: impl FnMut(u64) -> bool + Send,
) -> impl Future<Output = Result<BackupInfo, BackupError>> + Send {
    let reached = Arc::new(Notify::new());
    let notify = Arc::clone(&reached);
    let progress = move |done, total| {
        assert!(done <= total);
        if pauses(done) {
            notify.notify_one();
        }
    };
    let mut backup = Box::pin(async move { admin.backup_with_progress(file, progress).await });
    tokio::select! {
        biased;
        () = reached.notified() => {}
        ended = &mut backup => panic!("{ended:?}"),
    }
    backup
}

async fn restored(file: PathBuf) -> SumNode {
    let memory = MemoryStorage::new();
    host(memory.clone()).restore(file).await.unwrap();
    host(memory).start(Start::Existing).await.unwrap()
}

#[tokio::test]
async fn groups_are_created_shown_drained_and_deleted() {
    let mut shell = Shell::new();
    let nodes = hosts(&mut shell, 2).await;
    assert!(!shell.ok("status").await.contains("groups"));
    let name = "a\u{202e}b";
    shell.ok(&format!("group create {name} text --replicas 1 --protocol paxos")).await;
    shell.fails(&format!("group create {name} text"), "already exists").await;
    shell.fails("group create b lost", "no kind of group").await;
    shell.fails("group create b text --replicas 3", "needs 3 nodes").await;
    shell.run("group create b text --protocol zab", 2).await;
    shell.fails("group show b", "no group").await;
    let shown = shell.json(&format!("group show {name}")).await;
    let old = shown["leader"].as_u64().unwrap();
    assert_eq!(shown["replicas"], json!([{ "node": old, "state": "active", "preferred_leader": true }]));
    assert_eq!(shell.json("group list").await[0]["name"], name);

    shell.fails("drain 9", "no node 9").await;
    let address = nodes[usize::try_from(old).unwrap() - 1].address();
    shell.ok(&format!("drain {address} --timeout 1min")).await;
    let (new, row) = ((3 - old).to_string(), usize::try_from(old).unwrap());
    assert_eq!(cells(&shell.ok("group").await, 1), [r"a\u{202e}b", "1", "text", "paxos", "1/1", &new]);
    assert_eq!(cells(&shell.ok(&format!("group show {name}")).await, 2), [&new, "active", "yes", "yes"]);
    let zone = format!(r"zone\u{{1b}}{old}");
    assert_eq!(cells(&shell.ok("group nodes").await, row)[1..], [&zone, "0", "0", "yes", "up"]);
    shell.fails(&format!("drain {new} --timeout 1s"), "isn't drained yet").await;
    for node in 1..=2 {
        shell.ok(&format!("undrain {node}")).await;
        assert_eq!(shell.json("group nodes").await[node - 1]["draining"], false);
    }
    // It wants three replicas.
    shell.ok("group create b text").await;
    assert!(shell.ok("status").await.ends_with("groups: 2, under-replicated: 1\n"));
    assert_eq!(shell.json("status").await["groups"]["count"], 2);

    shell.fails("group delete b", "--yes").await;
    for (answer, status, left) in [("\n", 1, 2), ("y\n", 0, 1)] {
        let (mut keyboard, input) = terminal();
        keyboard.write_all(answer.as_bytes()).unwrap();
        let output = shell.command("group delete b").stdin(input).output().await.unwrap();
        assert!(String::from_utf8(output.stderr).unwrap().contains("[y/N]"));
        assert_eq!(
            (output.status.code(), nodes[0].groups().list().await.unwrap().len()),
            (Some(status), left)
        );
    }
    shell.fails("group delete b --yes", "no group").await;
    shell.ok(&format!("group delete {name} --yes")).await;
    assert_eq!(shell.json("group list").await, json!([]));
}

#[synod_slow::slow]
#[tokio::test]
async fn a_node_that_a_group_needs_is_removed_only_by_force_and_a_backup_brings_the_group_back() {
    let mut shell = Shell::new();
    let nodes = hosts(&mut shell, 3).await;
    let group = nodes[0].groups().create("alone", GroupSpec::new("text").replicas(1)).await.unwrap();
    grow(&nodes[0].groups(), "alone", LARGE).await;
    shell.ok("backup monday").await;
    shell.fails("group restore alone monday", "has a replica of it").await;
    let id = group.replicas[0].node.unwrap();
    let (needed, other) = (&nodes[usize::try_from(id).unwrap() - 1], id % 3 + 1);
    shell.fails(&format!("can-stop {}", needed.address()), "the group \"alone\" needs node").await;
    shell.fails("can-stop 9", "not a member").await;
    shell.run("can-stop", 2).await;
    shell.ok(&format!("can-stop {other}")).await;

    needed.stop().await;
    shell.fails(&format!("can-stop {other}"), "the default group needs").await;
    shell.fails(&format!("members remove {id}"), "the group \"alone\" needs node").await;
    assert_eq!(shell.json("status").await["groups"]["without_quorum"], 1);
    shell.ok(&format!("members remove {id} --force")).await;
    assert_eq!(cells(&shell.ok("status").await, 5), ["alone", "0/1", "lost"]);
    shell.fails("group recover alone", "--yes").await;
    shell.fails("group recover alone --yes", "no copy of the group is left").await;

    shell.fails("group restore other monday", "has no group \"other\"").await;
    let piped =
        shell.command("group restore alone -").stdin(File::open(shell.path("monday")).unwrap()).output();
    let piped = piped.await.unwrap();
    assert!(piped.status.success(), "{piped:?}");
    let survivor = &nodes[usize::try_from(other).unwrap() - 1];
    assert_eq!(lengths(&survivor.groups()).await, named([("alone", LARGE)]));
}

#[synod_slow::slow]
#[tokio::test]
async fn all_groups_are_restored_and_spread_to_new_nodes() {
    let mut shell = Shell::new();
    let old = hosts(&mut shell, 3).await;
    shell.ok("backup none").await;
    let groups = old[0].groups();
    create(&groups, "deleted", "text", 1).await;
    create(&groups, "large", "text", LARGE).await;
    create(&groups, "paxos", GroupSpec::new("text").protocol(Protocol::Paxos), 2).await;
    create(&groups, "single", GroupSpec::new("text").replicas(1), 3).await;
    groups.create("unused", "text").await.unwrap();
    groups.delete("deleted").await.unwrap();
    old[0].call(&40).await.unwrap();
    assert!(shell.ok("backup monday").await.ends_with("of 4 groups\n"));
    assert_eq!(["none", "monday"].map(|name| fs::read(shell.path(name)).unwrap()[8]), [3, 3]);
    assert_eq!(shell.json("inspect monday").await["groups"], 4);
    let (_, lost_index) = grow(&groups, "paxos", 10).await;
    futures_util::future::join_all(old.iter().map(SumNode::stop)).await;

    for line in ["verify 2", "restore monday new", "verify new"] {
        shell.ok(line).await;
    }
    let expected = named([("large", LARGE), ("paxos", 2), ("single", 3), ("unused", 0)]);
    let first = host(shell.path("new")).start(Start::Existing).await.unwrap();
    assert_eq!((first.call(&2).await.unwrap(), lengths(&first.groups()).await), (42, expected.clone()));
    assert!(grow(&first.groups(), "paxos", 0).await.1 > lost_index);
    first.groups().delete("single").await.unwrap();
    first.stop().await;

    let first = host(shell.path("new")).start(Start::Existing).await.unwrap();
    let mut others = Vec::new();
    for _ in 0..2 {
        others.push(host(MemoryStorage::new()).start(join(&first)).await.unwrap());
    }
    let groups = others[0].groups();
    until_async(async || {
        let replicas = groups.list().await.unwrap().into_iter().flat_map(|it| it.replicas);
        replicas.filter(|it| it.state == ReplicaState::Active).count() == 9
    })
    .await;
    first.stop().await;
    assert_eq!(lengths(&groups).await, named([("large", LARGE), ("paxos", 2), ("unused", 0)]));
}

#[synod_slow::slow]
#[tokio::test]
async fn groups_that_come_or_go_during_a_backup_are_not_restored() {
    let mut shell = Shell::new();
    let node = hosts(&mut shell, 1).await.remove(0);
    let groups = node.groups();
    for (name, bytes) in [("early", 1), ("kept", 1), ("late", LARGE), ("streamed", LARGE)] {
        create(&groups, name, "text", bytes).await;
    }
    // After the default group, and before the others are listed.
    let backup = paused(node.admin(), shell.path("first"), |_| true).await;
    groups.delete("early").await.unwrap();
    create(&groups, "early", "text", 5).await;
    assert_eq!(backup.await.unwrap().groups, 3);
    let first = restored(shell.path("first")).await;
    assert_eq!(lengths(&first.groups()).await, named([("kept", 1), ("late", LARGE), ("streamed", LARGE)]));

    // Within one large group, whose frozen state outlives it, and before the other.
    let backup = paused(node.admin(), shell.path("second"), |done| done > 1 << 20).await;
    for name in ["late", "streamed"] {
        groups.delete(name).await.unwrap();
    }
    create(&groups, "late", "text", 7).await;
    assert_eq!(backup.await.unwrap().groups, 3);
    let found = lengths(&restored(shell.path("second")).await.groups()).await;
    assert_eq!((&found[..2], found[2].1, found.len()), (&*named([("early", 5), ("kept", 1)]), LARGE, 3));
}

#[synod_slow::slow]
#[tokio::test]
async fn a_backup_follows_a_group_to_its_next_leader_or_names_it() {
    let mut shell = Shell::new();
    let nodes = hosts(&mut shell, 3).await;
    let remote = synod::Remote::connect(nodes.iter().map(|it| it.address().to_string()));
    let groups = remote.groups();
    create(&groups, "large", "text", LARGE).await;
    let leader = groups.leader("large").await.unwrap();
    let backup = paused(remote.admin(), shell.path("monday"), |done| done > 1 << 20).await;
    nodes[usize::try_from(leader).unwrap() - 1].stop().await;
    grow(&groups, "large", 1).await;
    backup.await.unwrap();
    assert_eq!(lengths(&restored(shell.path("monday")).await.groups()).await, named([("large", LARGE + 1)]));

    let mut shell = Shell::new();
    let nodes = hosts(&mut shell, 3).await;
    let group = nodes[0].groups().create("alone", GroupSpec::new("text").replicas(1)).await.unwrap();
    let at = usize::try_from(group.replicas[0].node.unwrap()).unwrap() - 1;
    shell.ok(&format!("transfer {}", (at + 1) % 3 + 1)).await;
    nodes[at].stop().await;
    shell.fails("backup tuesday --timeout 2s", "cannot back up the group \"alone\"").await;
    assert_eq!(shell.data.path().read_dir().unwrap().count(), 3);
    let shown: Value =
        serde_json::from_str(&shell.run("group show alone --json --timeout 1s", 1).await.0).unwrap();
    assert_eq!((&shown["name"], &shown["leader"]), (&json!("alone"), &Value::Null));

    // A survivor has no data of it, and so nothing to save.
    futures_util::future::join_all(nodes.iter().map(SumNode::stop)).await;
    let survivor = shell.path(&((at + 1) % 3 + 1).to_string());
    host(&survivor).recover().await.unwrap();
    let node = host(&survivor).start(Start::Existing).await.unwrap();
    create(&node.groups(), "new", "text", 1).await;
    assert_eq!(node.admin().backup(shell.path("tuesday")).await.unwrap().groups, 1);
    let node = restored(shell.path("tuesday")).await;
    assert_eq!(node.groups().get("alone").await.unwrap().replicas, []);
    assert_eq!(grow(&node.groups(), "new", 0).await.0, 1);
}

#[synod_slow::slow]
#[tokio::test]
async fn damage_is_found_and_an_interrupted_restore_is_replaced() {
    let mut shell = Shell::new();
    let node = hosts(&mut shell, 1).await.remove(0);
    shell.ok("backup none").await;
    for name in ["a", "b"] {
        create(&node.groups(), name, "text", 1).await;
    }
    let info = node.admin().backup(shell.path("monday")).await.unwrap();
    let (bytes, changed) = (fs::read(shell.path("monday")).unwrap(), shell.path("changed"));
    for at in (8..12).chain(68 + usize::try_from(info.state_bytes).unwrap()..bytes.len()) {
        let flipped = [&bytes[..at], &[bytes[at] ^ 3], &bytes[at + 1..]].concat();
        for damaged in [&bytes[..at], &flipped, &[&bytes[..], &[0]].concat()] {
            fs::write(&changed, damaged).unwrap();
            assert!(inspect(&changed, |_, _| ()).is_err(), "at {at}");
        }
    }
    // The first group's state follows the default state, the number of groups and its own header.
    let mut damaged = bytes.clone();
    damaged[68 + usize::try_from(info.state_bytes).unwrap() + 8 + 40] ^= 0xff;
    fs::write(&changed, damaged).unwrap();
    shell.fails("restore changed new", "the checksum of group").await;
    assert!(matches!(
        host(shell.path("new")).start(Start::Bootstrap).await,
        Err(synod::StartError::RestoreUnfinished)
    ));

    let stop_after_groups = |done, total| assert!(done < total, "this restore is interrupted on purpose");
    let interrupted = || restore(shell.path("monday"), shell.path("new"), stop_after_groups);
    assert!(catch_unwind(AssertUnwindSafe(interrupted)).is_err());
    assert_eq!(inspected(&shell, "new", 1).await["group_snapshots"], 2);
    assert!(host(shell.path("new")).start(Start::Existing).await.is_err());
    shell.ok("restore none new").await;
    assert_eq!(inspected(&shell, "new", 0).await["group_snapshots"], 0);
    shell.fails("restore monday new", "not empty").await;

    shell.ok("restore monday other").await;
    host(shell.path("other")).start(Start::Existing).await.unwrap().stop().await;
    for (folder, suffix) in [("other/groups-snapshots", "snapshot"), ("other/groups-log", "wal")] {
        let file = files(&shell.path(folder), suffix).remove(0);
        let len = if suffix == "wal" { 0 } else { fs::metadata(&file).unwrap().len() - 1 };
        for at in [20, 60, len] {
            flip(&file, at);
            shell.fails("verify other", folder).await;
            flip(&file, at);
        }
    }
    shell.ok("verify other").await;
    fs::remove_dir_all(shell.path("other/groups-log")).unwrap();
    shell.fails("verify other", "has no log").await;
}

async fn inspected(shell: &Shell, directory: &str, status: i32) -> Value {
    serde_json::from_str(&shell.run(&format!("inspect {directory} --json"), status).await.0).unwrap()
}

#[tokio::test]
async fn snapshot_purges_the_logs_of_the_members_that_it_reaches() {
    let mut shell = Shell::new();
    let nodes = hosts(&mut shell, 3).await;
    voters(&nodes[0], 3).await;
    create(&nodes[0].groups(), "orders", "text", 2048).await;
    let segments = |node: &str| {
        let files = fs::read_dir(shell.path(node).join("log")).unwrap();
        files.filter_map(|it| it.unwrap().metadata().ok()).map(|it| it.len()).sum::<u64>()
    };
    let line = shell.ok("snapshot 1").await;
    assert!(
        line.starts_with("node 1 has a snapshot of ") && line.ends_with(" for its other groups (1)\n"),
        "{line}"
    );
    until_async(async || segments("1") <= 1 << 20).await;
    assert!(segments("3") > 1 << 20);
    shell.fails("snapshot 9", "9 is not a member").await;

    nodes[1].stop().await;
    let (lines, errors) = shell.run("snapshot", 1).await;
    assert!(lines.starts_with("node 1 ") && lines.contains("\nnode 3 ") && errors.contains("node 2: "));
}
