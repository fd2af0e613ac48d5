//! What reaches the disk, and when. Each test runs its nodes in a child process under `strace`.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use synod_sqlite::rusqlite::Connection;

use super::running::leave_behind;
use super::site::{Case, Site, Stored};
use crate::groups::until;
use crate::support::script;

in_each_case!(
    a_marker_follows_the_sync_also_while_a_reader_blocks_checkpoints,
    large_commands_do_not_wait_for_a_reader,
    a_failed_sync_stores_no_marker,
    a_node_that_is_killed_during_a_restore_finishes_it_alone,
);

/// Tells the child where the data directories are.
const ROOT: &str = "SYNOD_TEST_TRACED";
/// The child looks for this file once a write is committed, and asks for a marker next.
const COMMITTED: &str = "committed";
const DATABASE: &str = "state.sqlite";
const LOG: &str = "state.sqlite-wal";

fn child(case: Case) -> Option<Site> {
    std::env::var_os(ROOT).map(|root| Site::at(case, Path::new(&root)))
}

/// Runs the current test in a child. Also returns the trace.
fn trace<A: AsRef<OsStr>>(site: &Site, arguments: &[A]) -> (Output, String) {
    let (mut strace, file) = (Command::new("strace"), site.root.join("trace"));
    strace.args(["-f", "-qq", "-y", "-s0", "-o"]).arg(&file).args(arguments);
    strace.arg(std::env::current_exe().unwrap()).args(["--exact", std::thread::current().name().unwrap()]);
    (strace.env(ROOT, &site.root).output().unwrap(), std::fs::read_to_string(file).unwrap())
}

#[track_caller]
fn assert_passed(output: &Output) {
    let printed = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it)).concat();
    assert!(output.status.success() && printed.contains("1 passed"), "{printed}");
}

/// What a power loss could take from one replica.
struct Cache {
    database: PathBuf,
    snapshots: PathBuf,
    /// Files with unsynced writes, and the directory if it has lost a journal since its last sync.
    unsynced: BTreeSet<PathBuf>,
    /// Those that must be synced before the next snapshot file gets its name.
    owed: Option<BTreeSet<PathBuf>>,
    markers: usize,
    log_restarts: usize,
}

impl Cache {
    fn after(site: &Site, at: usize, trace: &str) -> Self {
        let snapshots = site.data(at).join(site.case.group.map_or("snapshot", |_| "groups-snapshots"));
        let database = site.database(at).unwrap();
        let unsynced = BTreeSet::from([database.clone(), database.parent().unwrap().to_owned()]);
        let mut this = Self { database, snapshots, unsynced, owed: None, markers: 0, log_restarts: 0 };
        trace.lines().for_each(|line| this.follow(line, at == 0));
        this
    }

    fn follow(&mut self, line: &str, is_writer: bool) {
        let call = line.split([' ', '(']).filter(|it| !it.is_empty()).nth(1).unwrap();
        let mut names = line.split(['<', '>', '"']).filter(|it| it.starts_with('/'));
        let Some(path) = names.next_back().map(Path::new) else { return };
        let (database, log) = (self.database.join(DATABASE), self.database.join(LOG));
        if call == "pwrite64" && (path == database || path == log) {
            if path == log && line.contains(", 32, 0)") {
                assert!(!self.unsynced.contains(&database), "the log restarts before its pages are synced");
                self.log_restarts += 1;
            }
            self.unsynced.insert(path.to_owned());
        } else if call.ends_with("sync") {
            self.unsynced.remove(path);
            self.owed.iter_mut().for_each(|it| drop(it.take(path)));
        } else if call.starts_with("unlink") && path == self.database.join("state.sqlite-journal") {
            self.unsynced.insert(self.database.clone());
            self.owed =
                (!is_writer).then(|| self.unsynced.iter().filter(|it| **it != log).cloned().collect());
        } else if is_writer && path.ends_with(COMMITTED) {
            assert!(self.unsynced.contains(&log), "the commit has synced by itself");
            // A checkpoint that a reader cuts short leaves its pages in the log.
            self.owed = Some(self.unsynced.iter().filter(|it| **it != database).cloned().collect());
        } else if call.starts_with("rename") && path.starts_with(&self.snapshots) {
            let owed = self.owed.take().filter(|_| is_writer || self.log_restarts > 0);
            self.markers += usize::from(owed.is_some());
            assert_eq!(owed.unwrap_or_default(), BTreeSet::new(), "not synced before {line}");
        }
    }
}

