//! One commit of a database, to be written out as a snapshot or for a comparison.

use std::io::{self, Write};

use rusqlite::Connection;

use crate::damage::Witness;
use crate::error::Error;
use crate::snapshot;

/// What makes the checksum of a faulty database differ from that of a sound one.
const FAULTY: &[u8] = b"faulty";

/// A connection that keeps seeing one commit.
pub(crate) struct FrozenDatabase {
    pub(crate) connection: Connection,
    pub(crate) witness: Witness,
}

impl FrozenDatabase {
    /// Writes a snapshot.
    pub(crate) fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        snapshot::write(&self.connection, out).inspect_err(|error| {
            cause(error).inspect(|cause| self.witness.note(cause));
        })
    }

    /// Writes the same bytes if the database is sound. That includes its indexes and free pages, which a snapshot doesn't read.
    ///
    /// A finding of `quick_check` only changes the checksum, so that the majority decides. A false alarm is the same on all replicas.
    pub(crate) fn write_for_comparison(&self, out: &mut dyn Write) -> io::Result<()> {
        let check = || self.connection.query_row("PRAGMA quick_check(1)", [], |row| row.get::<_, String>(0));
        let verdict = match self.write(out) {
            Ok(()) => check().map_err(Error::from).inspect_err(|error| self.witness.note(error)),
            Err(error) => Err(cause(&error).cloned().ok_or(error)?),
        };
        match verdict {
            Ok(verdict) if verdict == "ok" => Ok(()),
            Err(error) if error.is_local() => Err(io::Error::other(error)),
            Ok(_) | Err(_) => out.write_all(FAULTY),
        }
    }
}

fn cause(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}
