//! What scripts, playbooks and test harnesses do with the program and its data directory.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a mistake in a test is a panic")]

use std::cell::Cell;
use std::collections::BTreeSet;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use synod_kit::{Process, eventually, http, output, ports};
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_synod-etcd");
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures");
const LISTEN: &str = "--listen-client-urls http://127.0.0.1:0 --listen-peer-urls";
/// In this snapshot, `/a` is 2.
const RESTORE: &str = "snapshot restore 3.5-compacted.db";
/// A start that ends after it has opened the directory.
const OPEN: &str = "--data-dir data --listen-client-urls https://127.0.0.1:0";
const BOOT_SCRIPT: &str = "test -d data/member || cp -a old/. data/";

/// A working directory with etcd's snapshots.
struct Host {
    folder: TempDir,
    peer: String,
    starts: Cell<u32>,
}

#[derive(Debug)]
struct Member {
    process: Process,
    client: String,
}

impl Host {
    fn new() -> Self {
        let peer = format!("http://{}", ports::reserve().unwrap());
        let host = Self { folder: tempfile::tempdir().unwrap(), peer, starts: Cell::new(0) };
        host.shell("tar -xzf \"$FIXTURES/etcd/snapshots.tar.gz\"");
        host
    }

    fn shell(&self, script: &str) -> String {
        let printed = output(self.command("sh", "-ec").arg(script).env("FIXTURES", FIXTURES)).unwrap();
        Vec::from_iter(printed.split_whitespace()).join(" ")
    }

    /// Replaces `data` by a directory of a release, in which `a` is 3.
    fn unpack(&self, version: &str) {
        self.shell(&format!("rm -rf data; mkdir data; tar -xzf \"$FIXTURES/{version}/etcd.tar.gz\" -C data"));
    }

    fn command(&self, program: &str, arguments: &str) -> Command {
        let mut command = Command::new(program);
        command.args(arguments.split_whitespace()).current_dir(&self.folder);
        command.env("TMPDIR", self.folder.path()).env("LC_ALL", "C");
        command
    }

    fn run(&self, arguments: &str) -> Result<String, String> {
        output(&mut self.command(PROGRAM, arguments)).map_err(|error| format!("{error:#}"))
    }

    fn spawn(&self, flags: &str) -> Process {
        let log = self.folder.path().join(format!(".log-{}", self.starts.replace(self.starts.get() + 1)));
        Process::start(&mut self.command(PROGRAM, &format!("--data-dir data {flags}")), &log).unwrap()
    }

    /// Starts a lone member on `data`.
    fn start(&self) -> Result<Member, String> {
        let timeouts = "--election-timeout 200 --heartbeat-interval 20";
        Member::serving(self.spawn(&format!("{LISTEN} {} {timeouts}", self.peer)))
    }

    /// The paths and sizes of all files but the logs.
    fn files(&self) -> String {
        self.shell(
            "find . ! -name '.log-*' ! -name '*.db' -type f -printf '%p:%s\\n' -o -type d -print | sort",
        )
    }

    /// Kills the program before each of its system calls that change files, and calls `check` once for each state that this leaves.
    fn kill_at_each_step(&self, arguments: &str, prepare: impl Fn(), mut check: impl FnMut(&str)) {
        let calls = "mkdir mkdirat rename renameat renameat2 unlink unlinkat rmdir fchmod fsync fdatasync write pwrite64";
        let mut seen = BTreeSet::new();
        for call in calls.split(' ') {
            for count in 1.. {
                prepare();
                let options = format!("-f -qq -e trace=?{call} -e inject=?{call}:signal=KILL:when={count}");
                let mut strace = self.command("strace", &options);
                let ended = strace.arg(PROGRAM).args(arguments.split_whitespace()).output().unwrap();
                if ended.status.signal().is_none() {
                    break;
                }
                let files = self.files();
                // Temporary files have random names.
                if seen.insert(files.split(' ').map(without_random_name).collect::<String>()) {
                    check(&format!("{call} {count}: {files}"));
                }
            }
        }
        assert!(seen.len() > 3, "strace has killed the program only at {seen:?}");
    }
}

fn without_random_name(file: &str) -> &str {
    if file.contains("/backup.") { file.rsplit(':').next().unwrap() } else { file }
}

