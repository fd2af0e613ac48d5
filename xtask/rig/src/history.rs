//! What a history of a key-value store shows besides linearizability, and how it is stored.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;

use serde_json::{Value, json};
use synod_sim::linear::{Answer, Kind, Operation};

/// The acknowledged writes that are missing although nothing overwrote them, given the final value of each key.
pub(crate) fn lost_writes<'a, 'b>(
    history: &'a [Operation],
    ends: impl IntoIterator<Item = (&'b str, Option<&'b str>)>,
) -> Vec<&'a Operation> {
    let mut by_key: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for operation in history.iter().filter(|it| value_after(it).is_some()) {
        by_key.entry(&operation.key).or_default().push(operation);
    }
    let writes = |key| by_key.get(key).map_or_default(Vec::as_slice);
    ends.into_iter().flat_map(|(key, value)| lost(value, writes(key))).collect()
}

/// How many operations were acknowledged writes, answered reads, or neither, as the summaries name them.
pub(crate) fn counts(history: &[Operation]) -> [(&'static str, usize); 3] {
    let answered = || history.iter().filter(|it| it.complete.is_some());
    let (all, reads) = (answered().count(), answered().filter(|it| it.kind == Kind::Get).count());
    [("writes", all - reads), ("reads", reads), ("unknown outcomes", history.len() - all)]
}

/// Writes each fault and each operation as a line of JSON.
pub(crate) fn write<'a>(
    path: &Path,
    faults: impl Iterator<Item = Value>,
    operations: impl Iterator<Item = &'a Operation>,
) -> anyhow::Result<()> {
    let mut out = BufWriter::new(File::create(path)?);
    faults.chain(operations.map(to_json)).try_for_each(|line| writeln!(out, "{line}"))?;
    Ok(out.flush()?)
}

fn to_json(operation: &Operation) -> Value {
    let (kind, expect, value) = match &operation.kind {
        Kind::Get => ("get", None, None),
        Kind::Put(value) => ("put", None, Some(value)),
        Kind::CompareAndSet { expect, new } => ("compare-and-set", Some(expect), Some(new)),
        Kind::Delete => ("delete", None, None),
    };
    let result = match &operation.result {
        Answer::Unknown => json!("unknown"),
        Answer::Done => json!("done"),
        Answer::Value(value) => json!({ "value": value }),
        Answer::Swapped(swapped) => json!({ "swapped": swapped }),
    };
    json!({
        "client": operation.client, "key": operation.key, "kind": kind, "expect": expect, "value": value,
        "invoke": operation.invoke, "complete": operation.complete, "result": result,
    })
}

/// Returns the acknowledged writes that began after the end of every write that could have produced `value`.
fn lost<'a>(value: Option<&str>, writes: &[&'a Operation]) -> Vec<&'a Operation> {
    let makers = writes.iter().filter(|write| value_after(write) == Some(value));
    // A write without an answer may take effect at any later time. Unwritten keys have always been absent.
    let ends = makers.map(|write| write.complete.unwrap_or(u64::MAX));
    let newest = ends.max().unwrap_or(0);
    writes.iter().filter(|write| write.complete.is_some() && write.invoke > newest).copied().collect()
}

/// The value of the key after this operation, if it wrote or may have written.
fn value_after(operation: &Operation) -> Option<Option<&str>> {
    match (&operation.kind, &operation.result) {
        (Kind::Put(value), _) => Some(Some(value)),
        (Kind::CompareAndSet { .. }, Answer::Swapped(false)) | (Kind::Get, _) => None,
        (Kind::CompareAndSet { new, .. }, _) => Some(Some(new)),
        (Kind::Delete, _) => Some(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(kind: Kind, invoke: u64, complete: Option<u64>) -> Operation {
        let result = if complete.is_some() { Answer::Done } else { Answer::Unknown };
        Operation { client: 0, key: "k".into(), kind, invoke, complete, result }
    }

    fn put(value: &str, invoke: u64, complete: Option<u64>) -> Operation {
        write(Kind::Put(value.into()), invoke, complete)
    }

    fn count(value: Option<&str>, writes: &[Operation]) -> usize {
        lost(value, &writes.iter().collect::<Vec<_>>()).len()
    }

    #[test]
    fn writes_after_the_final_value_are_lost() {
        let writes = [put("a", 1, Some(2)), put("b", 3, Some(4)), put("c", 5, Some(6))];
        assert_eq!(count(Some("a"), &writes), 2);
        assert_eq!(count(Some("c"), &writes), 0);
        assert_eq!(count(None, &writes), 3);
        assert_eq!(count(Some("nobody's"), &writes), 3);
    }

    #[test]
    fn writes_that_overlap_or_have_no_answer_are_not_lost() {
        let overlapping = [put("a", 1, Some(4)), put("b", 3, Some(5))];
        assert_eq!(count(Some("a"), &overlapping), 0);
        let doubtful = [put("a", 1, None), put("b", 3, Some(4))];
        assert_eq!(count(Some("a"), &doubtful), 0);
        let deleted = [put("a", 1, Some(2)), write(Kind::Delete, 3, Some(4))];
        assert_eq!(count(None, &deleted), 0);
        assert_eq!(count(Some("a"), &deleted), 1, "a delete can be lost too");
    }
}
