//! Scripts produce their recorded output. Their traces are complete, ordered, repeatable, and allowed by the specification.

use std::collections::BTreeSet;

use proptest::prelude::*;
use synod_transport::trace::{Line, LineGroup, Value, groups, read};
use synod_verify::raft::refine::{specification, validate_simulation};
use synod_verify::raft::script::{Problem, ScriptError, record, trace};

use crate::recorded::{self, scripts};

fn traced(script: &str) -> Vec<u8> {
    let mut out = Vec::new();
    trace(script, &mut out).unwrap();
    out
}

fn lines(script: &str) -> Vec<Line> {
    read(&*traced(script)).map(Result::unwrap).collect()
}

fn word<'a>(line: &'a Line, name: &str) -> &'a str {
    line.get(name).and_then(Value::as_text).unwrap_or_else(|| panic!("no {name} in {line:?}"))
}

fn number(line: &Line, name: &str) -> u64 {
    line.get(name).and_then(Value::as_number).unwrap_or_else(|| panic!("no {name} in {line:?}"))
}

/// The first message that is received or lost without having been sent. Scripts never split frames.
fn never_sent(lines: &[Line]) -> Option<&Line> {
    let mut undelivered: Vec<(u64, u64, &Value)> = Vec::new();
    lines.iter().find(|line| {
        let (node, peer) = (line.node, line.peer.unwrap_or_default());
        let Some(message) = line.message.as_ref() else { return false };
        let (from, to) = if line.event.starts_with("Receive") { (peer, node) } else { (node, peer) };
        if line.event.starts_with("Send") {
            undelivered.push((from, to, message));
        }
        let ends = line.event.starts_with("Receive") || line.event == "Drop";
        let found = undelivered.iter().position(|it| *it == (from, to, message));
        ends && found.map(|at| undelivered.remove(at)).is_none()
    })
}

#[test]
fn the_scripts_produce_their_recorded_output() {
    recorded::check("raft", record);
}

#[test]
fn every_script_has_a_complete_and_repeatable_trace() {
    let (scripts, mut events) = (scripts("raft"), BTreeSet::new());
    assert!(scripts.len() >= 10);
    for (name, script) in &scripts {
        let bytes = traced(script);
        assert!(traced(script) == bytes, "{name}: two traces differ");
        let (mut steps, mut clock) = (0, 0);
        for group in groups(read(&*bytes)) {
            match group.unwrap_or_else(|error| panic!("{name}: {error}")) {
                LineGroup::Step { input, effects, end } => {
                    assert_eq!(end.event, "Ready");
                    assert!(effects.iter().chain([&end]).all(|line| line.at == input.at));
                    assert!(input.at > clock || input.event == "Wake", "{name}: two steps at {clock}");
                    (steps, clock) = (steps + 1, input.at);
                }
                LineGroup::Alone(line) => {
                    assert!(line.at >= clock, "{name}: time goes backwards at {line:?}");
                    clock = line.at;
                }
            }
        }
        assert!(steps > 20, "{name}: {steps} steps");
        let lines = lines(script);
        println!("{name}: {steps} steps, {} lines", lines.len());
        assert_eq!(never_sent(&lines), None, "{name}");
        // `never_sent` finds a message whose `Send` event is missing.
        let received = lines.iter().find(|line| line.event.starts_with("Receive")).expect("a message");
        let sent = |line: &&Line| line.event.starts_with("Send") && line.message == received.message;
        let without: Vec<Line> = lines.iter().filter(|line| !sent(line)).cloned().collect();
        assert!(never_sent(&without).is_some(), "{name}");
        events.extend(lines.into_iter().map(|line| line.event));
    }
    let want = "Start InitState Crash Drop Partition PartitionHealed Pause Resume Apply Invoke Complete";
    for event in want.split(' ') {
        assert!(events.contains(event), "no {event}");
    }
}

