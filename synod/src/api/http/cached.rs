//! Lets many requests share one result.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long a result is reused.
const LIFETIME: Duration = Duration::from_millis(250);

pub(super) struct Cached<T>(Mutex<Option<(Instant, T)>>);

impl<T> Default for Cached<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> Cached<T> {
    /// Returns a recent result, the one that is being computed, or else that of `compute`.
    pub(super) async fn get(&self, compute: impl Future<Output = T>) -> T {
        let asked = Instant::now();
        let mut last = self.0.lock().await;
        match &*last {
            Some((computed, value)) if asked < *computed + LIFETIME => value.clone(),
            _ => {
                let value = compute.await;
                last.insert((Instant::now(), value)).1.clone()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn concurrent_callers_share_one_computation() {
        let (cached, runs) = (Cached::default(), Cell::new(0));
        let compute = async || {
            advance(LIFETIME * 4).await;
            runs.replace(runs.get() + 1)
        };
        assert_eq!(join_all((0..1000).map(|_| cached.get(compute()))).await, [0; 1000]);
        assert_eq!(cached.get(compute()).await, 0);
        advance(LIFETIME).await;
        assert_eq!(cached.get(compute()).await, 1);
    }
}
