//! The [retry policy](Backoff) of all clients, on tokio's clock.

use std::time::Duration;

use synod_service::internal::Backoff;
use synod_transport::time::Instant;

/// How long a call may take, unless the caller says otherwise.
pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// The attempts of one call.
pub(crate) struct Retry {
    backoff: Backoff,
    begun: tokio::time::Instant,
    timeout: Duration,
}

impl Retry {
    pub(crate) fn within(timeout: Duration) -> Self {
        Self {
            backoff: Backoff::until(Instant::ZERO.plus(timeout)),
            begun: tokio::time::Instant::now(),
            timeout,
        }
    }

    pub(crate) fn forever() -> Self {
        Self::within(Duration::MAX)
    }

    pub(crate) fn is_over(&self) -> bool {
        self.begun.elapsed() >= self.timeout
    }

    /// Runs an attempt. `None` if the time is up first.
    pub(crate) async fn attempt<F: Future>(&self, attempt: F) -> Option<F::Output> {
        tokio::time::timeout(self.timeout.saturating_sub(self.begun.elapsed()), attempt).await.ok()
    }

    /// Waits for the next attempt. Returns false at once if that would be too late.
    pub(crate) async fn pause(&mut self) -> bool {
        let Some(pause) = self.backoff.next(Instant::ZERO.plus(self.begun.elapsed())) else { return false };
        tokio::time::sleep(pause).await;
        true
    }
}
