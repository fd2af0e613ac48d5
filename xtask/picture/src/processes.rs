//! Merges the traces of several processes, or of several starts of a process.
#![expect(clippy::indexing_slicing, reason = "files and steps are numbered here, not by a trace")]

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

use synod_transport::trace::{Line, Value};

use crate::align::{Aligned, Crossing, align, nanos};
use crate::flights::{Found, Order, flights};
use crate::read::{PictureError, assemble, lines_of};
use crate::run::{Kind, LaneKind, Run};
use crate::steps::{Lines, steps};

/// Wall clocks of the same computer differ by at most this many nanoseconds.
const TOLERANCE: u64 = 50_000_000;

/// Reads all traces in a folder as one run.
///
/// # Errors
/// If there is no trace, or one cannot be read.
pub fn processes_in(folder: &Path) -> Result<Run, PictureError> {
    let io = |error| PictureError::Io(folder.to_owned(), error);
    let mut paths: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir(folder).map_err(io)? {
        paths.push(entry.map_err(io)?.path());
    }
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "ndjson"));
    paths.sort();
    processes(&paths)
}

/// Reads several traces, each with its own clock, as one run.
///
/// # Errors
/// If there is no trace, or one cannot be read.
pub fn processes(paths: &[PathBuf]) -> Result<Run, PictureError> {
    let name = paths.first().map_or_else(|| "no file".to_owned(), |path| path.display().to_string());
    let (mut files, mut cut) = (Vec::new(), 0usize);
    for path in paths {
        let (lines, is_cut) = lines_of(path)?;
        cut += usize::from(is_cut);
        if !lines.is_empty() {
            files.push(lines);
        }
    }
    let mut run = merge(files, &name)?;
    if cut > 0 {
        run.notes.push(format!("{cut} of the traces are cut off: their writers were killed."));
    }
    Ok(run)
}

/// The time of a step by the clock of its trace.
#[derive(Clone, Copy)]
struct Reading {
    file: usize,
    at: i128,
}

/// Merges the traces, with causes before their effects.
fn merge(files: Vec<Vec<Line>>, name: &str) -> Result<Run, PictureError> {
    let walls: Vec<i128> = files.iter().map(|lines| wall(lines)).collect();
    let mut all = Vec::new();
    for (file, lines) in files.into_iter().enumerate() {
        let steps = steps(lines, Kind::Processes).into_iter();
        all.extend(steps.map(|lines| (Reading { file, at: lines[0].at.into() }, lines)));
    }
    let by_wall = |it: &Reading| nanos(walls[it.file] + it.at);
    all.sort_by_key(|(reading, _)| by_wall(reading));
    let (readings, steps): (Vec<Reading>, Vec<Lines>) = all.into_iter().unzip();
    let at: Vec<u64> = readings.iter().map(by_wall).collect();
    let found = flights(&steps, &at, Order::Kept(TOLERANCE));
    let aligned = align(&walls, &crossings(&found, &readings));
    let at: Vec<u64> = readings.iter().map(|it| nanos(aligned[it.file].offset + it.at)).collect();

    let uncertainty = uncertainty(&aligned, &readings, &steps);
    let mut run = assemble_in_order(&causes_first(&readings, &at, &found), steps, &at, found, name)?;
    for lane in run.lanes.iter_mut().filter(|lane| lane.kind == LaneKind::Node) {
        lane.uncertainty = uncertainty.get(&lane.id).copied().unwrap_or(0);
    }
    let worst = run.lanes.iter().map(|lane| lane.uncertainty).max().unwrap_or(0);
    #[expect(clippy::cast_precision_loss, reason = "for people to read")]
    let millis = worst as f64 / 1e6;
    run.notes.push(format!(
        "Each process has its own clock. We aligned the clocks by wall-clock time and by messages. The remaining uncertainty \
         is at most {millis:.3} ms."
    ));
    Ok(run)
}

/// The wall-clock time at the start of a trace.
fn wall(lines: &[Line]) -> i128 {
    let start = lines.iter().find(|line| line.event == "Start");
    let reading = |line: &Line| line.get("unix_nanos").and_then(Value::as_number);
    start.and_then(|line| Some(i128::from(reading(line)?) - i128::from(line.at))).unwrap_or(0)
}

/// Every received message, by the clocks of both nodes.
fn crossings(found: &[Found], readings: &[Reading]) -> Vec<Crossing> {
    let ends = found.iter().filter_map(|it| Some((readings[it.from.1?], readings[it.to.1?])));
    ends.map(|(from, to)| Crossing { from: from.file, to: to.file, sent: from.at, came: to.at }).collect()
}

/// For each node, the largest uncertainty of its clocks.
fn uncertainty(aligned: &[Aligned], readings: &[Reading], steps: &[Lines]) -> BTreeMap<u64, u64> {
    let (mut worst, mut files) = (BTreeMap::new(), BTreeSet::new());
    for (reading, lines) in readings.iter().zip(steps).filter(|(it, _)| files.insert(it.file)) {
        let most = worst.entry(lines[0].node).or_default();
        *most = aligned[reading.file].uncertainty.max(*most);
    }
    worst
}

