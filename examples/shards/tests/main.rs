//! The program, as the README runs it.
#![allow(clippy::unwrap_used, reason = "a test's failure is a panic")]

use std::process::Command;

use synod_kit::{Cluster, output};

const PROGRAM: &str = env!("CARGO_BIN_EXE_synod-shards");

#[synod_slow::slow]
#[test]
fn keys_survive_the_loss_of_one_node_and_a_restart_of_all() {
    let mut nodes = Cluster::new(3).unwrap();
    let peers = nodes.addresses().join(",");
    let serve = |nodes: &Cluster, at, command: &mut Command| {
        command.arg("serve").arg(nodes.data(at)).args([nodes.address(at), &peers]);
    };
    let run = |verb: &str, arguments: &[&str]| {
        output(Command::new(PROGRAM).args([verb, &peers]).args(arguments)).unwrap()
    };
    let keys = ["a", "b", "c", "d", "e", "schlüssel"];

    nodes.start_all(PROGRAM, serve).unwrap();
    keys.iter().for_each(|key| assert_eq!(run("put", &[key, "old"]), ""));
    nodes.kill(0).unwrap();
    keys.iter().for_each(|key| assert_eq!(run("put", &[key, key]), "old\n"));
    for at in [1, 2] {
        #[cfg(unix)]
        nodes.process(at).unwrap().terminate().unwrap();
        drop(nodes.take(at).unwrap());
    }
    nodes.start_all(PROGRAM, serve).unwrap();
    keys.iter().for_each(|key| assert_eq!(run("delete", &[key]), format!("{key}\n")));
    assert_eq!(run("get", &["a"]), "");
}
