//! Random operations and crashes, compared with the reference implementation.

use core::task::{Poll, Waker};

use bytes::Bytes;

use super::harness::{Checked, Harness, Subject, Tally, Violation};
use super::model::{Model, Plan, without_sizes};
use crate::ids::{LogIndex, Position, WriteId};
use crate::log::{Entry, EntryKind};
use crate::rng::Rng;
use crate::store::{HardState, LogStore, StoreError};

/// Operations per history.
const STEPS: u64 = 120;

pub(crate) fn run<H: Harness>(harness: H, seed: u64, tally: &mut Tally) -> Checked {
    let mut subject = Subject::new("a seeded history", harness, tally);
    let mut rng = Rng::new(seed);
    for step in 0..STEPS {
        one(&mut subject, &mut rng)
            .map_err(|it| Violation { found: format!("seed {seed}, step {step}: {}", it.found), ..it })?;
        if subject.store.is_none() {
            return Ok(());
        }
    }
    subject.settle()?;
    compare(&mut subject)
}

fn one<H: Harness>(subject: &mut Subject<'_, H>, rng: &mut Rng) -> Checked {
    let now = subject.now.clone();
    match rng.below(20) {
        0..=10 => subject.submit(&plan(rng, &now)),
        11 => misuse(subject, rng, &now),
        12..=14 => read(subject, rng, &now),
        15 | 16 => poll(subject),
        17 => subject.settle(),
        18 => compare(subject),
        _ => subject.crash(compare).map(drop),
    }
}

/// Asks for a receipt.
pub(crate) fn poll<H: Harness>(subject: &mut Subject<'_, H>) -> Checked {
    match subject.poll(Waker::noop())? {
        Poll::Ready(Err(error)) => subject.violation(format!("a poll returned {error}")),
        _ => Ok(()),
    }
}

/// Creates a random valid batch.
pub(crate) fn plan(rng: &mut Rng, now: &Model) -> Plan {
    let mut plan = Plan::default();
    let (base, mut last) = (now.base.index.get(), now.last());
    if rng.below(5) == 0 {
        let from = rng.between(base + 1, last.index.get() + 1);
        plan.truncate_from = Some(LogIndex::new(from));
        last = now.range(base + 1, from - 1).and_then(<[Entry]>::last).map_or(now.base, |it| it.position);
    }
    if rng.below(5) > 0 {
        let mut term = last.term.get().max(1) + u64::from(rng.below(4) == 0);
        for _ in 0..rng.between(1, 6) {
            term += u64::from(rng.below(12) == 0);
            last = Position::new(term, last.index.get() + 1);
            plan.append.push(random_entry(rng, last));
        }
    }
    if rng.below(3) == 0 {
        let bytes: Vec<u8> = (0..rng.below(49)).map(|_| byte(rng)).collect();
        plan.hard_state = HardState::new(&bytes);
    }
    if rng.below(6) == 0 {
        let index = LogIndex::new(rng.between(base.saturating_sub(2), last.index.get()));
        let here = now.entries.iter().chain(&plan.append).rfind(|entry| entry.position.index == index);
        let through = here.map_or(Position { index, ..now.base }, |entry| entry.position);
        plan.purge_through = Some(match rng.below(4) {
            // Positions of another log: an entry with another term, and one that is further ahead.
            0 => Position { term: through.term.next(), index },
            1 => Position { index: last.index.plus(rng.between(1, 9)), ..last },
            _ => through,
        });
    }
    plan
}

fn random_entry(rng: &mut Rng, position: Position) -> Entry {
    let kind = EntryKind::from_number(byte(rng) % 3).unwrap_or_default();
    let len = match rng.below(8) {
        0 => 0,
        1 => rng.below(3000),
        _ => rng.below(64),
    };
    let payload: Vec<u8> =
        if rng.below(6) == 0 { (0..len).map(|_| 0).collect() } else { (0..len).map(|_| byte(rng)).collect() };
    Entry { position, kind, payload: Bytes::from(payload) }
}

pub(crate) fn byte(rng: &mut Rng) -> u8 {
    u8::try_from(rng.below(256)).unwrap_or_default()
}

fn misuse<H: Harness>(subject: &mut Subject<'_, H>, rng: &mut Rng, now: &Model) -> Checked {
    let (next, last) = (subject.submitted.next(), now.last());
    let good = plan(rng, now);
    let beyond = LogIndex::new(last.index.get() + rng.between(2, 9));
    match rng.below(4) {
        0 => subject.refuse(WriteId::new(next.get() + rng.between(1, 5)), &good),
        1 => subject.refuse(WriteId::new(next.get().saturating_sub(1)), &good),
        2 => {
            let stray = Plan { append: vec![random_entry(rng, Position { index: beyond, ..last })], ..good };
            subject.refuse(next, &Plan { truncate_from: None, ..stray })
        }
        _ => subject.refuse(next, &Plan { truncate_from: Some(beyond), append: Vec::new(), ..good }),
    }
}

fn read<H: Harness>(subject: &mut Subject<'_, H>, rng: &mut Rng, now: &Model) -> Checked {
    let (base, last) = (now.base.index.get(), now.last().index.get());
    let first = rng.between(base.saturating_sub(1), last + 2);
    let to = rng.between(first.saturating_sub(1), last + 2);
    let limit = usize::try_from(rng.below(4000)).unwrap_or_default();
    let got = subject.read(first, to, limit)?;
    let Some(want) = now.range(first, to) else {
        let missing = StoreError::Missing { first: LogIndex::new(first), last: LogIndex::new(to) };
        return subject.expect(got.as_ref() == Err(&missing), || format!("{got:?}, not {missing:?}"));
    };
    let got = match got {
        Ok(got) => got,
        Err(error) => return subject.violation(format!("reading {first} to {to} returned {error}")),
    };
    within_limit(subject, &got, want, limit)
}

/// Checks that a read returned the first of the wanted entries, at least one, and as many as the limit allows.
pub(crate) fn within_limit<H: Harness>(
    subject: &Subject<'_, H>,
    got: &[Entry],
    want: &[Entry],
    limit: usize,
) -> Checked {
    subject
        .expect(want.get(..got.len()) == Some(got), || format!("read {got:?}, not the first of {want:?}"))?;
    let before_last: usize = got.iter().rev().skip(1).map(|it| it.payload.len()).sum();
    let with_next: usize = want.iter().take(got.len() + 1).map(|it| it.payload.len().max(1)).sum();
    subject.expect(!got.is_empty(), || "a read returned no entry".into())?;
    subject.expect(before_last <= limit, || format!("a read continued after its limit of {limit} bytes"))?;
    subject.expect(got.len() == want.len() || with_next > limit, || {
        format!("a read stopped after {} entries, but the next one fits into {limit} bytes", got.len())
    })
}

/// Checks that the store has the same content as the reference implementation.
pub(crate) fn compare<H: Harness>(subject: &mut Subject<'_, H>) -> Checked {
    let model = subject.now.clone();
    let (got, want) = (without_sizes(subject.store()?.summary()), model.summary());
    subject.expect(got == want, || format!("summary {got:?}, not {want:?}"))?;
    if let (Some(first), Some(last)) = (model.entries.first(), model.entries.last()) {
        let got = subject.read(first.position.index.get(), last.position.index.get(), usize::MAX)?;
        subject.expect(got.as_ref() == Ok(&model.entries), || {
            format!("contains {got:?}, not {:?}", model.entries)
        })?;
    }
    Ok(())
}
