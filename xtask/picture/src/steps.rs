//! Groups the lines of each step.
//!
//! Unlike `synod_transport::trace::groups`, this also accepts incomplete steps, because half a picture is better than none.

use synod_transport::trace::{Line, StepPart, step_part};

use crate::run::Kind;

/// The lines of a step, or a single line.
pub(crate) type Lines = Vec<Line>;

/// Recognises the source of a trace by its first lines.
pub(crate) fn kind_of(first: Option<&Line>) -> Kind {
    match first.map(|line| (line.event.as_str(), line.get("unix_nanos"))) {
        Some(("Start", Some(_))) => Kind::Processes,
        Some(("Timeout" | "Interval" | "Propose" | "Read" | "Persist" | "Receive" | "Crash", _)) => {
            Kind::Explored
        }
        _ => Kind::Simulation,
    }
}

/// Whether a step begins with this line.
fn opens(line: &Line, kind: Kind) -> bool {
    step_part(&line.event) == StepPart::Opens || (kind == Kind::Explored && line.event == "Crash")
}

/// Groups lines in their order.
pub(crate) fn steps(lines: impl IntoIterator<Item = Line>, kind: Kind) -> Vec<Lines> {
    let mut steps: Vec<Lines> = Vec::new();
    let mut open = false;
    for line in lines {
        let same = steps.last().and_then(|step| step.last()).is_some_and(|last| last.node == line.node);
        let closes = step_part(&line.event) == StepPart::Closes;
        if open && same && (closes || step_part(&line.event) == StepPart::Within) {
            if let Some(step) = steps.last_mut() {
                step.push(line);
            }
            open = !closes;
        } else {
            open = opens(&line, kind);
            steps.push(vec![line]);
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str, kind: Kind) -> String {
        let line = |word: &str| {
            let (node, event) = word.split_once(':').expect("node:event");
            Line { node: node.parse().expect("a node"), event: event.to_owned(), ..Line::default() }
        };
        let steps = steps(text.split_whitespace().map(line), kind);
        let shown = steps
            .iter()
            .map(|step| step.iter().map(|line| line.event.as_str()).collect::<Vec<_>>().join("+"));
        shown.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_step_begins_with_its_input() {
        let text =
            "1:InitState 1:Wake 1:BecomeLeader 1:Write 1:SendX 1:Ready 1:Crash 2:ReceiveX 2:Failed 2:Failed";
        assert_eq!(
            shown(text, Kind::Simulation),
            "InitState Wake+BecomeLeader+Write+SendX+Ready Crash ReceiveX+Failed Failed"
        );
    }

    #[test]
    fn incomplete_steps_and_misplaced_lines_are_kept() {
        assert_eq!(
            shown("1:Wake 1:Write 2:Wake 2:Ready 1:Write", Kind::Simulation),
            "Wake+Write Wake+Ready Write"
        );
    }

    #[test]
    fn a_crash_and_its_restart_are_one_step_in_an_exploration() {
        assert_eq!(shown("1:Crash 1:Ready 0:Broken", Kind::Explored), "Crash+Ready Broken");
        assert_eq!(shown("1:Crash 1:Start", Kind::Simulation), "Crash Start");
    }
}
