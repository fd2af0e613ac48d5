use crate::tcp::PlaintextTcp;

/// Space that a frame needs besides a command, in bytes.
const HEAD_BYTES: usize = 256;

/// The limits of a node. Start with [`Options::default`] and change fields.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The longest frame, which also limits a command. The network must accept frames of this size, as [`PlaintextTcp`] does. The value is clamped to
    /// between 8 KiB and 4 MiB. Default: 1 MiB.
    pub max_frame_bytes: usize,
    /// How many proposals and reads may be in progress, and how many more may be queued. Further calls fail as busy. At least 1.
    /// Default: 1024.
    pub max_requests: usize,
    /// A node with a snapshot store takes a snapshot after this many log entries. If the last snapshot is longer than
    /// `snapshot_after_bytes`, it also waits for one entry per 64 bytes of that snapshot. Default: 100 000.
    pub snapshot_after_entries: u64,
    /// A node also takes a snapshot after this many bytes of commands, or after as many as the last snapshot has, if that is more. Default: 64 MiB.
    pub snapshot_after_bytes: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            max_frame_bytes: 1 << 20,
            max_requests: 1024,
            snapshot_after_entries: 100_000,
            snapshot_after_bytes: 64 << 20,
        }
    }
}

impl Options {
    pub(crate) fn clamped(self) -> Self {
        // The lower bound leaves room for a snapshot's description, which can exceed 4 KiB and travels with each chunk. The upper bound is the
        // network's limit: a longer command would stay in the leader's log, and nothing after it could commit.
        let max_frame_bytes = self.max_frame_bytes.clamp(8 << 10, PlaintextTcp::MAX_FRAME_BYTES);
        Self { max_frame_bytes, max_requests: self.max_requests.max(1), ..self }
    }

    pub(crate) fn max_command_bytes(&self) -> usize {
        self.max_frame_bytes - HEAD_BYTES
    }
}
