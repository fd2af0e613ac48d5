//! Three sentences that introduce a page to a newcomer: what runs, what must hold, and how it ended.

use crate::run::{LaneKind, Lasting, Run, Span};

/// What each invariant means, for readers who don't know the paper.
const INVARIANTS: &[(&str, &str)] = &[
    (
        "election safety",
        "At most one node may lead in a term. Two leaders could make contradictory promises.",
    ),
    ("leader append-only", "A leader only appends to its log. It never removes or changes entries."),
    (
        "log matching",
        "If two logs have an entry with the same index and term, they are identical up to that entry.",
    ),
    (
        "leader completeness",
        "Every later leader must have all committed entries. Otherwise they could be lost.",
    ),
    ("state machine safety", "No two nodes may apply different commands at the same index."),
    (
        "committed is durable",
        "Committed entries must be on the disks of a quorum, so that they survive a power failure.",
    ),
    (
        "read freshness",
        "A linearizable read must see every write that was acknowledged before the read began.",
    ),
    ("durability", "An acknowledged write must never disappear or change."),
    ("applied in order", "Every node applies all log entries in order, each exactly once."),
    (
        "no promise before sync",
        "A message that promises something durable must wait until the disk has confirmed it.",
    ),
    ("invariants of the core", "The fields of the state machine must be consistent after every step."),
    ("leader votes", "A leader that has committed its own demotion must hand over to a voter."),
    ("machine", "A node stops when it sees something impossible, such as a second leader in its term."),
    ("store", "A store must accept every valid request."),
    ("garbled", "A damaged frame must be rejected, and an intact one accepted."),
    ("liveness", "Once faults have ended, the cluster must soon accept writes and reads again."),
    ("bounded messages", "Old or repeated messages must not make the traffic grow without bound."),
    ("endless", "A simulation must end."),
];

/// What an invariant means, if it is known here.
fn meaning(invariant: &str) -> Option<&'static str> {
    let invariant = invariant.replace('-', " ");
    INVARIANTS.iter().find(|(name, _)| name.replace('-', " ") == invariant).map(|(_, meaning)| *meaning)
}

/// Introduces a run whose invariants were checked. `planted` is the name and the description of a planted fault.
pub fn checked_story(run: &Run, scene: &str, planted: Option<(&str, &str)>) -> Vec<String> {
    let ending =
        "Every invariant held after every step, and the cluster recovered once the faults had ended.";
    story(run, scene, planted, ending)
}

/// Introduces a run that nobody has checked.
pub fn unchecked_story(run: &Run, scene: &str) -> Vec<String> {
    story(run, scene, None, "The invariants were not checked. The page shows what the trace contains.")
}

fn story(run: &Run, scene: &str, planted: Option<(&str, &str)>, ending: &str) -> Vec<String> {
    match &run.violation {
        None => vec![scene.to_owned(), contents(run), ending.to_owned()],
        Some((step, violation)) => broken(run, scene, planted, (*step, violation)),
    }
}

fn contents(run: &Run) -> String {
    let leads = |span: &&Span| matches!(&span.what, Lasting::Role(role, _) if role == "Leader");
    let elected = match run.spans.iter().filter(leads).count() {
        0 => String::new(),
        1 => " A node became leader once.".to_owned(),
        times => format!(" Nodes became leader {times} times."),
    };
    format!(
        "Each line is a node, its background shows the node's role, and arrows are messages. Client requests are at the \
         top, with the time they took.{elected} {} messages were sent.",
        run.arrows.len()
    )
}

fn broken(
    run: &Run,
    scene: &str,
    planted: Option<(&str, &str)>,
    (step, violation): (usize, &str),
) -> Vec<String> {
    let scene = match planted {
        None => scene.to_owned(),
        Some((name, about)) => format!("{scene} A fault was planted on purpose ({name}): {about}"),
    };
    let (invariant, why) = violation.split_once(": ").unwrap_or((violation, ""));
    let meaning =
        meaning(invariant).map_or_else(|| format!("The invariant “{invariant}” must hold."), str::to_owned);
    let culprit = run.steps.iter().take(step).rev().find_map(|step| {
        let lane = run.lanes.get(step.lane).filter(|lane| lane.kind == LaneKind::Node)?;
        Some(lane.name.as_str())
    });
    let ending = format!(
        "The red line marks the violation ({invariant}): {why}. The step of {} that caused it is selected. Everything \
         that led to it is blue, so start there and read to the left.",
        culprit.unwrap_or("the node")
    );
    vec![scene, meaning, ending]
}

#[cfg(test)]
mod tests {
    use synod_verify::raft::registry::ENTRIES;

    use super::*;

    #[test]
    fn every_invariant_that_a_planted_fault_violates_is_explained() {
        for entry in ENTRIES {
            for name in std::iter::once(&entry.breaks).chain(entry.or) {
                assert!(meaning(name).is_some(), "{name} is not explained");
            }
            let about = entry.plant.about();
            assert!(about.ends_with('.') && about.len() > 20, "{about}");
        }
        assert_eq!(meaning("no such invariant"), None);
    }
}
