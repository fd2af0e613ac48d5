//! The log store that runs blocking methods on a thread.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use synod_replica::log::{BlockingLog, LogError, LogOptions, ThreadedLog};
use synod_transport::ids::{LogIndex, Position, WriteId};
use synod_transport::log::{Entry, EntryKind};
use synod_transport::store::snapshot::crc32c;
use synod_transport::store::{Batch, HardState, LogStore, MemLogStore, StoreError};
use synod_transport::testing::log_store::{Harness, check};

type Rows = BTreeMap<u64, Vec<u8>>;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Fault {
    Fails,
    FailsAtWrite(usize),
    Panics,
    LittleEndian,
    InclusiveEnd,
    ExclusiveRead,
}

#[derive(Default)]
struct Disk {
    rows: Rows,
    fault: Option<Fault>,
    values_read: usize,
}

/// A test that holds the disk's lock simulates a slow sync.
#[derive(Clone, Default)]
struct Table {
    disk: Arc<Mutex<Disk>>,
    writes_begun: Arc<AtomicUsize>,
}

impl Table {
    fn with(rows: Rows) -> Self {
        let table = Self::default();
        table.disk().rows = rows;
        table
    }

    fn open(&self, recent_bytes: usize) -> Result<ThreadedLog, StoreError> {
        let mut options = LogOptions::default();
        (options.in_flight_bytes, options.recent_bytes) = (20_000, recent_bytes);
        ThreadedLog::open_with(self.clone(), options)
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn working_disk(&self) -> Result<MutexGuard<'_, Disk>, LogError> {
        let disk = self.disk();
        match disk.fault {
            Some(Fault::Fails) => Err("no disk".into()),
            Some(Fault::FailsAtWrite(at)) if at == self.writes_begun.load(SeqCst) => Err("no disk".into()),
            Some(Fault::Panics) => panic!("no disk"),
            _ => Ok(disk),
        }
    }
}

impl BlockingLog for Table {
    fn read(&mut self, from: u64, limit: usize) -> Result<Vec<Vec<u8>>, LogError> {
        let mut disk = self.working_disk()?;
        let from = from + u64::from(disk.fault == Some(Fault::ExclusiveRead));
        let mut rows = Vec::from_iter(disk.rows.range(from..).take(limit).map(|(k, v)| (*k, v.clone())));
        if disk.fault == Some(Fault::LittleEndian) {
            rows.sort_by_key(|(key, _)| key.to_le_bytes());
        }
        disk.values_read += rows.len();
        Ok(rows.into_iter().map(|(_, value)| value).collect())
    }

    fn write(&mut self, remove: &[Range<u64>], insert: &[(u64, Vec<u8>)]) -> Result<(), LogError> {
        self.writes_begun.fetch_add(1, SeqCst);
        let mut disk = self.working_disk()?;
        for keys in remove {
            assert!(!keys.is_empty());
            let end = keys.end + u64::from(disk.fault == Some(Fault::InclusiveEnd));
            disk.rows.retain(|key, _| !(keys.start..end).contains(key));
        }
        for (key, value) in insert {
            assert_eq!(disk.rows.insert(*key, value.clone()), None, "key {key} exists");
        }
        Ok(())
    }
}

struct InMemory(Table, usize);

impl Harness for InMemory {
    type Store = ThreadedLog;

    fn create(&mut self) -> ThreadedLog {
        self.0 = Table::default();
        self.0.open(self.1).unwrap()
    }

    fn crash(&mut self, _: ThreadedLog) -> Option<ThreadedLog> {
        let rows = self.0.disk().rows.clone();
        self.0 = Table::with(rows);
        Some(self.0.open(self.1).unwrap())
    }

    fn fail(&mut self, _: &mut ThreadedLog) -> bool {
        self.0.disk().fault = Some(Fault::Fails);
        true
    }
}

fn entries(term: u64, indexes: Range<u64>, len: usize) -> Vec<Entry> {
    let entry = |position| Entry { position, kind: EntryKind::Command, payload: vec![7; len].into() };
    indexes.map(|index| entry(Position::new(term, index))).collect()
}

fn batch(id: u64, append: &mut Vec<Entry>) -> Batch<'_> {
    Batch { id: WriteId::new(id), truncate_from: None, append, hard_state: None, purge_through: None }
}

