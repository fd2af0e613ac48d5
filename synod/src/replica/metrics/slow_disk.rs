//! Warns of syncs that take long.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::Instant;

const SLOW: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Knows where the log is, and when the last warning was.
#[derive(Clone, Default)]
pub(super) struct SlowDisk {
    directory: Option<PathBuf>,
    warned_at: Option<Instant>,
}

impl SlowDisk {
    pub(super) fn in_directory(directory: Option<&Path>) -> Self {
        Self { directory: directory.map(Path::to_owned), warned_at: None }
    }

    /// A write has been waiting for its sync since this time.
    pub(super) fn check(&mut self, submitted: Instant) {
        let waited = submitted.elapsed();
        if waited < SLOW || self.warned_at.is_some_and(|at| at.elapsed() < WARNING_INTERVAL) {
            return;
        }
        self.warned_at = Some(Instant::now());
        let disk = self
            .directory
            .as_ref()
            .map_or("the storage".into(), |it| format!("the disk of {}", it.display()));
        tracing::warn!(
            "{disk} is slow: a write has waited {waited:.1?} for its sync. Commands and elections wait for it"
        );
    }
}
