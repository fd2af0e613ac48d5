//! Everything that is printed passes through here, so that no text of users or nodes can control the terminal.

use std::fmt;
use std::io::{self, ErrorKind, Write as _};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde::Serialize;

/// Wider cells don't widen their column.
const MAX_COLUMN: usize = 60;
const TICK: Duration = Duration::from_millis(100);

#[derive(clap::Args, Clone, Copy, Default)]
pub(crate) struct Format {
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Nobody reads the standard output any more.
#[derive(Debug)]
pub(crate) struct PipeClosed;

impl fmt::Display for PipeClosed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the pipe is closed")
    }
}

impl std::error::Error for PipeClosed {}

pub(crate) fn line(text: &str) -> Result<()> {
    write(&printable(text))
}

/// Aligns the columns. The first row may be a header.
pub(crate) fn table<const N: usize>(rows: impl IntoIterator<Item = [String; N]>) -> Result<()> {
    let rows: Vec<_> = rows.into_iter().map(|row| row.map(|cell| printable(&cell))).collect();
    let mut widths = [0; N];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().clamp(*width, MAX_COLUMN);
        }
    }
    rows.iter().try_for_each(|row| {
        let cells: Vec<_> = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        write(cells.join("  ").trim_end())
    })
}

/// Prints ASCII only. JSON itself would allow C1 controls and bidirectional overrides.
pub(crate) fn json(value: &impl Serialize) -> Result<()> {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(ascii @ ..0x7f) => char::from(ascii).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    write(&serde_json::to_string_pretty(value)?.encode_utf16().map(escape).collect::<String>())
}

/// Escapes control characters and invisible ones, as in a Rust string.
pub(crate) fn printable(text: &str) -> String {
    text.escape_debug().to_string().replace("\\'", "'").replace("\\\"", "\"")
}

/// RFC 3339, which ends with the year 9999.
pub(crate) fn date(time: SystemTime) -> String {
    match time.duration_since(UNIX_EPOCH).map(|since| since.as_secs()) {
        Ok(..253_402_300_800) => humantime::format_rfc3339_seconds(time).to_string(),
        Ok(_) => "after 9999".to_owned(),
        Err(_) => "before 1970".to_owned(),
    }
}

/// A spinner on the standard error, if that is a terminal. It becomes a bar once there is a total, and disappears when it is dropped.
pub(crate) struct Progress {
    bar: ProgressBar,
    with_total: ProgressStyle,
}

impl Progress {
    pub(crate) fn new(what: &'static str) -> Result<Self> {
        let style = ProgressStyle::with_template("{spinner} {msg} {elapsed}")?;
        let bar = ProgressBar::new_spinner()
            .with_style(style)
            .with_message(what)
            .with_finish(ProgressFinish::AndClear);
        if !bar.is_hidden() {
            bar.enable_steady_tick(TICK);
        }
        Ok(Self {
            bar,
            with_total: ProgressStyle::with_template("{msg} {wide_bar} {bytes}/{total_bytes} {eta}")?,
        })
    }

    /// Shows a spinner during some work.
    pub(crate) async fn during<T, E>(
        what: &'static str,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T>
    where
        anyhow::Error: From<E>,
    {
        let _shown = Self::new(what)?;
        Ok(work.await?)
    }

    pub(crate) fn is_visible(&self) -> bool {
        !self.bar.is_hidden()
    }

    pub(crate) fn set(&self, done: u64, total: u64) {
        if total > 0 && self.bar.length() != Some(total) {
            self.bar.set_style(self.with_total.clone());
            self.bar.set_length(total);
        }
        self.bar.set_position(done);
    }
}

fn write(line: &str) -> Result<()> {
    match writeln!(io::stdout(), "{line}") {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Err(PipeClosed.into()),
        written => written.context("writing to the standard output"),
    }
}
