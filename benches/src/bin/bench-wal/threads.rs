//! Threads that share a log, and each wait for their own entry.

use std::sync::Barrier;
use std::time::Duration;

use anyhow::{Result, anyhow};
use synod_benches::store::outcome::Tally;
use synod_kit::load::Sample;

/// Runs each writer on a thread, after a warm-up. A call of a writer makes one entry durable.
pub(crate) fn write_for<W: FnMut() -> Result<()> + Send>(
    writers: impl Iterator<Item = W>,
    syncs: impl Fn() -> u64,
    duration: Duration,
) -> Result<Tally> {
    let mut writers = Vec::from_iter(writers);
    let start = &Barrier::new(writers.len() + 1);
    let mut run = |duration| {
        std::thread::scope(|scope| {
            let threads = Vec::from_iter(writers.iter_mut().map(|writer| {
                scope.spawn(move || {
                    start.wait();
                    Sample::of(duration, writer)
                })
            }));
            // Once the writers run, this thread may have to wait long for a core.
            let (syncs_before, mut tally) = (syncs(), Tally::start());
            start.wait();
            for thread in threads {
                tally.waits.extend(thread.join().map_err(|_| anyhow!("a writer panicked"))??.latencies);
            }
            (tally.entries, tally.syncs) = (tally.waits.len() as u64, syncs() - syncs_before);
            Ok(tally)
        })
    };
    run(duration / 10)?;
    run(duration)
}
