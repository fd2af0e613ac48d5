//! Reads a large state back while it is encoded, so that its encoding is never in memory as a whole.
//!
//! ```text
//!  encoder ─▶ Tee ─┬─▶ Window ─▶ decoder
//!                  └─▶ Pipe ─▶ Outlet ─▶ the snapshot
//! ```
//!
//! The encoder and the decoder need large stacks, and the snapshot's writer can't leave its thread. So each of the three has a thread.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use super::error::CodecError;
use super::limits::beside_large_stack;
use super::order::Histogram;
use super::window::{CHUNK_BYTES, QUEUE, Window};

/// Takes an encoding to its [`Outlet`].
pub(crate) struct Pipe {
    chunks: SyncSender<Vec<u8>>,
    is_closed: Arc<AtomicBool>,
}

pub(crate) struct Outlet(Receiver<Vec<u8>>);

/// Gives each chunk to a pipe and to a decoder.
pub(super) struct Tee {
    pipe: Pipe,
    decoder: SyncSender<Vec<u8>>,
}

pub(crate) fn pipe() -> (Pipe, Outlet) {
    let (chunks, receiver) = sync_channel(QUEUE);
    (Pipe { chunks, is_closed: Arc::default() }, Outlet(receiver))
}

impl Outlet {
    /// Runs `work` on a thread with a large stack, and meanwhile writes what comes through the pipe. `work` must own the pipe.
    pub(crate) fn write_during(self, work: &mut (dyn FnMut() + Send), out: &mut dyn Write) -> io::Result<()> {
        beside_large_stack(work, || self.0.into_iter().try_for_each(|chunk| out.write_all(&chunk)))?.1
    }
}

impl Pipe {
    /// Runs `encode` on another thread, and `decode` on this one, which will also free what it has allocated. Returns the histogram of all bytes.
    /// It isn't generic, so it is compiled once.
    pub(super) fn run(
        self,
        encode: &mut (dyn FnMut(Tee) -> Result<(), CodecError> + Send),
        decode: &mut dyn FnMut(&mut Window),
    ) -> Result<Histogram, CodecError> {
        let ((decoder, mut window), is_closed) = (Window::new(u64::MAX), Arc::clone(&self.is_closed));
        let decode = move || {
            decode(&mut window);
            window.skip_rest()
        };
        let (encoded, histogram) = beside_large_stack(|| encode(Tee { pipe: self, decoder }), decode)
            .map_err(|error| CodecError::new(format_args!("can't start a thread: {error}")))?;
        if is_closed.load(Ordering::Relaxed) {
            return Err(CodecError::new("its bytes can't be written"));
        }
        encoded.map(|()| histogram)
    }
}

impl Tee {
    /// Replaces the chunk by an empty one. Once the outlet has failed, the decoder gets nothing either, because its work would be in vain.
    pub(super) fn send(&mut self, chunk: &mut Vec<u8>) {
        if self.pipe.chunks.send(chunk.clone()).is_err()
            || self.decoder.send(core::mem::replace(chunk, Vec::with_capacity(CHUNK_BYTES))).is_err()
        {
            self.pipe.is_closed.store(true, Ordering::Relaxed);
            chunk.clear();
        }
    }
}
