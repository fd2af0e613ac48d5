//! The harness for a store in a directory.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use super::harness::Harness;
use crate::store::LogStore;
use crate::testing::support::{Directory, Outcome, open_in};

/// Creates harnesses from a function that opens a store in a directory, or creates it if that is empty.
///
/// In place of a crash, they wait for all receipts, drop the store and open it again. So they can't find a
/// missing sync, or a batch that isn't atomic. [`check_kills`](super::check_kills) finds the latter.
///
/// # Panics
/// The suite panics if `open` fails. Reopening is retried for a minute, so a dropped store may unlock late.
pub fn on_disk<S: LogStore, E: Display, F: Fn(&Path) -> Result<S, E> + Clone>(
    open: F,
) -> impl FnMut() -> OnDisk<F> + Clone {
    move || OnDisk { open: open.clone(), current: PathBuf::new(), directories: Vec::new() }
}

/// What [`on_disk`] creates.
pub struct OnDisk<F> {
    open: F,
    current: PathBuf,
    /// An earlier store may still be open when the next one is created.
    directories: Vec<Directory>,
}

impl<S: LogStore, E: Display, F: Fn(&Path) -> Result<S, E>> Harness for OnDisk<F> {
    type Store = S;

    fn create(&mut self) -> S {
        let directory = or_panic(Directory::new());
        self.current.clone_from(&directory.0);
        self.directories.push(directory);
        or_panic(open_in(&self.current, &self.open))
    }

    fn crash(&mut self, store: S) -> Option<S> {
        drop(store);
        Some(or_panic(open_in(&self.current, &self.open)))
    }

    fn can_interrupt_writes(&self) -> bool {
        false
    }
}

/// The harness for one store that is already open.
pub(super) struct Opened<S>(pub(super) Option<S>);

impl<S: LogStore> Harness for Opened<S> {
    type Store = S;

    fn create(&mut self) -> S {
        or_panic(self.0.take().ok_or("the suite needs a second store".into()))
    }

    fn crash(&mut self, _: S) -> Option<S> {
        None
    }
}

#[expect(clippy::panic, reason = "the methods of a harness can't return an error")]
fn or_panic<T>(outcome: Outcome<T>) -> T {
    outcome.unwrap_or_else(|error| panic!("{error}"))
}
