//! What each client did, as a history to check and as a trace.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use synod_sim::linear::{Answer, Kind, Operation};
use synod_transport::ids::NodeId;
use synod_transport::time::Instant;
use synod_transport::trace::{Fields, Ndjson, Recorder, TraceEvent, Value, named};

use super::faults::Act;
use super::traces;
use crate::load::Call;

/// Everything that is checked after a run.
pub(super) struct Run {
    pub(super) calls: Vec<Call>,
    /// Leaders that were killed or paused, and nodes that were replaced.
    pub(super) failures: Vec<Act>,
    /// How long the clients ran.
    pub(super) span: Duration,
}

impl Run {
    /// The writes that were acknowledged.
    pub(super) fn writes(&self) -> impl Iterator<Item = &Operation> {
        self.calls.iter().map(|it| &it.operation).filter(|it| it.kind != Kind::Get && it.complete.is_some())
    }
}

/// The history to check, ordered by the start of each call.
pub(super) fn history(calls: &[Call]) -> Vec<Operation> {
    let mut history: Vec<Operation> =
        calls.iter().filter(|call| !call.refused).map(|call| call.operation.clone()).collect();
    history.sort_by_key(|operation| operation.invoke);
    history
}

/// Writes the traces of the clients and of what was done to the nodes, by the clock of this program.
pub(super) fn write(folder: &Path, unix_nanos: u64, calls: &[Call], acts: &[Act]) -> anyhow::Result<()> {
    let create = |name| File::create(folder.join(name)).map(BufWriter::new);
    let write_both = || {
        write_to(create(traces::CLIENTS)?, unix_nanos, calls)?;
        let mut out = start(create(traces::FAULTS)?, unix_nanos);
        for Act { at, node, what } in acts {
            out.record(TraceEvent::new(Instant::from_nanos(*at), NodeId::new(*node as u64 + 1), what));
        }
        out.finish().map(drop)
    };
    write_both().with_context(|| format!("trace: {}", folder.display()))
}

/// Begins a trace with the wall-clock time.
fn start<W: Write>(out: W, unix_nanos: u64) -> Ndjson<W> {
    let (mut out, fields) = (Ndjson::new(out), &named([("unix_nanos", unix_nanos.into())]));
    out.record(TraceEvent { fields, ..TraceEvent::new(Instant::ZERO, NodeId::ZERO, "Start") });
    out
}

/// Writes `Invoke` and `Complete` events in order of time.
fn write_to(out: impl Write, unix_nanos: u64, calls: &[Call]) -> io::Result<()> {
    let mut calls: Vec<&Call> = calls.iter().collect();
    calls.sort_by_key(|call| call.operation.invoke);
    let numbered = (0_u64..).zip(&calls);
    // Events of the same nanosecond overlap, so calls come before answers.
    let mut events: Vec<(u64, bool, u64, &Call)> = numbered
        .flat_map(|(number, call)| {
            [(call.operation.invoke, false, number, *call), (call.ended, true, number, *call)]
        })
        .collect();
    events.sort_by_key(|(at, is_end, number, _)| (*at, *is_end, *number));
    let mut out = start(out, unix_nanos);
    for (at, is_end, number, call) in events {
        let (event, more) =
            if is_end { ("Complete", answer(call)) } else { ("Invoke", request(&call.operation)) };
        let mut fields = named([("client", call.operation.client.into()), ("operation", number.into())]);
        fields.extend(more);
        let event = TraceEvent::new(Instant::from_nanos(at), NodeId::ZERO, event);
        out.record(TraceEvent { fields: &fields, ..event });
    }
    out.finish().map(drop)
}

fn request(operation: &Operation) -> Fields {
    let text = |it: &String| Value::from(it.clone());
    let (name, more) = match &operation.kind {
        Kind::Get => ("Get", Fields::new()),
        Kind::Put(value) => ("Put", named([("value", text(value))])),
        Kind::CompareAndSet { expect, new } => {
            let expect = expect.as_ref().map_or_default(text);
            ("CompareAndSet", named([("expect", expect), ("value", text(new))]))
        }
        Kind::Delete => ("Delete", Fields::new()),
    };
    let mut fields = named([("request", Value::word(name)), ("key", text(&operation.key))]);
    fields.extend(more);
    fields
}

fn answer(call: &Call) -> Fields {
    let status = match call.operation.result {
        _ if call.refused => "Refused",
        Answer::Unknown => "Unknown",
        _ => "Done",
    };
    let mut fields = named([("status", Value::word(status))]);
    match &call.operation.result {
        Answer::Unknown | Answer::Done => {}
        Answer::Value(value) => {
            fields.extend(named([("value", value.clone().map_or_default(Value::from))]));
        }
        Answer::Swapped(swapped) => fields.extend(named([("swapped", (*swapped).into())])),
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(client: u64, kind: Kind, (invoke, ended): (u64, u64), result: Answer) -> Call {
        let complete = (result != Answer::Unknown).then_some(ended);
        let operation = Operation { client, key: "k".into(), kind, invoke, complete, result };
        Call { operation, ended, refused: false }
    }

    #[test]
    fn traces_are_ordered_by_time_and_the_history_omits_requests_without_effect() {
        let swap = Kind::CompareAndSet { expect: None, new: "b".into() };
        let refused = Call { refused: true, ..call(1, Kind::Delete, (7, 8), Answer::Unknown) };
        let calls = [
            refused,
            call(1, Kind::Put("a".into()), (2, 6), Answer::Unknown),
            call(0, Kind::Get, (1, 2), Answer::Value(None)),
            call(0, swap, (3, 5), Answer::Swapped(true)),
        ];
        let mut out = Vec::new();
        write_to(&mut out, 9, &calls).expect("written");
        let want = concat!(
            r#"{"at":0,"node":0,"event":"Start","unix_nanos":9}
{"at":1,"node":0,"event":"Invoke","client":0,"operation":0,"request":"Get","key":"k"}
{"at":2,"node":0,"event":"Invoke","client":1,"operation":1,"request":"Put","key":"k","value":"a"}
{"at":2,"node":0,"event":"Complete","client":0,"operation":0,"status":"Done","value":null}
{"at":3,"node":0,"event":"Invoke","client":0,"operation":2,"request":"CompareAndSet","key":"k","expect":null,"#,
            r#""value":"b"}
{"at":5,"node":0,"event":"Complete","client":0,"operation":2,"status":"Done","swapped":true}
{"at":6,"node":0,"event":"Complete","client":1,"operation":1,"status":"Unknown"}
{"at":7,"node":0,"event":"Invoke","client":1,"operation":3,"request":"Delete","key":"k"}
{"at":8,"node":0,"event":"Complete","client":1,"operation":3,"status":"Refused"}
"#
        );
        assert_eq!(String::from_utf8(out).expect("text"), want);
        let judged: Vec<u64> = history(&calls).iter().map(|operation| operation.invoke).collect();
        assert_eq!(judged, [1, 2, 3]);
    }
}
