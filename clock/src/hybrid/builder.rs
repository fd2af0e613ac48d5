//! The settings that most programs change.

use core::time::Duration;

use synod_traits::time::{System, TimeSource};

use super::clock::HybridClock;
use super::options::Options;

/// Configures a [`HybridClock`]. For policies or another resolution, use [`HybridClock::with_options`].
///
/// ```
/// use std::time::Duration;
/// use synod_clock::HybridClock;
///
/// // The clocks of phones can be minutes apart.
/// let clock = HybridClock::builder().max_offset(Duration::from_secs(300)).build();
/// assert!(clock.now()? < clock.now()?);
/// # Ok::<(), synod_clock::HybridError>(())
/// ```
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Builder<P = System> {
    source: P,
    options: Options,
}

impl HybridClock {
    /// Starts with the system's wall clock and the default options.
    pub fn builder() -> Builder {
        Builder { source: System, options: Options::default() }
    }
}

impl<P: TimeSource> Builder<P> {
    /// How far a remote stamp may be ahead of the local wall clock. See [`Options::max_offset`].
    pub fn max_offset(self, max_offset: Duration) -> Self {
        Self { options: Options { max_offset, ..self.options }, ..self }
    }

    /// How far the clock may be ahead of its wall clock. See [`Options::max_lead`].
    pub fn max_lead(self, max_lead: Duration) -> Self {
        Self { options: Options { max_lead, ..self.options }, ..self }
    }

    /// Replaces the system's clock, for example in a test.
    pub fn source<Q: TimeSource>(self, source: Q) -> Builder<Q> {
        Builder { source, options: self.options }
    }

    /// Creates the clock.
    pub fn build(self) -> HybridClock<P> {
        HybridClock::with_options(self.source, self.options)
    }
}
