//! All groups, and the writes that change them. The caller holds one lock, so the underlying log has the same order as the memory.

use std::collections::{HashMap, VecDeque};
use std::task::Waker;

use bytes::BytesMut;
use synod_transport::ids::{LogIndex, Position, Term, WriteId};
use synod_transport::log::{Entry, EntryKind};
use synod_transport::store::{Batch, StoreError};

use super::contents::Contents;
use super::flow::{Flow, Window};
use super::record::{RECORD_COST, entry_cost};
use super::regions::Regions;
use crate::engine::Engine;
use crate::format::{MAX_NUMBER, RECORD_MAX};

#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) contents: Contents,
    pub(super) flow: Flow,
    is_open: bool,
}

impl Group {
    fn is_needed(&self) -> bool {
        self.is_open || self.contents.newest.is_some() || self.flow.durable < self.flow.submitted
    }
}

/// A write of a group that isn't durable yet.
#[derive(Debug)]
struct Pending {
    /// The number of its batch in the underlying log.
    number: u64,
    id: u64,
    bytes: u64,
}

#[derive(Debug)]
pub(super) struct State {
    /// Those that are open, have contents, or wait for the disk.
    pub(super) groups: HashMap<u64, Group>,
    pub(super) regions: Regions,
    pub(super) window: Window,
    pending: VecDeque<Pending>,
    /// The numbers of the newest batch in the underlying log, and of the newest durable one.
    pub(super) submitted: u64,
    pub(super) durable: u64,
    pub(super) failed: Option<StoreError>,
    /// Buffers to reuse.
    headers: BytesMut,
    entries: Vec<Entry>,
}

impl State {
    pub(super) fn new(groups: HashMap<u64, Group>, regions: Regions, window_bytes: usize) -> Self {
        Self {
            groups,
            regions,
            window: Window::new(window_bytes),
            pending: VecDeque::new(),
            submitted: 0,
            durable: 0,
            failed: None,
            headers: BytesMut::new(),
            entries: Vec::new(),
        }
    }

    pub(super) fn check_alive(&self) -> Result<(), StoreError> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    pub(super) fn group(&mut self, id: u64) -> &mut Group {
        self.groups.entry(id).or_default()
    }

    pub(super) fn sizes(&self) -> Vec<(u64, u64)> {
        let stored = self.groups.iter().filter(|(_, group)| group.contents.newest.is_some());
        stored.map(|(id, group)| (*id, group.contents.bytes)).collect()
    }

    /// Returns how many writes the group has had.
    pub(super) fn open(&mut self, id: u64) -> Result<u64, StoreError> {
        self.check_alive()?;
        let group = self.group(id);
        if std::mem::replace(&mut group.is_open, true) {
            return Err(StoreError::Misuse("the log of this group is open already"));
        }
        Ok(group.flow.submitted)
    }

    pub(super) fn close(&mut self, id: u64) -> Option<Waker> {
        let group = self.group(id);
        group.is_open = false;
        let waker = group.flow.waker.take();
        if !group.is_needed() {
            self.groups.remove(&id);
        }
        waker
    }

    /// There is none until the first `inherited` writes are durable. After a failure there is, so that the caller goes on to learn of it.
    pub(super) fn has_room(&mut self, id: u64, inherited: u64) -> bool {
        let flow = &mut self.groups.entry(id).or_default().flow;
        if self.failed.is_some() {
            return true;
        }
        if flow.durable < inherited {
            self.window.enqueue(id, flow);
            return false;
        }
        self.window.ask(id, flow)
    }

    pub(super) fn submit(&mut self, engine: &Engine, id: u64, batch: Batch<'_>) -> Result<(), StoreError> {
        let group = self.groups.entry(id).or_default();
        batch.check(group.contents.base.index, group.contents.last())?;
        let bytes = record_cost(batch.append);
        if bytes > RECORD_MAX as u64 / 2 {
            return Err(StoreError::Misuse("a batch of more than 512 MiB"));
        }
        let appended = batch.append.last().map(|entry| entry.position);
        if [appended, batch.purge_through].iter().flatten().any(|at| at.index.get() > MAX_NUMBER) {
            return Err(StoreError::Misuse("the log would continue beyond index 2^62"));
        }
        if !self.window.accepts(&group.flow) {
            return Err(StoreError::Full);
        }
        self.write(engine, id, batch, true, Contents::apply)
    }

