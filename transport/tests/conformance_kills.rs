//! Kills processes that write to a correct store, and to stores that are broken on purpose.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::task::{Context, Poll};
use std::thread;

use synod_transport::ids::{LogIndex, Position, WriteId};
use synod_transport::log::{Entry, EntryKind};
use synod_transport::store::{Batch, HardState, LogStore, LogSummary, MemLogStore, Receipt, StoreError};
use synod_transport::testing::log_store::{check, check_kills, on_disk};

faults! {
    CommitsAfterTheTruncation,
    CommitsAfterTheEntries,
    CommitsBeforeThePurge,
    BuffersAcknowledgedBatches,
}

/// A file with a line of numbers for each change, and an empty line at the end of each transaction. It never
/// syncs, which leaves the least time between two transactions.
struct Journal {
    fault: Fault,
    file: Box<dyn Write>,
    memory: MemLogStore,
    /// How many batches `memory` got from the file.
    replayed: u64,
}

fn open(fault: Fault) -> impl Fn(&Path) -> io::Result<Journal> + Clone {
    move |directory| {
        let path = directory.join("journal");
        let mut file: Box<dyn Write> = Box::new(File::options().create(true).append(true).open(&path)?);
        if fault == Fault::BuffersAcknowledgedBatches {
            file = Box::new(io::BufWriter::new(file));
        }
        let mut journal = Journal { fault, file, memory: MemLogStore::new(), replayed: 0 };
        let text = fs::read_to_string(path)?;
        let (committed, _) = text.rsplit_once("\n\n").unwrap_or_default();
        committed.lines().filter(|line| !line.is_empty()).for_each(|line| journal.replay(line));
        let _ = journal.memory.poll_durable(&mut Context::from_waker(std::task::Waker::noop()));
        Ok(journal)
    }
}

impl Journal {
    fn replay(&mut self, line: &str) {
        let numbers: Vec<u64> = line.split([' ', '[', ',', ']']).filter_map(|it| it.parse().ok()).collect();
        let bytes = |from: usize| Vec::from_iter(numbers[from..].iter().map(|it| u8::try_from(*it).unwrap()));
        let position = || Position::new(numbers[0], numbers[1]);
        self.replayed += 1;
        let (id, append) = (WriteId::new(self.replayed), &mut Vec::new());
        let mut batch = Batch { id, truncate_from: None, append, hard_state: None, purge_through: None };
        match line.split(' ').next().unwrap() {
            "truncate" => batch.truncate_from = Some(LogIndex::new(numbers[0])),
            "state" => batch.hard_state = HardState::new(&bytes(0)),
            "purge" => batch.purge_through = Some(position()),
            _ => {
                let kind = EntryKind::from_number(bytes(2)[0]).unwrap();
                batch.append.push(Entry { position: position(), kind, payload: bytes(3).into() });
            }
        }
        self.memory.submit(batch).unwrap();
    }

    fn commit_if(&mut self, fault: Fault, lines: &mut String) {
        if self.fault == fault {
            self.file.write_all((std::mem::take(lines) + "\n").as_bytes()).unwrap();
        }
    }
}

impl LogStore for Journal {
    fn summary(&self) -> LogSummary {
        self.memory.summary()
    }

    fn has_room(&self) -> bool {
        true
    }

    fn submit(&mut self, batch: Batch<'_>) -> Result<(), StoreError> {
        let (entries, mut lines) = (batch.append.clone(), String::new());
        self.memory.submit(Batch { id: WriteId::new(batch.id.get() + self.replayed), ..batch })?;
        lines.extend(batch.truncate_from.map(|from| format!("truncate {}\n", from.get())));
        self.commit_if(Fault::CommitsAfterTheTruncation, &mut lines);
        for Entry { position: at, kind, payload } in entries {
            lines += &format!("entry {} {} {} {:?}\n", at.term.get(), at.index.get(), kind as u8, &*payload);
        }
        self.commit_if(Fault::CommitsAfterTheEntries, &mut lines);
        lines.extend(batch.hard_state.map(|state| format!("state {:?}\n", state.as_bytes())));
        self.commit_if(Fault::CommitsBeforeThePurge, &mut lines);
        lines.extend(batch.purge_through.map(|at| format!("purge {} {}\n", at.term.get(), at.index.get())));
        Ok(self.file.write_all((lines + "\n").as_bytes())?)
    }

    fn poll_durable(&mut self, cx: &mut Context<'_>) -> Poll<Result<Receipt, StoreError>> {
        let polled = self.memory.poll_durable(cx);
        polled.map_ok(|receipt| Receipt::attest(WriteId::new(receipt.through().get() - self.replayed)))
    }

    fn read(&self, from: LogIndex, to: LogIndex, max: usize, out: &mut Vec<Entry>) -> Result<(), StoreError> {
        self.memory.read(from, to, max, out)
    }
}

fn is_found(fault: Fault) {
    let violation = check_kills(open(fault)).unwrap_err();
    assert!(violation.found.contains("none of the 3 possible states"), "{violation}");
}

#[test]
fn a_transaction_for_the_truncation_is_found() {
    is_found(Fault::CommitsAfterTheTruncation);
}

#[synod_slow::slow]
#[test]
fn a_transaction_for_the_hard_state_is_found() {
    is_found(Fault::CommitsAfterTheEntries);
}

#[synod_slow::slow]
#[test]
fn a_transaction_for_the_purge_is_found() {
    is_found(Fault::CommitsBeforeThePurge);
}

#[test]
fn lost_acknowledged_batches_are_found() {
    is_found(Fault::BuffersAcknowledgedBatches);
}

#[synod_slow::slow]
#[test]
fn an_atomic_store_passes_without_syncs_and_the_result_says_so() {
    let kills = check_kills(open(Fault::None)).unwrap();
    assert!(kills.batches > 1000 && kills.not_checked.contains("a missing sync"), "{kills:?}");
}

#[synod_slow::slow]
#[test]
fn reopening_finds_none_of_these_faults() {
    for &fault in FAULTS {
        let tally = check(on_disk(open(fault)), 2).unwrap();
        assert!(tally.crashes > 50 && tally.unattested == 0, "{tally:?}");
    }
}

#[test]
fn reopening_finds_a_store_that_keeps_nothing() {
    let violation = check(on_disk(|_| io::Result::Ok(MemLogStore::new())), 0).unwrap_err();
    assert!(violation.found.contains("a crash left none"), "{violation}");
}

#[test]
fn a_child_that_never_runs_and_a_second_call_are_errors() {
    let twice = || [(); 2].map(|()| check_kills(open(Fault::None)).unwrap_err().found);
    let [first, second] = thread::Builder::new().name("no_test".into()).spawn(twice).unwrap().join().unwrap();
    assert!(first.contains("ended before it was killed") && first.contains("running 0 tests"), "{first}");
    assert!(second.contains("once per test"), "{second}");
}

#[test]
fn the_error_of_a_child_is_reported() {
    let found = check_kills(|_| Err::<Journal, _>("no licence")).unwrap_err().found;
    assert!(found.contains("ended before it was killed") && found.contains("no licence"), "{found}");
}
