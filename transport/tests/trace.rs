//! Traces of a host: every kind of event, complete steps, and no extra work without a recorder.
#![cfg(feature = "trace")]

use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};

use synod_transport::host::Host;
use synod_transport::ids::{LogIndex, NodeId, Position, Tag, Term, WriteId};
use synod_transport::log::{Runs, Span};
use synod_transport::machine::{Effects, Event, Input, Refusal, Role};
use synod_transport::store::{Append, Body, HardState, MemLogStore, Write};
use synod_transport::time::Instant;
use synod_transport::trace::{Line, LineGroup, Ndjson, Recorder, TraceEvent, Value, groups, read};

use crate::puppet::{Cue, LOOKS, Log, Note, Pull, Puppet};

/// Returns the effects that a test asks for.
fn obey(_: &mut Log, input: &Cue<'_>, to: &mut Effects<Note>) {
    match *input {
        Input::Command { command: pull, .. } => pull(to),
        Input::Propose { tag, count, .. } => {
            let first = LogIndex::new(2);
            to.events.push(Event::Accepted { tag, term: Term::new(1), first, count });
            let span = Span { after: Position::new(1, 1), runs: Runs::one(Term::new(1), count) };
            let append = Some(Append { span, body: Body::Proposed });
            to.write = Some(write(2, append));
        }
        Input::Read { tag } => to.events.push(Event::Refused { tag, reason: Refusal::Busy }),
        _ => {}
    }
}

const fn write(id: u64, append: Option<Append>) -> Write {
    Write { id: WriteId::new(id), truncate_from: None, append, hard_state: None, purge_through: None }
}

fn everything(to: &mut Effects<Note>) {
    let span = Span { after: Position::ZERO, runs: Runs::one(Term::new(1), 1) };
    let leader = Some(NodeId::new(1));
    to.write = Some(Write {
        truncate_from: Some(LogIndex::new(1)),
        hard_state: Some(HardState::from_array([0x0a, 0xff])),
        ..write(1, Some(Append { span, body: Body::Blank }))
    });
    to.send(NodeId::new(2), Note::Number(1));
    to.send_after(WriteId::new(1), NodeId::new(3), Note::Number(2));
    to.apply_through = LogIndex::new(1);
    to.events.push(Event::Role { role: Role::Leader, term: Term::new(1), leader });
    to.events.push(Event::ReadReady { tag: Tag::new(8), index: LogIndex::new(1) });
    let reason = Refusal::NotLeader { leader: None };
    to.events.push(Event::Refused { tag: Tag::new(9), reason });
}

/// Writes each event to memory.
#[derive(Clone, Default)]
struct InMemory(Arc<Mutex<Vec<u8>>>);

impl Recorder for InMemory {
    fn record(&mut self, event: TraceEvent<'_>) {
        let mut out = Ndjson::new(Vec::new());
        out.record(event);
        self.0.lock().unwrap().extend(out.finish().unwrap());
    }
}

/// Runs a host through every kind of input.
fn all_inputs(host: &mut Host<Puppet, MemLogStore>) {
    let at = Instant::from_nanos;
    let mut cx = Context::from_waker(Waker::noop());
    host.wake(at(10)).unwrap();
    host.command(at(20), Tag::new(5), everything).unwrap();
    assert!(host.poll_durable(at(25), &mut cx).is_pending());
    host.store_mut().sync();
    assert!(host.poll_durable(at(30), &mut cx).is_ready());
    host.deliver(at(40), NodeId::new(2), Note::Number(7), &mut Vec::new()).unwrap();
    host.receive(at(50), NodeId::new(2), b"short"[..].into()).unwrap_err();
    host.propose(at(60), Tag::new(4), &mut vec!["a".into(), "b".into()]).unwrap();
    host.read(at(70), Tag::new(5)).unwrap();
    host.take_events(&mut Vec::new());
    host.wake(at(80)).unwrap();
}

fn host() -> Host<Puppet, MemLogStore> {
    Host::new(Puppet::new(obey), MemLogStore::with_manual_sync(), LogIndex::ZERO)
}

fn recorded(mut host: Host<Puppet, MemLogStore>, act: impl FnOnce(&mut Host<Puppet, MemLogStore>)) -> String {
    let recorder = InMemory::default();
    host.record_to(Box::new(recorder.clone()));
    act(&mut host);
    let bytes = recorder.0.lock().unwrap().clone();
    String::from_utf8(bytes).unwrap()
}

