//! Follows `docs/operations.md`.

use std::fs;

use super::page::Page;
use super::site::{Site, is_healthy, row};

#[synod_slow::slow]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_procedures_work_as_written() {
    let page = Page::read("operations.md");
    tokio::join!(
        Box::pin(bootstrap_and_restart(&page)),
        Box::pin(add_and_remove(&page)),
        Box::pin(remove_beside_a_silent_voter(&page)),
        Box::pin(replace(&page))
    );
    page.assert_all_run_except(&[
        ("useradd *", "needs root"),
        ("systemctl *", "needs systemd; the test starts and stops the nodes itself"),
        ("kubectl *", "needs Kubernetes; `cargo xtask deploy scaling` imitates it"),
        ("openssl rand -hex 32 | kubectl *", "needs Kubernetes"),
        ("SYNOD_LEADER_*", "these are settings; the test sets the option that the first one stands for"),
    ]);
}

async fn bootstrap_and_restart(page: &Page) {
    let mut site = Site::new(page);
    site.follow("Deploy");
    assert_eq!(site.run("cert new-secret").await, "wrote cluster.secret\n");

    site.follow("Bootstrap");
    site.set_bootstrap(&[0, 1, 2]);
    site.start(2, |_| ());
    // After the peer's name, the message has the words of the operating system.
    site.set("127.0.0.1:21012:", "localhost:21012...");
    site.await_readyz(2, |it| it.status == 503 && site.has_message(&it.body, "the node is starting")).await;
    site.start_all(&[0, 1]).await;
    site.await_ready(2).await;
    site.repeat("status", |it| is_healthy(it, 3)).await;
    site.create(&[("orders", 3)]).await;

    // The restarts also introduce a preferred leader.
    let preferred = site.name(0);
    for at in 0..3 {
        site.follow("Grow from one node");
        assert!(!site.run("status").await.contains("join_only"));

        site.follow("Stop a node");
        let name = site.name(at);
        site.set("NODE", &name);
        site.repeat("can-stop", |_| true).await;
        site.stop(at).await;
        site.set("NODE", &site.id((at + 1) % 3));
        site.refuses("can-stop", "the default group needs").await;
        site.start(at, |it| it.leader_nodes = vec![preferred.clone()]);
        site.await_ready(at).await;
        site.check_and_write().await;
    }
    site.follow("Prefer a leader");
    site.repeat("status", |it| row(it, &site.id(0)).get(3) == Some(&"yes")).await;
    site.run("transfer").await;

    site.follow("Nodes behind a NAT");
    let private = site.name(1);
    site.set("127.0.0.1:7000", &private);
    site.repeat("--nodes", |it| is_healthy(it, 3)).await;
}

async fn add_and_remove(page: &Page) {
    let mut site = Site::running(page, 3, &[("orders", 3)]).await;
    site.follow("Remove a node");
    site.set("ID", &site.id(0));
    site.refuses("members remove", "still has").await;
    site.run("undrain").await;

    site.follow("Add a node");
    site.start_all(&[3]).await;
    site.set_bootstrap(&[0, 1, 2, 3]);
    site.start(4, |it| it.votes = false);
    site.await_ready(4).await;
    site.follow("Add, remove or replace a node");
    let members = site.run("members list").await;
    assert_eq!([3, 4].map(|at| row(&members, &site.id(at))[2]), ["voter", "learner"]);
    site.follow("Add a node");
    site.set("ID", &site.id(4));
    site.run("members promote").await;

    site.follow("Scale a StatefulSet");
    assert_eq!(row(&site.run("members list").await, &site.id(4))[2], "voter");
    site.repeat("can-stop", |_| true).await;
    site.prints("members remove", "node ID is removed").await;
    site.stop_and_wipe(4).await;
    site.check_and_write().await;

    site.follow("Remove a node");
    let (name, id) = (site.name(0), site.id(0));
    site.set("NODE", &name);
    site.set("ID", &id);
    site.repeat("can-stop", |_| true).await;
    site.prints("members remove", "node ID is removed").await;
    site.stop_and_wipe(0).await;
    let members = site.run("members list").await;
    assert!(members.lines().count() == 4 && row(&members, &id).is_empty(), "{members}");
    site.set_bootstrap(&[1, 2, 3]);
    site.check_and_write().await;
    assert_eq!(site.hosts_of("orders").await, [1, 2, 3]);
}

async fn remove_beside_a_silent_voter(page: &Page) {
    let mut site = Site::running(page, 3, &[]).await;
    site.follow("Remove a node");
    let silent = site.id(2);
    site.stop(2).await;
    site.set("ID", &site.id(1));
    site.refuses("members remove", "node 3 does not answer").await;
    site.set("ID", &silent);
    site.prints("members remove", "node ID is removed").await;
    site.check_and_write().await;
}

async fn replace(page: &Page) {
    let mut site = Site::running(page, 3, &[("a", 1), ("orders", 3)]).await;
    let needed = site.hosts_of("a").await[0];
    let spare = (needed + 1) % 3;
    site.follow("Replace a node");
    let (name, old) = (site.name(spare), site.id(spare));
    site.set("NODE", &name);
    site.repeat("can-stop", |_| true).await;
    site.stop_and_wipe(spare).await;
    site.start_all(&[spare]).await;
    site.repeat("status", |it| is_healthy(it, 3) && row(it, &old).is_empty()).await;
    site.check_and_write().await;

    // The old volume still exists.
    let old = replace_only_replica(&mut site, 3).await;
    site.start_all(&[3]).await;
    site.repeat("status", |it| it.contains("under-replicated: 0")).await;
    site.follow("Change addresses");
    site.repeat("status", |it| row(it, &old).get(5) == Some(&"up")).await;
    site.follow("Remove a node");
    site.set("ID", &old);
    site.prints("members remove", "node ID is removed").await;
    site.stop(3).await;
    site.follow("Replace a node");
    site.repeat("status", |it| is_healthy(it, 3)).await;
    site.check_and_write().await;

    // The old volume is lost.
    let old = replace_only_replica(&mut site, 4).await;
    site.set("ID", &old);
    site.run("members remove").await;
    site.repeat("status", |it| row(it, &old).is_empty() && row(it, &"a").ends_with(&["lost"])).await;
    site.sums.remove("a");
    site.check_and_write().await;
}

/// Gives the host with the only replica of the group `a` a new volume, and moves the old volume to another host. Returns the old id.
async fn replace_only_replica(site: &mut Site<'_>, other: usize) -> u64 {
    let at = site.hosts_of("a").await[0];
    let old = site.id(at);
    site.follow("Replace a node");
    site.stop(at).await;
    fs::rename(site.directory(at), site.directory(other)).unwrap();
    site.start_all(&[at]).await;
    site.repeat("status", |it| {
        row(it, &old).get(2) == Some(&"learner")
            && site.has_message(it, "node 4")
            && !row(it, &"a").is_empty()
    })
    .await;
    // The old id and its successor have the same name, so the name selects neither.
    let name = site.name(at);
    site.shell.fails(&format!("drain {name} --timeout 2min"), "give the id of one").await;
    old
}
