//! Writes and reads traces as lines of JSON.

use std::io::{self, BufRead, Write};

use super::{Line, Recorder, TraceEvent};

/// Writes one JSON object per line. After an error it writes nothing more, and [`Ndjson::finish`] returns the error.
#[derive(Debug)]
pub struct Ndjson<W: Write> {
    out: W,
    /// A buffer, so that each line reaches `out` in a single write.
    line: Vec<u8>,
    error: Option<io::Error>,
}

impl<W: Write> Ndjson<W> {
    /// Writes to `out`, which should be buffered.
    pub fn new(out: W) -> Self {
        Self { out, line: Vec::new(), error: None }
    }

    /// Flushes the output. Returns the first error, if there was one.
    pub fn finish(mut self) -> io::Result<W> {
        match self.error.take() {
            Some(error) => Err(error),
            None => self.out.flush().map(|()| self.out),
        }
    }
}

impl<W: Write> Recorder for Ndjson<W> {
    fn record(&mut self, event: TraceEvent<'_>) {
        if self.error.is_some() {
            return;
        }
        self.line.clear();
        let written = serde_json::to_writer(&mut self.line, &event).map_err(io::Error::from).and_then(|()| {
            self.line.push(b'\n');
            self.out.write_all(&self.line)
        });
        self.error = written.err();
    }
}

/// Why a trace could not be read. Lines are counted from 1.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The file could not be read.
    #[error("line {line}: {error}")]
    Io {
        /// The affected line.
        line: u64,
        /// The cause.
        #[source]
        error: io::Error,
    },
    /// The line is not a valid trace event.
    #[error("line {line}: {problem}")]
    Malformed {
        /// The invalid line.
        line: u64,
        /// The problem.
        problem: String,
    },
    /// The trace ends in the middle of a line or a step, because its writer was killed. Everything before is complete.
    #[error("line {line}: the trace is cut off here")]
    Cut {
        /// The first missing or incomplete line.
        line: u64,
    },
}

impl ReadError {
    /// Whether the trace is only cut off. This is normal for a node that was killed, and everything before can be used.
    pub const fn is_cut(&self) -> bool {
        matches!(self, Self::Cut { .. })
    }
}

/// Reads the lines of a trace and stops after the first error.
pub fn read(input: impl BufRead) -> impl Iterator<Item = Result<Line, ReadError>> {
    let mut lines = Lines { input, number: 0, text: Vec::new() };
    let mut over = false;
    core::iter::from_fn(move || {
        if over {
            return None;
        }
        let next = lines.next().transpose();
        over = !matches!(next, Some(Ok(_)));
        next
    })
}

struct Lines<R> {
    input: R,
    number: u64,
    text: Vec<u8>,
}

