//! A harness that overlooks a failure would let every test pass.

use std::process::Command;
use std::time::Duration;

use crate::{Cluster, Piped, Wait, output, proc};

#[test]
fn a_process_answers_and_is_gone_after_a_drop() {
    let mut cat = Piped::start(&mut Command::new("cat")).unwrap();
    cat.send("one\ntwo").unwrap();
    assert_eq!(cat.wait_for_line("w").unwrap(), "two");
    assert!(cat.process.wait(Duration::ZERO).is_err());
    let pid = cat.process.id();
    assert!(proc::resident_kib(pid).unwrap() > 0 && proc::cpu_time(pid).is_ok());
    drop(cat);
    assert!(proc::cpu_time(pid).is_err());
}

#[test]
fn a_node_that_ends_is_reported_with_its_log() {
    let (mut cluster, mut command) = (Cluster::new(1).unwrap(), Command::new("sh"));
    assert!(output(command.args(["-c", "echo broken >&2; exit 3"])).is_err());
    cluster.start(0, command).unwrap();
    assert!(cluster.process(0).unwrap().wait_for_line("ready").is_err());
    assert!(cluster.eventually(Wait::DEFAULT, "nothing", || Ok(())).is_err());
    assert!(cluster.kill(0).unwrap_err().to_string().ends_with("broken"));
}

#[cfg(feature = "tokio")]
#[tokio::test(start_paused = true)]
async fn attempts_that_fail_or_hang_time_out_in_paused_time() {
    let failed = crate::eventually_async::<()>("a leader", async || anyhow::bail!("no quorum")).await;
    assert_eq!(format!("{:#}", failed.unwrap_err()), "waited 90s for a leader: no quorum");
    assert!(crate::eventually_async::<()>("a leader", std::future::pending).await.is_err());
}