fn settle(log: &mut ThreadedLog, id: u64) -> Result<(), StoreError> {
    let mut outcome = Ok(0);
    synod_kit::until(|| {
        if let Poll::Ready(polled) = log.poll_durable(&mut Context::from_waker(Waker::noop())) {
            outcome = polled.map(|receipt| receipt.through().get());
        }
        outcome.is_err() || outcome == Ok(id)
    });
    outcome.map(drop)
}

fn read(log: &ThreadedLog, first: u64, last: u64, max_bytes: usize) -> Result<Vec<Entry>, StoreError> {
    let mut out = Vec::new();
    log.read(LogIndex::new(first), LogIndex::new(last), max_bytes, &mut out).map(|()| out)
}

/// A closed log with the entries 1 to `last`.
fn filled(last: u64, len: usize) -> Table {
    let table = Table::default();
    table.open(0).unwrap().submit(batch(1, &mut entries(1, 1..last + 1, len))).unwrap();
    table
}

#[track_caller]
fn assert_fatal<T: std::fmt::Debug>(result: &Result<T, StoreError>, text: &str) {
    assert!(matches!(result, Err(StoreError::Fatal(why)) if why.contains(text)), "{text}: {result:?}");
}

#[test]
fn it_conforms() {
    let tally = check(|| InMemory(Table::default(), 300), 3).unwrap();
    assert!(tally.crashes > 0 && tally.failures > 0, "{tally:?}");
}

#[synod_slow::slow]
#[test]
fn it_conforms_with_any_window() {
    for recent_bytes in [0, 300, usize::MAX] {
        check(|| InMemory(Table::default(), recent_bytes), 60).unwrap();
    }
}

#[test]
fn during_a_slow_sync_recent_entries_are_read_and_a_bounded_transaction_gathers() {
    let table = filled(1, 1000);
    let mut log = table.open(10_000).unwrap();
    let (sync, before) = (table.disk(), table.writes_begun.load(SeqCst));
    let mut id = 0;
    while log.has_room() {
        id += 1;
        log.submit(batch(id, &mut entries(1, id + 1..id + 2, 1000))).unwrap();
        synod_kit::until(|| table.writes_begun.load(SeqCst) > before);
    }
    assert!((15..20).contains(&id), "{id}");
    assert_eq!(log.submit(batch(id + 1, &mut Vec::new())), Err(StoreError::Full));
    assert_eq!(read(&log, 1, id + 1, usize::MAX), Ok(entries(1, 1..id + 2, 1000)));
    assert!(log.poll_durable(&mut Context::from_waker(Waker::noop())).is_pending());
    drop(sync);
    settle(&mut log, id).unwrap();
    assert_eq!(table.writes_begun.load(SeqCst), before + 2);

    table.disk().values_read = 0;
    assert_eq!(read(&log, 1, id + 1, usize::MAX), Ok(entries(1, 1..id + 2, 1000)));
    assert_eq!(table.disk().values_read as u64, id + 1 - 9, "nine entries fit into the window");
}

/// In the conformance suite, the thread's timing decides which batches share a transaction.
#[synod_slow::slow]
#[test]
fn any_three_batches_in_one_transaction_have_their_usual_effect() {
    for kinds in 0..6 * 6 * 6 {
        let (table, mut model) = (filled(6, 1), MemLogStore::new());
        model.submit(batch(1, &mut entries(1, 1..7, 1))).unwrap();
        let mut log = table.open(0).unwrap();
        let (sync, before) = (table.disk(), table.writes_begun.load(SeqCst));
        log.submit(batch(1, &mut Vec::new())).unwrap();
        synod_kit::until(|| table.writes_begun.load(SeqCst) > before);
        for (id, kind) in (2..).zip([kinds % 6, kinds / 6 % 6, kinds / 36]) {
            let (base, last) = (model.summary().base.index.get(), model.summary().last().index.get());
            let from = if kind < 2 { last.saturating_sub(2).max(base + 1) } else { last + 1 };
            let purged =
                [(3, 1, base + 2), (4, id, from), (5, 9, base + 1)].into_iter().find(|it| it.0 == kind);
            let purge_through = purged.map(|(_, term, index)| Position::new(term, index));
            for store in [&mut log as &mut dyn LogStore, &mut model] {
                let append = &mut entries(id, from..from + kind.min(2), 1);
                let truncate_from = Some(LogIndex::new(from));
                store.submit(Batch { truncate_from, purge_through, ..batch(id, append) }).unwrap();
            }
        }
        drop((sync, log));
        assert_eq!(table.open(0).map(|log| log.summary()), Ok(model.summary()), "{kinds}");
    }
}

