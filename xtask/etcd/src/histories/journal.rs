//! What the clients have asked and seen.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Result, ensure};
use bytes::Bytes;
use synod_etcd::internal::{Event, KeyValue};

/// What makes a value large, so that watchers need several responses to catch up.
pub(super) static PADDING: [u8; 48 << 10] = [b'.'; 48 << 10];
pub(super) const TTL_SECONDS: i64 = 2;

#[derive(Default)]
pub(crate) struct Journal {
    /// The highest revision that any client has seen. A request that starts now must take effect after it.
    pub(super) seen: i64,
    /// The revisions of all compactions that were sent.
    pub(super) compactions: BTreeSet<i64>,
    /// The last one that was acknowledged.
    pub(super) compacted: i64,
    /// The changes that the reference watcher has got.
    pub(super) reference: Vec<KeyValue>,
    pub(super) writes: Vec<Write>,
    pub(super) reads: Vec<Read>,
    pub(super) refused_reads: usize,
    pub(super) sessions: Vec<Session>,
    pub(super) leases: BTreeMap<Bytes, Lease>,
    /// The first violation of each property.
    pub(crate) violations: BTreeMap<&'static str, String>,
}

#[derive(Debug)]
pub(super) struct Write {
    pub(super) key: Bytes,
    pub(super) action: Action,
    /// [`Journal::seen`] when it was sent.
    pub(super) floor: i64,
    pub(super) outcome: Outcome,
}

/// No two values are equal.
#[derive(Debug)]
pub(super) enum Action {
    Put {
        value: Bytes,
        lease: i64,
    },
    /// If the key was last modified at this revision, puts the key and its [copy](copy_of).
    Swap {
        expected: i64,
        value: Bytes,
    },
    /// Deletes the key and its copy.
    Delete,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    Changed(i64),
    Unchanged(i64),
    /// It may take effect at any later time, but only once.
    Unknown,
}

#[derive(Debug)]
pub(super) struct Read {
    pub(super) keys: Keys,
    /// Zero for the current revision.
    pub(super) requested: i64,
    pub(super) floor: i64,
    pub(super) header: i64,
    pub(super) found: Vec<KeyValue>,
}

/// One watcher on one node, until it moves on.
pub(super) struct Session {
    pub(super) node: usize,
    pub(super) keys: Keys,
    pub(super) start: i64,
    pub(super) steps: Vec<Step>,
}

pub(super) enum Step {
    /// `compacting` is the last compaction that was sent by then. The values before it may be gone.
    Events {
        events: Vec<Event>,
        compacting: i64,
    },
    Progress(i64),
    Compacted(i64),
}

pub(super) struct Lease {
    /// When its grant or its last acknowledged keep-alive was sent.
    pub(super) renewed: Instant,
    pub(super) keep_alives: usize,
    /// When a client first learned of its end.
    pub(super) ended: Option<Instant>,
}

/// From the first key up to, but excluding, the second.
#[derive(Clone, Debug)]
pub(super) struct Keys(pub(super) Bytes, pub(super) Bytes);

impl Journal {
    pub(super) fn see(&mut self, revision: i64) {
        self.seen = self.seen.max(revision);
    }

    pub(super) fn compacting(&self) -> i64 {
        self.compactions.last().copied().unwrap_or(0)
    }

    pub(super) fn end_lease(&mut self, key: &Bytes) {
        if let Some(lease) = self.leases.get_mut(key) {
            lease.ended.get_or_insert_with(Instant::now);
        }
    }

    pub(super) fn violate(&mut self, property: &'static str, text: String) {
        self.violations.entry(property).or_insert(text);
    }

    pub(crate) fn ensure_no_violation(&self) -> Result<()> {
        let lines = self.violations.iter().map(|(property, text)| format!("\n  {property}: {text:.1000}"));
        ensure!(self.violations.is_empty(), "the history has violations:{}", String::from_iter(lines));
        Ok(())
    }

    /// What a history must contain to mean something.
    pub(super) fn coverage(&self) -> [(&'static str, usize); 13] {
        let writes = |is: fn(&Write) -> bool| self.writes.iter().filter(|it| is(it)).count();
        let steps = || self.sessions.iter().flat_map(|it| &it.steps);
        let events = steps().map(|it| if let Step::Events { events, .. } = it { events.len() } else { 0 });
        [
            ("writes that changed keys", writes(|it| matches!(it.outcome, Outcome::Changed(_)))),
            ("that changed none", writes(|it| matches!(it.outcome, Outcome::Unchanged(_)))),
            ("current reads", self.reads.iter().filter(|it| it.requested == 0).count()),
            ("reads of old revisions", self.reads.iter().filter(|it| it.requested != 0).count()),
            ("of compacted ones", self.refused_reads),
            ("compactions", self.compactions.len()),
            ("watches", self.sessions.len()),
            ("events", events.sum()),
            ("progress responses", steps().filter(|it| matches!(it, Step::Progress(_))).count()),
            ("keep-alives", self.leases.values().map(|it| it.keep_alives).sum()),
            ("expiries", self.leases.values().filter(|it| it.ended.is_some()).count()),
            ("cancellations", steps().filter(|it| matches!(it, Step::Compacted(_))).count()),
            ("writes without an answer", writes(|it| it.outcome == Outcome::Unknown)),
        ]
    }
}

impl Keys {
    pub(super) fn all() -> Self {
        Self("a".into(), "z".into())
    }

    pub(super) fn only(key: &Bytes) -> Self {
        Self(key.clone(), [key, &b"\0"[..]].concat().into())
    }

    /// A key and its copy.
    pub(super) fn of(key: &Bytes) -> Self {
        Self(key.clone(), [key, &b"0"[..]].concat().into())
    }

    pub(super) fn contains(&self, key: &Bytes) -> bool {
        (&self.0..&self.1).contains(&key)
    }
}

pub(super) fn copy_of(key: &[u8]) -> Bytes {
    [key, b"/copy"].concat().into()
}

/// Replaces intact padding by one byte, and lets go of the response's buffer.
pub(super) fn shorten(value: &[u8]) -> Bytes {
    value.strip_suffix(&PADDING).map_or_else(|| value.to_vec(), |name| [name, b"+"].concat()).into()
}

pub(super) fn shortened(kv: &KeyValue) -> KeyValue {
    KeyValue { key: Bytes::copy_from_slice(&kv.key), value: shorten(&kv.value), ..*kv }
}
