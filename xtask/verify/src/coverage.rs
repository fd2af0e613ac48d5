//! What happened in a run.
//!
//! A simulation proves little about a change of leaders if the leader never changes. So the checkers of a protocol list the
//! events that matter and record which of them occurred.
//!
//! With 200 seeds or more, `sim raft` fails if one of them never did.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// How often each event happened.
pub type Counts = BTreeMap<&'static str, u64>;

/// Adds more events to a sum.
pub fn add_counts(sum: &mut Counts, more: impl IntoIterator<Item = (&'static str, u64)>) {
    more.into_iter().for_each(|(event, count)| *sum.entry(event).or_default() += count);
}

/// The events that occurred, by name. Clones share the same set.
#[derive(Clone, Debug, Default)]
pub struct Coverage(Rc<RefCell<BTreeSet<&'static str>>>);

/// Events that every simulation counts: the name of the counter, and the name of the event.
const COUNTED: &[(&str, &str)] = &[
    ("crashed-with-unsynced-writes", CRASH_BEFORE_SYNC),
    ("read-lost-its-quorum", READ_QUORUM_LOST),
    ("duplicate", DUPLICATE),
    ("partition", PARTITION),
    ("proposal-lost-to-another-leader", PROPOSAL_REPLACED),
];

/// A node lost its power with writes that no sync had covered.
pub const CRASH_BEFORE_SYNC: &str = "crash between write and sync";
/// A leader lost its quorum before it could confirm a read.
pub const READ_QUORUM_LOST: &str = "read quorum lost";
/// A message arrived twice.
pub const DUPLICATE: &str = "duplicate delivered";
/// The network was partitioned.
pub const PARTITION: &str = "partition";
/// A leader accepted a proposal, and another leader replaced it.
pub const PROPOSAL_REPLACED: &str = "accepted proposal replaced";

impl Coverage {
    /// Records an event.
    pub fn note(&self, event: &'static str) {
        self.0.borrow_mut().insert(event);
    }

    /// Records the events that a simulation has counted.
    pub fn note_counts(&self, counts: &Counts) {
        COUNTED
            .iter()
            .filter(|(counter, _)| counts.contains_key(counter))
            .for_each(|(_, event)| self.note(event));
    }

    /// Whether this event occurred.
    pub fn saw(&self, event: &str) -> bool {
        self.0.borrow().contains(event)
    }

    /// All events that occurred, each counted once.
    pub fn counts(&self) -> Counts {
        self.0.borrow().iter().map(|event| (*event, 1)).collect()
    }
}
