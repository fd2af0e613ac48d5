//! The real binary, against real nodes on loopback.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]

#[path = "cli/backups.rs"]
mod backups;
#[path = "../../../xtask/kit/nodes/files.rs"]
mod files;
#[path = "cli/groups.rs"]
mod groups;
#[path = "cli/manual/mod.rs"]
mod manual;
#[path = "../../../xtask/kit/nodes/mod.rs"]
mod nodes;
#[path = "../../../xtask/kit/nodes/sum.rs"]
mod sum;

use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use synod::service::Format;
use synod::{Authority, NodeBuilder, PemFiles, Role, Start, StartError, Tls};
use synod_kit::until_async;
use tempfile::TempDir;
use tokio::process::Command;

use crate::nodes::{join, local, start_all, voters};
use crate::sum::{Sum, SumNode};

/// A working directory and an environment.
struct Shell {
    data: TempDir,
    variables: Vec<(&'static str, String)>,
}

impl Shell {
    fn new() -> Self {
        Self { data: tempfile::tempdir().unwrap(), variables: Vec::new() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.data.path().join(name)
    }

    fn node(&self, name: &str) -> NodeBuilder<Sum> {
        local::<Sum>(self.path(name))
    }

    /// Starts a cluster, and points the environment at it.
    async fn cluster(&mut self, size: usize) -> Vec<SumNode> {
        let nodes = start_all(size, &|at| self.node(&(at + 1).to_string())).await;
        voters(&nodes[0], size).await;
        self.point_at(&nodes);
        nodes
    }

    fn point_at(&mut self, nodes: &[SumNode]) {
        self.variables.push((
            "SYNOD_BOOTSTRAP",
            Vec::from_iter(nodes.iter().map(|it| it.address().to_string())).join(", "),
        ));
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_synodctl"));
        command
            .args(line.split(' '))
            .env_clear()
            .envs(self.variables.clone())
            .current_dir(&self.data)
            .kill_on_drop(true);
        command
    }

    /// Checks the exit status, and returns the standard output and error.
    async fn run(&self, line: &str, status: i32) -> (String, String) {
        let output = self.command(line).output().await.unwrap();
        let (out, errors) =
            (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
        println!("$ synodctl {line}\n{out}{errors}");
        assert_eq!(output.status.code(), Some(status));
        (out, errors)
    }

    async fn ok(&self, line: &str) -> String {
        let (out, errors) = self.run(line, 0).await;
        assert_eq!(errors, "");
        out
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} --json")).await).unwrap()
    }

    async fn fails(&self, line: &str, expected: &str) {
        assert!(self.run(line, 1).await.1.contains(expected), "{expected:?} is missing");
    }

    fn mode(&self, name: &str) -> u32 {
        fs::metadata(self.path(name)).unwrap().permissions().mode() & 0o777
    }
}

/// The user's end of a new terminal, and the program's.
fn terminal() -> (File, File) {
    use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

    let user = File::from(openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap());
    grantpt(&user).and_then(|()| unlockpt(&user)).unwrap();
    let name = ptsname(&user, Vec::new()).unwrap();
    (user, File::options().read(true).write(true).open(name.to_str().unwrap()).unwrap())
}

fn cells(table: &str, row: usize) -> Vec<&str> {
    table.lines().nth(row).unwrap().split_whitespace().collect()
}

#[tokio::test]
async fn status_names_a_node_whose_snapshots_fail() {
    let mut shell = Shell::new();
    let builder = shell.node("1").options(|it| it.max_snapshot_bytes = 256);
    let nodes = [builder.start(Start::Bootstrap).await.unwrap()];
    shell.point_at(&nodes);
    assert!(!shell.ok("status").await.contains("snapshots"));
    nodes[0].registers().set("key", vec![0; 1024]).await.unwrap();
    nodes[0].handle().snapshot().await.unwrap_err();
    nodes[0].handle().watch().wait_for(|it| it.snapshot_failure.is_some()).await.unwrap();
    let table = shell.ok("status").await;
    assert!(table.contains("\nnode 1 fails to take snapshots of the default group: "), "{table}");
    shell.fails("snapshot", "node 1: the default group took no snapshot: ").await;
}

#[synod_slow::slow]
#[tokio::test]
async fn status_names_a_stalled_replica() {
    let mut shell = Shell::new();
    let nodes = [shell.node("1").start(Start::Bootstrap).await.unwrap()];
    shell.point_at(&nodes);
    let mut status = nodes[0].handle().watch();
    tokio::select! {
        reply = nodes[0].handle().propose(vec![200].into()) => panic!("{reply:?}"),
        stalled = status.wait_for(|it| it.stalled.is_some()) => drop(stalled.unwrap()),
    }
    let table = shell.ok("status").await;
    assert!(table.contains("\non node 1, the default group's replica is stalled: can't read"), "{table}");
}

#[tokio::test]
async fn a_transfer_says_that_a_preferred_leader_will_return() {
    let mut shell = Shell::new();
    let first = shell.node("1").options(|it| it.leader_priority = 1).start(Start::Bootstrap).await.unwrap();
    let nodes = [shell.node("2").start(join(&first)).await.unwrap(), first];
    shell.point_at(&nodes);
    until_async(async || !nodes[0].admin().details().await.unwrap().preferred_leaders.is_empty()).await;
    assert!(shell.ok("transfer 2").await.contains("the leadership returns to node 1"));
    assert_eq!(shell.ok("transfer 1").await, "node 1 is the leader\n");
}

#[synod_slow::slow]
#[tokio::test]
async fn status_shows_the_members_and_without_a_leader_each_seed() {
    let mut shell = Shell::new();
    let nodes = shell.cluster(3).await;
    assert_eq!(shell.ok(&format!("transfer {}", nodes[1].address())).await, "node 2 is the leader\n");
    let status = shell.json("status").await;
    assert_eq!((&status["leader"], &status["members"][1]["leader"]), (&json!(2), &json!(true)));
    assert_eq!(status["nodes"][2]["status"]["id"], 3);
    assert_eq!((&status["versions"][2]["id"], &status["versions"][2]["app"]), (&json!(3), &json!(0)));

    nodes[2].stop().await;
    nodes[1].call(&1).await.unwrap();
    let written = nodes[1].admin().overview().await.unwrap().committed;
    until_async(async || nodes[1].admin().overview().await.unwrap().members[1].matched >= written).await;
    let table = shell.ok("status").await;
    assert_eq!(cells(&table, 3)[..6], ["2", &nodes[1].address().to_string(), "voter", "yes", "0", "up"]);
    assert!(matches!(cells(&table, 4)[..6], ["3", _, "voter", "no", lag, "unreachable"] if lag != "0"));
    let version = concat!(env!("CARGO_PKG_VERSION"), ", log format 8, app 0");
    assert_eq!([3, 4].map(|row| cells(&table, row)[6..].join(" ")), [version; 2]);

    nodes[1].stop().await;
    nodes[0].handle().watch().wait_for(|status| status.leader.is_none()).await.unwrap();
    let (table, error) = shell.run("status --timeout 1s", 1).await;
    assert!(error.contains("cannot get the members from a leader"));
    assert!(matches!(cells(&table, 1)[..], [_, "1", _, _, "none", _, _, "up"]));
    assert!(table.lines().nth(2).unwrap().contains("refused"));
    let status: Value = serde_json::from_str(&shell.run("status --json --timeout 1s", 1).await.0).unwrap();
    assert!(
        status["leader"].is_null()
            && status["nodes"][0]["status"]["id"] == 1
            && status["nodes"][1]["error"].is_string()
    );
    shell.fails("locks --timeout 1s", "no leader").await;
}

#[synod_slow::slow]
#[tokio::test]
async fn members_are_promoted_replaced_and_removed() {
    let mut shell = Shell::new();
    let mut nodes = shell.cluster(1).await;
    for name in ["2", "3"] {
        let learner = shell.node(name).options(|it| it.votes = false);
        nodes.push(learner.start(join(&nodes[0])).await.unwrap());
    }
    let roles = async || {
        Vec::from_iter(
            shell
                .ok("members")
                .await
                .lines()
                .skip(1)
                .map(|row| format!("{} {}", cells(row, 0)[0], cells(row, 0)[2])),
        )
    };
    assert_eq!(shell.ok(&format!("members promote {}", nodes[1].address())).await, "node 2 is a voter\n");
    assert_eq!(roles().await, ["1 voter", "2 voter", "3 learner"]);
    shell.fails("transfer 3", "node 3 is a learner, which can't lead").await;
    shell.ok(&format!("members replace {} 3", nodes[1].address())).await;
    assert_eq!(roles().await, ["1 voter", "3 voter"]);
    shell.ok("members remove 3").await;
    let (members, table) = (shell.json("members list").await, shell.ok("members").await);
    let applied = nodes[0].status().applied;
    assert_eq!((members.as_array().unwrap().len(), &members[0]["applied"]), (1, &json!(applied)));
    assert_eq!([0, 1].map(|row| cells(&table, row)[5]), ["APPLIED", &applied.to_string()]);
    for line in ["members promote 9", "members remove 9", "members replace 1 9", "transfer 9"] {
        shell.fails(line, "node 9 is not a member").await;
    }
    for command in
        ["members promote", "members remove", "members replace 1", "can-stop", "transfer", "drain", "undrain"]
    {
        shell
            .fails(&format!("{command} {}", nodes[2].address()), "is not a member; see `members list`")
            .await;
    }
    shell.run("members remove 1 --timeout 1s", 1).await;
}

#[synod_slow::slow]
#[tokio::test]
async fn locks_are_listed_after_a_migration_and_their_text_stays_text() {
    let mut shell = Shell::new();
    let nodes =
        [shell.node("1").options(|it| it.format = Format::Postcard).start(Start::Bootstrap).await.unwrap()];
    shell.point_at(&nodes);
    shell.fails("locks", "format version 3").await;
    shell.ok("migrate").await;
    let (name, owner) = ("a\x1b[2J\nb", "\u{9b}31m\u{202e}\x7fé");
    let locks = nodes[0].locks().with_ttl(Duration::from_secs(600));
    let lock = locks.clone().named(owner).shared().lock(name).await.unwrap();
    let names = Vec::from_iter((0..1100).map(|number| format!("z{number}")));
    let _more = futures_util::future::try_join_all(names.iter().map(|name| locks.lock(name))).await.unwrap();
    let table = shell.command("locks").output().await.unwrap().stdout;
    let table = String::from_utf8(table).unwrap();
    assert_eq!(
        cells(&table, 1),
        [r"a\u{1b}[2J\nb", r"\u{9b}31m\u{202e}\u{7f}é", &lock.token().to_string(), "shared"]
    );
    assert_eq!(table.lines().count(), 1102);
    let text = shell.command("locks --json").output().await.unwrap().stdout;
    assert!(text.iter().all(|byte| matches!(byte, b' '..=b'~' | b'\n')));
    let listed: Value = serde_json::from_slice(&text).unwrap();
    assert_eq!(listed[0], json!({ "name": name, "owner": owner, "token": lock.token(), "shared": true }));

    let mut child =
        shell.command("locks --json").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    drop(child.stdout.take());
    let output = child.wait_with_output().await.unwrap();
    assert_eq!((output.status.code(), output.stderr), (Some(141), Vec::new()));
}

#[synod_slow::slow]
#[tokio::test]
async fn a_backup_is_verified_restored_and_joined() {
    let mut shell = Shell::new();
    let old = shell.cluster(1).await.remove(0);
    old.call(&40).await.unwrap();
    shell.ok("backup monday").await;
    shell.fails("backup monday", "exists").await;
    shell.fails("inspect 1", "running node").await;
    old.stop().await;
    shell.fails("backup tuesday --timeout 1s", "refused").await;
    assert_eq!((shell.mode("monday"), shell.data.path().read_dir().unwrap().count()), (0o600, 2));
    assert_eq!(shell.json("inspect monday").await["cluster"], shell.json("inspect 1").await["cluster"]);
    assert!(shell.ok("inspect 1").await.contains(&format!("id 1, node {}, role voter", old.address())));
    for line in
        ["verify monday", "verify 1", "inspect monday", "restore monday new", "verify new", "inspect new"]
    {
        shell.ok(line).await;
    }
    // The directory of `synod-etcd`, in which a node has only waited.
    fs::create_dir_all(shell.path("etcd/member"))
        .and_then(|()| fs::write(shell.path("etcd/member/snap"), ""))
        .unwrap();
    shell.ok("restore monday etcd").await;
    assert_eq!(shell.json("inspect etcd").await, shell.json("inspect etcd/member").await);
    shell.fails("restore monday 1", "not empty").await;
    shell.fails("verify .", "not the data directory").await;
    fs::write(shell.path("cut"), &fs::read(shell.path("monday")).unwrap()[..70]).unwrap();
    shell.fails("restore cut other", "truncated").await;
    fs::write(shell.path("1/snapshot/snapshot"), "damaged").unwrap();
    shell.fails("verify 1", "not a snapshot").await;
    assert!(shell.run("inspect 1", 1).await.0.contains("incarnation"));

    // Every node has the same list of peers, as in production.
    let peers = synod_kit::ports::reserve_many::<3>().unwrap().map(|it| format!("localhost:{}", it.port()));
    let start = async |name, at: usize| {
        let node = shell.node(name).listen(&peers[at]).bootstrap(peers.clone());
        tokio::time::timeout(Duration::from_secs(60), node).await.unwrap().unwrap()
    };
    let nodes = tokio::join!(start("b", 0), start("new", 1), start("c", 2));
    assert_eq!(nodes.2.call(&2).await.unwrap(), 42);
    let members = shell.json(&format!("members list --nodes {}", peers[1])).await;
    assert_eq!((members.as_array().unwrap().len(), &members[0]["name"]), (3, &json!(peers[1])));
}

#[tokio::test]
async fn a_failed_recovery_says_why_and_leaves_the_directory_fit_for_a_restore() {
    let mut shell = Shell::new();
    let _nodes = shell.cluster(1).await;
    shell.ok("backup monday").await;
    let error = shell.node("1").recover().await.unwrap_err().to_string();
    assert!(error.contains("is in use by another store") && error.contains("stop the program"), "{error}");

    for directory in ["empty", "volume/lost+found", "parent/synod"] {
        fs::create_dir_all(shell.path(directory)).unwrap();
    }
    for (name, entries) in [("missing", None), ("empty", Some(0)), ("volume", Some(1)), ("parent", Some(1))] {
        assert!(
            matches!(shell.node(name).start(Start::Existing).await, Err(StartError::Missing(_))),
            "{name}"
        );
        assert_eq!(shell.path(name).read_dir().ok().map(Iterator::count), entries, "{name}");
        assert!(matches!(shell.node(name).recover().await, Err(StartError::Missing(_))), "{name}");
        assert!(
            matches!(shell.node(name).start(Start::Bootstrap).await, Err(StartError::RestoreUnfinished)),
            "{name}"
        );
    }
    // A directory with other files may be the wrong one, so it gets only the mark.
    fs::remove_file(shell.path("parent/synod-restore-failed")).unwrap();
    assert_eq!(shell.path("parent").read_dir().unwrap().count(), 1);
    shell.ok("restore monday volume").await;
}

#[synod_slow::slow]
#[tokio::test]
async fn certificates_from_a_secret_carry_their_roles() {
    let mut shell = Shell::new();
    let printed = shell.ok("cert new-secret secret").await;
    let secret = fs::read_to_string(shell.path("secret")).unwrap();
    assert!(!printed.contains(secret.trim()) && shell.mode("secret") == 0o600);
    let tls = Tls::from_secret_file(shell.path("secret")).unwrap();
    let nodes = [shell.node("1").tls(tls).start(Start::Bootstrap).await.unwrap()];
    shell.point_at(&nodes);
    shell.fails("members", "TLS").await;
    assert!(
        !shell.run(&format!("status --secret-file {}", secret.trim()), 1).await.1.contains(secret.trim())
    );
    shell.variables.push(("SYNOD_TLS_SECRET_FILE", "secret".to_owned()));
    shell.ok("status").await;
    for role in ["read-only", "client", "admin"] {
        shell.ok(&format!("cert issue {role} --role {role} --name alice")).await;
        let credentials = format!("--cert {role}.pem --key {role}.key --ca {role}.ca.pem");
        shell.ok(&format!("locks {credentials}")).await;
        let backup = format!("{credentials} backup {role}.backup");
        if role == "admin" {
            shell.ok(&backup).await;
        } else {
            shell.fails(&backup, "needs admin").await;
            shell.fails(&format!("{credentials} snapshot"), "needs admin").await;
        }
        assert_eq!(shell.path(&format!("{role}.backup")).exists(), role == "admin");
    }
}

#[tokio::test]
async fn a_ca_issues_certificates_and_no_file_is_overwritten() {
    let mut shell = Shell::new();
    shell.ok("cert new-ca ca").await;
    let issue = "cert issue --ca ca.pem --ca-key ca.key";
    shell.ok(&format!("{issue} node.1 --role peer --name db --host db-0,::1 --valid 2days")).await;
    assert_eq!([shell.mode("ca.key"), shell.mode("node.1.key")], [0o600; 2]);
    let shown = shell.json("cert show node.1.pem").await;
    let left = humantime::parse_rfc3339(shown["expires"].as_str().unwrap())
        .unwrap()
        .duration_since(SystemTime::now());
    assert_eq!(
        (&shown["role"], &shown["name"], left.unwrap().as_secs().div_ceil(3600)),
        (&json!("peer"), &json!("db"), 48)
    );
    let tls = Tls::from_pem_files(shell.path("node.1.pem"), shell.path("node.1.key"), shell.path("ca.pem"))
        .unwrap();
    let nodes = [shell.node("1").tls(tls).start(Start::Bootstrap).await.unwrap()];
    shell.point_at(&nodes);
    shell.variables.extend(
        [("SYNOD_TLS_CERT", "node.1.pem"), ("SYNOD_TLS_KEY", "node.1.key"), ("SYNOD_TLS_CA", "ca.pem")]
            .map(|(name, file)| (name, file.to_owned())),
    );
    shell.ok("status").await;

    let key = fs::read(shell.path("ca.key")).unwrap();
    fs::write(shell.path("taken.pem"), "mine").unwrap();
    for line in ["cert new-ca ca", "cert new-secret ca.key", "cert new-ca taken"] {
        shell.fails(line, "never overwritten").await;
    }
    assert!(fs::read(shell.path("ca.key")).unwrap() == key && !shell.path("taken.key").exists());
    let past = SystemTime::UNIX_EPOCH..SystemTime::now() - Duration::from_secs(60);
    let expired = Authority::generate().unwrap().issue("bob", Role::Client, &[], past).unwrap();
    fs::write(shell.path("old.pem"), expired.certificate_pem()).unwrap();
    shell.fails("cert show old.pem", "has expired").await;
    shell.fails("cert show ca.key", "no certificate").await;
    shell.fails(&format!("{issue} x --role client --name x --valid 500000000000years"), "too long").await;
}

#[tokio::test]
async fn certificates_without_roles_need_a_default_role() {
    let mut shell = Shell::new();
    shell.ok("cert new-ca ca").await;
    let request = "req -x509 -CA ca.pem -CAkey ca.key -newkey ed25519 -noenc -subj /CN=db -keyout db.key -out db.pem \
                   -addext basicConstraints=CA:FALSE";
    let made = Command::new("openssl").args(request.split(' ')).current_dir(&shell.data).output().await;
    assert!(made.as_ref().unwrap().status.success(), "{made:?}");
    let files = PemFiles::mutual(shell.path("db.pem"), shell.path("db.key"), shell.path("ca.pem"));
    let tls = Tls::from_files(files.default_role(Role::Peer)).unwrap();
    let nodes = [shell.node("1").tls(tls).start(Start::Bootstrap).await.unwrap()];
    shell.point_at(&nodes);
    let backup = "backup saved --cert db.pem --key db.key --ca ca.pem";
    shell.fails(backup, "no role").await;
    shell.ok(&format!("{backup} --default-role peer")).await;
    shell.fails("status --default-role peer", "needs --cert").await;
}

#[tokio::test]
async fn mistakes_in_arguments_are_named() {
    let shell = Shell::new();
    shell.fails("status", "SYNOD_BOOTSTRAP").await;
    shell.fails("status --nodes http://localhost:1", "URL").await;
    shell.fails("status --nodes localhost", "port").await;
    shell.fails("status --nodes localhost:1 --cert a.pem", "--key").await;
    shell.fails("cert issue x --role admin --name x", "--ca-key").await;
    shell.fails("cert new-ca ./", "is a directory").await;
    shell.fails("verify \x1b[2J", r"\u{1b}[2J").await;
    for line in [
        "status --timeout 10",
        "status --timeout 0s",
        "status --secret x",
        "cert issue x --role root --name x",
    ] {
        shell.run(line, 2).await;
    }
}

#[tokio::test]
async fn a_terminal_shows_progress_and_a_signal_leaves_no_file() {
    use rustix::process::{Pid, Signal, kill_process};

    let mut shell = Shell::new();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    shell.variables.extend([
        ("TERM", "xterm".to_owned()),
        ("SYNOD_BOOTSTRAP", silent.local_addr().unwrap().to_string()),
    ]);
    let (mut screen, terminal) = terminal();
    let mut child = shell.command("backup monday --timeout 1min").stderr(terminal).spawn().unwrap();
    let mut shown = Vec::new();
    while !String::from_utf8_lossy(&shown).contains("backing up")
        || shell.data.path().read_dir().unwrap().count() == 0
    {
        let mut bytes = [0; 256];
        let len = screen.read(&mut bytes).unwrap();
        shown.extend(&bytes[..len]);
    }
    kill_process(Pid::from_raw(child.id().unwrap().try_into().unwrap()).unwrap(), Signal::INT).unwrap();
    assert_eq!(child.wait().await.unwrap().code(), Some(1));
    assert_eq!(shell.data.path().read_dir().unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_found_by_any_spelling_of_its_address() {
    let mut shell = Shell::new();
    let nodes = shell.cluster(1).await;
    let port = nodes[0].address().port();
    for host in ["127.0.0.1:0", "LocalHost.:", "[::ffff:127.0.0.1]:"] {
        shell.ok(&format!("transfer {host}{port}")).await;
        shell.fails(&format!("can-stop {host}{port}"), "needs node 1").await;
    }
    shell.fails(&format!("can-stop 127.0.0.2:{port}"), "is not a member").await;
}
