//! The conformance suite for every [`LogStore`](crate::store::LogStore).
//!
//! A store on disk needs only a function that opens it in a directory, and two tests:
//!
//! ```no_run
//! # use synod_transport::store::MemLogStore;
//! # fn open(_: &std::path::Path) -> std::io::Result<MemLogStore> { Ok(MemLogStore::new()) }
//! use synod_transport::testing::log_store;
//!
//! log_store::conformance(log_store::on_disk(open));
//! println!("{:?}", log_store::check_kills(open).unwrap()); // in a test of its own
//! ```
//!
//! Neither finds a missing sync. For that, write a [`Harness`] that simulates power failures. A store in
//! memory also needs a harness:
//!
//! ```
//! use synod_transport::store::MemLogStore;
//! use synod_transport::testing::log_store::{Harness, conformance};
//!
//! struct InMemory;
//!
//! impl Harness for InMemory {
//!     type Store = MemLogStore;
//!     fn create(&mut self) -> MemLogStore {
//!         MemLogStore::with_manual_sync()
//!     }
//!     fn settle(&mut self, store: &mut MemLogStore) {
//!         store.sync();
//!     }
//!     fn crash(&mut self, _: MemLogStore) -> Option<MemLogStore> {
//!         None // memory does not survive a crash
//!     }
//! }
//!
//! let tally = conformance(|| InMemory);
//! assert_eq!(tally.crashes, 0);
//! ```
//!
//! First, scripted checks test one rule each. Then random operations and crashes run on the store and on a simple reference
//! implementation, and the results must match. [`check`] returns the first violation instead of panicking. With it, the
//! suite itself is tested on stores that are broken on purpose.

pub(crate) mod harness;
pub(crate) mod history;
mod kills;
pub(crate) mod model;
mod on_disk;
mod scripts;

pub use super::support::Violation;
pub use harness::{Harness, Tally};
pub use kills::{Kills, check_kills};
pub use on_disk::on_disk;

/// The number of random histories in a run of the suite.
pub const HISTORIES: u64 = 60;

/// Runs the whole suite. `make` creates a new harness for each check.
///
/// # Panics
/// If the store violates the contract.
pub fn conformance<H: Harness>(make: impl FnMut() -> H) -> Tally {
    let result = check(make, HISTORIES);
    assert!(result.is_ok(), "not a LogStore: {result:?}");
    result.unwrap_or_default()
}

/// Like [`conformance`], but returns the violation and lets you choose the number of random histories.
///
/// # Errors
/// The first [`Violation`].
pub fn check<H: Harness>(mut make: impl FnMut() -> H, histories: u64) -> Result<Tally, Violation> {
    let mut tally = Tally::default();
    scripts::run(&mut make, &mut tally)?;
    for seed in 0..histories {
        history::run(make(), seed, &mut tally)?;
    }
    Ok(tally)
}
