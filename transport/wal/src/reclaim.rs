//! Frees the blocks of a large deleted file a few at a time.
//!
//! Closing such a file frees all its blocks at once. On a file system that is mounted with `discard`, every sync on the device then waits for tens
//! of milliseconds.

use std::sync::Arc;

use crate::files::Handle;

/// How many bytes are freed at a time.
const STEP_BYTES: u64 = 1 << 20;

/// A file whose removal is durable. Dropping it frees what is left.
pub(crate) struct DeletedFile(pub(crate) Arc<dyn Handle>);

impl DeletedFile {
    /// Frees the end of the file, and returns whether another step is of any use. The file stays whole while a reader shares this handle.
    pub(crate) fn step(&mut self) -> bool {
        Arc::get_mut(&mut self.0).is_some_and(|file| file.shorten_if_deleted(STEP_BYTES))
    }

    pub(crate) fn finish(mut self) {
        while self.step() {}
    }
}

#[cfg(all(test, unix, not(synod_loom)))]
mod tests {
    use std::fs;

    use super::*;
    use crate::files::{Files as _, RealFiles};

    #[test]
    fn a_file_is_shortened_only_without_another_name_or_reader() {
        let directory = tempfile::tempdir().unwrap();
        let (path, backup) = (directory.path().join("segment"), directory.path().join("backup"));
        let mut file = DeletedFile(RealFiles.create(&path, 3 * STEP_BYTES).unwrap());
        fs::hard_link(&path, &backup).unwrap();
        fs::remove_file(path).unwrap();
        assert!(!file.step());
        let reader = Arc::clone(&file.0);
        fs::remove_file(backup).unwrap();
        assert!(!file.step());
        assert_eq!(reader.len().unwrap(), 3 * STEP_BYTES);
        drop(reader);
        let is_supported = file.0.first_write_is_slower();
        assert_eq!([file.step(), file.step(), file.step()], [is_supported, is_supported, false]);
    }
}
