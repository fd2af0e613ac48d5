//! Nodes on small file systems of their own, in a container without a writable directory for temporary files.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use synod::testing::MemoryNetwork;
use synod::{App, CallError, Client, DataDirectory, LockTable, Node, Protocol, Replica};
use synod_kit::output;
use synod_sqlite::rusqlite::{Connection, OpenFlags};
use synod_transport::ids::Position;
use synod_transport::log::{Entry, EntryKind};
use synod_transport::service::Service as _;

use crate::container::{is_inside, take_each_byte};
use crate::groups::{Db, GROUPS, Select, open, until};
use crate::nodes::{Hosts, set_timeouts, start_all};
use crate::support::{Plain, Rig, app, script};

pub(crate) fn free_bytes(disk: &Path) -> usize {
    let blocks = output(Command::new("stat").args(["--file-system", "--format=%a"]).arg(disk)).unwrap();
    blocks.trim().parse::<usize>().unwrap() * 4096
}

/// Leaves at most 6 of the reserve's 8 MiB.
fn fill(disk: &Path) {
    let excess = free_bytes(disk).saturating_sub(6 << 20);
    let mut ballast = File::options().create(true).append(true).open(disk.join("ballast")).unwrap();
    ballast.write_all(&vec![1; excess]).unwrap();
}

fn databases(disk: usize) -> impl Iterator<Item = PathBuf> {
    let directories = std::fs::read_dir(format!("/dev/shm/{disk}/data/replica-state"));
    directories.into_iter().flatten().flatten().map(|it| it.path().join("state.sqlite"))
}

/// Whether a database on this disk has at least this many rows. One that lags would stall once it is full.
fn has_rows(disk: usize, rows: u32) -> bool {
    databases(disk).any(|file| {
        Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_ONLY)
            .is_ok_and(|it| it.query_row("SELECT 1 FROM t LIMIT ?1, 1", [rows - 1], |_| Ok(())).is_ok())
    })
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
        // The deletion rewrites all 12 MB. SQLite's write-ahead log has room for 8 of them, and the command may take 3 more.
        let cluster = Cluster::with_rows(group, 11_000).await;
        let call = async |sql: &str| cluster.client.call(&script(&[sql])).await;
        until(async || (0..3).all(|at| has_rows(2 * at + usize::from(group.is_some()), 11_000))).await;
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
        let part = "DELETE FROM t WHERE rowid IN (SELECT rowid FROM t WHERE k % 2 LIMIT 15)";
        for _ in 0..200 {
            // The refused command or a snapshot may take the last bytes for a moment.
            until(async || call(part).await.is_ok()).await;
        }
        assert_eq!(
            cluster.client.ask(&Select("SELECT count(*) FROM t".into())).await.unwrap().unwrap(),
            "8000"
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
        // For a moment after each refusal, the nodes may still take their disks for full.
        let call = async |sql: &str| {
            let mut reply = Ok(String::new());
            until(async || {
                reply = cluster.client.call(&script(&[sql])).await;
                !matches!(reply, Err(CallError::DiskFull { .. }))
            })
            .await;
            reply
        };
        for (round, sql) in too_large.iter().cycle().take(2 * too_large.len()).enumerate() {
            if round == too_large.len() {
                cluster.nodes[0].stop().await;
            }
            let refusal = call(sql).await;
            let has_advice = matches!(&refusal, Err(CallError::Refused(why)) if why.contains("split it up"));
            assert!(has_advice, "{sql}: {refusal:?}");
            until(async || call("INSERT INTO t (v) VALUES (random())").await.is_ok()).await;
        }
        assert_eq!(call("SELECT count(*) FROM t").await.unwrap(), "1010");
        cluster.stop().await;
    }
}

