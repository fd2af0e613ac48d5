//! Nodes on small file systems of their own, in a container without a writable directory for temporary files.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use synod::testing::MemoryNetwork;
use synod::{CallError, Client, Node, Replica};
use synod_kit::output;

use crate::groups::{Db, GROUPS, Select, open, until};
use crate::nodes::{Hosts, set_timeouts};
use crate::support::{Plain, app, script};

/// Tells a test that it runs in the container.
const INSIDE: &str = "SYNOD_TEST_CONTAINER";
const MOUNTS: &str = "for it in /tmp /var/tmp; do mount -t tmpfs -o ro tmpfs $it; done
    mount -t tmpfs tmpfs /dev/shm
    for it in 0 1 2 3 4 5; do mkdir /dev/shm/$it; mount -t tmpfs -o size=64m tmpfs /dev/shm/$it; done
    cd /tmp";

/// Outside the container, this runs the current test in it and returns false.
fn is_inside() -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    let (mut unshare, test) = (Command::new("unshare"), std::thread::current().name().unwrap().to_owned());
    // The program is opened first, because a mount may hide it.
    let run = format!("exec 3< \"$0\"; {MOUNTS}; exec /proc/self/fd/3 --exact \"$1\"");
    unshare.args(["--user", "--map-root-user", "--mount", "sh", "-ec", &run]);
    unshare.arg(std::env::current_exe().unwrap()).arg(test);
    let report = output(unshare.env(INSIDE, "1").env_remove("TMPDIR").env_remove("SQLITE_TMPDIR")).unwrap();
    assert!(report.contains("1 passed"), "{report}");
    false
}

/// Leaves at most 6 of the reserve's 8 MiB.
fn fill(disk: &Path) {
    let report = output(Command::new("stat").args(["--file-system", "--format=%a"]).arg(disk)).unwrap();
    let excess = (report.trim().parse::<usize>().unwrap() * 4096).saturating_sub(6 << 20);
    let mut ballast = File::options().create(true).append(true).open(disk.join("ballast")).unwrap();
    ballast.write_all(&vec![1; excess]).unwrap();
}

struct Cluster {
    disks: [PathBuf; 3],
    nodes: Vec<Node<Replica<Db<Plain>>>>,
    client: Client<Db<Plain>>,
}

impl Cluster {
    /// The table has this many rows of about 500 bytes.
    async fn with_rows(group: Option<&str>, rows: u32) -> Self {
        let hosts = Hosts::in_memory(&MemoryNetwork::new(), |it| set_timeouts(it, 1000, 50));
        let disks =
            [0, 1, 2].map(|at| PathBuf::from(format!("/dev/shm/{}", 2 * at + usize::from(group.is_some()))));
        let mut nodes = Vec::new();
        for (at, disk) in disks.iter().enumerate() {
            let builder = hosts.builder_in(disk.join("data").into(), at, app());
            nodes.push(builder.group_kind("sql", app::<Plain>).start(hosts.entry(at)).await.unwrap());
        }
        let client = open(&hosts, group).await;
        let insert = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000) INSERT INTO t (v) SELECT randomblob(500) FROM n";
        for _ in 0..rows / 1000 {
            client.call(&script(&[insert])).await.unwrap();
        }
        Self { disks, nodes, client }
    }

    async fn stop(self) {
        for node in &self.nodes {
            node.stop().await;
        }
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_large_update_needs_no_directory_for_temporary_files() {
    if !is_inside() {
        return;
    }
    for group in GROUPS {
        let cluster = Cluster::with_rows(group, 1000).await;
        let update = script(&["UPDATE t SET v = randomblob(400)", "SELECT sum(length(v)) FROM t"]);
        assert_eq!(cluster.client.call(&update).await.unwrap(), "400000");
        cluster.stop().await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn full_disks_refuse_a_large_deletion_with_advice_that_works() {
    if !is_inside() {
        return;
    }
    for group in GROUPS {
        let cluster = Cluster::with_rows(group, 10_000).await;
        let call = async |sql: &str| cluster.client.call(&script(&[sql])).await;
        // A node may still free some of its log.
        until(async || {
            cluster.disks.iter().for_each(|disk| fill(disk));
            call("SELECT 1").await.is_err()
        })
        .await;
        let refusal = call("DELETE FROM t WHERE k % 2").await;
        assert!(
            matches!(&refusal, Err(CallError::Refused(why)) if why.contains("split it up")),
            "{refusal:?}"
        );
        for _ in 0..200 {
            call("DELETE FROM t WHERE rowid IN (SELECT rowid FROM t WHERE k % 2 LIMIT 15)").await.unwrap();
        }
        assert_eq!(
            cluster.client.ask(&Select("SELECT count(*) FROM t".into())).await.unwrap().unwrap(),
            "7000"
        );
        assert!(cluster.nodes.iter().all(|node| node.handle().status().stalled.is_none()));
        cluster.stop().await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_command_that_outgrows_the_disks_is_refused() {
    if !is_inside() {
        return;
    }
    let too_large = [
        "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) INSERT INTO t (v) SELECT i || hex(zeroblob(2000)) FROM n",
        "WITH n(path) AS (SELECT '' UNION SELECT path || '/directory' FROM n) SELECT count(*) FROM n",
        "INSERT INTO t (v) SELECT a.v || b.v FROM t AS a, t AS b",
        "UPDATE t SET v = k || hex(zeroblob(100000))",
        "INSERT INTO t (v) VALUES (zeroblob(100000000))",
    ];
    for group in GROUPS {
        let cluster = Cluster::with_rows(group, 1000).await;
        let call = async |sql: &str| cluster.client.call(&script(&[sql])).await;
        for (round, sql) in too_large.iter().cycle().take(2 * too_large.len()).enumerate() {
            if round == too_large.len() {
                cluster.nodes[0].stop().await;
            }
            let refusal = call(sql).await;
            let has_advice = matches!(&refusal, Err(CallError::Refused(why)) if why.contains("split it up"));
            assert!(has_advice, "{sql}: {refusal:?}");
            // For a moment, the nodes may still take their disks for full.
            until(async || call("INSERT INTO t (v) VALUES (random())").await.is_ok()).await;
        }
        assert_eq!(call("SELECT count(*) FROM t").await.unwrap(), "1010");
        cluster.stop().await;
    }
}
