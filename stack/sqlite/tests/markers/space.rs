//! Nodes on file systems of 64 MiB, of which 8 MiB are the reserve.

use std::path::{Path, PathBuf};
use std::time::Duration;

use synod::{CallError, Protocol};
use synod_sqlite::rusqlite::Connection;
use tokio::task::JoinSet;

use super::damage::Harm;
use super::running::leave_behind;
use super::site::{Case, Rows, Site, Stored};
use crate::container::{is_inside, take_each_byte};
use crate::disks::free_bytes;
use crate::groups::{open, until};
use crate::limits::counting;
use crate::support::script;

in_each_case!(
    a_database_fills_most_of_its_disk_and_a_small_deletion_makes_room,
    many_long_commands_leave_room_for_deletions,
    many_commands_that_generate_their_rows_leave_room_for_deletions,
    many_commands_leave_room_for_deletions_on_three_nodes,
    deletions_get_their_verdicts_while_a_full_node_frees_its_log,
    a_node_without_a_free_byte_restarts_and_catches_up,
    a_sender_without_room_refuses_with_the_sizes,
    a_new_node_without_room_refuses_with_the_sizes,
    a_follower_without_room_for_the_larger_database_keeps_its_old_one,
    a_repair_without_room_is_refused_with_the_sizes,
);

async fn filled(case: Case, count: usize, megabytes: usize) -> Site {
    let site = Site::at(case, Path::new("/dev/shm")).filled(count).await;
    site.insert(megabytes - 1).await;
    site.purge().await;
    site
}

fn ballast(at: usize) -> PathBuf {
    format!("/dev/shm/{at}/ballast").into()
}

fn leave_free(at: usize, mebibytes: usize) {
    let free = free_bytes(&Path::new("/dev/shm").join(at.to_string()));
    std::fs::write(ballast(at), vec![1; free - (mebibytes << 20)]).unwrap();
}

/// Waits for the refusal, and returns how many MB the transfer needs.
async fn refusal(site: &Site, at: usize) -> u64 {
    let status = site.shows(at, "a transfer can't begin").await;
    let number = |after: &str| {
        let digits = status.split(after).nth(1).unwrap().split(|it: char| !it.is_ascii_digit()).next();
        digits.unwrap().parse::<u64>().unwrap()
    };
    assert!(number(" needs ") > number("can spare only "), "{status}");
    number(" needs ") / 1_000_000
}

async fn a_database_fills_most_of_its_disk_and_a_small_deletion_makes_room(case: Case) {
    if !is_inside() {
        return;
    }
    let mut site = filled(case, 1, 36).await;
    let (client, insert) = (site.client().await, script(&["INSERT INTO t (v) VALUES (randomblob(3000))"]));
    let refusal = loop {
        if let Err(error) = client.call(&insert).await {
            break error;
        }
    };
    assert!(matches!(refusal, CallError::DiskFull { .. } | CallError::Refused(_)), "{refusal:?}");
    site.purge().await;
    let digest = site.digest().await;
    site.stop(0).await;
    site.start(0).await;
    assert_eq!(site.digest().await, digest);
    // This deletes less than a tenth of the rows.
    for _ in 0..100 {
        client.call(&script(&["DELETE FROM t WHERE k IN (SELECT k FROM t LIMIT 40)"])).await.unwrap();
    }
    until(async || client.call(&insert).await.is_ok()).await;
    site.has_only_markers().await;
}

async fn many_long_commands_leave_room_for_deletions(case: Case) {
    flood(case, 1, format!("INSERT INTO t (v) VALUES ('{}')", "x".repeat(200_000))).await;
}

async fn many_commands_that_generate_their_rows_leave_room_for_deletions(case: Case) {
    flood(case, 1, "INSERT INTO t (v) VALUES (randomblob(100000))".to_owned()).await;
}

async fn many_commands_leave_room_for_deletions_on_three_nodes(case: Case) {
    flood(case, 3, format!("{} INSERT INTO t (v) SELECT randomblob(13000) FROM n", counting(80))).await;
}

