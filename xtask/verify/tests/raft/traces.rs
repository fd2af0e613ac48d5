//! The trace of a simulation is complete: it contains every kind of event, and the recorded writes lead to the recorded states.

use std::collections::{BTreeMap, BTreeSet};

use synod_sim::{Outcome, SharedBuffer};
use synod_transport::trace::{Line, LineGroup, Value, groups, read};
use synod_verify::raft::{simulate, simulate_traced};

fn traced(seed: u64) -> (Outcome, Vec<u8>) {
    let out = SharedBuffer::default();
    let (outcome, _) = simulate_traced(seed, 3, None, Box::new(out.clone())).unwrap();
    (outcome, out.take())
}

#[test]
fn recording_a_trace_does_not_change_the_run() {
    for seed in 0..3 {
        let (outcome, bytes) = traced(seed);
        assert_eq!(outcome, simulate(seed, 3, None).0);
        assert!(traced(seed).1 == bytes, "the traces of seed {seed} differ");
    }
}

/// The state of a node, derived from its events.
#[derive(Debug, PartialEq, Eq, Clone)]
struct Replica {
    /// The term of each entry.
    log: Vec<u64>,
    ballot: (u64, u64),
    written: u64,
    durable: u64,
    ballot_write: u64,
}

fn number(value: Option<&Value>) -> u64 {
    value.and_then(Value::as_number).expect("a number")
}

fn terms(runs: Option<&Value>) -> impl Iterator<Item = u64> + '_ {
    let runs = runs.and_then(Value::as_list).expect("runs").iter();
    runs.flat_map(|run| {
        let run = run.as_list().expect("a run");
        (0..number(run.get(1))).map(|_| number(run.first()))
    })
}

impl Replica {
    fn restored(state: &Value) -> Self {
        let log = terms(state.get("log").and_then(|log| log.get("runs"))).collect();
        let ballot = (number(state.get("term")), number(state.get("vote")));
        Self { log, ballot, written: 0, durable: 0, ballot_write: 0 }
    }

    fn write(&mut self, write: &Line) {
        self.written += 1;
        assert_eq!(number(write.get("id")), self.written, "the numbers of writes have no gaps");
        if let Some(from) = write.get("truncate_from") {
            self.log.truncate(usize::try_from(number(Some(from)) - 1).unwrap());
        }
        if let Some(append) = write.get("append") {
            let after = append.get("after").and_then(Value::as_list).expect("a position");
            assert_eq!(number(after.get(1)), self.log.len() as u64, "no hole in {write:?}");
            assert_eq!(number(after.first()), self.log.last().copied().unwrap_or_default());
            self.log.extend(terms(append.get("runs")));
        }
        if let Some(state) = write.get("hard_state") {
            let ballot = (number(state.get("term")), number(state.get("vote")));
            // A follower that counts its starts writes the same ballot again.
            if ballot != self.ballot {
                (self.ballot, self.ballot_write) = (ballot, self.written);
            }
        }
    }

    /// What a state must say if the lines before it said everything.
    fn check(&self, state: &Value) {
        let shown = Self::restored(state);
        assert_eq!((&shown.log, shown.ballot), (&self.log, self.ballot));
        assert_eq!(number(state.get("unsaved")), self.written - self.durable);
        assert_eq!(number(state.get("ballot_after")), self.ballot_write.saturating_sub(self.durable));
    }
}

#[test]
fn the_recorded_writes_lead_to_the_recorded_states_and_every_event_occurs() {
    let (mut events, mut kinds) = (BTreeSet::new(), BTreeSet::new());
    let mut checked = 0;
    for seed in 0..12 {
        let mut nodes: BTreeMap<u64, Replica> = BTreeMap::new();
        for group in groups(read(&*traced(seed).1)) {
            let (lines, end) = match group.unwrap() {
                LineGroup::Alone(line) if line.event == "InitState" => {
                    let restored = Replica::restored(line.state.as_ref().expect("a state"));
                    nodes.insert(line.node, restored);
                    (vec![line], None)
                }
                LineGroup::Alone(line) => (vec![line], None),
                LineGroup::Step { input, effects, end } => {
                    let lines = [vec![input], effects].concat();
                    (lines, Some(end))
                }
            };
            for line in &lines {
                events.insert(line.event.clone());
                let kind = line.message.as_ref().and_then(|message| message.get("kind"));
                kinds.extend(kind.and_then(Value::as_text).map(str::to_owned));
                match &*line.event {
                    "Write" => nodes.get_mut(&line.node).expect("a running node").write(line),
                    "Persisted" => {
                        nodes.get_mut(&line.node).expect("a running node").durable =
                            number(line.get("through"));
                    }
                    _ => {}
                }
            }
            if let Some(end) = end.filter(|end| end.event == "Ready") {
                nodes.get(&end.node).expect("a running node").check(end.state.as_ref().expect("a state"));
                checked += 1;
            }
        }
    }
    assert!(checked > 10_000, "{checked} states");
    let want = "Append Appended Conflict Heartbeat HeartbeatReply Outdated PreVote PreVoteReply Read ReadReply Vote VoteReply";
    assert_eq!(kinds.iter().map(String::as_str).collect::<Vec<_>>(), want.split(' ').collect::<Vec<_>>());
    let messages =
        ["RequestPreVote", "RequestVote", "AppendEntries", "Heartbeat"].into_iter().flat_map(|noun| {
            ["Request", "Response"].into_iter().flat_map(move |end| {
                ["Send", "Receive"].into_iter().map(move |verb| format!("{verb}{noun}{end}"))
            })
        });
    let others = "InitState BecomeFollower BecomePreCandidate BecomeCandidate BecomeLeader Commit Replicate Wake Propose Read \
                  Persisted Write Seal Refuse ReadReady Start Crash Drop Duplicate Invoke Complete";
    for event in messages.chain(others.split_whitespace().map(str::to_owned)) {
        assert!(events.contains(&event), "no {event}");
    }
}

/// The tag of a request identifies the operation of the client.
#[test]
fn every_request_belongs_to_a_client_and_is_answered_at_most_once() {
    let (mut asked, mut answered) = (0, 0);
    for seed in 0..6 {
        let mut open: BTreeMap<u64, (Line, bool)> = BTreeMap::new();
        for line in read(&*traced(seed).1).map(Result::unwrap) {
            let operation = line.get("operation").and_then(Value::as_number);
            match &*line.event {
                "Invoke" => {
                    let again = open.insert(operation.expect("a number"), (line, false));
                    assert_eq!(again, None, "an operation starts once");
                }
                "Complete" => {
                    let (invoke, over) =
                        open.get_mut(&operation.unwrap()).expect("the operation has started");
                    assert!(!*over, "{line:?} is repeated");
                    assert_eq!((invoke.node, invoke.get("client")), (line.node, line.get("client")));
                    *over = true;
                    answered += 1;
                }
                "Propose" | "Read" => {
                    let (invoke, _) = &open[&number(line.get("tag"))];
                    assert_eq!(invoke.node, line.node);
                    assert_eq!(invoke.get("request").and_then(Value::as_text), Some(&*line.event));
                    assert_eq!(invoke.get("count"), line.get("count"));
                    asked += 1;
                }
                _ => {}
            }
        }
    }
    assert!(asked > 100 && answered > 100, "{asked} requests, {answered} answers");
}
