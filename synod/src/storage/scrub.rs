//! Looks for damage in a store that is in use.

use synod_transport::store::StoreError;
use synod_wal::{Damage, Scrubber, WalError};

/// See [`Scrubber`].
pub(crate) trait Scrub: Send + Sync {
    /// Returns how many bytes it has verified, or `None` at the end of a pass. This blocks.
    fn step(&self, max_bytes: usize) -> Result<Option<u64>, WalError>;

    /// What steps and reads have found, until a new snapshot has made it unnecessary.
    fn damage(&self) -> Vec<Damage>;

    /// Known damage doesn't end a node that can go on without the data.
    fn soften(&self, error: StoreError) -> StoreError {
        match error {
            StoreError::Fatal(why) if !self.damage().is_empty() => StoreError::Damaged(why),
            error => error,
        }
    }
}

impl Scrub for Scrubber {
    fn step(&self, max_bytes: usize) -> Result<Option<u64>, WalError> {
        Self::step(self, max_bytes)
    }

    fn damage(&self) -> Vec<Damage> {
        Self::damage(self)
    }
}