#[synod_slow::slow]
#[tokio::test]
async fn commands_in_many_groups_leave_room_for_deletions() {
    let case = Case { protocol: Protocol::Raft, group: None };
    let insert = format!("{} INSERT INTO t (v) SELECT randomblob(7000) FROM n", counting(25));
    flood_groups(case, (1, 12), insert).await;
}

async fn flood(case: Case, nodes: usize, insert: String) {
    flood_groups(case, (nodes, 1), insert).await;
}

/// Fills the disks with writers whose first commands alone wouldn't fit, and then deletes rows.
async fn flood_groups(case: Case, (nodes, groups): (usize, usize), insert: String) {
    if !is_inside() {
        return;
    }
    let site = filled(case, nodes, 20).await;
    let (mut writers, client) = (JoinSet::new(), site.client().await);
    let mut clients = Vec::new();
    for number in (0..groups).cycle().take(200) {
        let other = format!("group-{number}");
        clients.push(open::<Rows>(&site.hosts, if number == 0 { case.group } else { Some(&other) }).await);
    }
    for client in clients {
        let insert = script(&[&insert]);
        writers.spawn(async move {
            loop {
                match client.call(&insert).await {
                    Ok(_) => {}
                    Err(CallError::DiskFull(_)) => break,
                    Err(CallError::Refused(why)) if why.contains("free disk space") => break,
                    Err(error) => panic!("{error}"),
                }
            }
        });
    }
    writers.join_all().await;
    let delete = script(&["DELETE FROM t WHERE k IN (SELECT k FROM t LIMIT 200)"]);
    for _ in 0..60 {
        client.call(&delete).await.unwrap();
    }
    until(async || client.call(&script(&["INSERT INTO t (v) VALUES (1)"])).await.is_ok()).await;
    site.agree().await;
    assert!(!site.log.text().contains("stalled"), "{}", site.log.text());
}

/// A snapshot waits for the verdict, and the verdict may need a new segment of the log.
async fn deletions_get_their_verdicts_while_a_full_node_frees_its_log(case: Case) {
    if !is_inside() {
        return;
    }
    let mut site = Site::at(case, Path::new("/dev/shm"));
    // With a smaller reserve, the later commands would wait for new limits instead of entering the log.
    site.options = |it| it.disk.reserve_bytes = Some(52 << 20);
    let site = site.filled(1).await;
    let (client, slow_client) = (site.client().await, site.client().await);
    // A new session would wait for the slow command.
    for client in [&client, &slow_client] {
        client.call(&script(&["INSERT INTO t (v) VALUES (1)"])).await.unwrap();
    }
    let slow = script(&[&format!("DELETE FROM t WHERE k > ({} SELECT max(i) FROM n)", counting(10_000_000))]);
    let long = script(&[&format!("DELETE FROM t WHERE v = '{}'", "x".repeat(900_000))]);
    let mut running = tokio::spawn(async move { slow_client.call(&slow).await });
    until(async || running.is_finished() || is_writing(&site)).await;
    leave_free(0, 51);
    site.shows(0, "the disk is full").await;
    // Within this time, the node holds back its log for a snapshot.
    let early = tokio::time::timeout(Duration::from_millis(500), &mut running).await;
    tokio::try_join!(client.call(&long), client.call(&long)).unwrap();
    match early {
        Ok(ended) => ended,
        Err(_) => running.await,
    }
    .unwrap()
    .unwrap();
}

fn is_writing(site: &Site) -> bool {
    let connection = Connection::open(site.database(0).unwrap().join("state.sqlite")).unwrap();
    connection.busy_timeout(Duration::ZERO).unwrap();
    connection.execute_batch("BEGIN IMMEDIATE; ROLLBACK").is_err()
}