impl Member {
    fn serving(mut process: Process) -> Result<Self, String> {
        let line = process.wait_for_line("serving etcd's API").map_err(|error| format!("{error:#}"))?;
        let address = line.split(|it: char| !it.is_ascii_digit() && it != '.' && it != ':');
        let client = address.into_iter().find(|it| it.starts_with("127.0.0.1:")).unwrap().to_owned();
        Ok(Self { process, client })
    }

    fn call(&self, path: &str, request: &Value) -> Value {
        let head = format!("POST /v3/{path}");
        let body = eventually(path, || http::request(&self.client, &head, request.to_string())?.ok());
        serde_json::from_str(&body.unwrap()).unwrap()
    }

    fn put(&self, key: &str, value: &str) {
        self.call(
            "kv/put",
            &json!({"key": BASE64_STANDARD.encode(key), "value": BASE64_STANDARD.encode(value)}),
        );
    }

    /// Empty if the key is missing.
    fn get(&self, key: &str) -> String {
        let response = self.call("kv/range", &json!({"key": BASE64_STANDARD.encode(key)}));
        let value = response["kvs"][0]["value"].as_str().unwrap_or_default();
        String::from_utf8(BASE64_STANDARD.decode(value).unwrap()).unwrap()
    }
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T, String>, words: &str) {
    let text = result.unwrap_err();
    assert!(text.contains(words), "{text:?} lacks {words:?}");
}

#[test]
fn a_boot_script_copies_the_old_disk_only_once() {
    let host = Host::new();
    host.run(&format!("{RESTORE} --data-dir old")).unwrap();
    for (before, after) in [("2", "4"), ("4", "5")] {
        host.shell(BOOT_SCRIPT);
        let member = host.start().unwrap();
        assert_eq!(member.get("/a"), before);
        member.put("/a", after);
    }
}

#[synod_slow::slow]
#[test]
fn the_directory_of_a_release_moves_into_member_and_then_follows_the_same_scripts() {
    for version in ["v4", "v5", "v6"] {
        let host = Host::new();
        host.unpack(version);
        host.shell("mv data old; mkdir -p data/lost+found");
        for (before, after) in [("3", "4"), ("4", "5")] {
            host.shell(BOOT_SCRIPT);
            let member = host.start().unwrap();
            assert_eq!([member.get("a"), member.get("early"), member.get("late")], [before, "x", "y"]);
            member.put("a", after);
        }
        assert_eq!(
            host.shell("ls data; ls data/member"),
            "lost+found member identity log replica-state snap snapshot"
        );
        // Release 6 would set the data aside if it found this file without its own `member`.
        host.shell("test ! -e data/member/identity/etcd-member; rm -rf data/member");
        assert_eq!(host.start().unwrap().get("a"), "", "{version}");
    }
}

#[synod_slow::slow]
#[test]
fn a_playbook_restores_elsewhere_and_copies_member_into_place() {
    let host = Host::new();
    host.run(&format!("{RESTORE} --data-dir elsewhere")).unwrap();
    let playbook = "mkdir -p data; rm -rf data/member; cp -r elsewhere/member data/";
    for _ in ["into a new directory", "over a member that has run"] {
        host.shell(playbook);
        let member = host.start().unwrap();
        assert_eq!(member.get("/a"), "2");
        member.put("/a", "later");
    }
    host.unpack("v6");
    host.shell(playbook);
    let member = host.start().unwrap();
    assert_eq!([member.get("/a"), member.get("a")], ["2", ""]);
    drop(member);

    // Earlier releases have no `member` whose removal could say which data is meant.
    host.unpack("v5");
    host.shell(playbook);
    assert_fails(host.start(), "both in `member` and next to it");
    host.shell("rm -r data/identity data/log data/snapshot");
    assert_eq!(host.start().unwrap().get("/a"), "2");

    host.shell("rm -r data/member/*; cp -r elsewhere/member data/member");
    assert_fails(host.start(), "`member/member`");
}

#[synod_slow::slow]
#[test]
fn the_file_of_release_6_keeps_its_meaning_until_the_first_start() {
    let host = Host::new();
    host.unpack("v6");
    host.shell("echo other > data/member");
    assert_fails(host.start(), "belongs to other data");
    host.shell("rm -r data/identity data/log data/snapshot");
    assert_fails(host.start(), "belongs to other data");

    host.unpack("v6");
    host.shell("rm data/member");
    assert_eq!(host.start().unwrap().get("a"), "");
    host.shell("mv data/set-aside/* kept; rm -r data; mv kept data");
    assert_eq!(host.start().unwrap().get("a"), "3");

    host.unpack("v6");
    let before = host.files();
    assert_fails(host.run(&format!("{RESTORE} --data-dir data")), "is not empty");
    assert_eq!(host.files(), before);
    host.shell("rm data/member");
    host.run(&format!("{RESTORE} --data-dir data")).unwrap();
    assert_eq!(host.start().unwrap().get("/a"), "2");
}

