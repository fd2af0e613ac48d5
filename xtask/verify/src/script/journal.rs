//! Everything that happened in a script: as text for people, and as a trace.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use synod_transport::host::decode;
use synod_transport::machine::{Message, observe_message};
use synod_transport::time::Instant;
use synod_transport::trace::{Fields, Line, Ndjson, Recorder, TraceEvent, Value, named};

use super::show;
use super::syntax::Link;

/// The duration of an event in the trace. The nodes' own clocks don't advance.
const STEP: Duration = Duration::from_micros(1);

#[derive(Default)]
struct Events {
    at: Instant,
    lines: Vec<Line>,
    text: Vec<String>,
}

/// A shared list of events. Hosts and disks add to it too.
#[derive(Clone, Default)]
pub(super) struct Journal(Arc<Mutex<Events>>);

impl Journal {
    /// Starts the next event. `now` is the time of the nodes.
    pub(super) fn advance(&self, now: Instant) {
        let mut events = self.lock();
        events.at = events.at.plus(STEP).max(now);
    }

    /// Adds a line of text.
    pub(super) fn print(&self, line: String) {
        self.lock().text.push(line);
    }

    /// Removes and returns the text.
    pub(super) fn take_text(&self) -> Vec<String> {
        core::mem::take(&mut self.lock().text)
    }

    /// Reduces the text to the important lines.
    pub(super) fn summarize(&self) {
        self.lock().text.retain(|line| show::is_important(line));
    }

    /// Adds an event to the trace that no host reports.
    pub(super) fn note(&self, node: u64, event: &str, fields: Fields) {
        self.push(Line { node, event: event.to_owned(), fields, ..Line::default() });
    }

    /// Adds the loss of a message to the trace.
    pub(super) fn lost<M: Message>(&self, (from, to): Link, frame: &Bytes, reason: &'static str) {
        let content = decode::<M>(frame.clone(), &mut Vec::new());
        self.push(Line {
            node: from,
            event: "Drop".to_owned(),
            peer: Some(to),
            message: content.ok().as_ref().map(observe_message),
            fields: named([("reason", Value::word(reason))]),
            ..Line::default()
        });
    }

    /// Whether the node has started and done nothing else.
    pub(super) fn is_new(&self, node: u64) -> bool {
        let events = self.lock();
        let events = events.lines.iter().filter(|line| line.node == node).map(|line| line.event.as_str());
        events.filter(|event| *event != "News").eq(["Start", "InitState", "Wake", "Ready"])
    }

    /// Removes the events of a node, which starts again with another disk.
    pub(super) fn forget(&self, node: u64) {
        self.lock().lines.retain(|line| line.node != node);
    }

    /// Writes the trace.
    pub(super) fn write(&self, out: impl io::Write) -> io::Result<()> {
        let mut ndjson = Ndjson::new(out);
        for line in &self.lock().lines {
            ndjson.record(line.to_event());
        }
        ndjson.finish().map(drop)
    }

    fn push(&self, line: Line) {
        let mut events = self.lock();
        let at = events.at.as_nanos();
        events.lines.push(Line { at, ..line });
    }

    fn lock(&self) -> MutexGuard<'_, Events> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Recorder for Journal {
    fn record(&mut self, event: TraceEvent<'_>) {
        if let Some(line) = show::describe(&event) {
            self.print(line);
        }
        self.push(Line::of(event));
    }
}
