//! Names of earlier releases, which forward to the current ones.

use std::time::Duration;

use super::Locks;

impl Locks {
    #[doc(hidden)]
    #[deprecated(note = "use `with_ttl`")]
    #[must_use]
    pub fn with_term(self, term: Duration) -> Self {
        self.with_ttl(term)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `with_lock_delay`")]
    #[must_use]
    pub fn with_rest(self, rest: Duration) -> Self {
        self.with_lock_delay(rest)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `on_overrun`")]
    #[must_use]
    pub fn if_stuck(self, alarm: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.on_overrun(alarm)
    }
}
