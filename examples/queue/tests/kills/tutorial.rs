//! Runs the commands of `docs/tutorial.md` in one shell, as a reader would.
#![cfg(unix)]

use std::path::Path;

use synod_kit::{Cluster, output};

const TUTORIAL: &str = include_str!("../../../../docs/tutorial.md");

/// Stops at the first failure and leaves no node running. A reader types too slowly to restart a node before it has died.
const PRELUDE: &str = r#"set -e
trap 'builtin kill -9 $(jobs -p) || true; wait' EXIT
kill() { builtin kill "$@"; wait "${@: -1}" || true; }
"#;

#[test]
fn the_commands_of_the_tutorial_print_what_it_says() {
    let blocks = TUTORIAL.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    // Cargo has already built the program.
    let lines: Vec<_> = blocks.flat_map(str::lines).filter(|line| !line.starts_with("cargo ")).collect();
    let expected: Vec<_> = lines.iter().filter_map(|line| Some(line.split_once("# prints ")?.1)).collect();
    assert!(expected.len() >= 3, "{expected:?}");
    let mut script = lines.join("\n");
    let nodes = Cluster::new(5).expect("a directory");
    for (port, address) in (7001..).zip(nodes.addresses()) {
        script = script.replace(&format!("127.0.0.1:{port}"), address);
    }

    let programs = Path::new(env!("CARGO_BIN_EXE_synod-queue")).parent().expect("a folder");
    let mut bash = nodes.command("bash", "-c");
    bash.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").expect("a path")));
    let printed = output(bash.arg(format!("{PRELUDE}{script}"))).expect("all commands succeed");
    let popped: Vec<_> =
        printed.lines().filter(|line| line.starts_with("Some(") || *line == "None").collect();
    assert_eq!(popped, expected);
}