#[test]
fn neither_the_data_of_etcd_nor_that_of_a_running_release_is_moved() {
    let host = Host::new();
    host.unpack("v6");
    let (lock, before) = (synod::internal::lock_directory(&host.folder.path().join("data")), host.files());
    assert_fails(host.start(), "is in use");
    assert_eq!(host.files(), before);
    drop(lock.unwrap());

    host.shell("rm data/member; mkdir -p data/member/snap; echo etcd > data/member/snap/db");
    assert_fails(host.start(), "etcd has run in");
    host.shell("rm -r data/identity data/log data/snapshot");
    assert_fails(host.start(), "is a data directory of etcd");
    assert_fails(host.run(&format!("{RESTORE} --data-dir data")), "is a data directory of etcd");
    assert_eq!(host.shell("ls data/member; cat data/member/snap/db"), "snap etcd");
}

#[synod_slow::slow]
#[test]
fn data_that_cannot_be_moved_is_served_where_it_is() {
    let host = Host::new();
    host.unpack("v6");
    host.shell("mv data/log disk; ln -s ../disk data/log");
    let member = host.start().unwrap();
    assert!(member.get("a") == "3" && member.process.printed().unwrap().contains("is a relative link"));
    drop(member);
    host.shell("test -f data/member; ln -sfn \"$PWD/disk\" data/log");
    assert_eq!(host.start().unwrap().get("a"), "3");
    host.shell("test -d data/member");

    // A full disk, and a mount point at each entry. The first rename only empties the file `member`.
    let mounts = (2..=4).map(|it| format!("/^rename:error=EBUSY:when={it}"));
    for fault in mounts.chain(["/^mkdir:error=ENOSPC -P data/member".to_owned()]) {
        host.unpack("v6");
        let mut strace = host.command("strace", &format!("-f -qq -e trace=%file -e inject={fault}"));
        let printed = strace.arg(PROGRAM).args(OPEN.split(' ')).output().unwrap().stderr;
        assert!(String::from_utf8_lossy(&printed).contains("runs without that directory"), "{fault}");
        assert_eq!(host.shell("ls data"), "identity log member snapshot", "{fault}");
        host.shell("test -f data/member; test -s data/identity/etcd-member");
        assert_eq!(host.start().unwrap().get("a"), "3");
    }
}

#[synod_slow::slow]
#[test]
fn a_move_into_member_can_be_killed_at_each_step() {
    let host = Host::new();
    let check = |step: &str| {
        // Release 6 refuses a directory `member`, and otherwise needs all data and no sign that the file was removed.
        host.shell(
            "cd data; test -d member && exit; test -d log; test -d snapshot; test -f member || test ! -e identity/etcd-member",
        );
        assert_eq!(host.start().unwrap().get("late"), "y", "{step}");
        assert_eq!(
            host.shell("ls data; ls data/member"),
            "member identity log replica-state snap snapshot",
            "{step}"
        );
    };
    host.kill_at_each_step(OPEN, || host.unpack("v6"), check);
}

#[synod_slow::slow]
#[test]
fn a_restore_that_is_killed_at_any_step_leaves_the_whole_data_or_a_refusal() {
    let (host, restore) = (Host::new(), format!("{RESTORE} --data-dir data"));
    let outside = host.shell("mkdir data; ls -A");
    // An existing `member` is filled in place.
    for existing in ["data", "data/member"] {
        let (mut refused, mut whole) = (0, 0);
        let prepare = || drop(host.shell(&format!("rm -rf data; mkdir -p {existing}")));
        host.kill_at_each_step(&restore, prepare, |step| {
            assert_eq!(host.shell("rm -f .log-*; ls -A"), outside, "{step}");
            if host.shell("find data -mindepth 1 ! -path data/member").is_empty() {
                // The program hasn't done anything yet.
                return;
            }
            let member = host.start().inspect(|_| whole += 1).unwrap_or_else(|error| {
                assert!(error.contains("repeat it"), "{step}: {error}");
                // A script that restores unless `member` exists must try again.
                host.shell(&format!("test ! -e data/member || test {existing} = data/member"));
                refused += 1;
                host.run(&restore).expect(step);
                host.start().unwrap()
            });
            assert_eq!(member.get("/a"), "2", "{step}");
            assert_eq!(
                host.shell("ls -A data; ls -A data/member"),
                "member identity log replica-state snap snapshot",
                "{step}"
            );
        });
        assert!(refused > 5 && whole > 0, "{refused} {whole}");
    }
}