/// The trace of [`all_inputs`], which is also the example in `docs/trace.md`.
const TRACE: &str = r#"
{"at":10,"node":1,"event":"InitState","state":{"steps":0}}
{"at":10,"node":1,"event":"Wake"}
{"at":10,"node":1,"event":"Ready","state":{"steps":1}}
{"at":20,"node":1,"event":"Command","tag":5,"command":"pull"}
{"at":20,"node":1,"event":"BecomeLeader","term":1,"leader":1}
{"at":20,"node":1,"event":"Write","id":1,"truncate_from":1,"append":{"after":[0,0],"runs":[[1,1]],"body":"Blank"},"hard_state":"0aff"}
{"at":20,"node":1,"event":"SendNoteRequest","peer":2,"message":{"kind":"Note","number":1}}
{"at":20,"node":1,"event":"Seal","peer":3,"message":{"kind":"Note","number":2},"seal":1,"after":1,"sends":"SendNoteRequest"}
{"at":20,"node":1,"event":"Commit","index":1}
{"at":20,"node":1,"event":"ReadReady","tag":8,"index":1}
{"at":20,"node":1,"event":"Refuse","tag":9,"reason":"NotLeader","leader":0}
{"at":20,"node":1,"event":"Ready","state":{"steps":2}}
{"at":30,"node":1,"event":"Persisted","through":1}
{"at":30,"node":1,"event":"SendNoteRequest","peer":3,"message":{"kind":"Note","number":2},"seal":1}
{"at":30,"node":1,"event":"Ready","state":{"steps":3}}
{"at":40,"node":1,"event":"ReceiveNoteRequest","peer":2,"message":{"kind":"Note","number":7}}
{"at":40,"node":1,"event":"Ready","state":{"steps":4}}
{"at":50,"node":1,"event":"Unreadable","peer":2,"error":"needs 8 more bytes, has 5"}
{"at":60,"node":1,"event":"Propose","tag":4,"count":2}
{"at":60,"node":1,"event":"Write","id":2,"append":{"after":[1,1],"runs":[[1,2]],"body":"Proposed"}}
{"at":60,"node":1,"event":"Replicate","tag":4,"term":1,"first":2,"count":2}
{"at":60,"node":1,"event":"Ready","state":{"steps":5}}
{"at":70,"node":1,"event":"Read","tag":5}
{"at":70,"node":1,"event":"Refuse","tag":5,"reason":"Busy"}
{"at":70,"node":1,"event":"Ready","state":{"steps":6}}
{"at":80,"node":1,"event":"Wake"}
{"at":80,"node":1,"event":"Ready","state":{"steps":7}}
"#;

#[test]
fn each_event_is_recorded_once_and_in_order() {
    let text = recorded(host(), all_inputs);
    for (line, want) in text.lines().zip(TRACE.trim().lines()) {
        assert_eq!(line, want);
    }
    assert_eq!(text.lines().count(), TRACE.trim().lines().count());
}

#[test]
fn a_trace_is_read_back_as_complete_steps() {
    let back: Vec<Line> = read(TRACE.trim().as_bytes()).map(Result::unwrap).collect();
    let again: Vec<String> = back.iter().map(|line| serde_json::to_string(line).unwrap()).collect();
    assert_eq!(again, TRACE.trim().lines().collect::<Vec<_>>());
    let groups: Vec<LineGroup> = groups(read(TRACE.trim().as_bytes())).map(Result::unwrap).collect();
    let alone = groups.iter().filter(|group| matches!(group, LineGroup::Alone(_))).count();
    assert_eq!((groups.len(), alone), (9, 2), "seven steps, InitState and an unreadable frame");
    for group in &groups {
        if let LineGroup::Step { input, effects, end } = group {
            assert!(end.state.is_some() && end.event == "Ready", "{input:?}");
            assert!(effects.iter().all(|line| line.state.is_none() && line.at == input.at));
        }
    }
}

#[test]
fn a_failed_step_is_complete_and_the_last() {
    let mut broken = Puppet::new(obey);
    broken.broken = true;
    let broken = Host::new(broken, MemLogStore::with_manual_sync(), LogIndex::ZERO);
    let text = recorded(broken, |host| {
        host.wake(Instant::from_nanos(3)).unwrap_err();
        host.wake(Instant::from_nanos(4)).unwrap_err();
    });
    let events: Vec<String> = read(text.as_bytes()).map(|line| line.unwrap().event).collect();
    assert_eq!(events, ["InitState", "Wake", "Failed"]);
    let failed = read(text.as_bytes()).last().unwrap().unwrap();
    assert_eq!(failed.get("error"), Some(&Value::word("invariant broken: as planted")));
    assert_eq!(failed.state, Some(Value::record([("steps", 1u64.into())])));
}

#[test]
fn nothing_is_sent_if_the_store_rejects_the_write() {
    let text = recorded(host(), |host| {
        let gap: Pull = |to| {
            to.write = Some(write(9, None));
            to.send(NodeId::new(2), Note::Number(1));
        };
        host.command(Instant::ZERO, Tag::new(5), gap).unwrap_err();
    });
    let events: Vec<String> = read(text.as_bytes()).map(|line| line.unwrap().event).collect();
    assert_eq!(events, ["InitState", "Command", "Write", "Failed"]);
}

#[test]
fn recording_can_start_later() {
    let mut host = host();
    host.command(Instant::ZERO, Tag::new(5), everything).unwrap();
    let text = recorded(host, |host| {
        host.store_mut().sync();
        assert!(host.poll_durable(Instant::ZERO, &mut Context::from_waker(Waker::noop())).is_ready());
    });
    let lines: Vec<Line> = read(text.as_bytes()).map(Result::unwrap).collect();
    let events: Vec<&str> = lines.iter().map(|line| &*line.event).collect();
    assert_eq!(
        events,
        ["InitState", "Persisted", "SendNoteRequest", "Ready"],
        "earlier events are not repeated"
    );
    assert_eq!(lines.iter().find_map(|line| line.get("seal")), Some(&Value::Number(1)));
}

#[test]
fn nothing_is_described_without_a_recorder() {
    let mut host = host();
    LOOKS.set(0);
    all_inputs(&mut host);
    assert_eq!(LOOKS.get(), 0);
    recorded(self::host(), all_inputs);
    assert!(LOOKS.get() > 10);
}
