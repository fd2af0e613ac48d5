//! A `tracing` subscriber for the standard error.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, Write};
use std::panic::PanicHookInfo;
use std::sync::Arc;
use std::time::Duration;

use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

use super::log_queue::LogQueue;
use crate::base::metrics::LOG_LINES_DROPPED;

/// How long the last lines may delay the end of the process.
const EXIT_FLUSH: Duration = Duration::from_secs(1);
/// How long a panic waits for its message to be written, because it may abort the process.
const PANIC_FLUSH: Duration = Duration::from_millis(100);

/// Sends all `tracing` events and the messages of panics to the standard error, from a thread of its own.
///
/// An ordinary subscriber writes on the thread of the event, so a full pipe stops consensus. Here, up to 1 MiB of lines wait for the reader. Further
/// lines are dropped, and counted in `synod_log_lines_dropped_total` and in the log itself.
///
/// `RUST_LOG` chooses the events, as in `debug` or `info,synod_node=trace`. The default is `info`. This replaces the panic hook, so install yours afterwards.
///
/// # Errors
/// If the process has a subscriber already, or the thread can't be started.
pub fn init_logging() -> io::Result<Logging> {
    init_logging_to(Box::new(io::stderr()), LevelFilter::INFO)
}

/// Like [`init_logging`], with another output and another default level.
///
/// # Errors
/// Like `init_logging`.
pub fn init_logging_to(output: Box<dyn Write + Send>, level: LevelFilter) -> io::Result<Logging> {
    let queue = LogQueue::start(output)?;
    let chosen = std::env::var("RUST_LOG").ok().filter(|text| !text.trim().is_empty());
    let chosen = chosen.map(|text| text.parse::<Targets>()).transpose();
    let filter = chosen.as_ref().ok().cloned().flatten();
    let filter = filter.unwrap_or_else(|| Targets::new().with_default(level));
    let (events, panics) = (Arc::new(Lines(Arc::clone(&queue))), Lines(Arc::clone(&queue)));
    let output = tracing_subscriber::fmt::layer().with_ansi(false).with_writer(events).with_filter(filter);
    tracing_subscriber::registry().with(output).try_init().map_err(io::Error::other)?;
    std::panic::set_hook(Box::new(move |panic| {
        panics.push(describe(panic).as_bytes());
        panics.0.flush(PANIC_FLUSH);
    }));
    if let Err(error) = chosen {
        tracing::warn!("logging at the level {level}, because RUST_LOG is invalid: {error}");
    }
    Ok(Logging(Lines(queue)))
}

/// Keep this until the end of `main`. Dropping it waits up to a second for the last lines to be written.
#[derive(Debug)]
#[must_use = "the last lines of the log may be lost unless this is kept until the end of `main`"]
pub struct Logging(Lines);

impl Logging {
    /// Logs a line as it is, whatever `RUST_LOG` says. Unlike `eprintln!`, it doesn't block, so a program that has failed can still end.
    pub fn print(&self, line: &str) {
        self.0.push(format!("{line}\n").as_bytes());
    }
}

impl Drop for Logging {
    fn drop(&mut self) {
        self.0.0.flush(EXIT_FLUSH);
    }
}

/// Writes to the queue. The subscriber passes each event in one write, so an event is queued or dropped as a whole.
#[derive(Debug)]
struct Lines(Arc<LogQueue>);

impl Lines {
    fn push(&self, text: &[u8]) {
        // Set the counter with every line, even to zero: the recorder may be installed later, and an alert needs a zero to compare with.
        metrics::counter!(LOG_LINES_DROPPED).absolute(self.0.push(text));
    }
}

impl Write for &Lines {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        self.push(text);
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn describe(panic: &PanicHookInfo<'_>) -> String {
    let (thread, backtrace) = (std::thread::current(), Backtrace::capture());
    let name = thread.name().unwrap_or("<unnamed>");
    match backtrace.status() {
        BacktraceStatus::Captured => format!("thread '{name}' {panic}\n{backtrace}\n"),
        _ => format!("thread '{name}' {panic}\n"),
    }
}
