//! How many proposals the driver passes on at once.

use crate::request::Proposal;

/// How many bytes are proposed between two receipts. With a slow disk, a store would otherwise fill up, and its leader couldn't send
/// heartbeats. Two such groups fit into the window of `synod-wal`.
const BYTES_PER_SYNC: usize = 6 << 20;

/// The bytes that were proposed since the last receipt.
#[derive(Default)]
pub(crate) struct Intake(usize);

impl Intake {
    pub(crate) fn synced(&mut self) {
        self.0 = 0;
    }

    /// How many of the proposals go into the next step.
    pub(crate) fn take(&mut self, proposals: &[Proposal], most: usize, max_bytes: usize) -> usize {
        if self.0 >= BYTES_PER_SYNC {
            return 0;
        }
        let (mut count, mut bytes) = (0, 0usize);
        for proposal in proposals.iter().take(most) {
            let with_it = bytes.saturating_add(proposal.command.len());
            if with_it > max_bytes && count > 0 {
                break;
            }
            (count, bytes) = (count + 1, with_it);
        }
        self.0 = self.0.saturating_add(bytes);
        count
    }
}
