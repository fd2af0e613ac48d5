//! The program, as the README runs it.
#![allow(clippy::unwrap_used, reason = "a test's failure is a panic")]

use std::process::{Child, Command, Stdio};

const PROGRAM: &str = env!("CARGO_BIN_EXE_synod-shards");

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[test]
fn keys_survive_the_loss_of_one_node_and_a_restart_of_all() {
    let data = tempfile::tempdir().unwrap();
    let addresses = synod_kit::ports::reserve_many::<3>().unwrap().map(|it| it.to_string());
    let peers = addresses.join(",");
    let serve = |(at, address): (usize, &String)| {
        let mut command = Command::new(PROGRAM);
        command.arg("serve").arg(data.path().join(at.to_string())).args([address, &peers]);
        Server(command.stderr(Stdio::null()).spawn().unwrap())
    };
    let run = |verb: &str, arguments: &[&str]| {
        let output = Command::new(PROGRAM).args([verb, &peers]).args(arguments).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let keys = ["a", "b", "c", "d", "e", "schlüssel"];

    let mut servers: Vec<_> = addresses.iter().enumerate().map(serve).collect();
    keys.iter().for_each(|key| assert_eq!(run("put", &[key, "old"]), ""));
    servers.remove(0);
    keys.iter().for_each(|key| assert_eq!(run("put", &[key, key]), "old\n"));
    #[cfg(unix)]
    for Server(child) in &mut servers {
        assert!(
            Command::new("sh")
                .args(["-c", &format!("kill -TERM {}", child.id())])
                .status()
                .unwrap()
                .success()
        );
        assert!(child.wait().unwrap().success(), "SIGTERM stops a node cleanly");
    }
    servers.clear();
    servers.extend(addresses.iter().enumerate().map(serve));
    keys.iter().for_each(|key| assert_eq!(run("delete", &[key]), format!("{key}\n")));
    assert_eq!(run("get", &["a"]), "");
}
