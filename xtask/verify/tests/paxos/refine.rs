//! `Log.tla` allows every step of simulated runs, and rejects those of planted faults.

use synod_sim::SharedBuffer;
use synod_verify::coverage::Counts;
use synod_verify::paxos::Fault;
use synod_verify::paxos::log_cluster::simulate_traced;
use synod_verify::paxos::refine::{simulated, specification, validate_simulation};
use synod_verify::refine::{RunError, TraceError};

#[test]
fn ten_runs_conform_and_take_every_action_of_the_specification() {
    let module = specification().unwrap();
    let mut seen = Counts::new();
    for seed in 0..10 {
        seen.extend(simulated(&module, seed, None).unwrap_or_else(|error| panic!("seed {seed}: {error}")));
    }
    let next = include_str!("../../../../paxos/spec/Log.tla")
        .lines()
        .find(|line| line.starts_with("Next =="))
        .unwrap();
    let actions: Vec<_> = next.split(' ').filter_map(|word| Some(word.split_once('(')?.0)).collect();
    assert_eq!(actions, ["Lead", "Propose", "Promise", "Accept", "Adopt"]);
    let stuttering = ["LatePromise", "SendPromise", "Learn"];
    let events = ["write lost in a crash", "log truncated", "log purged", "snapshot installed"];
    for expected in actions.into_iter().chain(stuttering).chain(events) {
        assert!(seen.contains_key(expected), "{expected} is missing in {seen:?}");
    }
}

#[test]
fn the_specification_rejects_planted_faults() {
    let module = specification().unwrap();
    // To save time, each search begins at a seed that is known to reveal the fault.
    for (fault, from, action) in [
        (Fault::KeepOwnLog, 4, "Lead"),
        (Fault::AdoptLongest, 574, "Lead"),
        (Fault::LeadWithoutQuorum, 0, "Lead"),
        (Fault::CountOldLogs, 45, "Lead"),
        (Fault::ForgetPromise, 0, "SendPromise"),
        (Fault::AcceptOldLeader, 168, "Accept"),
        (Fault::AcceptGap, 370, "Accept"),
        (Fault::AnswerBeforeSync, 0, "Accept"),
        (Fault::DecideOldEntries, 1, "Learn"),
        (Fault::CountUnsynced, 1, "Learn"),
        (Fault::DecideBeyondMatch, 49, "Learn"),
    ] {
        let is_rejected = |seed| is_refused(&simulated(&module, seed, Some(fault)), action);
        assert!((from..from + 200).any(is_rejected), "no {action} is rejected with {fault:?}");
    }
}

/// With `Fault::AcceptWithoutRaising`, the node notices the mistake and stops before it writes anything. So the trace is edited instead.
#[test]
fn accepting_without_raising_the_promise_is_rejected() {
    let edit = |trace: String| {
        let line =
            trace.lines().find(|line| line.contains("\"append\"") && line.contains("\"hard_state\""))?;
        Some(trace.replacen(line, &line.replace("hard_state", "unknown"), 1))
    };
    let result = validate(&(47..247).map(trace).find_map(edit).unwrap());
    assert!(is_refused(&result, "Accept"), "{result:?}");
}

#[test]
fn lowering_the_stored_ballot_is_rejected() {
    let trace = trace(1);
    let line = trace.lines().rfind(|line| line.contains("\"hard_state\"")).unwrap();
    let lowered = line.replace("\"hard_state\"", "\"hard_state\":0,\"unknown\"");
    let error = validate(&trace.replacen(line, &lowered, 1)).unwrap_err().to_string();
    assert!(error.contains("a lower ballot"), "{error}");
}

#[test]
fn a_trace_that_cannot_be_checked_is_refused_with_the_reason() {
    let trace = trace(1);
    let replaced = |old, new| trace.replacen(old, new, 1);
    let first_node: Vec<_> = trace.lines().filter(|line| line.contains("\"node\":1,")).collect();
    for (edited, reason) in [
        (replaced("\"Blank\"", "\"Configuration\""), "fixed members"),
        (replaced("\"members\":[1,2,3]", "\"members\":[1,2]"), "fixed members"),
        (replaced("\"incarnation\":1", "\"unix_nanos\":1"), "real process"),
        (first_node.join("\n") + "\n", "lacks node 2"),
        (replaced("\"ballot\":0", "\"ballot\":1"), "other than its durable writes"),
        (replaced("\"after\":[0,0]", "\"after\":[0,1]"), "doesn't continue the log"),
        (
            replaced("\"Persisted\",\"through\":1", "\"Persisted\",\"through\":0"),
            "before its write is durable",
        ),
        (replaced("\"ballot\":0", "\"term\":0"), "not a state of Multi-Paxos"),
    ] {
        let error = validate(&edited).unwrap_err().to_string();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

fn trace(seed: u64) -> String {
    let buffer = SharedBuffer::default();
    simulate_traced(seed, Box::new(buffer.clone())).unwrap();
    String::from_utf8(buffer.take()).unwrap()
}

fn validate(trace: &str) -> Result<Counts, TraceError> {
    validate_simulation(&specification().unwrap(), trace.as_bytes())
}

fn is_refused(result: &Result<Counts, TraceError>, action: &str) -> bool {
    matches!(result, Err(TraceError::Run(RunError::Refused { refusal, .. })) if refusal.action.starts_with(action))
}
