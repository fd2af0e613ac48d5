//! Runs to draw.

use synod_picture::{Run, read_lines};
use synod_sim::SharedBuffer;
use synod_transport::trace::{Line, Value, read};

/// Three nodes of Raft, with faults.
pub(crate) fn simulation() -> Run {
    let trace = SharedBuffer::default();
    assert!(synod_verify::raft::simulate_traced(1, 3, None, Box::new(trace.clone())).is_ok());
    run_of(read(&*trace.take()).collect::<Result<_, _>>().unwrap())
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

fn run_of(lines: Vec<Line>) -> Run {
    read_lines(lines, "a test's run").unwrap()
}
