//! Reads what the lines of a trace contain for every protocol.

use synod_transport::trace::{Line, Value};

use super::RunError;

/// An error about lines that contradict each other.
pub(crate) fn unfit(line: &Line, text: &str) -> RunError {
    RunError::Unfit { at: line.at, node: line.node, text: text.to_owned() }
}

/// Judges a step that ends with `Failed`. After a disk error, the node just crashes. A broken invariant is a bug.
pub(crate) fn check_failure(end: &Line) -> Result<(), RunError> {
    let error = end.get("error").and_then(Value::as_text).unwrap_or_default();
    if error.starts_with("invariant broken") { Err(unfit(end, error)) } else { Ok(()) }
}

/// A number that the line must have.
pub(crate) fn number(line: &Line, name: &str) -> Result<u64, RunError> {
    let found = line.get(name).and_then(Value::as_number);
    found.ok_or_else(|| unfit(line, &format!("{} lacks the number {name}", line.event)))
}

/// A list of numbers.
pub(crate) fn numbers(value: &Value) -> Option<Vec<u64>> {
    value.as_list()?.iter().map(Value::as_number).collect()
}

/// A position or a run: a list of two numbers.
pub(crate) fn pair(value: &Value) -> Option<(u64, u64)> {
    let [first, second] = value.as_list()? else { return None };
    Some((first.as_number()?, second.as_number()?))
}
