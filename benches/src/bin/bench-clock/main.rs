//! Clocks: what a timestamp, a comparison or a reading costs.

mod hybrid;
mod logical;

use anyhow::Result;
use clap::Parser;
use synod_benches::measure::Effort;
use synod_benches::micro::{self, Criterion, group, must, shared};
use synod_clock::interval::{BoundError, BoundedTime as _, Kernel, KernelClock, KernelReading, Linux};
use synod_clock::source::boot_ns;

/// Measures clocks and prints each figure as a line of JSON.
#[derive(Parser, Debug)]
struct Options {
    #[command(flatten)]
    effort: Effort,
    /// Count instructions with valgrind instead of measuring time.
    #[arg(long)]
    instructions: bool,
    /// For a profiler: only run the hybrid clock with this number, and print no figures.
    #[arg(long)]
    only: Option<usize>,
    /// How many operations `--only` runs.
    #[arg(long, default_value_t = 1_000_000)]
    operations: u64,
}

fn main() -> Result<()> {
    let options = Options::parse();
    if let Some(clock) = options.only {
        return hybrid::run_frozen(clock, options.operations);
    }
    if options.instructions {
        return hybrid::instructions();
    }
    micro::run(options.effort, |criterion| {
        hybrid::now(criterion);
        hybrid::observe(criterion)?;
        hybrid::text(criterion);
        hybrid::bare(criterion);
        bounded(criterion);
        [3, 16, 128].into_iter().for_each(|processes| logical::vectors(criterion, processes));
        [1000, 10_000].into_iter().for_each(|processes| logical::unequal_vectors(criterion, processes));
        [3, 1000].into_iter().for_each(|processes| logical::serialized_vectors(criterion, processes));
        logical::trees(criterion)
    })
}

/// Bounded time, and the system call that it saves.
fn bounded(criterion: &mut Criterion) {
    let (group, clock) = (&mut group(criterion, "bounded time", 1), Kernel::new(Synchronised));
    shared(group, "synod-clock, kernel", || must(clock.now()));
    shared(group, "adjtimex", || Linux.ask());
}

/// The kernel's clock, as if it were synchronised to a millisecond. On a host without NTP, the kernel knows no bound.
struct Synchronised;

impl KernelClock for Synchronised {
    #[inline]
    fn counter_ns(&self) -> u64 {
        boot_ns()
    }

    fn ask(&self) -> Result<KernelReading, BoundError> {
        Linux.ask().map(|reading| KernelReading {
            maximum_error_ns: 1_000_000,
            synchronised: true,
            ..reading
        })
    }
}
