//! Reads a trace and creates a run.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

use synod_transport::trace::{Line, ReadError, StepPart, Value, read, step_part};

use crate::clients::{self, client_of};
use crate::flights::{Found, Order, flights};
use crate::run::{Fate, Kind, Lane, LaneKind, Run, Step};
use crate::spans;
use crate::steps::{Lines, kind_of, steps};

/// Why a trace cannot be drawn.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PictureError {
    /// This file or folder cannot be read.
    #[error("{0}: {1}")]
    Io(PathBuf, #[source] std::io::Error),
    /// A line of this file is invalid.
    #[error("{0}: {1}")]
    Trace(PathBuf, #[source] ReadError),
    /// The trace is empty.
    #[error("{0}: nothing happened in this trace")]
    Empty(String),
    /// The drawing code failed. This is a bug in the page, not in the trace.
    #[error("the page's drawing code failed: {0}")]
    Drawing(String),
}

/// Reads a single trace. If it was cut off, reads everything before that.
///
/// # Errors
/// If it is not a trace, or is empty.
pub fn read_file(path: &Path) -> Result<Run, PictureError> {
    let (lines, cut) = lines_of(path)?;
    let mut run = read_lines(lines, &path.display().to_string())?;
    if cut {
        run.notes.push("The trace is cut off: its writer was killed.".to_owned());
    }
    Ok(run)
}

/// The lines of a trace, and whether it was cut off.
pub(crate) fn lines_of(path: &Path) -> Result<(Vec<Line>, bool), PictureError> {
    let file = File::open(path).map_err(|error| PictureError::Io(path.to_owned(), error))?;
    let (mut lines, mut cut) = (Vec::new(), false);
    for line in read(BufReader::new(file)) {
        match line {
            Ok(line) => lines.push(line),
            Err(error) if error.is_cut() => cut = true,
            Err(error) => return Err(PictureError::Trace(path.to_owned(), error)),
        }
    }
    Ok((lines, cut))
}

/// Creates a run from these lines, which must be in order. `name` is used in errors.
///
/// # Errors
/// If there are no lines.
pub fn read_lines(lines: Vec<Line>, name: &str) -> Result<Run, PictureError> {
    let kind = kind_of(lines.first());
    let steps = steps(lines, kind);
    let at: Vec<u64> = steps.iter().map(|step| step.first().map_or(0, |line| line.at)).collect();
    let found = flights(&steps, &at, Order::Any);
    assemble(kind, at.into_iter().zip(steps).collect(), found, name)
}

/// Creates a run from the time and the lines of each step, and the messages between them.
pub(crate) fn assemble(
    kind: Kind,
    steps: Vec<(u64, Lines)>,
    found: Vec<Found>,
    name: &str,
) -> Result<Run, PictureError> {
    let begin = steps.iter().map(|(at, _)| *at).min().ok_or_else(|| PictureError::Empty(name.to_owned()))?;
    let mut run = Run { kind, lanes: lanes(steps.iter().flat_map(|(_, lines)| lines)), ..Run::default() };
    // Events of the network become arrows.
    let mut places = Vec::with_capacity(steps.len());
    for (at, lines) in steps {
        let first = lines.first();
        let kept = first.is_some_and(|line| !matches!(line.event.as_str(), "Drop" | "Duplicate"));
        let lane = first.and_then(|line| lane_of(&run.lanes, whose(line)));
        places.push(kept.then_some(run.steps.len()));
        let number = places.len();
        if let (true, Some(lane)) = (kept, lane) {
            run.steps.push(Step { lane, number, at: at - begin, lines });
        }
    }
    for Found { from, to, mut arrow } in found {
        let node = |id: u64| lane_of(&run.lanes, (LaneKind::Node, id));
        let (Some(sender), Some(receiver)) = (node(from.0), node(to.0)) else { continue };
        let step = |step: Option<usize>| step.and_then(|step| places.get(step).copied().flatten());
        (arrow.from, arrow.to) = ((sender, step(from.1)), (receiver, step(to.1)));
        if let Fate::Lost(loss) = &mut arrow.fate {
            loss.at = loss.at.saturating_sub(begin);
        }
        run.arrows.push(arrow);
    }
    spans::find(&mut run);
    clients::find(&mut run);
    run.violation = violation(&run);
    if run.steps.last().is_some_and(is_cut) {
        run.notes.push("The trace ends in the middle of a step.".to_owned());
    }
    Ok(run)
}

/// Whether a step of a node has no end.
fn is_cut(step: &Step) -> bool {
    let (first, last) = (step.lines.first(), step.lines.last());
    first.is_some_and(|line| step_part(&line.event) == StepPart::Opens)
        && last.is_some_and(|line| step_part(&line.event) != StepPart::Closes)
}

/// Everyone who occurs in the trace.
fn lanes<'a>(lines: impl Iterator<Item = &'a Line>) -> Vec<Lane> {
    let mut all = BTreeSet::new();
    for line in lines {
        all.insert(whose(line));
        all.extend(line.peer.filter(|peer| *peer > 0).map(|peer| (LaneKind::Node, peer)));
    }
    let lane = |(kind, id)| {
        let name = match kind {
            LaneKind::Node => format!("node {id}"),
            LaneKind::Client => format!("client {id}"),
            LaneKind::World => "network".to_owned(),
        };
        Lane { kind, id, name, uncertainty: 0 }
    };
    all.into_iter().map(lane).collect()
}

fn lane_of(lanes: &[Lane], own: (LaneKind, u64)) -> Option<usize> {
    lanes.iter().position(|lane| (lane.kind, lane.id) == own)
}

/// The participant to which a line belongs. Events of links belong to nobody.
fn whose(line: &Line) -> (LaneKind, u64) {
    match client_of(line) {
        Some(client) => (LaneKind::Client, client),
        None if line.node == 0 || matches!(line.event.as_str(), "LinkDown" | "LinkUp") => {
            (LaneKind::World, 0)
        }
        None => (LaneKind::Node, line.node),
    }
}

/// The line that reports a violation.
fn violation(run: &Run) -> Option<(usize, String)> {
    let at = run.steps.iter().rposition(|step| matches!(step.cause(), "Violation" | "Broken"))?;
    let line = run.steps.get(at)?.lines.first()?;
    let word = |name: &str| line.get(name).and_then(Value::as_text).unwrap_or_default();
    let why = if line.event == "Violation" { word("text") } else { word("why") };
    Some((at, format!("{}: {why}", word("invariant"))))
}
