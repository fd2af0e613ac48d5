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
    /// The larger the last snapshot, the more growth is required. Otherwise filling a large state would take quadratic time. A peer that
    /// is receiving the last snapshot would have to start again, so during a transfer only bytes count, and four times as many are allowed.
    #[inline]
    pub fn is_due(self, limit: Self, last_len: u64, is_sending: bool) -> bool {
        let most_bytes = limit.bytes.max(last_len);
        if is_sending {
            return self.bytes >= most_bytes.saturating_mul(4);
        }
        let least_commands = if last_len > limit.bytes { last_len / BYTES_PER_COMMAND } else { 0 };
        self.commands >= limit.commands.max(least_commands) || self.bytes >= most_bytes
    }
}
