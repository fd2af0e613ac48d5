//! Groups the lines of a trace into steps.

use super::{Line, ReadError};

/// Lines that belong together.
///
/// The lines of a step have the same `at`. Several steps can share a time, so rely on the order of the lines.
/// Inputs and effects have the names and fields of the machine's `Input`, `Write` and `Event`, except that a
/// message is `Receive…` or `Send…`, `Role` is `Become…`, `Accepted` is `Replicate`, and `Refused` is
/// `Refuse`. `Commit` says that entries up to `index` are committed and durable on this node. `Persisted`
/// says that the writes up to `through` are durable. `Snapshot` says that `stored` of the `len` bytes of the
/// snapshot at `through` are stored.
///
/// A message that must wait for a write appears as `Seal`, and later as `Send…` with the same `seal`, in the
/// step that reports that write as `Persisted`. `Seal` names the write in `after`, and the later event in
/// `sends`. Writes and seals are numbered from 1 at every start. Seals open in order, and a crash discards
/// them.
///
/// `Become…` has the `term` and the `leader` at the end of the step. The `append` of a `Write` has the
/// preceding position `after`, the `runs`, and a `body`: `Blank`, `Proposed`, `Received` or `Configuration`.
/// Its `hard_state` has the protocol's fields, or else hexadecimal bytes.
///
/// The trace of an exploration counts steps in `at`. Its inputs are `Timeout`, `Interval`, `Propose`, `Read`,
/// `Persist`, `Receive` and `Crash`. It records each message as `Send` or `Lost`, ends with `Broken`, and
/// can't be validated against a specification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LineGroup {
    /// A step of one node. Its lines follow each other without lines of other nodes in between.
    Step {
        /// The input.
        input: Line,
        /// The effects, in the order of the trace: sealed messages that leave, `Become…`, `Write`, `Send…`,
        /// `Seal`, `Commit`, and the events for callers. A message is recorded before the host splits it into
        /// frames, or drops it because its entries have left the log, so `Receive…` may show only a part.
        effects: Vec<Line>,
        /// `Ready`, or `Failed` if the node stopped. It contains the machine's state. A failed step omits the
        /// effects that weren't carried out, except for a `Write` that the store refused.
        end: Line,
    },
    /// A line outside of steps, such as the start of a node, an unreadable frame or a simulated fault.
    /// `Failed` can also stand alone. Each operation of a simulated client has one `Invoke` and at most one
    /// `Complete`, both at the node that was asked, which sees the `operation` as its `tag`. A simulation
    /// numbers operations from 0 across all clients, and records them even if that node is down. The `index`
    /// of a `Complete` is the one at which the operation was applied or read.
    Alone(Line),
}

/// Where in a step an event occurs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepPart {
    /// It is an input and begins a step.
    Opens,
    /// It is an effect.
    Within,
    /// It ends a step.
    Closes,
    /// It is not part of a step.
    Alone,
}

/// Returns where in a step an event with this name occurs. One event is ambiguous: `Crash` begins a step in a trace of the
/// explorer, but stands alone in all others. This function returns [`StepPart::Alone`] for it.
pub fn step_part(event: &str) -> StepPart {
    match event {
        "Wake" | "Propose" | "Read" | "Persisted" | "Snapshot" | "Command" | "Timeout" | "Interval"
        | "Persist" => StepPart::Opens,
        "Write" | "Seal" | "Commit" | "Replicate" | "Refuse" | "ReadReady" | "News" | "Lost" => {
            StepPart::Within
        }
        "Ready" | "Failed" => StepPart::Closes,
        _ if event.starts_with("Receive") => StepPart::Opens,
        _ if event.starts_with("Send") || event.starts_with("Become") => StepPart::Within,
        _ => StepPart::Alone,
    }
}

/// Groups lines into steps and stops after the first error. If the trace ends within a step, the error is
/// [`ReadError::Cut`]. If lines don't form a step, it is [`ReadError::Malformed`].
pub fn groups(
    lines: impl IntoIterator<Item = Result<Line, ReadError>>,
) -> impl Iterator<Item = Result<LineGroup, ReadError>> {
    let mut lines = lines.into_iter();
    let (mut number, mut over) = (0, false);
    core::iter::from_fn(move || {
        if over {
            return None;
        }
        let next = next_group(&mut lines, &mut number).transpose();
        over = !matches!(next, Some(Ok(_)));
        next
    })
}

fn next_group(
    lines: &mut impl Iterator<Item = Result<Line, ReadError>>,
    number: &mut u64,
) -> Result<Option<LineGroup>, ReadError> {
    let mut next = || {
        let line = lines.next().transpose()?;
        *number += u64::from(line.is_some());
        Ok((*number, line))
    };
    let (at, Some(first)) = next()? else { return Ok(None) };
    let alone = step_part(&first.event) == StepPart::Alone || first.event == "Failed";
    if alone {
        return Ok(Some(LineGroup::Alone(first)));
    }
    if step_part(&first.event) != StepPart::Opens {
        return Err(ReadError::Malformed { line: at, problem: format!("{} outside of a step", first.event) });
    }
    let (input, mut effects) = (first, Vec::new());
    loop {
        let (at, line) = match next()? {
            (at, Some(line)) => (at, line),
            (at, None) => return Err(ReadError::Cut { line: at + 1 }),
        };
        let same = line.node == input.node;
        match step_part(&line.event) {
            StepPart::Within if same => effects.push(line),
            StepPart::Closes if same => return Ok(Some(LineGroup::Step { input, effects, end: line })),
            _ => {
                let problem = format!(
                    "{} of node {} within the step of node {} that {} began",
                    line.event, line.node, input.node, input.event
                );
                return Err(ReadError::Malformed { line: at, problem });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<Result<Line, ReadError>> {
        let line = |word: &str| {
            let (node, event) = word.split_once(':').unwrap_or_else(|| panic!("{word}"));
            Ok(Line { node: node.parse().expect("a node"), event: event.to_owned(), ..Line::default() })
        };
        text.split_whitespace().map(line).collect()
    }

    /// Steps as `input+effects>end`.
    fn shown(text: &str) -> String {
        let shown = groups(lines(text)).map(|group| match group {
            Ok(LineGroup::Alone(line)) => line.event,
            Ok(LineGroup::Step { input, effects, end }) => {
                format!("{}+{}>{}", input.event, effects.len(), end.event)
            }
            Err(error) => format!("({error})"),
        });
        shown.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn lines_are_grouped_into_steps() {
        let text = "1:InitState 1:Wake 1:BecomeLeader 1:Write 1:SendX 1:News 1:Ready 1:Crash 2:ReceiveX 2:Failed 2:Failed";
        assert_eq!(shown(text), "InitState Wake+4>Ready Crash ReceiveX+0>Failed Failed");
    }

    #[test]
    fn an_incomplete_step_is_a_cut_at_the_end_and_an_error_elsewhere() {
        assert_eq!(
            shown("1:Wake 1:Ready 1:Wake 1:Write"),
            "Wake+0>Ready (line 5: the trace is cut off here)"
        );
        let problem = "Ready of node 2 within the step of node 1 that Wake began";
        assert_eq!(shown("1:Wake 2:Ready 1:Wake"), format!("(line 2: {problem})"));
        let problem = "Wake of node 1 within the step of node 1 that Read began";
        assert_eq!(shown("1:Read 1:Wake"), format!("(line 2: {problem})"));
        assert_eq!(shown("1:Ready"), "(line 1: Ready outside of a step)");
    }
}
