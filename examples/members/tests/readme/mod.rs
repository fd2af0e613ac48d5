//! The program at the top of the READMEs.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).expect("the program ends");
    }
}

#[test]
fn the_readmes_show_the_program_in_ten_lines() {
    let (_comment, program) = include_str!("../../src/list.rs").split_once("\n\n").unwrap();
    assert!(program.lines().count() <= 10);
    assert!(include_str!("../../../../membership/README.md").contains(program));
    assert!(include_str!("../../../../membership/gossip/README.md").contains(program));
}

#[test]
fn two_instances_find_each_other_by_host_name() {
    let [one, two] = synod_kit::ports::reserve_many().unwrap().map(|it| format!("localhost:{}", it.port()));
    let seeds = format!("{one},{two}");
    let (sender, lines) = mpsc::channel();
    let _running = [("1", &one), ("2", &two)].map(|(id, listen)| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_member-list"));
        let mut child = command.args([id, listen, &seeds]).stdout(Stdio::piped()).spawn().unwrap();
        let (output, sender) = (BufReader::new(child.stdout.take().unwrap()), sender.clone());
        std::thread::spawn(move || output.lines().try_for_each(|line| sender.send((id, line.unwrap()))));
        Running(child)
    });
    let mut waiting = vec!["1", "2"];
    while !waiting.is_empty() {
        let (id, line) = lines.recv_timeout(Duration::from_secs(60)).expect("both list both");
        waiting.retain(|it| *it != id || line != "[(n1, Alive), (n2, Alive)]");
    }
}
