//! Gives back the space of an undone transaction in SQLite's write-ahead log.
//!
//! SQLite shortens that file only after a checkpoint of the earlier transactions, for which the undone one
//! may have left no room. The layout is in <https://www.sqlite.org/fileformat2.html#walformat>.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};

use super::Database;
use crate::error::Error;

const HEADER_BYTES: u64 = 32;
const FRAME_HEADER_BYTES: u64 = 24;
/// Where the file's header has the size of a page.
const PAGE_SIZE_AT: u64 = 8;
/// Where a frame's header has a number that is zero unless the frame ends a transaction.
const COMMIT_AT: u64 = 4;

impl Database {
    /// Cuts the write-ahead log off after its last commit. No transaction may be open.
    pub(super) fn cut_undone_pages(&self) -> Result<(), Error> {
        if self.has_left_wal {
            return Ok(());
        }
        // The write lock keeps other programs from appending. SQLite has no lock on this file, which closing it would release.
        self.begin()?;
        let log = File::options().read(true).write(true).open(self.source.path.with_extension("sqlite-wal"));
        let cut = log.and_then(|log| log.set_len(committed_len(&log)?));
        self.tx.connection.execute_batch("ROLLBACK")?;
        Ok(cut?)
    }
}

/// A commit from before the log last started anew counts too, which only makes the result longer.
fn committed_len(log: &File) -> io::Result<u64> {
    let len = log.metadata()?.len();
    if len <= HEADER_BYTES {
        return Ok(len);
    }
    let frame_bytes = FRAME_HEADER_BYTES + number_at(log, PAGE_SIZE_AT)?;
    for frame in (0..(len - HEADER_BYTES) / frame_bytes).rev() {
        let start = HEADER_BYTES + frame * frame_bytes;
        if number_at(log, start + COMMIT_AT)? != 0 {
            return Ok(start + frame_bytes);
        }
    }
    Ok(HEADER_BYTES)
}

fn number_at(mut log: &File, offset: u64) -> io::Result<u64> {
    let mut bytes = [0; 4];
    log.seek(SeekFrom::Start(offset))?;
    log.read_exact(&mut bytes)?;
    Ok(u32::from_be_bytes(bytes).into())
}