/// Registers that wait for room exist only in the log, so no marker may cover them.
async fn a_node_without_a_free_byte_restarts_and_catches_up(case: Case) {
    if !is_inside() {
        return;
    }
    let mut site = filled(case, 3, 2).await;
    for round in 0..2 {
        site.stop(2).await;
        take_each_byte(&ballast(2));
        site.start(2).await;
        site.node(0).registers().set(format!("key {round}"), "value").await.unwrap();
        let committed = site.node(0).status().committed;
        until(async || site.node(2).status().applied >= committed).await;
        println!("{:?}", site.admin().snapshot(site.id(2)).await);
    }
    site.insert(1).await;
    site.stop(2).await;
    std::fs::remove_file(ballast(2)).unwrap();
    site.start(2).await;
    site.agree().await;
    until(async || site.admin().transfer(Some(site.id(2))).await.is_ok()).await;
    for key in ["key 0", "key 1"] {
        assert!(site.node(2).registers().get(key).await.unwrap().is_some());
    }
    assert!(!site.data(2).join("damaged").exists());
}

async fn a_sender_without_room_refuses_with_the_sizes(case: Case) {
    if !is_inside() {
        return;
    }
    let mut site = filled(case, 1, 12).await;
    leave_free(0, 16);
    site.join_during(1, async |site| {
        assert_eq!(refusal(site, 0).await, 12);
        assert_eq!(site.stored(0), Stored::Marker);
        site.client().await.call(&script(&["INSERT INTO t (v) VALUES (1)"])).await.unwrap();
        std::fs::remove_file(ballast(0)).unwrap();
    })
    .await;
    site.agree().await;
    site.has_only_markers().await;
    until(async || !site.status(0).await.contains("can't begin")).await;
}

/// From ArcadeData/arcadedb#7037 and camunda/camunda#6232.
async fn a_new_node_without_room_refuses_with_the_sizes(case: Case) {
    if !is_inside() {
        return;
    }
    let mut site = filled(case, 1, 12).await;
    leave_free(1, 30);
    site.join_during(1, async |site| {
        assert_eq!(refusal(site, 1).await, 24);
        assert_eq!(site.stored(1), Stored::Nothing);
        // A start waits only for the default group.
        if case.group.is_none() {
            let log = || site.log.text();
            until(async || log().contains("this node is still catching up with the leader: ")).await;
            assert!(!log().contains("behind a NAT"), "{}", log());
        }
        std::fs::remove_file(ballast(1)).unwrap();
    })
    .await;
    site.agree().await;
    site.has_only_markers().await;
    until(async || !site.status(1).await.contains("can't begin")).await;
}

async fn a_follower_without_room_for_the_larger_database_keeps_its_old_one(case: Case) {
    if !is_inside() {
        return;
    }
    let mut site = filled(case, 3, 2).await;
    let old = site.digest().await;
    leave_behind(&mut site, 16).await;
    leave_free(2, 30);
    site.start(2).await;
    assert!((33..=36).contains(&refusal(&site, 2).await));
    site.has(2, &old).await;
    std::fs::remove_file(ballast(2)).unwrap();
    site.agree().await;
    site.has_only_markers().await;
}

async fn a_repair_without_room_is_refused_with_the_sizes(case: Case) {
    if !is_inside() {
        return;
    }
    let mut site = filled(case, 3, 12).await;
    // The second database stays on the disk, so the new one can't reuse its space.
    for harm in [Harm::Missing, Harm::Page("t")] {
        site.stop(2).await;
        harm.inflict(&site, 2);
        leave_free(2, 24);
        site.start(2).await;
        site.client().await.call(&script(&["INSERT INTO t (v) VALUES (1)"])).await.unwrap();
        assert_eq!(refusal(&site, 2).await, 24);
        assert!(
            site.stored(2) == Stored::Marker && super::site::bytes(&site.data(2).join("damaged")) < 1_000_000
        );
        std::fs::remove_file(ballast(2)).unwrap();
        site.agree().await;
        site.has_only_markers().await;
    }
}
