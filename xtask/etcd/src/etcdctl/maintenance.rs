//! `etcdctl endpoint`, `alarm`, `defrag`, `user`, `role` and `auth`.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use synod_etcd_check::process::eventually;

use super::commands::{Shell, field, refused};

pub(super) const QUOTA_BYTES: usize = 1_000_000;
const VALUE_BYTES: usize = 100_000;

pub(super) fn endpoints(shell: &mut Shell<'_>) -> Result<()> {
    let health = on_all(shell, "endpoint health", "/health")?;
    ensure!(health == true, "the health is {health}");
    let leader = on_all(shell, "endpoint status", "/Status/leader")?;
    let status = shell.json(shell.cluster.leader()?, "endpoint status")?;
    ensure!(*field(&status, "/0/Status/header/member_id")? == leader, "{leader} leads, not {status}");
    let hash_after = |put| {
        let revision = field(&shell.json(0, put)?, "/header/revision")?.clone();
        // A follower may not have that revision yet.
        eventually("equal hashes", || {
            on_all(shell, &format!("endpoint hashkv --rev={revision}"), "/HashKV/hash")
        })
    };
    ensure!(hash_after("put hashed 1")? != hash_after("put hashed 2")?, "a put hasn't changed the hash");
    Ok(())
}

/// The way out is the one in etcd's manual.
pub(super) fn quota(shell: &mut Shell<'_>) -> Result<()> {
    let put = format!("put large {}", "x".repeat(VALUE_BYTES));
    // The error of a put would quote the whole value.
    let put =
        || shell.etcdctl(1, &put).map_err(|it| anyhow::anyhow!(it.to_string().replace("xxxxxxxxxx", "")));
    // etcd counts a write only once it has flushed it.
    refused(
        (0..10 * QUOTA_BYTES / VALUE_BYTES).try_for_each(|_| put().map(drop)),
        "database space exceeded",
    )?;
    for node in 0..3 {
        shell.expect(node, "alarm list", "alarm:NOSPACE")?;
        shell.expect(node, "endpoint status", "alarm:NOSPACE")?;
        refused(shell.etcdctl(node, "endpoint health"), "NOSPACE")?;
        refused(shell.etcdctl(node, "put small value"), "database space exceeded")?;
    }
    shell.expect(0, "get large --keys-only", "large")?;
    let revision = field(&shell.json(0, "del large")?, "/header/revision")?.clone();
    shell.etcdctl(0, &format!("compact --physical {revision}"))?;
    shell.etcdctl(0, "defrag --cluster")?;
    shell.etcdctl(0, "alarm disarm")?;
    for node in 0..3 {
        let alarms = shell.etcdctl(node, "alarm list")?;
        ensure!(alarms.trim().is_empty(), "node {node} still has {alarms}");
        shell.etcdctl(node, "put small value")?;
    }
    shell.etcdctl(0, "endpoint health --cluster").map(drop)
}

pub(super) fn users(shell: &mut Shell<'_>) -> Result<()> {
    for command in [
        "--user=root:secret put app/key early",
        "user add root:secret",
        "user grant-role root root",
        "user add app:secret",
        "role add app",
        "role grant-permission app --prefix readwrite app/",
        "user grant-role app app",
        "auth enable",
        "--user=app:secret lock app/lock true",
    ] {
        shell.etcdctl(0, command)?;
    }
    shell.expect(1, "--user=app:secret get app/key", "early")?;
    refused(shell.etcdctl(1, "--user=app:secret put other value"), "permission denied")?;
    refused(shell.etcdctl(2, "--user=app:wrong get app/key"), "authentication failed")?;
    refused(shell.etcdctl(2, "get app/key"), "user name is empty")?;
    shell.etcdctl(0, "--user=root:secret auth disable")?;
    (0..3).try_for_each(|node| shell.expect(node, "get app/key", "early"))
}

/// What all three members answer alike. etcdctl finds them in the member list.
fn on_all(shell: &Shell<'_>, command: &str, pointer: &str) -> Result<Value> {
    let answers = shell.json(0, &format!("{command} --cluster"))?;
    let values = answers.as_array().context("no array")?.iter().map(|it| field(it, pointer));
    match values.collect::<Result<Vec<_>>>()?[..] {
        [a, b, c] if a == b && b == c => Ok(a.clone()),
        _ => anyhow::bail!("`{command}` has printed {answers}"),
    }
}
