//! When the log has grown enough for the next snapshot.

/// After a large snapshot, the next one waits for one command per this many of its bytes.
const BYTES_PER_COMMAND: u64 = 64;

/// An amount of log.
#[derive(Clone, Copy, Debug)]
pub struct Growth {
    /// The number of commands.
    pub commands: u64,
    /// Their total length.
    pub bytes: u64,
}

impl Growth {
    /// Whether this growth since the last snapshot, which has `last_len` bytes, calls for the next one.
    ///
    /// The larger the last snapshot, the more growth is required. Otherwise filling a large state would take quadratic time.
    #[inline]
    pub(super) fn is_due(self, limit: Self, last_len: u64) -> bool {
        let least_commands = if last_len > limit.bytes { last_len / BYTES_PER_COMMAND } else { 0 };
        self.commands >= limit.commands.max(least_commands) || self.bytes >= limit.bytes.max(last_len)
    }

    /// The same during a transfer. The receiver would have to start again, so only bytes count, and four times as many are allowed.
    pub(super) fn ends_transfer(self, limit: Self, last_len: u64) -> bool {
        self.bytes >= limit.bytes.max(last_len).saturating_mul(4)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Growth = Growth { commands: 1_000_000, bytes: 64 << 20 };

    #[test]
    fn a_large_state_needs_more_commands_for_its_next_snapshot() {
        let is_due = |last_len, commands| Growth { commands, bytes: 0 }.is_due(LIMIT, last_len);
        assert!(is_due(64 << 20, 1_000_000));
        assert!(!is_due(640_000_000, 9_999_999) && is_due(640_000_000, 10_000_000));
    }

    #[test]
    fn during_a_transfer_only_bytes_lead_to_the_next_snapshot() {
        let ends = |commands, bytes| Growth { commands, bytes }.ends_transfer(LIMIT, 0);
        assert!(!ends(u64::MAX, (256 << 20) - 1) && ends(0, 256 << 20));
    }
}
