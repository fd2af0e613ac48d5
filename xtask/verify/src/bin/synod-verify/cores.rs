//! Runs seeds on all cores.

use std::sync::Mutex;

use anyhow::{Context as _, Result};

/// The number of cores.
pub(crate) fn count() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Runs each seed, and passes its result to `add`, in any order. Once that returns `false`, no further seed starts. Other threads still finish
/// theirs, so no earlier seed is left out.
pub(crate) fn run_seeds<T>(
    seeds: impl Iterator<Item = u64> + Send,
    run: impl Fn(u64) -> Result<T> + Sync,
    add: impl FnMut(u64, T) -> bool + Send,
) -> Result<()> {
    let shared = Mutex::new((Some(seeds), add));
    let lock = || shared.lock().ok().context("another thread has panicked");
    let work = || loop {
        let Some(seed) = lock()?.0.as_mut().and_then(Iterator::next) else { return Ok(()) };
        let result = run(seed)?;
        let (seeds, add) = &mut *lock()?;
        if !add(seed, result) {
            *seeds = None;
        }
    };
    std::thread::scope(|scope| {
        let handles: Vec<_> = (0..count()).map(|_| scope.spawn(work)).collect();
        handles.into_iter().try_for_each(|handle| handle.join().ok().context("a simulation panicked")?)
    })
}
