//! What a round of load has measured.

use std::cmp::Ordering;
use std::time::{Duration, Instant};

use anyhow::Result;

/// The result of one round, without its warm-up.
#[derive(Debug)]
pub struct Sample {
    /// How many requests were answered.
    pub requests: u64,
    /// For how long the round has measured.
    pub time: Duration,
    /// In no order. Empty if the round only counts requests.
    pub latencies: Vec<Duration>,
    /// The growth of each of the round's counters, such as CPU times, per request.
    pub costs: Vec<f64>,
}

impl Sample {
    /// Repeats a blocking operation on this thread.
    pub fn of(time: Duration, mut operation: impl FnMut() -> Result<()>) -> Result<Self> {
        let (mut latencies, start) = (Vec::new(), Instant::now());
        while start.elapsed() < time {
            let begun = Instant::now();
            operation()?;
            latencies.push(begun.elapsed());
        }
        Ok(Self { requests: latencies.len() as u64, time: start.elapsed(), latencies, costs: Vec::new() })
    }

    /// Requests per second.
    pub fn throughput(&self) -> f64 {
        self.requests as f64 / self.time.as_secs_f64()
    }
}

/// The least value that `percent` of all values don't exceed (nearest rank), or `None` without values. They needn't be sorted.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a rank is at most the length")]
pub fn percentile<T: PartialOrd>(values: impl IntoIterator<Item = T>, percent: f64) -> Option<T> {
    let mut values = Vec::from_iter(values);
    values.sort_unstable_by(|a, b| a.partial_cmp(b).unwrap_or(Ordering::Equal));
    // In parts per million, because a float such as 99.9 isn't exact.
    let rank = (values.len() as u64 * (percent * 1e4).round() as u64).div_ceil(1_000_000);
    values.into_iter().nth(rank.saturating_sub(1) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_the_value_of_the_nearest_rank() {
        let found = [0.0, 50.0, 99.9, 100.0].map(|percent| percentile((1..=1000).rev(), percent));
        assert_eq!(found, [1, 500, 999, 1000].map(Some));
        assert_eq!(percentile([3, 1, 2], 50.0), Some(2));
        assert_eq!(percentile([0; 0], 50.0), None);
    }
}
