//! Measures any [`LogStore`] next to the bare device. Needs the feature `store`.
//!
//! One thread keeps 1 or 64 batches in flight and waits for receipts with a waker, as a node does. Each batch has one entry.
//!
//! ```no_run
#![doc = include_str!("../../examples/own_store.rs")]
//! ```

pub mod device;
pub mod outcome;
mod pipeline;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use synod_transport::store::LogStore;
use tempfile::tempdir_in;

use self::outcome::ENTRY_BYTES;
use self::pipeline::Pipeline;
pub use self::pipeline::Unpark;
use crate::figure::{Figure, Row};
use crate::runner::in_turns;

/// Creates a store in an empty directory, and writes with this window for this long.
type Round = Box<dyn Fn(&Row, &Path, u64, Duration) -> Result<Vec<Figure>>>;

/// The stores to compare.
#[must_use]
pub struct StoreBench {
    dir: PathBuf,
    is_quick: bool,
    stores: Vec<(String, Round)>,
}

impl StoreBench {
    /// Measures on the file system of `dir`. Each round uses a temporary directory in it.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        let device: Round = Box::new(device::round);
        Self { dir: dir.into(), is_quick: false, stores: vec![(device::NAME.to_owned(), device)] }
    }

    /// Adds a store. `create` receives an empty directory.
    pub fn with<S: LogStore>(mut self, name: &str, create: impl Fn(&Path) -> Result<S> + 'static) -> Self {
        let round: Round = Box::new(move |row, dir, window, duration| {
            let mut pipeline = Pipeline::new(create(dir)?, window);
            pipeline.write_for(duration / 10)?; // warms up
            Ok(pipeline.write_for(duration)?.figures(row))
        });
        self.stores.push((name.to_owned(), round));
        self
    }

    /// Runs one short round instead of five, which only shows that everything works.
    pub fn quick(self, is_quick: bool) -> Self {
        Self { is_quick, ..self }
    }

    /// Measures all stores in turns. [`table::render`](crate::table::render) prints the result.
    pub fn run(&self) -> Result<Vec<Figure>> {
        let (rounds, duration) = outcome::rounds(self.is_quick);
        let mut figures = Vec::new();
        for window in [1, 64] {
            let table =
                Row::table("log store").with("window", window).with("entry bytes", ENTRY_BYTES as u64);
            figures.extend(in_turns(&table, rounds, &self.stores, |row, round| {
                let failed = || format!("can't create a directory in {}", self.dir.display());
                round(row, tempdir_in(&self.dir).with_context(failed)?.path(), window, duration)
            })?);
        }
        Ok(figures)
    }
}

#[cfg(test)]
mod tests {
    use synod_transport::store::MemLogStore;

    use super::*;

    #[test]
    fn a_store_is_measured_next_to_the_device_and_leaves_no_files() {
        let dir = tempfile::tempdir().unwrap();
        let bench = StoreBench::new(dir.path()).quick(true).with("memory", |_| Ok(MemLogStore::new()));
        let figures = bench.run().unwrap();
        let rates: Vec<_> = figures.iter().filter(|it| it.metric == "durable entries").collect();
        let names: Vec<_> = rates.iter().map(|it| it.implementation.as_str()).collect();
        assert_eq!(names, ["bare device", "memory", "bare device", "memory"]);
        assert!(rates.iter().all(|it| it.value > 0.0), "{rates:?}");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