/// Restarts the last of three nodes again and again, while another file takes each byte that the node frees.
/// The default group runs `new`, and another group has a database.
async fn restart_without_a_free_byte<A: App>(new: fn() -> A) {
    for (protocol, disk) in [(Protocol::Raft, 0), (Protocol::Paxos, 3)] {
        let hosts = Hosts::in_memory(&MemoryNetwork::new(), move |it| it.protocol = protocol);
        let path = |at: usize, name| PathBuf::from(format!("/dev/shm/{}/{name}", disk + at));
        let start = async |at| {
            let builder = hosts.builder_in(path(at, "data").into(), at, new());
            builder.group_kind("sql", app::<Plain>).start(hosts.entry(at)).await.unwrap()
        };
        // The record of the database's owner grows by a byte with the 128th start.
        (0..125).for_each(|_| drop(DataDirectory::open(path(2, "data")).unwrap()));
        let mut nodes = [start(0).await, start(1).await, start(2).await];
        let (client, admin) = (open::<Plain>(&hosts, Some("other")).await, nodes[0].admin());
        let insert = async || client.call(&script(&["INSERT INTO t (v) VALUES (random())"])).await.unwrap();
        let count = async |node: &Node<Replica<A>>| {
            until(async || node.check_ready().await.is_ok()).await;
            until(async || admin.redundancy().await.unwrap().at_risk.is_empty()).await;
            let group = node.groups().open::<Db<Plain>>("other").await.unwrap();
            group.ask(&Select("SELECT count(*) FROM t".into())).await.unwrap().unwrap()
        };
        insert().await;
        until(async || has_rows(disk + 2, 1)).await;
        assert_eq!(count(&nodes[2]).await, "1");
        for round in 0..4 {
            println!("{protocol:?}, round {round}");
            until(async || admin.can_stop(&[3]).await.is_ok()).await;
            nodes[2].stop().await;
            take_each_byte(&path(2, "ballast"));
            nodes[2] = start(2).await;
            nodes[0].registers().set("key", "value").await.unwrap();
            let committed = nodes[0].status().committed;
            until(async || nodes[2].status().committed >= committed).await;
            if round >= 2 {
                // This stalls the replica, because its database can't grow.
                insert().await;
            } else {
                assert_eq!(count(&nodes[2]).await, "1");
            }
        }
        std::fs::remove_file(path(2, "ballast")).unwrap();
        assert_eq!(count(&nodes[2]).await, "3");
        until(async || admin.can_stop(&[2]).await.is_ok()).await;
        nodes[1].stop().await;
        insert().await;
        admin.snapshot(3).await.unwrap();
        tokio::join!(nodes[0].stop(), nodes[2].stop());
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_node_without_a_free_byte_returns_after_each_restart() {
    if is_inside() {
        restart_without_a_free_byte(LockTable::default).await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_default_group_in_sqlite_returns_without_a_free_byte() {
    if is_inside() {
        restart_without_a_free_byte(app::<Plain>).await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn the_only_voter_returns_without_a_free_byte_and_loses_nothing() {
    if !is_inside() {
        return;
    }
    for (protocol, disk) in [(Protocol::Raft, 0), (Protocol::Paxos, 1)] {
        let hosts = Hosts::in_memory(&MemoryNetwork::new(), move |it| it.protocol = protocol);
        let path = |name| PathBuf::from(format!("/dev/shm/{disk}/{name}"));
        let start = async || {
            let builder = hosts.builder_in(path("data").into(), 0, app::<Plain>());
            builder.group_kind("sql", app::<Plain>).start(hosts.entry(0)).await.unwrap()
        };
        let (mut node, mut clients) = (start().await, Vec::new());
        node.registers().set("key", "value").await.unwrap();
        for group in GROUPS {
            let client = open::<Plain>(&hosts, group).await;
            client.call(&script(&["INSERT INTO t (v) VALUES (1), (2)"])).await.unwrap();
            clients.push(client);
        }
        for round in 0..2 {
            node.stop().await;
            take_each_byte(&path("ballast"));
            node = start().await;
            until(async || node.check_ready().await.is_ok()).await;
            for client in &clients {
                assert_only_reads(client).await;
            }
            assert_eq!(node.registers().get("key").await.unwrap().is_some(), round == 0);
            node.registers().remove("key").await.unwrap();
        }
        std::fs::remove_file(path("ballast")).unwrap();
        for client in &clients {
            until(async || client.call(&script(&["INSERT INTO t (v) VALUES (3)"])).await.is_ok()).await;
        }
        node.stop().await;
        node = start().await;
        assert_eq!(node.registers().get("key").await, Ok(None));
        node.stop().await;
    }
}

/// Not even a deletion is logged, because no replica could apply it. The table has two rows.
async fn assert_only_reads(client: &Client<Db<Plain>>) {
    let refusal = client.call(&script(&["DELETE FROM t WHERE v = 2"])).await;
    assert!(matches!(refusal, Err(CallError::DiskFull { .. })), "{refusal:?}");
    assert_eq!(client.ask(&Select("SELECT count(*) FROM t".into())).await.unwrap().unwrap(), "2");
}

#[synod_slow::slow]
#[tokio::test]
async fn a_default_group_in_sqlite_is_read_and_replaced_although_no_node_has_a_free_byte() {
    if !is_inside() {
        return;
    }
    let hosts = Hosts::in_memory(&MemoryNetwork::new(), |_| ());
    let start = async |disk: usize| {
        let builder = hosts.builder_in(format!("/dev/shm/{disk}/data").into(), disk % 3, app::<Plain>());
        builder.group_kind("sql", app::<Plain>).bootstrap(&hosts.addresses[..3]).await.unwrap()
    };
    let mut nodes = <[_; 3]>::from(tokio::join!(start(0), start(1), start(2)));
    let (client, admin) = (open::<Plain>(&hosts, None).await, hosts.remote(3).admin());
    client.call(&script(&["INSERT INTO t (v) VALUES (1), (2)"])).await.unwrap();
    until(async || (0..3).all(|disk| has_rows(disk, 1))).await;
    (0..3).for_each(|disk| take_each_byte(format!("/dev/shm/{disk}/ballast").as_ref()));
    // Each node restarts on its own disk, and then on a new one.
    for disk in 0..6 {
        println!("disk {disk}");
        let node = &mut nodes[disk % 3];
        until(async || admin.can_stop(&[node.identity().id.get()]).await.is_ok()).await;
        node.stop().await;
        take_each_byte(format!("/dev/shm/{}/ballast", disk % 3).as_ref());
        *node = start(disk).await;
        until(async || node.check_ready().await.is_ok()).await;
        if disk == 2 {
            assert_only_reads(&client).await;
        }
    }
    let insert = script(&["INSERT INTO t (v) VALUES (4)", "SELECT sum(v) FROM t"]);
    assert_eq!(client.call(&insert).await.unwrap(), "7");
}

#[synod_slow::slow]
#[tokio::test]
async fn a_group_that_full_disks_have_stalled_everywhere_moves_to_the_replacements() {
    if !is_inside() {
        return;
    }
    let hosts = Hosts::in_memory(&MemoryNetwork::new(), |_| ());
    let start = async |disk: usize| {
        let builder =
            hosts.builder_in(format!("/dev/shm/{disk}/data").into(), disk % 3, LockTable::default());
        builder.group_kind("sql", app::<Plain>).bootstrap(&hosts.addresses[..3]).await.unwrap()
    };
    let mut nodes = <[_; 3]>::from(tokio::join!(start(0), start(1), start(2)));
    let (client, admin) = (open::<Plain>(&hosts, Some("other")).await, hosts.remote(3).admin());
    client.call(&script(&["INSERT INTO t (v) VALUES (1), (2)"])).await.unwrap();
    until(async || (0..3).all(|disk| has_rows(disk, 1))).await;
    // Write locks keep a logged command from being applied before the disks are full.
    let locks = [0, 1, 2].map(|disk| Connection::open(databases(disk).next().unwrap()).unwrap());
    locks.iter().for_each(|it| it.execute_batch("BEGIN IMMEDIATE").unwrap());
    let impatient = client.clone().with_timeout(std::time::Duration::from_secs(3));
    println!("{}", impatient.call(&script(&["DELETE FROM t WHERE v = 2"])).await.unwrap_err());
    // After a stop, a database has no write-ahead log whose space it could reuse.
    for ((at, node), lock) in nodes.iter_mut().enumerate().zip(locks) {
        node.stop().await;
        drop(lock);
        take_each_byte(format!("/dev/shm/{at}/ballast").as_ref());
        *node = start(at).await;
    }
    for node in &nodes {
        until(async || node.admin().details().await.unwrap().stall.is_some()).await;
    }
    for (at, node) in nodes.iter_mut().enumerate() {
        println!("replacing node {at}");
        until(async || admin.can_stop(&[node.identity().id.get()]).await.is_ok()).await;
        node.stop().await;
        *node = start(3 + at).await;
        until(async || node.check_ready().await.is_ok()).await;
    }
    assert_eq!(client.call(&script(&["SELECT min(v) FROM t"])).await.unwrap(), "1");
}

#[synod_slow::slow]
#[tokio::test]
async fn a_group_that_has_had_no_command_returns_without_a_free_byte() {
    if is_inside() {
        restart_before_the_first_command(false).await;
    }
}

/// The database can't take the pages of its write-ahead log at the stop.
#[synod_slow::slow]
#[tokio::test]
async fn a_group_that_has_had_no_checkpoint_returns_without_a_free_byte() {
    if is_inside() {
        restart_before_the_first_command(true).await;
    }
}

async fn restart_before_the_first_command(is_full_at_stop: bool) {
    for (has_snapshot, disk) in [(false, 0), (true, 3)] {
        let hosts = Hosts::in_memory(&MemoryNetwork::new(), |_| ());
        let path = |at: usize, name| PathBuf::from(format!("/dev/shm/{}/{name}", disk + at));
        let builder = |at| {
            hosts
                .builder_in(path(at, "data").into(), at, LockTable::default())
                .group_kind("sql", app::<Plain>)
        };
        let mut nodes = start_all(3, &builder).await;
        let (client, admin) = (open::<Plain>(&hosts, Some("other")).await, nodes[0].admin());
        let serves = async |node: &Node<Replica<LockTable>>| {
            let wait = synod_kit::Wait::within(std::time::Duration::from_secs(60));
            wait.eventually_async("readiness", async || {
                Ok(node.check_ready().await.map_err(std::io::Error::other)?)
            })
            .await
            .unwrap();
            println!("{:?}", node.admin().details().await);
            until(async || admin.redundancy().await.unwrap().at_risk.is_empty()).await;
            assert_eq!(node.admin().details().await.unwrap().stall, None);
        };
        serves(&nodes[2]).await;
        // A replica that has stored no entry yet is a new one after the restart, and needs room for its database.
        let local = nodes[2].groups().open::<Db<Plain>>("other").await.unwrap();
        assert_eq!(local.ask(&Select("SELECT count(*) FROM t".into())).await.unwrap().unwrap(), "0");
        if has_snapshot {
            assert!(admin.snapshot(3).await.unwrap().group_bytes > 0);
        }
        if is_full_at_stop {
            take_each_byte(&path(2, "ballast"));
        }
        until(async || admin.can_stop(&[3]).await.is_ok()).await;
        nodes[2].stop().await;
        take_each_byte(&path(2, "ballast"));
        nodes[2] = builder(2).start(hosts.entry(2)).await.unwrap();
        serves(&nodes[2]).await;

        std::fs::remove_file(path(2, "ballast")).unwrap();
        client.call(&script(&["INSERT INTO t (v) VALUES (1)"])).await.unwrap();
        until(async || has_rows(disk + 2, 1)).await;
        for node in &nodes {
            node.stop().await;
        }
    }
}

#[synod_slow::slow]
#[test]
fn a_database_without_a_command_needs_room_only_for_a_snapshot_that_differs() {
    if !is_inside() {
        return;
    }
    let [own, mut other] = ["/dev/shm/0", "/dev/shm/1"]
        .map(|disk| Rig::<Plain>::open(app(), tempfile::tempdir_in(disk).unwrap()).unwrap());
    let (equal, ballast) = (other.snapshot(), Path::new("/dev/shm/0/ballast"));
    other.run("INSERT INTO t (v) VALUES (7)");
    drop(own.replica);
    take_each_byte(ballast);
    let mut own = Rig::<Plain>::open(app(), own.directory).unwrap();
    own.replica.restore(&mut equal.as_slice()).unwrap();
    let refusal = own.replica.restore(&mut other.snapshot().as_slice()).unwrap_err();
    assert!(refusal.to_string().contains("full"), "{refusal}");
    std::fs::remove_file(ballast).unwrap();
    own.replica.restore(&mut other.snapshot().as_slice()).unwrap();
    assert_eq!(own.query("SELECT v FROM t"), "7");
}

#[synod_slow::slow]
#[tokio::test]
async fn a_new_node_that_was_refused_for_lack_of_space_starts_once_there_is_room() {
    if !is_inside() {
        return;
    }
    // The start gets further each time.
    for (disk, free_bytes) in [0, 16 << 10, 160 << 10].into_iter().enumerate() {
        let (hosts, mut nodes) = (Hosts::in_memory(&MemoryNetwork::new(), |_| ()), Vec::new());
        for at in 0..2 {
            let path = |name| PathBuf::from(format!("/dev/shm/{}/{name}", 2 * disk + at));
            let start_with = |entry| hosts.builder_in(path("data").into(), at, app::<Plain>()).start(entry);
            let start = || start_with(if at == 0 { synod::Start::Bootstrap } else { hosts.entry(at) });
            std::fs::write(path("ballast"), vec![1; (64 << 20) - free_bytes]).unwrap();
            let refusal = start().await.unwrap_err().to_string();
            assert!(refusal.contains("space") || refusal.contains("full"), "{free_bytes}: {refusal}");
            std::fs::remove_file(path("ballast")).unwrap();
            let mut node = start().await.unwrap();
            if at == 0 {
                node.stop().await;
                node = start_with(synod::Start::Existing).await.unwrap();
            }
            nodes.push(node);
        }
        nodes[1].call(&script(&["INSERT INTO t (v) VALUES (1)"])).await.unwrap();
        assert_eq!(nodes[0].members().iter().count(), 2);
        for node in &nodes {
            node.stop().await;
        }
    }
}

#[synod_slow::slow]
#[test]
fn only_sql_and_too_many_other_changes_stall_a_replica_without_a_free_byte() {
    if !is_inside() {
        return;
    }
    let open_sessions = |rig: &mut Rig<Plain>, count| {
        let entry = |index| Entry {
            position: Position::new(1, index),
            kind: EntryKind::Command,
            payload: vec![0].into(),
        };
        let entries = Vec::from_iter((rig.replica.last() + 1..).take(count).map(entry));
        rig.replica.apply(&entries, &mut Vec::new())
    };
    for (disk, (log_format, has_sql)) in
        [(5, true), (5, false), (6, true), (6, false)].into_iter().enumerate()
    {
        let disk = &format!("/dev/shm/{disk}");
        let mut rig = Rig::<Plain>::open(app(), tempfile::tempdir_in(disk).unwrap()).unwrap();
        // In log format 5, this command leaves a checkpoint due, so that each entry gets a commit of its own.
        (rig.free_bytes, rig.log_format) = (Some(0), log_format);
        rig.run("WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 10) INSERT INTO t (v) SELECT i FROM n");
        rig.outsider().query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(())).unwrap();
        let ballast = Path::new(disk).join("ballast");
        take_each_byte(&ballast);
        open_sessions(&mut rig, 3).unwrap();
        rig.apply(rig.replica.check().into()).unwrap();
        assert_eq!((rig.replica.session_count(), rig.query("SELECT count(*) FROM t")), (3, "10".to_owned()));

        let stall = match has_sql {
            true => rig.batch(&[script(&["DELETE FROM t WHERE v = 1"])]).1.unwrap(),
            false => open_sessions(&mut rig, 140_000).unwrap_err().to_string(),
        };
        assert!(stall.contains("full"), "{stall}");
        std::fs::remove_file(ballast).unwrap();
        open_sessions(&mut rig, 1).unwrap();
        let before = rig.snapshot();
        assert!(rig.restart::<Plain>().unwrap().snapshot() == before);
    }
}
