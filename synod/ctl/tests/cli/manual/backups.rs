//! Follows `docs/backups.md`.

use std::fs;

use synod::LockError;

use super::page::Page;
use super::site::{Site, is_healthy, row, rows, until};

#[synod_slow::slow]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_procedures_work_as_written() {
    let page = Page::read("backups.md");
    tokio::join!(
        Box::pin(back_up_and_restore(&page)),
        Box::pin(recover(&page)),
        Box::pin(declare_lost(&page))
    );
    page.assert_all_run_except(&[
        ("synod-kv *", "the tests of `synod-kv` run these; this test calls `NodeBuilder::recover`"),
        ("synod-etcd recover", "is named as an example"),
        ("synodctl restore", "is named for its options, which need a wrong clock"),
        ("synodctl", "is named without a command"),
        ("chown -R", "needs root"),
        ("cp -a", "is named as an example"),
    ]);
}

async fn back_up_and_restore(page: &Page) {
    let mut site = Site::running(page, 3, &[("a", 1), ("orders", 3)]).await;
    site.follow("Back up");
    site.prints("backup", "wrote monday.backup").await;
    site.prints("verify", "monday.backup is intact").await;
    assert_eq!(row(&site.run("inspect").await, &"groups"), ["groups", "2"]);
    let saved = site.sums.clone();
    site.check_and_write().await;

    site.follow("Restore");
    site.run("verify").await;
    for at in 0..3 {
        site.stop_and_wipe(at).await;
    }
    site.set("/var/lib/synod", "db-1");
    site.prints("restore", "restored through entry").await;
    site.start_all(&[1, 0, 2]).await;
    site.repeat("status", |it| is_healthy(it, 3)).await;
    site.sums = saved;
    site.check_and_write().await;

    site.follow("After a wrong clock");
    assert_eq!(site.run("reset-time").await.trim(), "groups whose time was set back: 0");

    site.follow("Resume locks");
    assert!(matches!(site.remote().locks().try_lock("job").await, Err(LockError::Unavailable(_))));
    until("the status names the command", async || {
        site.run("status").await.contains("resume-locks").then_some(())
    })
    .await;
    site.run("resume-locks --after 10min").await;
    site.run("resume-locks --after 0s").await;
    let locks = site.remote().locks();
    until("a lock is granted", async || match locks.try_lock("job").await {
        Err(LockError::Unavailable(_)) => None,
        lock => Some(lock.unwrap().token()),
    })
    .await;
}

/// Two of four nodes survive. Each node has the only replica of one group, so every way of getting a group back is needed.
async fn recover(page: &Page) {
    let singles = ["a", "b", "c", "d"];
    let mut site = Site::running(page, 4, &[("a", 1), ("b", 1), ("c", 1), ("d", 1), ("orders", 4)]).await;
    let mut single_of = [""; 4];
    for name in singles {
        single_of[site.hosts_of(name).await[0]] = name;
    }
    site.prepare("backup monday.backup").await;
    let saved = site.sums.clone();
    site.check_and_write().await;
    // The last writes need both survivors for their quorum.
    site.stop_and_wipe(3).await;
    site.sums.remove(single_of[3]).unwrap();
    site.check_and_write().await;
    site.stop_and_wipe(2).await;
    site.sums.insert(single_of[2].to_owned(), saved[single_of[2]]);

    site.follow("Recover after a lost quorum");
    site.stop(0).await;
    site.stop(1).await;
    let chosen = usize::from(last_entry(&mut site, 1).await > last_entry(&mut site, 0).await);
    let other = 1 - chosen;
    save_groups(&mut site, other).await;

    site.follow("Recover after a lost quorum");
    site.builder(chosen).recover().await.unwrap();
    fs::remove_dir_all(site.directory(other)).unwrap();
    site.start_all(&[chosen, other, 2, 3]).await;
    let mut lost = [single_of[other], single_of[2], single_of[3]];
    lost.sort_unstable();
    site.repeat("status", |status| {
        let mut found = Vec::from_iter(rows(status).filter(|it| it.ends_with(&["lost"])).map(|it| it[0]));
        found.sort_unstable();
        found == lost
    })
    .await;
    for (name, file) in [(single_of[other], "survivor-2.backup"), (single_of[2], "monday.backup")] {
        site.set("NAME", name);
        site.set("FILE", file);
        site.run("group restore").await;
    }
    site.set("NAME", single_of[3]);
    site.run("group delete").await;
    site.repeat("status", |it| is_healthy(it, 4)).await;
    site.check_and_write().await;
}

/// One member is recovered while the others serve, and their hosts are lost later.
async fn declare_lost(page: &Page) {
    let mut site = Site::running(page, 3, &[]).await;
    site.follow("The rule for two clusters");
    site.stop(0).await;
    site.builder(0).recover().await.unwrap();
    site.start(0, |_| ());
    site.await_readyz(0, |it| it.status == 503 && it.body.contains("working cluster")).await;
    site.stop(1).await;
    site.stop(2).await;
    let name = site.name(0);
    site.await_readyz(0, |it| it.status == 503 && it.body.contains(&format!("synodctl declare-lost {name}")))
        .await;
    site.set("HOST:PORT", &name);
    site.run("declare-lost").await;
    site.await_ready(0).await;
}

/// The term and the index.
async fn last_entry(site: &mut Site<'_>, at: usize) -> [u64; 2] {
    site.set("DIRECTORY", &format!("db-{at}"));
    let output = site.run("inspect").await.replace(',', "");
    assert!(site.has_message(&output, "problems none"), "{output}");
    let last = row(&output, &"last");
    ["term", "index"].map(|key| last.windows(2).find(|it| it[0] == key).unwrap()[1].parse().unwrap())
}

async fn save_groups(site: &mut Site<'_>, survivor: usize) {
    site.follow("Save the groups of other survivors");
    site.builder(survivor).recover().await.unwrap();
    site.set_bootstrap(&[survivor]);
    site.start(survivor, |it| it.cluster_name = Some("survivor".to_owned()));
    site.await_ready(survivor).await;
    let name = site.name(survivor);
    site.set("HOST:PORT", &name);
    let summary = site.run("--nodes").await;
    assert!(summary.ends_with(" of 2 groups\n"), "{summary}");
    site.stop(survivor).await;
    site.set_bootstrap(&[0, 1, 2, 3]);
}