#[test]
fn the_specification_allows_every_step_of_the_scripts() {
    let module = specification().unwrap();
    let mut steps = 0;
    // In the specification, servers start with an empty disk.
    for (name, script) in scripts("raft").iter().filter(|(_, script)| !script.contains("\ndisk ")) {
        let allowed = validate_simulation(&module, &*traced(script));
        steps += allowed.unwrap_or_else(|error| panic!("{name}: {error}"));
    }
    assert!(steps > 500, "{steps} steps");
}

/// Client, operation and status of each answer, in order.
fn answers(lines: &[Line]) -> Vec<(u64, u64, &str)> {
    let answers = lines.iter().filter(|line| line.event == "Complete");
    answers.map(|line| (number(line, "client"), number(line, "operation"), word(line, "status"))).collect()
}

#[test]
fn a_paused_leader_is_replaced_and_refuses_its_clients() {
    let lines = lines(&scripts("raft")["paused_leader"]);
    let place = |event: &str| {
        lines
            .iter()
            .position(|line| line.event == event && line.node == 1)
            .unwrap_or_else(|| panic!("no {event}"))
    };
    let (paused, resumed) = (place("Pause"), place("Resume"));
    assert!(lines[paused + 1..resumed].iter().all(|line| line.node != 1), "a paused node does nothing");
    assert!(lines[paused..resumed].iter().any(|line| line.event == "BecomeLeader" && line.node == 3));
    // Its read is refused, and x is in no log.
    assert_eq!(answers(&lines), [(2, 2, "Refused"), (1, 1, "Refused")]);
    let last = &lines.iter().rfind(|line| line.event == "Ready" && line.node == 1).unwrap().state;
    assert_eq!(last.as_ref().unwrap().get("role").and_then(Value::as_text), Some("Follower"));
}

#[test]
fn a_torn_write_is_dropped_and_its_entry_sent_again() {
    let lines = lines(&scripts("raft")["torn_write"]);
    let crash = lines.iter().find(|line| line.event == "Crash").expect("a crash");
    assert_eq!((number(crash, "unsynced"), number(crash, "survived")), (2, 1));
    assert_eq!(crash.get("torn").and_then(Value::as_bool), Some(true));
    let restored = lines.iter().rfind(|line| line.event == "InitState").and_then(|line| line.state.as_ref());
    let runs = restored.and_then(|state| state.get("log")?.get("runs")).expect("a log");
    assert_eq!(runs, &Value::from_iter([[1_u64, 3].into_iter().collect::<Value>()]), "entry z is lost");
    assert_eq!(answers(&lines), [(1, 1, "Done"), (1, 2, "Done"), (2, 3, "Done")]);
    let through = lines.iter().rfind(|line| line.event == "Apply" && line.node == 2).unwrap();
    assert_eq!(through.get("through"), Some(&[1_u64, 4].into_iter().collect()));
}

#[test]
fn the_outcome_of_a_request_is_unknown_after_a_crash() {
    let lines = lines("nodes 3\nlead 1\npropose 1 x\ncrash 1\n");
    assert_eq!(answers(&lines), [(1, 1, "Unknown")]);
    let refused = self::lines("nodes 3\nlead 1\npropose 2 x\n");
    let complete = refused.last().expect("lines");
    assert_eq!((word(complete, "status"), number(complete, "leader")), ("Refused", 1));
}

