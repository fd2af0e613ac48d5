//! Lets a node find out whether a store could be opened again.

use core::fmt;

use super::StoreError;

/// Checks that the files of an open store are still there. A store can go on writing to a deleted file, so its receipts don't show that.
pub struct FileProbe(Box<dyn Fn() -> Result<(), StoreError> + Send + Sync>);

impl FileProbe {
    /// Wraps a check, which a node runs on another thread: periodically, and before it lets another node stop. It may block, but should read little,
    /// because an operator or a shutdown may be waiting. It must not keep the store open, or report files that were removed after it was closed.
    pub fn new(check: impl Fn() -> Result<(), StoreError> + Send + Sync + 'static) -> Self {
        Self(Box::new(check))
    }

    /// Runs the check. This blocks.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if a file is missing, truncated or unreadable.
    pub fn check(&self) -> Result<(), StoreError> {
        (self.0)()
    }
}

impl fmt::Debug for FileProbe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileProbe").finish_non_exhaustive()
    }
}
