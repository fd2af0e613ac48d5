//! The records of a log that many groups share.

use std::path::Path;

use synod_transport::ids::{Position, WriteId};
use synod_transport::log::{Entry, EntryKind};
use synod_transport::store::{Batch, HardState, LogStore as _, LogSummary};
use synod_wal::{Change, Options, SharedLog, Wal, WalError};

use crate::tape::Tape;
use crate::wal::{folder, options};

const MARKER: &[u8] = b"synod: a log that many groups share, in version\x01";

/// Opens an underlying log with any entries. What is accepted can be read, and stays the same when another group writes so much that
/// the threads may rewrite it.
///
/// Each entry is a byte with its term and kind, a byte with its length, and its payload.
pub fn wal_shared(data: &[u8]) {
    let dir = folder();
    write_underlying(data, dir.path());
    let first = run(dir.path(), |log| {
        let before = contents(log);
        let unused = (0..).find(|id| !log.ids().contains(id)).expect("an id");
        let mut group = log.log(unused).expect("a new group");
        let entry = Entry {
            position: Position::new(1, 1),
            kind: EntryKind::Command,
            payload: vec![1; 20_000].into(),
        };
        let (id, append) = (WriteId::new(1), &mut vec![entry]);
        let batch = Batch { id, truncate_from: None, append, hard_state: None, purge_through: None };
        group.submit(batch).expect("a recovered log takes a batch");
        drop(group);
        log.remove(unused).expect("the group is closed");
        assert_eq!(contents(log), before, "another group has changed these");
        before
    });
    match first {
        Ok(before) => assert_eq!(run(dir.path(), contents), Ok(before), "the second start differs"),
        Err(WalError::Corrupt(damage)) => {
            assert!(damage.from <= damage.to && damage.file.exists(), "{damage}");
        }
        Err(error) => panic!("unexpected error: {error}"),
    }
}

fn write_underlying(data: &[u8], dir: &Path) {
    let (mut tape, mut append) = (Tape::new(data), Vec::new());
    while !tape.is_over() {
        let (choices, len) = (tape.byte(), tape.byte());
        let position = Position::new((choices >> 2).into(), append.len() as u64 + 1);
        let kind = EntryKind::from_number(choices & 3).unwrap_or_default();
        append.push(Entry { position, kind, payload: tape.bytes(len.into()).to_vec().into() });
    }
    let (wal, _) = Wal::open(dir, &options()).expect("a new log");
    let change = Change { append, hard_state: HardState::new(MARKER), ..Change::default() };
    wal.sync(wal.submit(change).expect("the change fits")).expect("the disk works");
}

/// Opens the log, uses it, and waits until it is closed.
fn run<T>(dir: &Path, work: impl FnOnce(&SharedLog) -> T) -> Result<T, WalError> {
    let (options, mut threads) = (Options { cache_bytes: 0, ..options() }, Vec::new());
    let (log, _) = SharedLog::open(dir, &options, |work| threads.push(std::thread::spawn(work)))?;
    let result = work(&log);
    assert_eq!(log.failure(), None);
    drop(log);
    threads.into_iter().for_each(|thread| thread.join().expect("no panic"));
    Ok(result)
}

fn contents(log: &SharedLog) -> Vec<(u64, LogSummary, Vec<Entry>)> {
    let read = |id| {
        let group = log.log(id).expect("the group is closed");
        let (summary, mut entries) = (group.summary(), Vec::new());
        let (first, last) = (summary.base.index.next(), summary.last().index);
        if first <= last {
            group.read(first, last, usize::MAX, &mut entries).expect("accepted entries can be read");
        }
        let mut expected =
            LogSummary { base: summary.base, hard_state: summary.hard_state, ..LogSummary::default() };
        entries.iter().for_each(|entry| expected.push_entry(entry.into()));
        assert_eq!(summary, expected, "the summary disagrees with the entries");
        (id, summary, entries)
    };
    log.ids().into_iter().map(read).collect()
}

/// Each prefix of a history: two entries, a second group with a hard state, a truncation, a purge, and a removal.
pub fn wal_shared_seeds() -> Vec<Vec<u8>> {
    let entries: [(u8, &[u8]); 8] = [
        (1, &[7, 0, 0, 2, 1, 2]),
        (5, b"one"),
        (6, b"members"),
        (1, &[0x80, 1, 3, 9, 0, 0, 0, 1, 42]),
        (1, &[7, 0, 0, 2, 2, 1]),
        (9, b"two"),
        (1, &[7, 1, 1, 1, 0, 0]),
        (1, &[0x80, 1, 0, 0, 0, 0, 0]),
    ];
    let encoded = entries
        .map(|(choices, bytes)| [&[choices, u8::try_from(bytes.len()).expect("short")], bytes].concat());
    (0..=encoded.len()).map(|count| encoded[..count].concat()).collect()
}