/// From rqlite/rqlite#1627, where a reader has kept a snapshot from checkpointing.
async fn a_marker_follows_the_sync_also_while_a_reader_blocks_checkpoints(case: Case) {
    let Some(mut site) = child(case) else {
        let site = Site::new(case);
        let calls = "trace=/^(pwrite64|f(data)?sync|rename.*|unlink.*|statx)$";
        let (output, trace) = trace(&site, &["--seccomp-bpf", "-z", "-e", calls]);
        assert_passed(&output);
        let [writer, receiver] = [0, 1].map(|at| Cache::after(&site, at, &trace));
        assert!(writer.markers == 3 && writer.log_restarts > 1 && receiver.markers > 0);
        return;
    };
    site.start(0).await;
    std::fs::write(site.root.join(COMMITTED), "").unwrap();
    let mark = async |megabytes| {
        site.insert(megabytes).await;
        site.client().await.call(&script(&["INSERT INTO t (v) VALUES (1)"])).await.unwrap();
        site.digest().await;
        site.root.join(COMMITTED).metadata().unwrap();
        site.admin().snapshot(site.id(0)).await.unwrap();
        assert_eq!(site.stored(0), Stored::Marker);
    };
    mark(6).await;
    let file = site.database(0).unwrap().join(DATABASE);
    let reader = Connection::open(&file).unwrap();
    reader.execute_batch("BEGIN; SELECT count(*) FROM t").unwrap();
    mark(6).await;
    assert!(file.metadata().unwrap().len() < 8_000_000, "the reader hasn't blocked the checkpoints");
    drop(reader);
    mark(1).await;
    site.start(1).await;
    site.has_only_markers().await;
    site.stop_all().await;
}

async fn large_commands_do_not_wait_for_a_reader(case: Case) {
    let Some(mut site) = child(case) else {
        let (output, trace) = trace(&Site::new(case), &["--seccomp-bpf", "-e", "trace=/nanosleep"]);
        assert_passed(&output);
        // SQLite's busy handler sleeps for 1, 2, 5, 10 and then 15 ms.
        assert_eq!(trace.matches("tv_nsec=15000000}").count(), 0);
        return;
    };
    site.start(0).await;
    site.insert(1).await;
    let (directory, client) = (site.database(0).unwrap(), site.client().await);
    let insert = async |count| {
        for _ in 0..count {
            client.call(&script(&["INSERT INTO t (v) VALUES (randomblob(500000))"])).await.unwrap();
        }
        site.digest().await;
        directory.join(LOG).metadata().unwrap().len()
    };
    let reader = Connection::open(directory.join(DATABASE)).unwrap();
    reader.execute_batch("BEGIN; SELECT count(*) FROM t").unwrap();
    assert!(insert(24).await > 12_000_000);
    drop(reader);
    assert!(insert(2).await < 9_000_000);
    site.stop_all().await;
}

async fn a_failed_sync_stores_no_marker(case: Case) {
    let Some(site) = child(case) else {
        let mut site = Site::new(case);
        let failing = site.root.join("failing").display().to_string();
        let (output, trace) =
            trace(&site, &["-P", &failing, "-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO"]);
        assert_passed(&output);
        assert_eq!(trace.matches("INJECTED").count(), 1, "a failed sync must not be retried");
        site.start(0).await;
        assert!(site.digest().await.starts_with("2000 "));
        return;
    };
    let mut site = site.filled(1).await;
    site.insert(1).await;
    let marker = site.snapshot_file(0).unwrap();
    let (before, log) = (std::fs::read(&marker).unwrap(), site.database(0).unwrap().join(LOG));
    // Only the syncs of a file with this name fail.
    std::fs::rename(&log, site.root.join("failing")).unwrap();
    let admin = site.admin().with_timeout(std::time::Duration::from_secs(3));
    let report = admin.snapshot(site.id(0)).await;
    assert!(report.as_ref().map_or(true, |it| case.group.is_some() && it.groups == 0), "{report:?}");
    std::fs::rename(site.root.join("failing"), &log).unwrap();
    assert_eq!(std::fs::read(&marker).unwrap(), before);
    until(async || site.log.count("can't sync") > 0).await;
    site.stop(0).await;
}

/// From etcd-io/etcd#7876.
async fn a_node_that_is_killed_during_a_restore_finishes_it_alone(case: Case) {
    if let Some(mut site) = child(case) {
        site.start_together(&[0, 1, 2]).await;
        until(async || false).await;
    }
    let mut site = Site::new(case).filled(3).await;
    // While the old state is dropped, once it is gone, among the new pages, and before their commit.
    for (file, call, count) in [
        (LOG, "pwrite64", 5),
        ("state.sqlite-journal", "openat", 1),
        (DATABASE, "pwrite64", 300),
        ("state.sqlite-journal", "/^unlink", 2),
    ] {
        println!("{call} number {count} of {file}");
        leave_behind(&mut site, 2).await;
        let digest = site.digest().await;
        site.stop_all().await;
        let path = site.database(2).unwrap().join(file).display().to_string();
        let (calls, kill) = (format!("trace={call}"), format!("inject={call}:signal=KILL:when={count}"));
        let (output, _) = trace(&site, &["-P", &path, "-e", &calls, "-e", &kill]);
        assert_eq!((output.status.signal(), site.stored(2)), (Some(9), Stored::Full), "{output:?}");
        site.start(2).await;
        // A replica of another group starts only once the default group has a quorum.
        if case.group.is_none() {
            site.has(2, &digest).await;
        }
        site.start_together(&[0, 1]).await;
        site.agree().await;
        site.has_only_markers().await;
        assert!(site.digest().await == digest && !site.data(2).join("damaged").exists());
    }
}