impl<R: BufRead> Lines<R> {
    fn next(&mut self) -> Result<Option<Line>, ReadError> {
        self.text.clear();
        let line = self.number + 1;
        let read = self.input.read_until(b'\n', &mut self.text);
        if read.map_err(|error| ReadError::Io { line, error })? == 0 {
            return Ok(None);
        }
        self.number = line;
        match serde_json::from_slice(&self.text) {
            Ok(found) => Ok(Some(found)),
            Err(_) if self.text.last() != Some(&b'\n') => Err(ReadError::Cut { line }),
            Err(error) => Err(ReadError::Malformed { line, problem: error.to_string() }),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::Value;
    use super::*;
    use crate::ids::NodeId;
    use crate::time::Instant;

    fn written(lines: &[Line]) -> Vec<u8> {
        let mut out = Ndjson::new(Vec::new());
        lines.iter().for_each(|line| out.record(line.to_event()));
        out.finish().expect("a vector takes everything")
    }

    fn any_value() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::Bool),
            any::<u64>().prop_map(Value::Number),
            any::<String>().prop_map(Value::from),
        ];
        leaf.prop_recursive(3, 20, 4, |inner| {
            prop_oneof![
                proptest::collection::vec(inner.clone(), 0..4).prop_map(Value::List),
                proptest::collection::vec(("[a-z\"\n]{0,4}".prop_map(Into::into), inner), 0..4)
                    .prop_map(Value::Record),
            ]
        })
    }

    fn any_line() -> impl Strategy<Value = Line> {
        let fields = proptest::collection::vec(("_[a-z]{0,4}".prop_map(Into::into), any_value()), 0..3);
        let message = proptest::option::of(any_value());
        let state = proptest::option::of(any_value());
        let head = (any::<u64>(), any::<u64>(), any::<String>(), any::<Option<u64>>());
        (head, message, fields, state).prop_map(|((at, node, event, peer), message, fields, state)| Line {
            at,
            node,
            event,
            peer,
            message,
            fields,
            state,
        })
    }

    proptest! {
        #[synod_slow::slow]
        #[test]
        fn written_events_are_read_back(lines in proptest::collection::vec(any_line(), 0..5)) {
            let bytes = written(&lines);
            prop_assert_eq!(bytes.iter().filter(|byte| **byte == b'\n').count(), lines.len());
            let back: Result<Vec<Line>, _> = read(&*bytes).collect();
            prop_assert_eq!(back.expect("what was written"), lines);
        }

        #[synod_slow::slow]
        #[test]
        fn a_cut_trace_returns_its_complete_lines_and_an_error(lines in proptest::collection::vec(any_line(), 1..4), at in 0.0..1.0) {
            let bytes = written(&lines);
            #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss, reason = "a fraction")]
            let kept = &bytes[..(bytes.len() as f64 * at) as usize];
            let ends = kept.iter().filter(|byte| **byte == b'\n').count();
            let back: Vec<_> = read(kept).collect();
            let whole: Vec<&Line> = back.iter().filter_map(|line| line.as_ref().ok()).collect();
            // The next line can also be complete, except for its newline.
            prop_assert!(whole.len() == ends || whole.len() == ends + 1);
            prop_assert!(whole.iter().zip(&lines).all(|(one, other)| *one == other));
            let rest = kept.last().is_some_and(|byte| *byte != b'\n');
            let cut = back.last().is_some_and(|line| matches!(line, Err(error) if error.is_cut()));
            prop_assert_eq!(cut, rest && whole.len() == ends);
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let errors = read(&*bytes).filter(Result::is_err).count();
            prop_assert!(errors <= 1, "the first error is the last item");
        }
    }

    #[test]
    fn events_are_written_in_the_documented_format() {
        let message = Value::record([("kind", Value::word("Vote")), ("term", Value::Number(3))]);
        let fields = [("seal".into(), Value::Number(1))];
        let event = TraceEvent {
            peer: Some(NodeId::new(3)),
            message: Some(&message),
            fields: &fields,
            state: Some(&Value::Null),
            ..TraceEvent::new(Instant::from_nanos(5), NodeId::new(2), "SendRequestVoteRequest")
        };
        let text = r#"{"at":5,"node":2,"event":"SendRequestVoteRequest","peer":3,"message":{"kind":"Vote","term":3},"seal":1,"state":null}"#;
        assert_eq!(String::from_utf8(written(&[Line::of(event)])).expect("text"), format!("{text}\n"));
    }

    #[track_caller]
    fn check(text: &str, line: u64, problem: &str) {
        let error = read(text.as_bytes()).find_map(Result::err).expect("an error");
        assert!(!error.is_cut());
        let shown = error.to_string();
        assert!(shown.starts_with(&format!("line {line}: ")) && shown.contains(problem), "{shown}");
    }

    #[test]
    fn errors_name_the_invalid_line() {
        let good = "{\"at\":1,\"node\":1,\"event\":\"Wake\"}\n";
        check("{}\n", 1, "at is missing");
        check(&format!("{good}[]\n"), 2, "a line is an object");
        check(&format!("{good}{good}{{\"at\":1,\"node\":1}}\n{good}"), 3, "event is missing");
        check(&format!("{good}\n"), 2, "EOF");
        check("{\"at\":-1,\"node\":1,\"event\":\"Wake\"}\n", 1, "whole number");
        check("{\"at\":1,\"node\":1,\"event\":7}\n", 1, "wrong type");
        check("{\"at\":1,\"at\":1,\"node\":1,\"event\":\"Wake\"}\n", 1, "at is given twice");
    }

    #[test]
    fn finish_returns_the_first_write_error() {
        struct Full;
        impl Write for Full {
            fn write(&mut self, _bytes: &[u8]) -> io::Result<usize> {
                Err(io::ErrorKind::StorageFull.into())
            }
            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        let mut out = Ndjson::new(Full);
        out.record(Line::default().to_event());
        assert_eq!(out.finish().err().map(|error| error.kind()), Some(io::ErrorKind::StorageFull));
    }
}