#[test]
fn an_invalid_script_gives_an_error_with_its_line() {
    let problem = |script: &str| match trace(script, Vec::new()).unwrap_err() {
        ScriptError::Command { line, problem } => (line, problem),
        error => panic!("{error}"),
    };
    assert_eq!(problem("dance"), (1, Problem::Unknown("dance".to_owned())));
    assert_eq!(problem("# three\n\nnodes x"), (3, Problem::Number("x".to_owned())));
    assert_eq!(problem("nodes 999999999999"), (1, Problem::Number("999999999999".to_owned())));
    assert_eq!(problem("nodes 3\n----\n\ncut 1-2"), (4, Problem::Link("1-2".to_owned())));
    let after = |command: &str| problem(&format!("nodes 3\n{command}")).1;
    assert_eq!(after("nodes 3"), Problem::Again);
    for nobody in
        ["read 4", "cut 1->4", "drop 4->1", "deliver 1->4", "disk 4 1 term 1", "restart 4", "crash 4"]
    {
        assert_eq!(after(nobody), Problem::Nobody(4), "{nobody}");
    }
    assert_eq!(after("restart 1"), Problem::Up(1));
    assert_eq!(after("resume 1"), Problem::NotPaused(1));
    assert_eq!(after("crash 1 torn"), Problem::Unsynced { node: 1, unsynced: 0 });
    assert_eq!(after("persist-one 1"), Problem::Unsynced { node: 1, unsynced: 0 });
    assert_eq!(after("campaign 1\ndisk 1 1 term 1"), Problem::NotFresh(1));
    for asked in ["read 2", "propose 2 x", "campaign 2", "persist 2", "pause 2"] {
        assert_eq!(after(&format!("crash 2\n{asked}")), Problem::Down(2), "{asked}");
        assert_eq!(after(&format!("pause 2\n{asked}")), Problem::Paused(2), "{asked}");
    }
    assert_eq!(after("pause 2\ndeliver 1->2"), Problem::Paused(2));
    assert!(matches!(after("disk 1 5 term 1"), Problem::Start { node: 1, .. }));
    assert!(matches!(record("nodes 0").map(drop), Ok(())));
}

#[test]
fn an_error_of_the_writer_is_returned() {
    let full: &mut [u8] = &mut [];
    assert!(matches!(trace("nodes 3", full), Err(ScriptError::Write(_))));
}

/// A random command. Most of them make sense for three nodes.
fn command() -> impl Strategy<Value = String> {
    let node = || 1_u8..4;
    let of_node = "(campaign|read|persist|persist-one|lead|crash|restart|pause|resume|propose)";
    prop_oneof![
        (of_node, node()).prop_map(|(command, node)| format!("{command} {node}")),
        ("propose", node(), "[a-c]( [a-c]){0,2}")
            .prop_map(|(command, node, what)| format!("{command} {node} {what}")),
        (node(), 0_u8..3).prop_map(|(node, keep)| format!("crash {node} keep {keep} torn")),
        ("(deliver|drop|cut)", node(), node())
            .prop_map(|(command, from, to)| format!("{command} {from}->{to}")),
        (node(), "[0-9](,[0-9]){0,3}", 0_u8..9)
            .prop_map(|(node, terms, term)| format!("disk {node} {terms} term {term}")),
        ("(tick|run)", 0_u16..1500).prop_map(|(command, millis)| format!("{command} {millis}")),
        "(settle|deliver-all|heal|queue|status|batch [0-2])".prop_map(|command| command),
        "[ -~]{0,12}".prop_map(|command| command),
    ]
}

proptest! {
    /// Skips invalid commands. The others give a complete trace.
    #[test]
    fn random_scripts_never_panic(commands in prop::collection::vec(command(), 1..40)) {
        let mut script = "nodes 3\n".to_owned();
        for command in commands {
            let longer = format!("{script}{command}\n");
            match trace(&longer, std::io::sink()) {
                Ok(()) => script = longer,
                Err(ScriptError::Command { line, .. }) => prop_assert_eq!(line, longer.lines().count()),
                Err(error) => return Err(TestCaseError::fail(error.to_string())),
            }
        }
        let lines = lines(&script);
        prop_assert_eq!(never_sent(&lines), None);
        prop_assert!(groups(lines.iter().cloned().map(Ok)).all(|group| group.is_ok()));
        let open = |event| lines.iter().filter(|line| line.event == event).count();
        prop_assert!(open("Complete") <= open("Invoke"));
    }
}
