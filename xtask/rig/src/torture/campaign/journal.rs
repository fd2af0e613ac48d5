//! What clients and nodes saw. Times are nanoseconds since the start, all on one clock.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use synod_sim::linear::Operation;

use super::kind::Fault;
use crate::stage::Stage;
use crate::torture::host::Host;

#[derive(Default)]
pub(super) struct Journal {
    /// Until the clients were called off.
    pub(super) span: Duration,
    /// Those that have ended.
    pub(super) faults: Vec<Fault>,
    /// Without the operations that were refused.
    pub(super) history: Vec<Operation>,
    /// Every key on every member, after the clients have stopped.
    pub(super) last_reads: Vec<Operation>,
    /// When each client last got a write acknowledged. Zero before its first.
    pub(super) last_writes: BTreeMap<u64, u64>,
    /// How often each reason was given.
    pub(super) refusals: BTreeMap<String, usize>,
    /// The same for the attempts to create, use or delete a group that had to be repeated.
    pub(super) retries: BTreeMap<String, usize>,
    /// By the name of the group. The default group has none.
    pub(super) logs: BTreeMap<Option<String>, Log>,
    pub(super) tenures: Vec<Tenure>,
    /// The token of each write that a holder got through, and the highest one before it.
    pub(super) guarded: Vec<(u64, u64)>,
    /// How many writes of former holders were refused.
    pub(super) fenced: usize,
    pub(super) ids: Vec<(u64, Host)>,
    /// How many groups were created, used and deleted.
    pub(super) deletions: usize,
    pub(super) deletion_problems: Vec<String>,
    /// How often the cluster was found healthy.
    pub(super) recoveries: usize,
    pub(super) node_problems: Vec<String>,
    /// How often the operator has finished each procedure.
    pub(super) procedures: BTreeMap<String, usize>,
    pub(super) operator_problems: Vec<String>,
    /// When the operator had restored each backup.
    pub(super) restores: Vec<u64>,
    /// How many groups the operator has recovered.
    pub(super) recovered_groups: usize,
    /// From when until when the operator had stopped the clients.
    pub(super) pauses: Vec<(Duration, Duration)>,
    /// By the id of each cluster: when one of its nodes was first and last seen to be ready.
    pub(super) clusters: BTreeMap<String, (u64, u64)>,
    /// How many groups were probed at the end.
    pub(super) probed_groups: usize,
    pub(super) stuck_groups: Vec<String>,
}

/// What is known about the order of one group's commands.
#[derive(Default)]
pub(super) struct Log {
    /// The sequence number of each acknowledged write, and its value.
    pub(super) numbered: Vec<(u64, String)>,
    /// What each watcher saw.
    pub(super) watches: Vec<Vec<Seen>>,
}

/// A time during which a client's lease was valid.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tenure {
    pub(super) token: u64,
    pub(super) from: u64,
    pub(super) until: u64,
}

#[derive(Clone, Debug)]
pub(super) enum Seen {
    /// The watcher has read the state, which had this sequence number.
    State(u64),
    Change {
        index: u64,
        sequence: u64,
        value: Option<String>,
    },
    /// An error other than a lost quorum, or changes that are no longer kept.
    Failure(String),
}

/// The keys of a further group begin with its name and a slash, so that one history can have all groups.
pub(super) fn group_of(key: &str) -> Option<&str> {
    key.split_once('/').map(|(group, _)| group)
}

/// An error without its details, which differ each time.
pub(super) fn reason(error: &impl ToString) -> String {
    error.to_string().split([':', ',', ';']).next().unwrap_or_default().to_owned()
}

/// Shared by all threads of a run.
#[derive(Clone)]
pub(super) struct Recorder {
    pub(super) stage: Stage,
    journal: Arc<Mutex<Journal>>,
}

impl Journal {
    /// False if no lock was granted after the last restore.
    pub(super) fn grants_locks(&self) -> bool {
        self.restores.last().is_none_or(|restored| self.tenures.iter().any(|it| it.from > *restored))
    }

    pub(super) fn log(&mut self, group: Option<&str>) -> &mut Log {
        self.logs.entry(group.map(Into::into)).or_default()
    }
}

impl Recorder {
    pub(super) fn new(stage: Stage) -> Self {
        Self { stage, journal: Arc::default() }
    }

    /// For threads that are called off on their own.
    pub(super) fn fork(&self) -> Self {
        Self { stage: self.stage.fork(), journal: Arc::clone(&self.journal) }
    }

    pub(super) fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
