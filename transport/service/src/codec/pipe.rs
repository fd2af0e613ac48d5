//! Takes the encoding of a state from a thread with a large stack to the snapshot's writer, which can't leave its own thread.

use std::io::{self, Write};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use synod_transport::store::snapshot::crc32c;

use super::error::CodecError;
use super::limits::beside_large_stack;
use super::window::{QUEUE, Window};

/// The sending end, which the encoder holds.
pub(crate) struct Pipe(SyncSender<Vec<u8>>);

/// The receiving end, which the snapshot's writer holds.
pub(crate) struct Outlet(Receiver<Vec<u8>>);

/// The length and the CRC-32C of an encoding.
#[derive(PartialEq, Eq)]
pub(super) struct Checksum(usize, u32);

pub(crate) fn pipe() -> (Pipe, Outlet) {
    let (sender, receiver) = sync_channel(QUEUE);
    (Pipe(sender), Outlet(receiver))
}

impl Outlet {
    /// Runs `work` on a thread with a large stack, and meanwhile writes what comes through the pipe. `work` must own the pipe.
    pub(crate) fn write_during(self, work: &mut (dyn FnMut() + Send), out: &mut dyn Write) -> io::Result<()> {
        beside_large_stack(work, || self.0.into_iter().try_for_each(|chunk| out.write_all(&chunk)))?.1
    }
}

impl Pipe {
    /// Sends a copy of all chunks. Returns their checksum, and a window over them that frees each chunk once it has been read.
    pub(super) fn send(self, chunks: Vec<Vec<u8>>) -> Result<(Checksum, Window), CodecError> {
        for chunk in &chunks {
            self.0.send(chunk.clone()).map_err(|_| CodecError::new("its bytes can't be written"))?;
        }
        Ok((Checksum::of(&chunks), Window::over(chunks)))
    }
}

impl Checksum {
    pub(super) fn of(chunks: &[Vec<u8>]) -> Self {
        chunks.iter().fold(Self(0, 0), |Self(len, crc), chunk| Self(len + chunk.len(), crc32c(crc, chunk)))
    }
}