#[synod_slow::slow]
#[test]
fn a_restore_replaces_a_member_that_has_only_waited_and_no_other() {
    let (host, restore) = (Host::new(), format!("{RESTORE} --data-dir data"));
    let list = format!("default={},absent=http://{}", host.peer, ports::reserve().unwrap());
    let mut waiting = host.spawn(&format!("{LISTEN} {} --initial-cluster {list}", host.peer));
    waiting.wait_for_line("waiting for a cluster").unwrap();
    assert_fails(host.run(&restore), "data/member");
    host.shell("test -f data/member/snap");
    drop(waiting);
    host.run(&restore).unwrap();
    assert_fails(host.run(&restore), "is not empty");
    host.start().unwrap().put("/a", "later");
    assert_fails(host.run(&restore), "is not empty");
    assert_eq!(host.shell("ls -A data"), "member");
    assert_eq!(host.start().unwrap().get("/a"), "later");
}

#[test]
fn a_refused_command_line_reserves_the_directory_that_the_restore_would_have_used() {
    let host = Host::new();
    host.run("snapshot restore --help").unwrap();
    host.run("snapshot status").unwrap_err();
    for arguments in ["", "file --name a --typo", "--data-dir first --data-dir=last"] {
        host.run(&format!("snapshot restore {arguments}")).unwrap_err();
    }
    assert_eq!(host.shell("ls -d */"), "a.etcd/ default.etcd/ last/");
    assert_fails(host.run(&format!("{LISTEN} {}", host.peer)), "repeat it");
}

#[test]
fn a_test_harness_lets_the_system_choose_the_peer_port() {
    let host = Host::new();
    let member = Member::serving(host.spawn(&format!("{LISTEN} http://localhost:0"))).unwrap();
    member.put("key", "value");
    let add = json!({"peerURLs": [host.peer]}).to_string();
    let refusal = http::request(&member.client, "POST /v3/cluster/member/add", add).unwrap().body;
    assert!(refusal.contains("has port 0"), "{refusal}");
}

#[synod_slow::slow]
#[test]
fn port_0_suits_a_lone_member_in_any_spelling_but_no_list_of_several() {
    let listed = |url| format!("{url} --initial-advertise-peer-urls {url} --initial-cluster default={url}");
    for flags in [
        "http://localhost:0".to_owned(),
        "http://127.0.0.1:0".to_owned(),
        listed("http://localhost:0"),
        listed("http://127.0.0.1:0"),
        format!("{} --allow-anonymous", listed("http://0.0.0.0:0")),
        format!("http://127.0.0.1:0 --initial-advertise-peer-urls http://{}", ports::reserve().unwrap()),
    ] {
        let host = Host::new();
        for before in ["", "value"] {
            let member = Member::serving(host.spawn(&format!("{LISTEN} {flags}"))).expect(&flags);
            assert_eq!(member.get("key"), before, "{flags}");
            member.put("key", "value");
        }
    }
    let host = Host::new();
    let flags = format!("{LISTEN} {},other={}", listed("http://127.0.0.1:0"), host.peer);
    assert_fails(Member::serving(host.spawn(&flags)), "port 0");
}

/// Three hosts with one list of members.
struct Cluster([Host; 3]);

impl Cluster {
    fn flags(&self, at: usize) -> String {
        let list = Vec::from_iter(self.0.iter().enumerate().map(|(at, it)| format!("m{at}={}", it.peer)));
        format!("--name m{at} --initial-cluster {}", list.join(","))
    }

    fn spawn(&self, at: usize) -> Process {
        self.0[at].spawn(&format!("{LISTEN} {} {}", self.0[at].peer, self.flags(at)))
    }

