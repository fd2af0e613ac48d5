//! What clients have seen, and whether that is linearizable.
//!
//! A ledger's history is linearizable exactly if its final content contains each acknowledged write once and at the acknowledged position,
//! no write that has certainly failed, and if no operation saw less than one that ended before it began, or a write that began after it ended.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use synod_service::{CallError, Client};
use tokio::time::Instant;

use crate::Report;
use crate::ledger::Ledger;
use crate::planted::Held;
use crate::shared::Shared;

pub(crate) type History = Shared<Events>;

#[derive(Default)]
pub(crate) struct Events {
    /// When the first event was counted.
    origin: Option<Instant>,
    report: Report,
    violation: Option<String>,
    /// By their number.
    writes: Vec<Write>,
    /// The greatest length that an operation has returned so far.
    pub(crate) length: usize,
    /// The length that each read returned, and how many writes had begun by then.
    reads: Vec<(usize, usize)>,
    /// What watchers have seen: the position and the write.
    watched: Vec<(usize, u64)>,
    /// Everybody who has ever had the lock.
    pub(crate) holders: Vec<Held>,
    /// The results of updates, each of which adds one to a register, and how many have no result but may have happened.
    pub(crate) counts: BTreeSet<u64>,
    pub(crate) doubtful_updates: u64,
    /// The greatest count that an operation has returned so far.
    pub(crate) count: u64,
}

struct Write {
    /// The ledger was at least this long when it began.
    after: usize,
    token: Option<u64>,
    outcome: Option<Result<usize, CallError>>,
}

impl History {
    /// The history of a ledger that was restored with this content.
    pub(crate) fn beginning_with(content: &[u64]) -> Self {
        let history = Self::default();
        let mut events = history.lock();
        for number in content.iter().max().into_iter().flat_map(|last| 0..=*last) {
            let outcome = content.iter().position(|write| *write == number).map(|at| Ok(at + 1));
            events.writes.push(Write { after: 0, token: None, outcome });
        }
        events.length = content.len();
        drop(events);
        history
    }

    /// Records a write of this client.
    pub(crate) async fn append(&self, client: &Client<Ledger>) -> Result<usize, CallError> {
        self.write(None, async |write| client.call(&write).await).await
    }

    /// Records a write. If the future is dropped, its outcome stays unknown.
    pub(crate) async fn write<F>(
        &self,
        token: Option<u64>,
        call: impl FnOnce(u64) -> F,
    ) -> Result<usize, CallError>
    where
        F: Future<Output = Result<usize, CallError>>,
    {
        let number = self.lock().begin_write(token);
        let outcome = call(number as u64).await;
        self.lock().end_write(number, outcome.clone());
        outcome
    }

    /// Records a linearizable read of the length.
    pub(crate) async fn read<E>(&self, read: impl Future<Output = Result<usize, E>>) -> Result<usize, E> {
        let before = self.lock().length;
        let length = read.await?;
        let mut events = self.lock();
        events.count("reads");
        events
            .expect(length >= before, || format!("a read returned {length}, but {before} was known before"));
        let begun = events.writes.len();
        events.reads.push((length, begun));
        events.length = events.length.max(length);
        Ok(length)
    }
}

impl Events {
    pub(crate) fn count(&mut self, name: &'static str) {
        *self.report.counters.entry(name).or_default() += 1;
        let time = self.origin.get_or_insert_with(Instant::now).elapsed();
        let event = u64::from(time.subsec_micros()) + name.len() as u64;
        self.report.digest = (self.report.digest ^ event).wrapping_mul(0x0100_0000_01b3);
    }

    pub(crate) fn expect(&mut self, holds: bool, violation: impl FnOnce() -> String) {
        if !holds {
            self.violate(violation());
        }
    }

    /// Only the first violation is kept.
    pub(crate) fn violate(&mut self, why: String) {
        self.violation.get_or_insert(why);
    }

    /// A watcher has got the change that should bring the ledger to this length.
    pub(crate) fn watch(&mut self, length: usize, reply: usize, write: u64) {
        self.count("changes that were watched");
        self.expect(reply == length, || format!("a watcher got change {reply} instead of {length}"));
        self.watched.push((length, write));
    }

    pub(crate) fn verdict(&self) -> Result<()> {
        self.violation.as_ref().map_or(Ok(()), |violation| bail!("{violation}"))
    }

    pub(crate) fn report(&self) -> Report {
        self.report.clone()
    }

    /// Adds what another history has counted.
    pub(crate) fn absorb(&mut self, other: Report) {
        for (name, count) in other.counters {
            *self.report.counters.entry(name).or_default() += count;
        }
        self.report.digest = self.report.digest.rotate_left(1) ^ other.digest;
    }

    /// Compares everything with the final content.
    pub(crate) fn check(&self, ledger: &[u64]) -> Result<()> {
        let positions: BTreeMap<u64, usize> = ledger.iter().copied().zip(1..).collect();
        ensure!(positions.len() == ledger.len(), "a write was applied twice");
        for (number, Write { after, outcome, .. }) in (0..).zip(&self.writes) {
            let position = positions.get(&number).copied();
            let is_right = match outcome {
                Some(Ok(acknowledged)) => position == Some(*acknowledged),
                Some(Err(error)) if !error.may_have_happened() => position.is_none(),
                _ => true,
            };
            ensure!(
                is_right && position.is_none_or(|position| position > *after),
                "write {number} began after {after}, returned {outcome:?}, and is at {position:?}"
            );
        }
        for (length, begun) in &self.reads {
            let is_past = ledger.get(..*length).is_some_and(|seen| seen.iter().all(|it| *it < *begun as u64));
            ensure!(is_past, "a read returned {length}, which is lost or was in the future");
        }
        for (position, write) in &self.watched {
            ensure!(positions.get(write) == Some(position), "a watcher saw write {write} at {position}");
        }
        let tokens = ledger.iter().filter_map(|write| self.writes.get(usize::try_from(*write).ok()?)?.token);
        ensure!(tokens.is_sorted(), "a holder wrote after its successor");
        Ok(())
    }

    /// Forgets what a restore or a recovery has lost: everything after the first `kept` writes.
    pub(crate) fn rewind(&mut self, kept: usize) {
        for write in &mut self.writes {
            write.outcome.take_if(|outcome| outcome.as_ref().is_ok_and(|position| *position > kept));
        }
        self.reads.retain(|(length, _)| *length <= kept);
        self.watched.retain(|(position, _)| *position <= kept);
        self.length = kept;
    }

    fn begin_write(&mut self, token: Option<u64>) -> usize {
        self.writes.push(Write { after: self.length, token, outcome: None });
        self.writes.len() - 1
    }

    fn end_write(&mut self, number: usize, outcome: Result<usize, CallError>) {
        self.count(match &outcome {
            Ok(_) => "writes",
            Err(CallError::Fenced) => "writes that were fenced",
            Err(error) if error.may_have_happened() => "writes with an unknown outcome",
            Err(_) => "writes that failed",
        });
        let is_plausible =
            !matches!(outcome, Err(CallError::Reply | CallError::Refused(_) | CallError::NoReply(_)));
        self.expect(is_plausible, || format!("a write returned {outcome:?}"));
        self.length = self.length.max(*outcome.as_ref().unwrap_or(&0));
        if let Some(write) = self.writes.get_mut(number) {
            write.outcome = Some(outcome);
        }
    }
}
