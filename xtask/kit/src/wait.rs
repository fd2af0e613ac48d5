//! Polls for a state that no event announces.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

/// The default for every wait. A busy host needs most of it.
pub const TIMEOUT: Duration = Duration::from_secs(90);

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Repeats an attempt until it succeeds, with [`Wait::DEFAULT`].
pub fn eventually<T>(what: &str, attempt: impl FnMut() -> Result<T>) -> Result<T> {
    Wait::DEFAULT.eventually(what, attempt)
}

/// Like [`eventually`], on tokio's clock.
#[cfg(feature = "tokio")]
pub async fn eventually_async<T>(what: &str, attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    Wait::DEFAULT.eventually_async(what, attempt).await
}

/// Waits until a condition holds, with [`Wait::DEFAULT`]. Panics after the timeout.
#[track_caller]
pub fn until(holds: impl FnMut() -> bool) {
    Wait::DEFAULT.until(holds);
}

/// Like [`until`], on tokio's clock.
#[cfg(feature = "tokio")]
#[track_caller]
pub fn until_async(holds: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    Wait::DEFAULT.until_async(holds)
}

/// Makes all polling in this process fail from now on, so that destructors clean up after a signal.
pub fn interrupt() {
    IS_INTERRUPTED.store(true, Ordering::Relaxed);
}

/// How long and how often to poll.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    timeout: Duration,
    interval: Duration,
}

impl Wait {
    /// Polls every 10 ms for [`TIMEOUT`].
    pub const DEFAULT: Self = Self::within(TIMEOUT);

    /// Polls every 10 ms.
    pub const fn within(timeout: Duration) -> Self {
        Self { timeout, interval: Duration::from_millis(10) }
    }

    /// Sets the pause between two attempts.
    pub const fn every(self, interval: Duration) -> Self {
        Self { interval, ..self }
    }

    /// Repeats an attempt until it succeeds. After the timeout, returns the last error.
    pub fn eventually<T>(self, what: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        let begun = Instant::now();
        loop {
            ensure_not_interrupted()?;
            match attempt() {
                Err(_) if begun.elapsed() < self.timeout => std::thread::sleep(self.interval),
                result => return result.map_err(|error| self.expired(what, error)),
            }
        }
    }

    /// Like [`Self::eventually`], on tokio's clock, which may be paused. The timeout also cancels an attempt that hangs.
    #[cfg(feature = "tokio")]
    pub async fn eventually_async<T>(
        self,
        what: &str,
        mut attempt: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        use tokio::time::{Instant, sleep, timeout_at};

        let (deadline, mut last) = (Instant::now() + self.timeout, None);
        while Instant::now() <= deadline {
            ensure_not_interrupted()?;
            match timeout_at(deadline, attempt()).await {
                Ok(Ok(output)) => return Ok(output),
                Ok(Err(error)) => last = Some(error),
                Err(_elapsed) => break,
            }
            sleep(self.interval).await;
        }
        Err(self.expired(what, last.unwrap_or_else(|| anyhow::anyhow!("the first attempt hangs"))))
    }

    /// Waits until a condition holds. Panics after the timeout.
    #[track_caller]
    pub fn until(self, mut holds: impl FnMut() -> bool) {
        let result = self.eventually("a condition", || is_true(holds()));
        assert!(result.is_ok(), "{result:?}");
    }

    /// Like [`Self::until`], on tokio's clock.
    #[cfg(feature = "tokio")]
    #[track_caller]
    pub fn until_async(self, mut holds: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
        let caller = std::panic::Location::caller();
        async move {
            let result = self.eventually_async("a condition", async || is_true(holds().await)).await;
            assert!(result.is_ok(), "{caller}: {result:?}");
        }
    }

    fn expired(self, what: &str, error: anyhow::Error) -> anyhow::Error {
        error.context(format!("waited {:?} for {what}", self.timeout))
    }
}

/// Fails after [`interrupt`].
pub fn ensure_not_interrupted() -> Result<()> {
    ensure!(!IS_INTERRUPTED.load(Ordering::Relaxed), "interrupted");
    Ok(())
}

fn is_true(holds: bool) -> Result<()> {
    holds.then_some(()).context("it doesn't hold")
}
