//! Online backups, restoring them, importing and exporting states, and checking backups and data directories offline.
//!
//! ```no_run
//! # async fn example(admin: synod::Admin) -> Result<(), synod::backup::BackupError> {
//! admin.backup("monday.backup").await?;
//! // After a disaster, with all old nodes stopped:
//! synod::backup::restore("monday.backup", "data/1", |_done, _total| ())?;
//! # Ok(()) }
//! ```

pub use crate::services::backup::error::BackupError;
pub use crate::services::backup::file::BackupInfo;
pub use crate::services::backup::inspect::{DirectoryInfo, Inspection, inspect};
pub use crate::services::backup::restore::{reserve_directory, restore, restore_with};
pub use crate::services::backup::states::{create, read_state};