#[test]
fn a_read_of_old_entries_fetches_little_more_than_it_returns() {
    let table = filled(12, 70_000);
    let log = table.open(0).unwrap();
    table.disk().values_read = 0;
    assert_eq!(read(&log, 3, 12, 150_000), Ok(entries(1, 3..5, 70_000)));
    assert_eq!(table.disk().values_read, 3);
}

#[test]
fn errors_and_panics_are_fatal() {
    for (fault, reads) in [Fault::Fails, Fault::Panics].into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let table = filled(3, 1);
        let mut log = table.open(0).unwrap();
        table.disk().fault = Some(fault);
        match reads {
            true => assert_fatal(&read(&log, 1, 3, 100), "no disk"),
            false => log.submit(batch(1, &mut Vec::new())).unwrap(),
        }
        assert_fatal(&settle(&mut log, 1), "no disk");
        assert_fatal(&table.open(0), "no disk");
        table.disk().fault = None;
        assert_fatal(&log.submit(batch(2, &mut Vec::new())), "no disk");
        assert_fatal(&read(&log, 1, 3, 100), "no disk");
    }
}

#[test]
fn a_damaged_table_is_refused_and_left_unchanged() {
    let check = |damage: &dyn Fn(&mut Rows), text| {
        let mut rows = filled(100, 1).disk().rows.clone();
        damage(&mut rows);
        let table = Table::with(rows.clone());
        assert_fatal(&table.open(0), text);
        assert_eq!(table.disk().rows, rows);
    };
    check(&|rows| drop(rows.remove(&0)), "expected key 0, but found key 1");
    check(&|rows| drop(rows.remove(&1)), "expected key 1, but found key 2");
    check(&|rows| drop(rows.remove(&65)), "expected key 65, but found key 66");
    check(&|rows| drop(rows.remove(&100)), "should be 100, but is 99");
    check(&|rows| rows.extend(filled(98, 1).disk().rows.clone()), "should be 98, but is 100");
    check(&|rows| rows.get_mut(&7).unwrap()[18] ^= 1, "key 7 is damaged");
    check(&|rows| *rows = [(5, Vec::new())].into(), "no ThreadedLog has written it");
    check(&|rows| drop(rows.insert(0, with_checksum(&[2]))), "it has format 2");

    let table = filled(300, 1);
    table.disk().fault = Some(Fault::LittleEndian);
    assert_fatal(&table.open(0), "not sorted");
}

#[test]
fn a_wrong_implementation_is_refused_before_it_holds_entries() {
    for fault in [Fault::LittleEndian, Fault::InclusiveEnd, Fault::ExclusiveRead]
        .into_iter()
        .chain([1, 2, 3].map(Fault::FailsAtWrite))
    {
        let table = Table::default();
        table.disk().fault = Some(fault);
        let is_crash = matches!(fault, Fault::FailsAtWrite(_));
        assert_fatal(&table.open(0), if is_crash { "no disk" } else { "a BlockingLog must" });
        table.disk().fault = None;
        assert_eq!(table.open(0).unwrap().summary().last(), Position::ZERO, "{fault:?}");
        assert!(table.disk().rows.is_empty());
    }
}

#[test]
fn dropping_the_log_writes_the_rest_and_closes_the_database() {
    let table = filled(3, 1);
    assert_eq!((Arc::strong_count(&table.disk), table.disk().rows.len()), (1, 4));
}

#[test]
fn format_1_stays_readable() {
    let n = u64::to_le_bytes;
    let header = with_checksum(&[&[1], &n(0)[..], &n(2), &n(8), &n(9), b"\x01vote"].concat());
    let entry = with_checksum(&[&[1], &n(9)[..], &n(3), &[1, 7, 7]].concat());
    let log = Table::with([(0, header), (9, entry)].into()).open(0).unwrap();
    assert_eq!(
        (log.summary().base, log.summary().hard_state),
        (Position::new(2, 8), HardState::new(b"vote"))
    );
    assert_eq!(read(&log, 9, 9, 0), Ok(entries(3, 9..10, 2)));
}

fn with_checksum(bytes: &[u8]) -> Vec<u8> {
    [bytes, &crc32c(0, bytes).to_le_bytes()].concat()
}
