//! Verifies one file of [`synod_wal::SharedSnapshots`], which has no read-only mode. `synod-wal` describes the format.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::Path;

use bytes::Bytes;
use synod_transport::store::snapshot::crc32c;
use synod_transport::wire::{Reader, WireError};

const MAGIC: &[u8] = b"synodsnp";
const HEAD_BYTES: u64 = 48;

/// Compares its three checksums. This blocks.
pub(crate) fn verify(path: &Path) -> io::Result<()> {
    let (mut file, mut head) = (BufReader::new(File::open(path)?), Vec::new());
    file.by_ref().take(HEAD_BYTES).read_to_end(&mut head)?;
    let mut from = Reader::new(Bytes::copy_from_slice(head.strip_prefix(MAGIC).unwrap_or_default()));
    let mut fields = || {
        let (own, state_checksum, _position) = (from.u32()?, from.u32()?, from.u128()?);
        Ok::<_, WireError>((own, [(from.u64()?, state_checksum), (from.u32()?.into(), from.u32()?)]))
    };
    let valid = fields().ok().filter(|(own, _)| *own == crc32c(0, head.get(12..).unwrap_or_default()));
    let (_, parts) = valid.ok_or_else(|| io::Error::other("not a snapshot, or one of a later release"))?;
    for (len, expected) in parts {
        let (mut part, mut checksum) = (file.by_ref().take(len), 0);
        while let chunk @ [_, ..] = part.fill_buf()? {
            let read = chunk.len();
            checksum = crc32c(checksum, chunk);
            part.consume(read);
        }
        if part.limit() > 0 || checksum != expected {
            return Err(io::Error::other("the snapshot is damaged"));
        }
    }
    Ok(())
}
