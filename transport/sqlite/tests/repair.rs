//! A database that another program has written to, or that has a damaged page, in the default group and in another one.

use std::io::{Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod::testing::MemoryNetwork;
use synod::{Client, Node, Replica};
use synod_sqlite::rusqlite::Connection;

use crate::groups::{Db, Failing, GROUPS, Select, has_posts, open, post, start, until};
use crate::nodes::{Hosts, set_timeouts};

fn hosts(compare_every: Duration) -> Hosts {
    Hosts::on_disk(&MemoryNetwork::new(), move |it| {
        set_timeouts(it, 500, 25);
        it.compare_every = compare_every;
    })
}

/// The group's database in a data directory, or in an incident of its quarantine.
fn file(directory: impl AsRef<Path>, group: Option<&str>) -> Option<PathBuf> {
    let mut all = directory.as_ref().join("replica-state").read_dir().ok()?.flatten();
    let found = all.find(|it| it.path().is_dir() && (it.file_name() == "default") == group.is_none())?;
    Some(found.path().join("state.sqlite"))
}

fn texts(file: PathBuf) -> String {
    let sql = "SELECT group_concat(text) FROM posts";
    Connection::open(file).unwrap().query_row(sql, [], |row| row.get(0)).unwrap()
}

type DiskNode = Node<Replica<Db<Failing>>>;

/// Starts three nodes, and adds a post. Also returns the number of the group's leader.
async fn filled(hosts: &Hosts, group: Option<&str>) -> ([DiskNode; 3], Client<Db<Failing>>, usize) {
    let nodes = [start(hosts, 0).await, start(hosts, 1).await, start(hosts, 2).await];
    let client = open(hosts, group).await;
    client.call(&post(0, "first")).await.unwrap();
    for at in 0..3 {
        has_posts(hosts, at, group, "first").await;
    }
    let leader = match group {
        Some(name) => nodes[0].groups().leader(name).await.unwrap(),
        None => nodes[0].admin().overview().await.unwrap().leader,
    };
    let leader = nodes.iter().position(|it| it.identity().id.get() == leader).unwrap();
    (nodes, client, leader)
}

/// Waits until this node, and no other, has moved its database to the quarantine, and serves these posts from a new one. Returns the old file.
async fn rebuilt(hosts: &Hosts, (at, node): (usize, &DiskNode), group: Option<&str>, texts: &str) -> PathBuf {
    let kept = |at: usize| file(hosts.path(at).join("damaged/1"), group);
    until(async || kept(at).is_some()).await;
    has_posts(hosts, at, group, texts).await;
    until(async || node.check_ready().await.is_ok()).await;
    assert_eq!((0..3).filter_map(kept).count(), 1);
    kept(at).unwrap()
}

#[synod_slow::slow]
#[tokio::test]
async fn a_leader_whose_file_another_program_has_changed_is_rebuilt_before_the_next_regular_comparison() {
    for group in GROUPS {
        let hosts = hosts(Duration::from_secs(3600));
        let (nodes, client, at) = filled(&hosts, group).await;
        let shell = Connection::open(file(hosts.path(at), group).unwrap()).unwrap();
        shell.execute("UPDATE posts SET text = 'edited'", []).unwrap();
        client.call(&post(0, "second")).await.unwrap();
        let kept = rebuilt(&hosts, (at, &nodes[at]), group, "first,second").await;
        drop(shell);
        assert_eq!(texts(kept), "edited,second");

        // The new database names its owner.
        nodes[at].stop().await;
        let node = start::<Failing>(&hosts, at).await;
        client.call(&post(0, "third")).await.unwrap();
        has_posts(&hosts, at, group, "first,second,third").await;
        until(async || node.check_ready().await.is_ok()).await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_wrong_database_is_kept_although_its_node_restarts_before_that_succeeds() {
    for group in GROUPS {
        let hosts = hosts(Duration::from_secs(3600));
        let (mut nodes, client, at) = filled(&hosts, group).await;
        let quarantine = hosts.path(at).join("damaged");
        (1..=8).for_each(|number| std::fs::create_dir_all(quarantine.join(number.to_string())).unwrap());
        edit(&hosts, at, group);
        client.call(&post(0, "second")).await.unwrap();
        until(async || nodes[at].check_ready().await.is_err_and(|it| it.to_string().contains("8 incidents")))
            .await;
        nodes[at].stop().await;
        std::fs::remove_dir_all(quarantine).unwrap();
        nodes[at] = start(&hosts, at).await;
        assert_eq!(texts(rebuilt(&hosts, (at, &nodes[at]), group, "first,second").await), "edited,second");
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_damaged_replica_does_not_copy_a_leader_that_another_voter_contradicts() {
    let hosts = hosts(Duration::from_secs(3600));
    let (mut nodes, client, _) = filled(&hosts, None).await;
    for node in &nodes[..2] {
        node.stop().await;
    }
    // Nobody notices this change, because the node is down.
    edit(&hosts, 0, None);
    damage(file(hosts.path(1), None).unwrap(), "posts");
    nodes[0] = start(&hosts, 0).await;
    nodes[0].admin().transfer(Some(nodes[0].identity().id.get())).await.unwrap();
    nodes[1] = start(&hosts, 1).await;
    client.call(&post(0, "second")).await.unwrap();
    // Each attempt of the damaged replica adds a comparison to the log.
    let before = nodes[0].handle().status().applied_index.get();
    until(async || nodes[0].handle().status().applied_index.get() >= before + 3).await;
    assert!(nodes[1].check_ready().await.is_err());
    has_posts(&hosts, 2, None, "first,second").await;
}

fn edit(hosts: &Hosts, at: usize, group: Option<&str>) {
    let shell = Connection::open(file(hosts.path(at), group).unwrap()).unwrap();
    shell.execute("UPDATE posts SET text = 'edited'", []).unwrap();
}

/// Overwrites the first page of a table, in the file of a node that is down.
fn damage(file: PathBuf, table: &str) {
    let sql = "SELECT (rootpage - 1) * 4096 FROM sqlite_schema WHERE name = ?";
    let offset = Connection::open(&file).unwrap().query_row(sql, [table], |row| row.get(0)).unwrap();
    let mut file = std::fs::File::options().write(true).open(file).unwrap();
    file.seek(SeekFrom::Start(offset)).and_then(|_| file.write_all(&[0xee; 4096])).unwrap();
}

#[synod_slow::slow]
#[tokio::test]
async fn a_damaged_page_is_found_by_a_comparison_by_a_command_or_by_a_query() {
    for (group, finder) in
        GROUPS.into_iter().flat_map(|it| [(it, "comparison"), (it, "command"), (it, "query")])
    {
        let hosts = hosts(Duration::from_millis(if finder == "comparison" { 500 } else { 3_600_000 }));
        let (mut nodes, client, _) = filled(&hosts, group).await;
        nodes[2].stop().await;
        damage(file(hosts.path(2), group).unwrap(), if finder == "command" { "posts" } else { "comments" });
        nodes[2] = start(&hosts, 2).await;
        client.call(&post(0, "second")).await.unwrap();
        if finder == "query" {
            has_posts(&hosts, 2, group, "first,second").await;
            let own: Client<Db<Failing>> = match group {
                Some(name) => nodes[2].groups().open(name).await.unwrap(),
                None => nodes[2].client(),
            };
            let select = Select("SELECT count(*) FROM comments".into());
            until(async || own.ask_stale(&select).await.is_ok_and(|reply| reply.is_err())).await;
        }
        rebuilt(&hosts, (2, &nodes[2]), group, "first,second").await;
    }
}