    /// Returns the running members. Each host has `saved.db`, in which `key` is `saved`.
    fn with_backup() -> (Self, [Member; 3]) {
        let this = Self([(); 3].map(|()| Host::new()));
        let members = [0, 1, 2].map(|at| this.spawn(at)).map(|it| Member::serving(it).unwrap());
        members[0].put("key", "saved");
        let stream = http::request(&members[0].client, "POST /v3/maintenance/snapshot", "{}").unwrap().body;
        let chunks = stream.lines().filter_map(|it| serde_json::from_str::<Value>(it).ok());
        let file = Vec::from_iter(
            chunks
                .flat_map(|it| BASE64_STANDARD.decode(it["result"]["blob"].as_str().unwrap_or("")).unwrap()),
        );
        this.0.iter().for_each(|it| std::fs::write(it.folder.path().join("saved.db"), &file).unwrap());
        members[0].put("key", "later");
        (this, members)
    }

    fn restore(&self, at: usize) -> Process {
        self.0[at].shell("rm -rf data/member");
        self.0[at].run(&format!("snapshot restore saved.db --data-dir data {}", self.flags(at))).unwrap();
        self.spawn(at)
    }
}

#[synod_slow::slow]
#[test]
fn a_stopped_cluster_is_restored_host_by_host() {
    let (cluster, old) = Cluster::with_backup();
    drop(old);
    let two = [2, 0].map(|at| cluster.restore(at)).map(|it| Member::serving(it).unwrap());
    assert_eq!(two[0].get("key"), "saved");
    two[1].put("key", "new");
    assert_eq!(Member::serving(cluster.restore(1)).unwrap().get("key"), "new");
}

#[synod_slow::slow]
#[test]
fn a_member_that_is_restored_alone_waits_while_its_cluster_serves() {
    let (cluster, [first, second, _third]) = Cluster::with_backup();
    drop(first);
    let (host, alone) = (&cluster.0[0], format!("--name m0 --initial-cluster m0={}", cluster.0[0].peer));
    host.shell("rm -rf data/member");
    host.run(&format!("snapshot restore saved.db --data-dir data {alone}")).unwrap();
    let mut first = host.spawn(&format!("{LISTEN} {} {alone}", host.peer));
    first.wait_for_line("would replace a member of a working cluster").unwrap();
    second.put("key", "last");
    assert_eq!(second.get("key"), "last");
    assert!(!first.printed().unwrap().contains("serving etcd's API"));
}

#[synod_slow::slow]
#[test]
fn a_member_that_is_restored_alone_serves_at_once_if_nobody_calls_it() {
    let (cluster, old) = Cluster::with_backup();
    drop(old);
    let host = &cluster.0[0];
    host.shell("rm -rf data/member");
    host.run("snapshot restore saved.db --data-dir data").unwrap();
    assert_eq!(host.start().unwrap().get("key"), "saved");
}

#[synod_slow::slow]
#[test]
fn a_lone_member_that_its_cluster_stops_names_the_flags_with_which_it_joins() {
    let (cluster, old) = Cluster::with_backup();
    drop(old);
    let (host, alone) = (&cluster.0[0], format!("--name m0 --initial-cluster m0={}", cluster.0[0].peer));
    host.shell("rm -rf data/member");
    let mut first = host.spawn(&format!("{LISTEN} {} {alone}", host.peer));
    first.wait_for_line("serving etcd's API").unwrap();
    let _others = [1, 2].map(|at| cluster.spawn(at));
    let join = "--initial-cluster-state existing";
    first.wait_for_line(join).unwrap();
    drop(first);
    host.shell("rm -rf data/member");
    let first = host.spawn(&format!("{LISTEN} {} {} {join}", host.peer, cluster.flags(0)));
    assert_eq!(Member::serving(first).unwrap().get("key"), "later");
}

#[synod_slow::slow]
#[test]
fn a_running_cluster_is_restored_host_by_host() {
    let (cluster, [first, second, third]) = Cluster::with_backup();
    drop(first);
    let mut first = cluster.restore(0);
    // One restored host may be a mistake, so it waits, and the others go on.
    first.wait_for_line("wait").unwrap();
    assert_eq!(second.get("key"), "later");
    third.put("key", "last");
    assert_eq!(second.get("key"), "last");
    assert!(!first.printed().unwrap().contains("serving etcd's API"));

    drop(second);
    let two = [first, cluster.restore(1)].map(|it| Member::serving(it).unwrap());
    assert_eq!(two[0].get("key"), "saved");
    two[1].put("key", "new");
    drop(third);
    assert_eq!(Member::serving(cluster.restore(2)).unwrap().get("key"), "new");
}
