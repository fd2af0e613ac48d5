//! How events and nodes appear in the output of a script.

use bytes::Bytes;
use synod_transport::host::decode;
use synod_transport::log::{Entry, EntryKind};
use synod_transport::machine::Message;
use synod_transport::store::Batch;
use synod_transport::trace::TraceEvent;

use super::disk::Disk;
use super::protocol::Scripted;
use super::syntax::Link;

/// The line for a trace event; `None` for events without news.
pub(super) fn describe(event: &TraceEvent<'_>) -> Option<String> {
    let node = event.node;
    let detail = format!("{:?}", event.detail);
    Some(match (event.event, event.peer) {
        ("Seal", _) => format!("  {node} holds back a message: {detail}"),
        ("Persisted", _) => format!("{node} persisted through {detail}"),
        ("Replicate" | "Refuse" | "ReadReady", _) => format!("  {node} answers {detail}"),
        (send, Some(to)) if send.starts_with("Send") => format!("  {node} -> {to}  {detail}"),
        (receive, Some(from)) if receive.starts_with("Receive") => format!("{node} <- {from}  {detail}"),
        (becomes, _) if becomes.starts_with("Become") => {
            let role = detail.strip_prefix("Role { role: ").unwrap_or(&detail);
            format!("  {node} is now {}", role.trim_end_matches(" }"))
        }
        // `write` shows writes, with their payloads.
        _ => return None,
    })
}

/// Whether a line is about roles, answers or applied entries.
pub(super) fn is_important(line: &str) -> bool {
    [" is now ", " answers ", " applies ", " reports ", " has a snapshot "]
        .iter()
        .any(|word| line.contains(word))
}

/// A write.
pub(super) fn write<P: Scripted>(id: u64, batch: &Batch<'_>) -> String {
    let mut line = format!("  {id} writes {:?}:", batch.id);
    if let Some(from) = batch.truncate_from {
        line += &format!(" cut from {from}");
    }
    for appended in batch.append.iter() {
        line += &format!(" {}", entry(appended));
    }
    if let Some(through) = batch.purge_through {
        line += &format!(" purges through {through:?}");
    }
    if let Some(state) = &batch.hard_state {
        line += &format!(" {}", P::describe(state));
    }
    line
}

/// An undelivered message.
pub(super) fn frame<M: Message>((from, to): Link, frame: Bytes) -> String {
    match decode::<M>(frame, &mut Vec::new()) {
        Ok(message) => format!("{from} -> {to}  {message:?}"),
        Err(error) => format!("{from} -> {to}  {error}"),
    }
}

/// Applied entries.
pub(super) fn applied(id: u64, entries: &[Entry]) -> String {
    let entries: Vec<String> = entries.iter().map(entry).collect();
    format!("  {id} applies {}", entries.join(", "))
}

/// The log of a node, and its unsynced writes.
pub(super) fn disk(disk: &Disk) -> String {
    let terms: Vec<String> =
        disk.disk.view().entries().map(|entry| entry.position.term.to_string()).collect();
    let log = format!("log [{}]", terms.join(" "));
    match disk.disk.unsynced() {
        0 => log,
        unsynced => format!("{log} ({unsynced} writes unsynced)"),
    }
}

fn entry(entry: &Entry) -> String {
    match entry.kind {
        EntryKind::Blank => format!("{:?} blank", entry.position),
        EntryKind::Configuration => format!("{:?} members", entry.position),
        _ => format!("{:?} {}", entry.position, String::from_utf8_lossy(&entry.payload)),
    }
}
