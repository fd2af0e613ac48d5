//! Runs to draw.

use std::time::Duration;

use synod_picture::{PictureError, Run, read_lines};
use synod_sim::SharedBuffer;
use synod_sim::options::{Fault, Options, Rate};
use synod_transport::trace::{Line, Value, read};
use synod_verify::raft::factory;
use synod_verify::raft::registry::Plant;

/// A simulation with the faults that the seed chooses.
pub(crate) fn simulation(seed: u64, nodes: u64) -> Run {
    covered(seed, nodes, None)
}

/// The same with a planted fault.
pub(crate) fn planted_simulation(seed: u64, nodes: u64, plant: &str) -> Run {
    let plant = Plant::from_name(plant);
    assert!(plant.is_some(), "no such fault");
    covered(seed, nodes, plant)
}

/// A few hundred steps with three nodes and one client. Messages are lost and duplicated.
pub(crate) fn short_simulation(seed: u64) -> Run {
    let for_long = Duration::from_millis(900);
    let options = Options { faulty: (for_long, for_long), clients: (1, 1), ..Options::quiet(3) }
        .with(Fault::Loss, Rate::Fixed(60_000))
        .with(Fault::Duplicate, Rate::Fixed(60_000));
    run_of(lines(seed, &options))
}

/// A simulation without faults.
pub(crate) fn quiet_simulation(seed: u64, nodes: u64) -> Run {
    let for_long = Duration::from_millis(800);
    run_of(lines(seed, &Options { faulty: (for_long, for_long), clients: (2, 2), ..Options::quiet(nodes) }))
}

/// A simulation whose trace has exactly this many lines. It runs longer if necessary, and the rest is cut off.
pub(crate) fn long_simulation(seed: u64, nodes: u64, count: usize) -> Run {
    let mut seconds = 1;
    loop {
        let for_long = Duration::from_secs(seconds);
        let options = Options { faulty: (for_long, for_long), clients: (5, 5), ..Options::quiet(nodes) }
            .with(Fault::Loss, Rate::Fixed(5_000))
            .with(Fault::Crash, Rate::Fixed(1_000))
            .with(Fault::Partition, Rate::Fixed(1_000));
        let mut found = lines(seed, &options);
        if found.len() >= count {
            found.truncate(count);
            return run_of(found);
        }
        seconds *= 2;
    }
}

/// Unusual runs with their names: hostile text, extreme numbers, a single step, or very many nodes.
pub(crate) fn unusual_runs() -> Vec<(&'static str, Run)> {
    const HOSTILE: [&str; 6] = [
        "</script><script>window.broken = 1</script>",
        "<img src=x onerror=\"window.broken = 2\">",
        "\"'`><svg onload='window.broken = 3'>",
        "<!--<script>",
        "{data} {details} \u{2028} \u{202e}\\u003c",
        "__proto__",
    ];
    let long = "wide ".repeat(2_000);
    let line = |at: u64, node: u64, event: &str, peer: Option<u64>| Line {
        at,
        node,
        event: event.to_owned(),
        peer,
        ..Line::default()
    };
    let text = |it: &str| Value::from(it.to_owned());
    let mut hostile = Vec::new();
    for (at, word) in HOSTILE.iter().chain([&&*long]).enumerate() {
        let at = at as u64 + 1;
        let message = Value::Record(vec![("kind".into(), text(word)), ("brief".into(), text(word))]);
        let state = Value::Record(vec![("role".into(), text(word)), ((*word).to_owned().into(), text(word))]);
        let send = Line { message: Some(message.clone()), ..line(at * 10, 1, "SendVote", Some(2)) };
        let ready = Line { state: Some(state), ..line(at * 10, 1, "Ready", None) };
        let take =
            Line { message: Some(message), ..line(at * 10 + 5, 2, &format!("Receive{word}"), Some(1)) };
        hostile.extend([line(at * 10, 1, "Wake", None), send, ready, take, line(at * 10 + 5, 2, word, None)]);
        hostile.push(Line {
            fields: vec![("role".into(), text(word)), ((*word).to_owned().into(), text(word))],
            ..line(at * 10 + 6, 2, "LinkDown", Some(1))
        });
    }
    let broken = vec![("invariant".into(), text(HOSTILE[0])), ("text".into(), text(&long))];
    hostile.push(Line { fields: broken, ..line(999, 0, "Violation", None) });
    let ends = [0, 1, 1 << 63, u64::MAX];
    let wide = ends.map(|node| line(node, node, "Wake", Some(u64::MAX - node)));
    let crowd = (1..=64).map(|node| line(node, node, "Start", Some(node % 64 + 1)));
    let at_once =
        (1..=60).flat_map(|step| [line(7, step % 3 + 1, "Wake", None), line(7, step % 3 + 1, "Ready", None)]);
    let all: [(&str, Vec<Line>); 5] = [
        ("hostile text", hostile),
        ("extreme numbers", wide.to_vec()),
        ("one step", vec![line(5, 1, "Wake", None)]),
        ("64 nodes", crowd.collect()),
        ("all at once", at_once.collect()),
    ];
    all.map(|(name, lines)| (name, run_of(lines))).into()
}

fn covered(seed: u64, nodes: u64, plant: Option<Plant>) -> Run {
    let kept = SharedBuffer::default();
    let outcome = synod_verify::raft::simulate_traced(seed, nodes, plant, Box::new(kept.clone()));
    assert!(outcome.is_ok(), "the simulation could not be recorded");
    run_of(read_back(&kept))
}

fn lines(seed: u64, options: &Options) -> Vec<Line> {
    let kept = SharedBuffer::default();
    let nodes = factory(seed, options.nodes, None);
    let outcome = synod_sim::run_traced(seed, options, nodes, &mut [], Box::new(kept.clone()));
    assert!(outcome.is_ok(), "the simulation could not be recorded");
    read_back(&kept)
}

fn run_of(lines: Vec<Line>) -> Run {
    let run: Result<Run, PictureError> = read_lines(lines, "a test's run");
    assert!(run.is_ok(), "{:?}", run.err());
    run.unwrap_or_default()
}

fn read_back(kept: &SharedBuffer) -> Vec<Line> {
    let lines: Result<Vec<Line>, _> = read(&*kept.take()).collect();
    assert!(lines.is_ok(), "{:?}", lines.err());
    lines.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_simulation_has_the_requested_number_of_lines() {
        let run = long_simulation(1, 3, 1_000);
        let drawn: usize = run.steps.iter().map(|step| step.lines.len()).sum();
        // Some lines became part of an arrow.
        assert!(drawn > 900 && drawn <= 1_000, "{drawn}");
    }

    #[test]
    fn a_short_simulation_loses_and_duplicates_messages() {
        let run = short_simulation(1);
        assert!((150..1_200).contains(&run.steps.len()), "{}", run.steps.len());
        assert!(run.arrows.iter().any(|arrow| matches!(arrow.fate, synod_picture::Fate::Lost(..))));
        assert!(run.arrows.iter().any(|arrow| arrow.copy));
    }
}
