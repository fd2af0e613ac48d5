//! How many bytes of entries may be on their way to a peer.
//!
//! Heartbeats have a connection of their own, but they share the link. If entries fill its queues, heartbeats are late, and followers
//! start an election. So the window grows by a quarter per round trip while heartbeats are answered as fast as ever, and is halved when they
//! take an eighth of the election timeout longer.
//!
//! The number of messages in flight is limited too. A longer link holds more, so that limit follows the shortest
//! recent round trip, which a queue doesn't lengthen.

use core::time::Duration;

use super::arrival::Arrival;
use super::config::Config;
use super::term_log::TermLog;
use crate::ids::LogIndex;
use crate::time::Instant;

const FIRST_BYTES: u64 = 32 << 10;
const LEAST_BYTES: u64 = 16 << 10;

/// Into how many messages a full window is divided, so that the link isn't idle while an acknowledgement travels.
const MESSAGES: u32 = 4;

/// The round trip that `max_messages_in_flight` covers. The default settings then fill a gigabit link.
const SHORT_LINK: Duration = Duration::from_millis(16);
/// How many times the configured window a long link gets at most.
const MOST_WINDOWS: u32 = 4;

/// If so many heartbeats in a row are late with the smallest window, the delay isn't this window's doing. The
/// route has become longer, so later heartbeats are compared only with each other.
const NEW_ROUTE: u32 = 8;

/// A congestion window that reacts to delay.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Window {
    bytes: u64,
    /// Once the peer has this entry, it has acknowledged a full window.
    grows_at: Option<LogIndex>,
    is_congested: bool,
    /// When the window was last halved. Heartbeats sent earlier say nothing about its current size, so they don't halve it again.
    halved_at: Instant,
    /// How many heartbeats in a row were late although the window was as small as it gets.
    late_in_vain: u32,
    answers: Arrival,
    /// How many times the configured number of messages the link gets, and the limit on that.
    windows: u32,
    most_windows: u32,
}

impl Default for Window {
    fn default() -> Self {
        let (halved_at, answers) = (Instant::ZERO, Arrival::default());
        Self {
            bytes: FIRST_BYTES,
            grows_at: None,
            is_congested: false,
            halved_at,
            late_in_vain: 0,
            answers,
            windows: 1,
            most_windows: MOST_WINDOWS,
        }
    }
}

impl Window {
    /// The most bytes for the next message, given that the entries after `matched` up to `sent` are in flight. `messages` is the limit on
    /// messages in flight. `None` if the window is full.
    #[inline]
    pub(super) fn room(
        &mut self,
        log: &TermLog,
        (matched, sent): (LogIndex, LogIndex),
        messages: u32,
        config: &Config,
    ) -> Option<u64> {
        if self.fits(log.bytes_since(matched)) {
            return Some(config.max_batch_bytes);
        }
        self.grow(log, matched, config);
        let message = (self.bytes / u64::from(messages.clamp(1, MESSAGES))).min(config.max_batch_bytes);
        (log.bytes_between(matched, sent) + message <= self.bytes).then_some(message)
    }

    /// Whether so many bytes may be in flight, within the precision of [`TermLog::bytes_since`].
    #[inline]
    pub(super) fn fits(&self, bytes: u64) -> bool {
        bytes <= self.bytes + TermLog::PRECISION
    }

    fn grow(&mut self, log: &TermLog, matched: LogIndex, config: &Config) {
        if self.grows_at.is_some_and(|index| matched < index) {
            return;
        }
        // A message has at least one entry, so it can be longer than the limit for batches.
        let most = config
            .max_batch_bytes
            .saturating_mul(u64::from(MOST_WINDOWS) * u64::from(config.max_messages_in_flight));
        if self.grows_at.is_some() && !self.is_congested && self.bytes < most.min(u64::MAX / 4) {
            self.bytes += self.bytes / 4;
        }
        self.grows_at = Some(log.reach(matched, self.bytes));
    }

