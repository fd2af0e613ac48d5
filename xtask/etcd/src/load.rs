//! The client of `cargo xtask etcd bench`. It treats all servers alike, and checks every response.

mod calls;
mod connection;
mod job;
mod keys;
mod meter;
mod watches;

use anyhow::Result;
pub use job::{Job, Operation, Report, Work};
pub use keys::{KEYS, VALUE_BYTES};

/// Passes one report to `output`, or one for each interval of [`Work::Steady`].
pub fn run(job: &Job, output: &mut dyn FnMut(Report) -> Result<()>) -> Result<()> {
    match job.work {
        Work::Fill { puts, compact_every } => output(calls::fill(job, puts, compact_every)?),
        Work::Calls { operation, callers, connections, seconds } => {
            output(calls::measure(job, operation, callers, connections, seconds)?)
        }
        Work::Watch { watchers, share_key, seconds } => {
            output(watches::latency(job, watchers, share_key, seconds)?)
        }
        Work::Steady { intervals, seconds } => watches::steady(job, intervals, seconds, output),
    }
}
