//! Creates files and directories that only their owner can access.
//!
//! The mode is set at creation: after a later `chmod`, whoever opened the file in between could still read it. The umask
//! can only restrict it further. What exists already keeps its mode.

use std::fs::{DirBuilder, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

/// Like [`OpenOptions::new`], but a new file gets the mode 0600.
#[must_use]
pub fn open_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

/// Like [`std::fs::create_dir_all`], but each new directory gets the mode 0700.
///
/// # Errors
/// If the operating system can't create one of them.
pub fn create_dir_all(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}