/// Orders steps by time. Each trace keeps its order, and no message arrives before it was sent.
fn causes_first(readings: &[Reading], at: &[u64], found: &[Found]) -> Vec<usize> {
    let mut queues = BTreeMap::<usize, VecDeque<usize>>::new();
    for (step, reading) in readings.iter().enumerate() {
        queues.entry(reading.file).or_default().push_back(step);
    }
    let mut causes = vec![Vec::new(); at.len()];
    for (from, to) in found.iter().filter_map(|it| it.from.1.zip(it.to.1)) {
        causes[to].push(from);
    }
    let (mut order, mut done) = (Vec::new(), vec![false; at.len()]);
    loop {
        let waits = |step: usize| causes[step].iter().any(|cause| !done[*cause]);
        // If two traces wait for each other, they contradict each other. Then only the time counts.
        let heads = queues.values().filter_map(|queue| queue.front().copied());
        let Some(step) = heads.min_by_key(|step| (waits(*step), at[*step])) else { return order };
        queues.entry(readings[step].file).or_default().pop_front();
        done[step] = true;
        order.push(step);
    }
}

/// Reorders the steps. If time would go back, a step gets the time of its cause.
fn assemble_in_order(
    order: &[usize],
    mut steps: Vec<Lines>,
    at: &[u64],
    mut found: Vec<Found>,
    name: &str,
) -> Result<Run, PictureError> {
    let (mut places, mut timed, mut latest) = (vec![0; order.len()], Vec::new(), 0);
    for (place, &step) in order.iter().enumerate() {
        places[step] = place;
        latest = at[step].max(latest);
        timed.push((latest, std::mem::take(&mut steps[step])));
    }
    for step in found.iter_mut().flat_map(|it| [&mut it.from.1, &mut it.to.1]).flatten() {
        *step = places[*step];
    }
    found.sort_by_key(|it| (it.from.1.or(it.to.1), it.to.1));
    assemble(Kind::Processes, timed, found, name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::Fate;
    use synod_transport::trace::read;

    fn lines(text: &str) -> Vec<Line> {
        read(text.as_bytes()).collect::<Result<_, _>>().expect("a trace")
    }

    /// A process that started at `origin` by the wall clock. Each line is `at event peer term`.
    fn process(node: u64, origin: u64, events: &[(u64, &str, u64, u64)]) -> Vec<Line> {
        let mut text =
            format!("{{\"at\":0,\"node\":{node},\"event\":\"Start\",\"life\":1,\"unix_nanos\":{origin}}}\n");
        for (at, event, peer, term) in events {
            if *event == "Send" {
                text.push_str(&format!("{{\"at\":{at},\"node\":{node},\"event\":\"Wake\"}}\n"));
            }
            text.push_str(&format!(
                "{{\"at\":{at},\"node\":{node},\"event\":\"{event}\",\"peer\":{peer},\"message\":{{\"kind\":\"Vote\",\"term\":{term}}}}}\n\
                 {{\"at\":{at},\"node\":{node},\"event\":\"Ready\",\"state\":{{\"role\":\"Follower\",\"term\":{term}}}}}\n"
            ));
        }
        lines(&text)
    }

    const WALL: u64 = 1_700_000_000_000_000_000;

    #[test]
    fn messages_arrive_after_they_were_sent_even_if_wall_clocks_disagree() {
        // The second process began 1000 later, but its wall clock says 5000 earlier.
        let one = process(1, WALL, &[(2000, "Send", 2, 1), (2900, "Receive", 2, 2)]);
        let two = process(2, WALL - 5000, &[(1100, "Receive", 1, 1), (1200, "Send", 1, 2)]);
        let run = merge(vec![one, two], "two").expect("a run");
        assert_eq!(run.arrows.len(), 2);
        for arrow in &run.arrows {
            let (from, to) = (arrow.from.1.expect("sent"), arrow.to.1.expect("came"));
            assert!(from < to && run.steps[from].at <= run.steps[to].at, "{arrow:?}");
        }
        // It may have begun 900 to 1700 after the first one. We take the time that is closest to the wall clock.
        let second = run.lanes.iter().find(|lane| lane.id == 2).expect("a lane");
        assert_eq!(second.uncertainty, 800);
        assert!(run.notes.iter().any(|note| note.contains("at most 0.001 ms")), "{:?}", run.notes);
    }

    #[test]
    fn messages_whose_sending_was_cut_off_have_no_sender() {
        let one = process(1, WALL, &[(10, "Send", 2, 1)]);
        let two = process(2, WALL, &[(20, "Receive", 1, 1), (30, "Receive", 1, 2)]);
        let run = merge(vec![one, two], "two").expect("a run");
        let shown: Vec<_> = run.arrows.iter().map(|arrow| (arrow.from.1, arrow.fate.clone())).collect();
        assert_eq!(shown, [(Some(2), Fate::Delivered), (None, Fate::Delivered)]);
    }

    #[test]
    fn contradictory_traces_can_be_merged() {
        let one = process(1, WALL, &[(10, "Receive", 2, 1), (20, "Send", 2, 2)]);
        let two = process(2, WALL, &[(10, "Receive", 1, 2), (20, "Send", 1, 1)]);
        let run = merge(vec![one, two], "two").expect("a run");
        assert_eq!(run.steps.len(), 6);
        let times: Vec<u64> = run.steps.iter().map(|step| step.at).collect();
        assert!(times.is_sorted(), "{times:?}");
    }
}
