//! Backups in pipes, and the decisions that a restore can need.

use std::fs::{self, File};
use std::process::{Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use synod::{Protocol, Start};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{Shell, SumNode, terminal};

/// A shell whose temporary files go to `tmp`, and a node in `old`.
async fn shell_and_node(protocol: Protocol) -> (Shell, SumNode) {
    let mut shell = Shell::new();
    fs::create_dir(shell.path("tmp")).unwrap();
    shell.variables.push(("TMPDIR", shell.path("tmp").to_str().unwrap().to_owned()));
    let node = start(&shell, "old", protocol).await;
    shell.point_at(std::slice::from_ref(&node));
    (shell, node)
}

async fn start(shell: &Shell, name: &str, protocol: Protocol) -> SumNode {
    shell.node(name).options(|it| it.protocol = protocol).start(Start::Bootstrap).await.unwrap()
}

async fn with_input(shell: &Shell, line: &str, input: &[u8]) -> Output {
    let mut command = shell.command(line);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input).await.unwrap();
    child.wait_with_output().await.unwrap()
}

async fn with_output(shell: &Shell, line: &str, output: impl Into<Stdio>) -> Output {
    shell
        .command(line)
        .stdout(output)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
        .wait_with_output()
        .await
        .unwrap()
}

#[track_caller]
fn assert_ends(output: &Output, status: i32, message: &str) {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(status) && errors.contains(message), "{}: {errors}", output.status);
}

fn assert_no_file_is_left(shell: &Shell) {
    assert!(!shell.path("-").exists());
    assert_eq!(shell.path("tmp").read_dir().unwrap().count(), 0);
}

#[synod_slow::slow]
#[tokio::test]
async fn a_backup_goes_through_pipes() {
    for protocol in [Protocol::Raft, Protocol::Paxos] {
        let (shell, old) = shell_and_node(protocol).await;
        old.call(&40).await.unwrap();
        let backup = with_output(&shell, "backup -", Stdio::piped()).await;
        assert_ends(&backup, 0, "through entry");
        assert_ends(&with_output(&shell, "backup -", File::create(shell.path("file")).unwrap()).await, 0, "");
        shell.ok("verify file").await;
        old.stop().await;
        for line in ["verify -", "verify /dev/stdin", "inspect -", "restore - new"] {
            assert_ends(&with_input(&shell, line, &backup.stdout[..70]).await, 1, "truncated");
            assert_ends(&with_input(&shell, line, &[]).await, 1, "not a Synod backup");
            assert_ends(&with_input(&shell, line, &backup.stdout).await, 0, "");
        }
        assert_eq!(start(&shell, "new", protocol).await.call(&2).await.unwrap(), 42);
        assert_no_file_is_left(&shell);
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_piped_backup_that_fails_or_is_cut_off_says_so() {
    let (shell, node) = shell_and_node(Protocol::Raft).await;
    // The backup must not fit into the pipe.
    for key in 0..8 {
        node.registers().set(key.to_string(), vec![7; 200_000]).await.unwrap();
    }
    for is_signalled in [false, true] {
        let mut child =
            shell.command("backup -").stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let mut pipe = child.stdout.take().unwrap();
        pipe.read_exact(&mut [0; 8]).await.unwrap();
        if is_signalled {
            let pid = Pid::from_raw(child.id().unwrap().try_into().unwrap()).unwrap();
            kill_process(pid, Signal::TERM).unwrap();
            assert_eq!(child.wait().await.unwrap().code(), Some(1));
        } else {
            drop(pipe);
            assert_eq!(child.wait().await.unwrap().code(), Some(141));
        }
    }
    fs::write(shell.path("read-only"), "").unwrap();
    let unwritable = File::open(shell.path("read-only")).unwrap();
    assert_ends(&with_output(&shell, "backup -", unwritable).await, 1, "standard output");
    node.stop().await;
    assert_eq!(shell.run("backup - --timeout 1s", 1).await.0, "");
    assert_no_file_is_left(&shell);
}

#[tokio::test]
async fn a_terminal_takes_no_backup_and_a_dash_names_no_file() {
    let (shell, _node) = shell_and_node(Protocol::Raft).await;
    let (_screen, terminal) = terminal();
    assert_ends(&with_output(&shell, "backup -", terminal.try_clone().unwrap()).await, 1, "terminal");
    assert_ends(&shell.command("verify -").stdin(terminal).output().await.unwrap(), 1, "terminal");
    for line in [
        "restore file -",
        "cert new-secret -",
        "cert new-ca -",
        "cert show -",
        "cert issue - --role admin --name x",
    ] {
        assert!(shell.run(line, 2).await.1.contains("./-"));
    }
    assert_no_file_is_left(&shell);
    shell.ok("backup ./-").await;
    shell.ok("verify ./-").await;
}

#[tokio::test]
async fn a_backup_from_the_future_needs_an_option() {
    let (shell, _node) = shell_and_node(Protocol::Raft).await;
    shell.ok("backup file").await;
    let mut bytes = fs::read(shell.path("file")).unwrap();
    let taken = u64::from_le_bytes(bytes[48..56].try_into().unwrap()) + 30 * 24 * 3600 * 1_000_000;
    bytes[48..56].copy_from_slice(&taken.to_le_bytes());
    let checksum = synod::transport::store::snapshot::crc32c(0, &bytes[16..68]);
    bytes[12..16].copy_from_slice(&checksum.to_le_bytes());
    fs::write(shell.path("file"), bytes).unwrap();
    shell.fails("restore file new", "--ignore-backup-time").await;
    shell.fails("restore file new --clock-offset 29days", "--clock-offset").await;
    shell.ok("restore file new --ignore-backup-time").await;
    shell.ok("restore file other --clock-offset 31days").await;
}

#[tokio::test]
async fn only_an_admin_resumes_locks_after_a_restore() {
    let (mut shell, old) = shell_and_node(Protocol::Raft).await;
    shell.ok("backup file").await;
    old.stop().await;
    assert!(shell.ok("restore file new").await.contains("resume-locks"));
    shell.ok("cert new-secret secret").await;
    let tls = synod::Tls::from_secret_file(shell.path("secret")).unwrap();
    let nodes = [shell.node("new").tls(tls).start(Start::Existing).await.unwrap()];
    shell.point_at(&nodes);
    shell.ok("cert issue shop --secret-file secret --role client --name shop").await;
    shell
        .fails("resume-locks --after 0s --cert shop.pem --key shop.key --ca shop.ca.pem", "needs admin")
        .await;
    shell.run("resume-locks --secret-file secret", 2).await;
    shell.ok("resume-locks --after 0s --secret-file secret").await;
    nodes[0].locks().try_lock("job").await.unwrap().release().await;
}
