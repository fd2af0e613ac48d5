//! Virtual time, which jumps to whatever is due next.

use std::collections::BTreeMap;

use synod_transport::time::Instant;

/// A clock, and what is going to happen.
pub(crate) struct Timeline<T> {
    pub(crate) now: Instant,
    /// The number keeps equal times in order.
    pub(crate) pending: BTreeMap<(Instant, u64), T>,
    scheduled: u64,
}

impl<T> Default for Timeline<T> {
    fn default() -> Self {
        Self { now: Instant::ZERO, pending: BTreeMap::new(), scheduled: 0 }
    }
}

impl<T> Timeline<T> {
    pub(crate) fn schedule(&mut self, time: Instant, what: T) {
        self.scheduled += 1;
        self.pending.insert((time, self.scheduled), what);
    }

    /// Advances to what is scheduled next, or to `timer` if that is earlier. If neither is due by `end`, advances to `end`.
    pub(crate) fn advance(&mut self, end: Instant, timer: Option<(Instant, T)>) -> Option<T> {
        let (time, due) = timer.filter(|(time, _)| *time <= end && *time < Instant::MAX).unzip();
        let time = time.unwrap_or(end);
        let (time, due) = match self.pending.first_entry() {
            Some(first) if first.key().0 <= time => (first.key().0, Some(first.remove())),
            _ => (time, due),
        };
        self.now = self.now.max(time);
        due
    }
}
