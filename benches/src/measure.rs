//! CPU clocks, and statistics over rounds.

use rustix::time::{ClockId, clock_gettime};

/// How thorough a measurement is. Every suite takes these flags.
#[derive(clap::Parser, Clone, Copy, Debug)]
pub struct Effort {
    /// Only a few short rounds: shows that everything runs, but the figures mean nothing.
    #[arg(long)]
    pub quick: bool,
    /// Also measure very long logs, which takes more time and memory.
    #[arg(long)]
    pub long: bool,
}

impl Effort {
    /// The setting for `--quick`, for no flag, or for `--long`.
    pub fn choose<T>(self, quick: T, normal: T, long: T) -> T {
        match (self.quick, self.long) {
            (true, _) => quick,
            (_, true) => long,
            _ => normal,
        }
    }
}

/// CPU time that this thread has used, user and system, in nanoseconds.
pub fn thread_cpu_ns() -> f64 {
    read(ClockId::ThreadCPUTime)
}

/// CPU time that all threads of this process have used, user and system, in nanoseconds.
pub fn process_cpu_ns() -> f64 {
    read(ClockId::ProcessCPUTime)
}

#[allow(clippy::cast_precision_loss, reason = "a run is shorter than 2^52 ns")]
fn read(clock: ClockId) -> f64 {
    let time = clock_gettime(clock);
    time.tv_sec as f64 * 1e9 + time.tv_nsec as f64
}

/// Converts a count to a float.
#[allow(clippy::cast_precision_loss, reason = "counts stay below 2^52")]
pub fn number(count: u64) -> f64 {
    count as f64
}

/// The median, or zero if there are no rounds.
pub fn median(rounds: &[f64]) -> f64 {
    let mut sorted = rounds.to_vec();
    sorted.sort_unstable_by(f64::total_cmp);
    let middle = sorted.len() / 2;
    let above = sorted.get(middle).copied().unwrap_or_default();
    let below = if sorted.len().is_multiple_of(2) { middle.saturating_sub(1) } else { middle };
    f64::midpoint(sorted.get(below).copied().unwrap_or_default(), above)
}

/// The least value, or zero if there are no rounds. For times, this is the round that was disturbed least.
pub fn least(rounds: &[f64]) -> f64 {
    rounds.iter().copied().min_by(f64::total_cmp).unwrap_or_default()
}

/// The greatest value, or zero if there are no rounds. For rates, this is the round that was disturbed least.
pub fn greatest(rounds: &[f64]) -> f64 {
    rounds.iter().copied().max_by(f64::total_cmp).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_the_middle_or_the_mean_of_the_two_middle_values() {
        assert_eq!(median(&[]).to_bits(), 0f64.to_bits());
        assert_eq!(median(&[3.0, 1.0, 50.0]).to_bits(), 3f64.to_bits());
        assert_eq!(median(&[4.0, 1.0, 2.0, 50.0]).to_bits(), 3f64.to_bits());
        assert_eq!(least(&[4.0, 1.0, 2.0]).to_bits(), 1f64.to_bits());
        assert_eq!(greatest(&[1.0, 4.0, 2.0]).to_bits(), 4f64.to_bits());
    }

    #[test]
    fn work_uses_cpu_time_of_this_thread() {
        let (thread, process) = (thread_cpu_ns(), process_cpu_ns());
        let sum = (0..200_000u64).fold(0u64, |sum, it| std::hint::black_box(sum ^ it.wrapping_mul(0x9e37)));
        assert_ne!(std::hint::black_box(sum), 1);
        assert!(thread_cpu_ns() > thread);
        assert!(process_cpu_ns() > process);
    }
}
