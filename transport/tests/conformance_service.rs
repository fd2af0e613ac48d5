//! Runs the conformance suite for services on correct ones, and on ones that are broken on purpose.

use std::collections::HashMap;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use synod_transport::ids::LogIndex;
use synod_transport::log::Entry;
use synod_transport::service::{Frozen, Service};
use synod_transport::store::StoreError;
use synod_transport::testing::log_store::Violation;
use synod_transport::testing::service::{Coverage, check};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Kind {
    Persistent,
    PersistsSometimes,
    InMemory,
    WithoutSnapshots,
    Syncs,
    SyncsWithoutWriting,
    SyncsNoRestore,
    RepliesTwice,
    RepliesOncePerBatch,
    RepliesInHashOrder,
    ReadsBeforeTheBatch,
    SkipsAfterAGap,
    Compares32Bits,
    CountsCommandsAsApplied,
    ReportsTheNextIndex,
    ReportsNothingApplied,
    OmitsAKey,
    FreezesLate,
    Merges,
    RestoresWithoutTheIndex,
}

/// Counts how often each command was applied. Its snapshots have the order of a hash map.
struct Counts {
    kind: Kind,
    file: PathBuf,
    index: u64,
    counts: Arc<Mutex<HashMap<String, u64>>>,
}

fn encode(index: u64, counts: &HashMap<String, u64>) -> String {
    counts.iter().fold(index.to_string(), |text, (key, count)| format!("{text} {key}={count}"))
}

fn decode(text: &str) -> (u64, HashMap<String, u64>) {
    let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
    let counts = pairs.map(|(key, count)| (key.to_owned(), count.parse().unwrap())).collect();
    (text.split(' ').next().unwrap().parse().unwrap(), counts)
}

impl Counts {
    fn state(&self) -> HashMap<String, u64> {
        self.counts.lock().unwrap().clone()
    }

    fn persist(&self) -> Result<(), StoreError> {
        match self.kind {
            Kind::InMemory | Kind::SyncsWithoutWriting => Ok(()),
            Kind::PersistsSometimes if self.index.is_multiple_of(2) => Ok(()),
            _ => Ok(fs::write(&self.file, encode(self.index, &self.state()))?),
        }
    }
}

impl Service for Counts {
    fn apply(&mut self, commands: &[Entry], replies: &mut Vec<Bytes>) -> Result<(), StoreError> {
        let before = self.state();
        for command in commands {
            let (index, mut counts) = (command.position.index.get(), self.counts.lock().unwrap());
            let key = String::from_utf8(command.payload.to_vec()).unwrap();
            let source = if self.kind == Kind::ReadsBeforeTheBatch { &before } else { &*counts };
            let count = source.get(&key).unwrap_or(&0) + 1;
            replies.push(count.to_string().into());
            match self.kind {
                Kind::SkipsAfterAGap if index != self.index + 1 => continue,
                Kind::Compares32Bits if index % (1 << 32) <= self.index => continue,
                Kind::RepliesTwice => replies.push(Bytes::new()),
                Kind::RepliesOncePerBatch => replies.truncate(1),
                Kind::RepliesInHashOrder => *replies.last_mut().unwrap() = encode(0, &counts).into(),
                _ => {}
            }
            counts.insert(key, count);
            self.index = index;
        }
        self.persist()
    }

    fn applied(&self) -> LogIndex {
        LogIndex::new(match self.kind {
            Kind::InMemory | Kind::ReportsNothingApplied => 0,
            Kind::CountsCommandsAsApplied => self.state().values().sum(),
            Kind::ReportsTheNextIndex => self.index + 1,
            _ => self.index,
        })
    }

    fn snapshot(&self) -> Result<Frozen, StoreError> {
        let (index, mut counts) = (self.index, Arc::new(Mutex::new(self.state())));
        match self.kind {
            Kind::WithoutSnapshots => return ().snapshot(),
            Kind::FreezesLate => counts = Arc::clone(&self.counts),
            Kind::OmitsAKey => counts.lock().unwrap().retain(|key, _| key != "3"),
            _ => {}
        }
        Ok(Box::new(move |out| out.write_all(encode(index, &counts.lock().unwrap()).as_bytes())))
    }

    fn sync_as_snapshot(&mut self) -> Result<Option<LogIndex>, StoreError> {
        let syncs = matches!(self.kind, Kind::Syncs | Kind::SyncsWithoutWriting | Kind::SyncsNoRestore);
        Ok(syncs.then(|| self.applied()))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), StoreError> {
        let (index, counts) = decode(&io::read_to_string(snapshot)?);
        if self.kind != Kind::Merges {
            self.counts.lock().unwrap().clear();
        }
        self.counts.lock().unwrap().extend(counts);
        if self.kind != Kind::RestoresWithoutTheIndex {
            self.index = index;
        }
        if self.kind == Kind::SyncsNoRestore { Ok(()) } else { self.persist() }
    }
}

fn run(kind: Kind) -> Result<Coverage, Violation> {
    let open = |directory: &Path| {
        let file = directory.join("counts");
        let (index, counts) = fs::read_to_string(&file).map_or_default(|text| decode(&text));
        io::Result::Ok(Counts { kind, file, index, counts: Arc::new(Mutex::new(counts)) })
    };
    check(open, |number| (number / 2).to_string(), Counts::state)
}

#[test]
fn correct_services_pass() {
    for kind in
        [Kind::Persistent, Kind::PersistsSometimes, Kind::InMemory, Kind::WithoutSnapshots, Kind::Syncs]
    {
        let Coverage { snapshots, persistence, syncs, .. } = run(kind).unwrap();
        assert_eq!(syncs, kind == Kind::Syncs);
        assert_eq!((snapshots, persistence), (kind != Kind::WithoutSnapshots, kind != Kind::InMemory));
    }
}

#[test]
fn every_broken_service_fails_for_its_own_reason() {
    for (kind, reason) in [
        (Kind::RepliesTwice, "the number of replies is 2, not 1"),
        (Kind::RepliesOncePerBatch, "the number of replies is 1, not 7"),
        (Kind::RepliesInHashOrder, "deterministic"),
        (Kind::ReadsBeforeTheBatch, "batching"),
        (Kind::SkipsAfterAGap, "from index 245"),
        (Kind::Compares32Bits, "from index 4294967296"),
        (Kind::CountsCommandsAsApplied, "after reopening"),
        (Kind::ReportsTheNextIndex, "the log ends"),
        (Kind::ReportsNothingApplied, "after reopening"),
        (Kind::SyncsWithoutWriting, "synced commands"),
        (Kind::SyncsNoRestore, "a synced restore"),
        (Kind::OmitsAKey, "the whole state"),
        (Kind::FreezesLate, "frozen"),
        (Kind::Merges, "replaces"),
        (Kind::RestoresWithoutTheIndex, "after a restore"),
    ] {
        let result = run(kind);
        assert!(result.as_ref().is_err_and(|it| it.to_string().contains(reason)), "{kind:?}: {result:?}");
    }
}