    pub(super) fn remove(&mut self, engine: &Engine, id: u64) -> Result<(), StoreError> {
        self.check_alive()?;
        match self.groups.get(&id) {
            Some(group) if group.is_open => Err(StoreError::Misuse("the log of this group is open")),
            Some(group) if group.contents.newest.is_some() => {
                self.write(engine, id, only(&mut Vec::new()), true, |it, _, regions| it.clear(regions))
            }
            _ => Ok(()),
        }
    }

    /// Writes a group's header again, with copies of these consecutive live entries.
    pub(super) fn rewrite(
        &mut self,
        engine: &Engine,
        id: u64,
        entries: &mut Vec<Entry>,
    ) -> Result<(), StoreError> {
        self.write(engine, id, only(entries), false, |it, batch, regions| it.relocate(batch.append, regions))
    }

    /// Purges the underlying log before this record.
    pub(super) fn purge(&mut self, engine: &Engine, end: u64) -> Result<(), StoreError> {
        let (index, mut none) = (LogIndex::new(end).previous(), Vec::new());
        self.submitted = engine.submit_with(false, |log| {
            let purge_through = log.index.slot(index).map(|slot| Position { term: slot.term, index });
            Batch { purge_through, ..only(&mut none) }
        })?;
        self.regions.forget_before(end);
        Ok(())
    }

    /// If the underlying log takes another batch, changes a group and appends the record. The group gets a receipt if the write `is_own`.
    fn write(
        &mut self,
        engine: &Engine,
        id: u64,
        batch: Batch<'_>,
        is_own: bool,
        change: impl FnOnce(&mut Contents, &Batch<'_>, &mut Regions),
    ) -> Result<(), StoreError> {
        let Self { groups, regions, headers, entries, failed, .. } = self;
        let (group, bytes) = (groups.entry(id).or_default(), record_cost(batch.append));
        let taken = engine.submit_unchecked(move |log| {
            let batch = batch;
            let record = LogIndex::new(regions.end());
            change(&mut group.contents, &batch, regions);
            let header = group.contents.header(id, batch.append);
            regions.push(header.count, bytes);
            let position = Position { term: Term::ZERO, index: record };
            entries.push(Entry { position, kind: EntryKind::Command, payload: header.encode(headers) });
            entries.append(batch.append);
            entries
                .iter_mut()
                .zip(0..)
                .for_each(|(entry, offset)| entry.position.index = record.plus(offset));
            log.apply(&mut only(entries));
            usize::try_from(bytes).unwrap_or(usize::MAX)
        });
        if let Err(error @ StoreError::Fatal(_)) = &taken {
            failed.get_or_insert_with(|| error.clone());
        }
        self.submitted = taken?;
        if is_own {
            self.window.add(&mut self.groups.entry(id).or_default().flow, bytes);
            self.pending.push_back(Pending { number: self.submitted, id, bytes });
        }
        Ok(())
    }

    /// The underlying log is durable up to this batch. Returns whom to wake: the groups that wrote, and those that wait for room.
    pub(super) fn synced(&mut self, durable: u64) -> Vec<Waker> {
        self.durable = self.durable.max(durable);
        let count = self.pending.partition_point(|write| write.number <= durable);
        let mut writers = Vec::new();
        for Pending { id, bytes, .. } in self.pending.drain(..count) {
            let Some(group) = self.groups.get_mut(&id) else { continue };
            self.window.finish(&mut group.flow, bytes);
            writers.extend(group.flow.waker.take());
            if !group.is_needed() {
                self.groups.remove(&id);
            }
        }
        let queued = self.window.synced().into_iter().enumerate();
        let queued = queued.filter_map(|(place, (_, id))| self.groups.get_mut(&id)?.flow.dequeue(place));
        queued.chain(writers).collect()
    }

    /// Stops the log for good. Returns whom to wake.
    pub(super) fn fail(&mut self, error: StoreError) -> Vec<Waker> {
        self.failed.get_or_insert(error);
        self.groups.values_mut().filter_map(|group| group.flow.waker.take()).collect()
    }
}

/// What a record with these entries occupies, in bytes.
pub(super) fn record_cost(entries: &[Entry]) -> u64 {
    entries.iter().map(|entry| entry_cost(entry.payload.len())).fold(RECORD_COST, u64::saturating_add)
}

/// A batch that does nothing but append.
pub(super) fn only(append: &mut Vec<Entry>) -> Batch<'_> {
    Batch { id: WriteId::ZERO, truncate_from: None, append, hard_state: None, purge_through: None }
}
