//! Log lines on their way to a reader that may be slow, or may have stopped reading.

use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How many bytes may be queued. The writer thread may hold as many again while its write is blocked.
const MAX_BYTES: usize = 1 << 20;

/// Takes whole lines, and never waits for the output.
#[derive(Debug, Default)]
pub(super) struct LogQueue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    text: Vec<u8>,
    is_writing: bool,
    dropped: u64,
    /// How many of the dropped lines the output has been told about.
    reported: u64,
}

impl State {
    fn is_empty(&self) -> bool {
        self.text.is_empty() && !self.is_writing
    }
}

impl LogQueue {
    /// Starts the thread that writes to `output`. It lasts as long as the process.
    pub(super) fn start(mut output: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self::default());
        let shared = Arc::clone(&queue);
        std::thread::Builder::new().name("synod-log".to_owned()).spawn(move || {
            loop {
                shared.write_next(&mut output);
            }
        })?;
        Ok(queue)
    }

    /// Queues the text, or drops it. Returns how many lines have been dropped so far.
    pub(super) fn push(&self, text: &[u8]) -> u64 {
        let mut state = self.lock();
        if state.text.len().saturating_add(text.len()) > MAX_BYTES {
            state.dropped += lines(text);
        } else {
            state.text.extend_from_slice(text);
            self.changed.notify_all();
        }
        state.dropped
    }

    /// Waits until everything is written, but no longer than `limit`.
    pub(super) fn flush(&self, limit: Duration) {
        drop(self.changed.wait_timeout_while(self.lock(), limit, |state| !state.is_empty()));
    }

    fn write_next(&self, output: &mut dyn Write) {
        let waited = self.changed.wait_while(self.lock(), |state| state.text.is_empty());
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        let (text, gap) = (std::mem::take(&mut state.text), state.dropped - state.reported);
        state.is_writing = true;
        drop(state);

        // Write each line separately: only small writes to a pipe are atomic, so a larger one could interleave with other processes' output.
        let each_line = text.split_inclusive(|&byte| byte == b'\n');
        let failed = each_line.filter(|line| output.write_all(line).is_err()).count();
        let notice =
            format!("synod: {gap} log lines were dropped, because they could not be written in time\n");
        let is_reported = gap > 0 && output.write_all(notice.as_bytes()).is_ok();

        let mut state = self.lock();
        state.dropped += failed as u64;
        state.reported += if is_reported { gap } else { 0 };
        state.is_writing = false;
        self.changed.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn lines(text: &[u8]) -> u64 {
    text.split_inclusive(|&byte| byte == b'\n').count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_beyond_the_limit_are_dropped_whole_counted_and_reported() {
        let (queue, line) = (LogQueue::default(), format!("{}\n", "x".repeat(1023)));
        let dropped = (0..1030).map(|_| queue.push(line.as_bytes())).last();
        assert_eq!(dropped, Some(6));
        // Nothing writes, as if the pipe were full.
        queue.flush(Duration::from_millis(1));

        let mut output = Vec::new();
        queue.write_next(&mut output);
        let rest = output.strip_prefix(line.repeat(1024).as_bytes()).unwrap();
        assert!(rest.starts_with(b"synod: 6 log lines were dropped"));

        assert_eq!(queue.push(b"next\n"), 6);
        output.clear();
        queue.write_next(&mut output);
        assert_eq!(output, b"next\n");
    }

    #[test]
    fn lines_that_the_output_refuses_count_as_dropped() {
        let queue = LogQueue::default();
        queue.push(b"one\ntwo\n");
        let mut full_disk: &mut [u8] = &mut [];
        queue.write_next(&mut full_disk);
        assert_eq!(queue.push(b"three\n"), 2);

        let mut output = Vec::new();
        queue.write_next(&mut output);
        assert!(output.starts_with(b"three\nsynod: 2 log lines were dropped"));
    }
}
