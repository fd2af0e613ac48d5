//! A file that takes a descriptor only during an operation.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::files::{Files, Handle};

pub(super) struct Reopened {
    files: Arc<dyn Files>,
    path: PathBuf,
}

impl Reopened {
    /// Stands for whichever file has this path at the time of an operation.
    pub(super) fn at(files: &Arc<dyn Files>, path: &Path) -> Arc<dyn Handle> {
        Arc::new(Self { files: Arc::clone(files), path: path.into() })
    }

    fn open(&self) -> io::Result<Arc<dyn Handle>> {
        self.files.open(&self.path)
    }
}

impl Handle for Reopened {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.open()?.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.open()?.write_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.open()?.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        self.open()?.len()
    }

    fn data_end(&self) -> io::Result<u64> {
        self.open()?.data_end()
    }

    /// Only the recovery of a log needs this hint.
    fn drop_cache(&self, _: u64) {}
}
