//! Runs blocking work on several threads. Restoring a small group is mostly waiting for syncs, and concurrent syncs share the disk's work.

use std::panic::resume_unwind;
use std::thread::{self, Builder};

use crate::base::environment::Environment;

const THREADS: usize = 16;

/// Returns the results in order, or the first error. This blocks. Without threads, the caller does the work.
pub(crate) fn try_map<T: Sync, R: Send, E: Send>(
    environment: &Environment,
    items: &[T],
    work: impl Fn(&T) -> Result<R, E> + Sync,
) -> Result<Vec<R>, E> {
    let run = |part: &[T]| part.iter().map(&work).collect::<Result<Vec<R>, E>>();
    if environment.is_simulated() {
        return run(items);
    }
    thread::scope(|scope| {
        let parts = items.chunks(items.len().div_ceil(THREADS).max(1));
        let started: Vec<_> =
            parts.map(|part| (part, Builder::new().spawn_scoped(scope, || run(part)))).collect();
        let mut results = Vec::with_capacity(items.len());
        for (part, thread) in started {
            results.extend(match thread {
                Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic))?,
                Err(_) => run(part)?,
            });
        }
        Ok(results)
    })
}
