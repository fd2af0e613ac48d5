//! Online backups, restoring them, and checking backups and data directories offline.
//!
//! ```no_run
//! # async fn example(admin: synod::Admin) -> Result<(), synod::backup::BackupError> {
//! admin.backup("monday.backup").await?;
//! // After a disaster, with all old nodes stopped:
//! synod::backup::restore("monday.backup", "data/1", |_done, _total| ())?;
//! # Ok(()) }
//! ```

mod client;
pub(crate) mod error;
pub(crate) mod file;
mod groups;
pub(crate) mod message;
pub(crate) mod parallel;
pub(crate) mod server;
mod transfer;

pub use crate::node::directory::inspect::{DirectoryInfo, Inspection, inspect};
pub use crate::node::directory::restore::restore;
pub use error::BackupError;
pub use file::BackupInfo;
