//! `etcdctl lock`, `elect` and `lease`. These build on keys, leases and watches, and use neither the Lock nor the Election service.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use synod_etcd_check::process::eventually;

use super::commands::{Shell, ensure_waiting, field, interrupt, wait_for};

/// Clients renew after a third of it, which leaves time for an election on a busy host.
const TTL: Duration = Duration::from_secs(8);

pub(super) fn mutual_exclusion(shell: &mut Shell<'_>) -> Result<()> {
    // `mkdir` fails if another command is between its `mkdir` and its `rmdir`.
    let script = "mkdir held && echo $ETCD_LOCK_REV >> revisions && sleep 0.1 && rmdir held";
    let count = 30;
    let start = |number: usize| {
        let mut command = shell.command(number % 3, "lock exclusive -- sh -c")?;
        shell.job(&format!("exclusive-{number}"), command.arg(script).current_dir(&shell.run.directory))
    };
    let jobs = (0..count).map(start).collect::<Result<Vec<_>>>()?;
    jobs.into_iter().try_for_each(|mut job| job.finish())?;
    let revisions = fs::read_to_string(shell.run.directory.join("revisions"))?;
    let revisions = revisions.lines().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
    ensure!(
        revisions.len() == count && revisions.is_sorted_by(|a, b| a < b),
        "the holders had {revisions:?}"
    );
    shell.wait_for_contenders("exclusive", 0)
}

pub(super) fn killed_holder(shell: &mut Shell<'_>) -> Result<()> {
    let holder = shell.start("killed-holder", 0, &format!("lock killed --ttl={}", TTL.as_secs()))?;
    let lease = wait_for(&holder, "killed/")?.replace("killed/", "");
    let waiter = shell.start("killed-waiter", 1, "lock killed")?;
    shell.wait_for_contenders("killed", 2)?;
    drop(holder);
    expect_expiry(shell, &lease, || wait_for(&waiter, "killed/").map(drop))?;
    interrupt(waiter)
}

pub(super) fn lock_across_election(shell: &mut Shell<'_>) -> Result<()> {
    let leader = shell.cluster.leader()?;
    let lock = format!("lock kept --ttl={} --endpoints={}", TTL.as_secs(), shell.cluster.urls().join(","));
    let holder = shell.start("kept-holder", leader, &lock)?;
    let key = wait_for(&holder, "kept/")?;
    let mut waiter = shell.start("kept-waiter", leader, &lock)?;
    shell.wait_for_contenders("kept", 2)?;
    shell.cluster.kill(leader)?;
    let successor = shell.cluster.leader()?;
    sleep(TTL * 2);
    ensure_waiting(&mut waiter, "kept")?;
    shell.expect(successor, &format!("get {key}"), &key)?;
    interrupt(holder)?;
    wait_for(&waiter, "kept/")?;
    interrupt(waiter)?;
    shell.cluster.restart(leader)?;
    shell.cluster.wait_until_ready()
}

pub(super) fn election(shell: &mut Shell<'_>) -> Result<()> {
    let observer = shell.start("elect-observer", 0, "elect -l office")?;
    let first = shell.start("elect-first", 1, "elect office first")?;
    wait_for(&first, "first")?;
    wait_for(&observer, "first")?;
    let mut second = shell.start("elect-second", 2, "elect office second")?;
    shell.wait_for_contenders("office", 2)?;
    ensure_waiting(&mut second, "office")?;
    interrupt(first)?;
    wait_for(&second, "second")?;
    wait_for(&observer, "second")?;
    let printed = observer.printed()?;
    let leaders = Vec::from_iter(printed.lines().filter(|line| !line.starts_with("office/")));
    ensure!(leaders == ["first", "second"], "the observer has seen {leaders:?}");
    interrupt(second)
}

pub(super) fn lease(shell: &mut Shell<'_>) -> Result<()> {
    let granted = shell.etcdctl(0, &format!("lease grant {}", TTL.as_secs()))?;
    let lease = granted.split(' ').nth(1).context("no lease")?;
    let mut renewing = shell.start("keep-alive", 1, &format!("lease keep-alive {lease}"))?;
    shell.etcdctl(2, &format!("put leased value --lease={lease}"))?;
    sleep(TTL * 3 / 2);
    renewing.ensure_running()?;
    for node in 0..3 {
        shell.expect(node, &format!("lease timetolive {lease} --keys"), "attached keys([leased])")?;
        shell.expect(node, "lease list", lease)?;
    }
    drop(renewing);
    expect_expiry(shell, lease, || {
        eventually("the end of the key", || {
            ensure!(shell.etcdctl(0, "get leased")?.is_empty(), "it exists");
            Ok(())
        })
    })
}

/// Nobody renews the lease any more. `wait` must end after the time that the lease has left, and soon after it.
fn expect_expiry(shell: &Shell<'_>, lease: &str, wait: impl FnOnce() -> Result<()>) -> Result<()> {
    let (begun, query) = (Instant::now(), format!("lease timetolive {lease}"));
    let left = field(&shell.json(2, &query)?, "/ttl")?.as_u64().context("the lease has ended at once")?;
    ensure!((1..=TTL.as_secs()).contains(&left), "the lease has {left} s left");
    wait()?;
    let took = begun.elapsed();
    ensure!((Duration::from_secs(left)..TTL * 2).contains(&took), "{left} s were left, but it took {took:?}");
    shell.expect(2, &query, "already expired")
}