    /// The peer has answered the heartbeat that was sent at this time. Returns how many messages the link holds.
    pub(super) fn heartbeat_answered(&mut self, now: Instant, sent: Instant, config: &Config) -> u32 {
        let earliest = self.answers.heard(now, sent.as_nanos());
        self.is_congested = now.since(earliest) > config.election_timeout / 8;
        self.late_in_vain =
            if self.is_congested && self.bytes == LEAST_BYTES { self.late_in_vain + 1 } else { 0 };
        if self.late_in_vain >= NEW_ROUTE {
            (self.answers, self.late_in_vain) = (Arrival::default(), 0);
        }
        if self.is_congested && sent > self.halved_at {
            (self.bytes, self.halved_at, self.grows_at) = ((self.bytes / 2).max(LEAST_BYTES), now, None);
        }
        let windows = earliest.since(sent).as_nanos().div_ceil(SHORT_LINK.as_nanos());
        self.windows = u32::try_from(windows).unwrap_or(u32::MAX).min(self.most_windows).max(1);
        config.max_messages_in_flight.saturating_mul(self.windows)
    }

    /// A message is lost. If the network's queues can't hold a larger window, each attempt
    /// would end like that, so the limit stays lower until the peer has been away.
    pub(super) fn lost(&mut self) {
        if self.windows > 1 {
            self.most_windows = self.windows / 2;
        }
    }

    /// Starts again with a small window, and without the round trips that later heartbeats would be compared with.
    pub(super) fn forget_link(&mut self) {
        self.restart();
        (self.answers, self.most_windows) = (Arrival::default(), MOST_WINDOWS);
    }

    /// Shrinks the window to at most its initial size, because nothing is known about the link after a timeout.
    pub(super) fn restart(&mut self) {
        (self.bytes, self.grows_at) = (self.bytes.min(FIRST_BYTES), None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{NodeId, Term};

    /// A long log with entries of 1 KiB.
    fn log() -> TermLog {
        let mut log = TermLog::default();
        log.push(Term::new(1), 1 << 20);
        log.add_bytes(1 << 30);
        log
    }

    /// Lets the peer acknowledge full windows. Returns the size afterwards.
    fn send(window: &mut Window, matched: &mut LogIndex, round_trips: usize) -> u64 {
        let (log, config) = (log(), Config::new(NodeId::new(1)));
        for _ in 0..round_trips {
            let mut sent = *matched;
            while let Some(bytes) = window.room(&log, (*matched, sent), 8, &config) {
                sent = log.reach(sent, bytes);
            }
            assert!(log.bytes_between(*matched, sent) <= window.bytes);
            *matched = log.reach(*matched, window.bytes);
        }
        window.bytes
    }

    #[test]
    fn the_window_grows_until_heartbeats_are_late() {
        let (mut window, mut matched, config) =
            (Window::default(), LogIndex::ZERO, Config::new(NodeId::new(1)));
        let answer = |window: &mut Window, sent, took| {
            window.heartbeat_answered(Instant::from_millis(sent + took), Instant::from_millis(sent), &config);
        };
        answer(&mut window, 100, 200);
        answer(&mut window, 200, 320);
        let grown = send(&mut window, &mut matched, 10);
        assert!(grown > 7 * FIRST_BYTES, "a long round trip is no congestion");
        answer(&mut window, 300, 400);
        answer(&mut window, 400, 400);
        assert_eq!(
            send(&mut window, &mut matched, 10),
            grown / 2,
            "halved once per round trip, and no growth"
        );
        answer(&mut window, 900, 200);
        assert!((8 << 20..10 << 20).contains(&send(&mut window, &mut matched, 40)));
        (1..100).for_each(|second| answer(&mut window, 1000 * second, 900));
        assert_eq!(window.bytes, LEAST_BYTES);
    }

    #[test]
    fn the_window_follows_a_route_that_gets_longer() {
        let (mut window, config) = (Window::default(), Config::new(NodeId::new(1)));
        let mut answer = |beat: u64, took: u64| {
            let sent = Instant::from_millis(100 * beat);
            let messages = window.heartbeat_answered(sent.plus(Duration::from_millis(took)), sent, &config);
            (messages, window.is_congested)
        };
        assert_eq!([answer(1, 40), answer(2, 1)], [(24, false), (8, false)]);
        (3..12).for_each(|beat| assert_eq!(answer(beat, 300), (8, true), "it may be a queue"));
        assert_eq!(answer(12, 300), (32, false));
        let after_a_loss = [13, 14, 15].map(|beat| {
            window.lost();
            window.heartbeat_answered(
                Instant::from_millis(100 * beat + 300),
                Instant::from_millis(100 * beat),
                &config,
            )
        });
        assert_eq!(after_a_loss, [16, 8, 8]);
    }
}
