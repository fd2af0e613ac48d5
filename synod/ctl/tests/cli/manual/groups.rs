//! Follows `docs/operating-groups.md`.

use super::page::Page;
use super::site::{Site, is_healthy, row, rows};

#[synod_slow::slow]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_procedures_work_as_written() {
    let page = Page::read("operating-groups.md");
    tokio::join!(Box::pin(inspect_and_drain(&page)), Box::pin(recover(&page)), Box::pin(restore(&page)));
    page.assert_all_run_except(&[
        ("synodctl members remove", "is named without arguments; the test of `operations.md` runs it"),
        ("synodctl can-stop", "is named without arguments; the drain runs it"),
    ]);
}

async fn inspect_and_drain(page: &Page) {
    let mut site = Site::running(page, 3, &[("a", 1), ("pair", 2)]).await;
    let at = site.hosts_of("a").await[0];
    let id = site.id(at);
    site.follow("Inspect the groups");
    site.set("NAME", "a");
    site.repeat("status", |it| is_healthy(it, 3)).await;
    let shown = site.run("group show").await;
    assert!(site.has_message(&shown, "NODE  STATE"), "{shown}");
    assert_eq!(row(&shown, &id)[1..], ["active", "yes", "yes"]);
    assert_eq!(row(&site.run("group nodes").await, &id)[4], "no");
    assert_eq!(row(&site.run("group list").await, &"a").last().unwrap().parse(), Ok(id));

    site.follow("Drain a node");
    site.set("ID", &id);
    site.prints("drain", "node ID has no replicas").await;
    site.repeat("can-stop", |_| true).await;
    site.stop(at).await;
    site.check_and_write().await;
    site.start_all(&[at]).await;
    site.follow("Inspect the groups");
    assert_eq!(row(&site.run("group nodes").await, &id)[2..5], ["0", "0", "yes"]);
    site.follow("Drain a node");
    site.run("undrain").await;
    site.follow("Inspect the groups");
    site.repeat("group nodes", |it| row(it, &id)[2] != "0").await;
    site.check_and_write().await;
}

/// A group with two replicas loses its quorum with one node, which the default group survives.
async fn recover(page: &Page) {
    let mut site = Site::running(page, 3, &[("pair", 2)]).await;
    let at = site.hosts_of("pair").await[0];
    let lost = site.id(at);
    site.stop_and_wipe(at).await;
    site.set("NAME", "pair");
    site.set("ID", &lost);
    site.set("N", &lost);

    site.follow("Recover a group");
    site.repeat("status", |it| row(it, &"pair") == ["pair", "1/2", "no"]).await;
    assert_eq!(row(&site.fails("group show", |it| it.contains("NODE")).await, &lost)[1], "active");
    site.refuses("group recover", "node N has a replica").await;
    site.follow("Back up the groups");
    site.set("FILE", "monday.backup");
    site.refuses("backup", "cannot back up").await;

    site.follow("Recover a group");
    site.run("members remove").await;
    site.repeat("status", |it| row(it, &"pair").ends_with(&["lost"])).await;
    site.prints("group recover", "group \"NAME\" has a quorum").await;
    site.repeat("status", |it| is_healthy(it, 2)).await;
    site.check_and_write().await;
}

async fn restore(page: &Page) {
    let mut site = Site::running(page, 3, &[("a", 1), ("pair", 2)]).await;
    site.follow("Back up the groups");
    site.set("FILE", "monday.backup");
    site.run("backup").await;
    let saved = site.sums.clone();
    site.check_and_write().await;

    // The replicas have survived, but the operator wants the older state.
    site.follow("Restore a group");
    site.set("NAME", "pair");
    site.set("N", "1");
    site.refuses("group restore", "node N has a replica").await;
    assert_eq!(rows(&site.run("group show").await).filter(|it| it.contains(&"active")).count(), 2);
    site.run("group delete").await;
    site.prints("group restore", "group \"NAME\" is restored").await;
    site.repeat("status", |it| is_healthy(it, 3)).await;
    site.sums.insert("pair".to_owned(), saved["pair"]);
    site.check_and_write().await;
    site.run("group delete").await;
    site.sums.remove("pair");

    // The only replica is lost.
    let at = site.hosts_of("a").await[0];
    site.set("NAME", "a");
    site.set("ID", &site.id(at));
    site.stop_and_wipe(at).await;
    site.refuses("group restore", "node N has a replica").await;
    site.run("members remove").await;
    site.follow("Recover a group");
    site.refuses("group recover", "no copy of the group").await;
    site.follow("Restore a group");
    site.prints("group restore", "group \"NAME\" is restored").await;
    site.repeat("status", |it| is_healthy(it, 2)).await;
    site.sums.insert("a".to_owned(), saved["a"]);
    site.check_and_write().await;
}
