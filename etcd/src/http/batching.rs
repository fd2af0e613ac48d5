//! Sends the responses that are ready at the same time with one system call.
//!
//! The crate `h2` flushes after every message of 256 bytes or more. Besides, tokio runs a connection right after each request that has woken it,
//! while other requests that could answer still wait for the thread. So this stream ignores flushes, and the connection's task writes the buffer
//! after yielding once. That needs no timer.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use synod::Stream;
use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// A full buffer is written at once, and holds up the writer as the socket would.
const BUFFER_BYTES: usize = 32 << 10;

/// A stream that is flushed only by [`Batched::drive`].
#[derive(Clone)]
pub(super) struct Batched(Arc<Mutex<Shared>>);

struct Shared {
    stream: BufWriter<Box<dyn Stream>>,
    owes_flush: bool,
}

impl Batched {
    pub(super) fn new(stream: Box<dyn Stream>) -> Self {
        let stream = BufWriter::with_capacity(BUFFER_BYTES, stream);
        Self(Arc::new(Mutex::new(Shared { stream, owes_flush: false })))
    }

    /// Runs a connection that uses a clone of this stream. hyper ends one with a shutdown, which writes the rest.
    pub(super) async fn drive(self, connection: impl Future<Output = io::Result<()>>) -> io::Result<()> {
        let (mut connection, mut has_yielded) = (pin!(connection), false);
        poll_fn(|cx| {
            if let Poll::Ready(result) = connection.as_mut().poll(cx) {
                return Poll::Ready(result);
            }
            let mut shared = self.lock();
            if shared.owes_flush && !std::mem::replace(&mut has_yielded, true) {
                cx.waker().wake_by_ref();
            } else if shared.owes_flush {
                ready!(Pin::new(&mut shared.stream).poll_flush(cx))?;
                (shared.owes_flush, has_yielded) = (false, false);
            }
            Poll::Pending
        })
        .await
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AsyncRead for Batched {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.lock().stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Batched {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let mut shared = self.lock();
        shared.owes_flush = true;
        Pin::new(&mut shared.stream).poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.lock().stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    /// Flushes each part, and stays open.
    fn send(stream: impl Stream, parts: Vec<Vec<u8>>) -> impl Future<Output = io::Result<()>> {
        let mut stream = Batched::new(Box::new(stream));
        stream.clone().drive(async move {
            for part in parts {
                stream.write_all(&part).await?;
                stream.flush().await?;
            }
            std::future::pending().await
        })
    }

    #[test]
    fn flushes_wait_for_one_more_poll() {
        let ((ours, mut theirs), mut got) = (duplex(16), [0; 16]);
        let mut sending = pin!(send(ours, vec![vec![1], vec![2, 3]]));
        assert!((&mut sending).now_or_never().is_none());
        assert!(theirs.read(&mut got).now_or_never().is_none());
        assert!(sending.now_or_never().is_none());
        assert_eq!(theirs.read(&mut got).now_or_never().unwrap().unwrap(), 3);
    }

    #[tokio::test]
    async fn a_slow_reader_gets_everything_and_a_failed_write_ends_the_connection() {
        let parts = vec![vec![1; 100], vec![2; 2 * BUFFER_BYTES], vec![3; 100]];
        let ((ours, mut theirs), expected) = (duplex(16), parts.concat());
        let (sending, mut got) = (tokio::spawn(send(ours, parts)), vec![0; expected.len() - 50]);
        theirs.read_exact(&mut got).await.unwrap();
        assert!(expected.starts_with(&got));
        drop(theirs);
        assert_eq!(sending.await.unwrap().unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}
