//! Names of release 9390a1f, which forward to the current ones. `docs/upgrade-9390a1f.md` lists what can't be forwarded.

#[doc(hidden)]
#[deprecated(note = "use `BatchSummary`")]
pub type BatchSketch = crate::inspect::BatchSummary;

#[doc(hidden)]
#[deprecated(note = "use `SyncWork`")]
pub type Syncing = crate::store::SyncWork;
