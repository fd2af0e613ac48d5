//! The limit of any log: one thread alternates between a write and `fdatasync`.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use synod_kit::load::Sample;

use super::outcome::{ENTRY_BYTES, Tally};
use crate::figure::{Figure, Row};

/// Its name in figures.
pub const NAME: &str = "bare device";

/// A file that was filled and synced before, so that later writes change no metadata.
pub struct Device {
    file: File,
    bytes: usize,
    end: usize,
}

impl Device {
    /// Creates a temporary file of this size.
    pub fn create(dir: &Path, bytes: usize) -> io::Result<Self> {
        let mut file = tempfile::tempfile_in(dir)?;
        // Longer writes would create large folios in the page cache, which make small writes slower.
        (0..bytes / 4096).try_for_each(|_| file.write_all(&[0; 4096]))?;
        file.sync_all().map(|()| Self { file, bytes, end: 0 })
    }

    /// Writes and syncs. At the end of the file, it starts over.
    pub fn append(&mut self, batch: &[u8]) -> io::Result<()> {
        let start = if self.end + batch.len() > self.bytes { 0 } else { self.end };
        self.file.write_all_at(batch, start as u64)?;
        self.end = start + batch.len();
        self.file.sync_data()
    }
}

/// Writes batches of this many entries.
pub fn round(row: &Row, dir: &Path, entries: u64, duration: Duration) -> Result<Vec<Figure>> {
    let batch = vec![7; ENTRY_BYTES * usize::try_from(entries)?];
    let (mut device, mut tally) = (Device::create(dir, 16 << 20)?, Tally::start());
    let Sample { requests, latencies, .. } = Sample::of(duration, || Ok(device.append(&batch)?))?;
    (tally.entries, tally.syncs, tally.waits) = (requests * entries, requests, latencies);
    Ok(tally.figures(row))
}
