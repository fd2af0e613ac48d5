//! Runs a connection and all of its requests in one task, and sends the responses that are ready at the same time with one system call.
//!
//! By default, hyper spawns a task for each stream of HTTP/2. All of them share one lock, so they gain nothing from further threads, and each wakes
//! the connection on its own. Besides, the crate `h2` flushes after every message of 256 bytes or more. So the socket here ignores flushes, and is
//! flushed once all requests have been polled.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use metrics::{Counter, counter};
use synod::Stream;
use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};
use tokio::task::{unconstrained, yield_now};

use super::authority::Filter;
use super::preface::FirstBytes;

/// The size of the write buffer. A full buffer is written at once, with the same backpressure as the socket.
const BUFFER_BYTES: usize = 32 << 10;
/// An HTTP/1 connection lets other tasks run once it has written this much. hyper would go on to the end of a chunk, which may take seconds to encode.
const TURN_BYTES: usize = 64 << 10;

/// A stream that is flushed only by [`drive`].
#[derive(Clone)]
pub(super) struct Socket(Arc<Mutex<Shared>>);

struct Shared {
    stream: BufWriter<Box<dyn Stream>>,
    owes_flush: bool,
    /// What counts against `TURN_BYTES` in the current poll.
    turn_bytes: usize,
    first_bytes: FirstBytes,
    filter: Filter,
    received: Counter,
    sent: Counter,
}

/// Passes hyper's requests to [`drive`].
#[derive(Clone)]
pub(super) struct Executor(mpsc::Sender<BoxFuture<'static, ()>>);

/// Runs the connection that `start` builds from the socket and the executor. hyper ends a connection with a shutdown, which flushes the buffer.
pub(super) async fn drive<C: Future<Output = io::Result<()>>>(
    stream: Box<dyn Stream>,
    start: impl FnOnce(Socket, Executor) -> C,
) -> io::Result<()> {
    let stream = BufWriter::with_capacity(BUFFER_BYTES, stream);
    let socket = Socket(Arc::new(Mutex::new(Shared {
        stream,
        owes_flush: false,
        turn_bytes: 0,
        first_bytes: FirstBytes::default(),
        filter: Filter::default(),
        received: counter!("etcd_network_client_grpc_received_bytes_total"),
        sent: counter!("etcd_network_client_grpc_sent_bytes_total"),
    })));
    let (executor, accepted) = mpsc::channel();
    let mut connection = pin!(start(socket.clone(), Executor(executor)));
    let mut requests = FuturesUnordered::new();
    // Ready with `None` if the connection has used up its turn.
    let mut poll_turn = move |cx: &mut Context<'_>| {
        if let Poll::Ready(result) = connection.as_mut().poll(cx) {
            return Poll::Ready(Some(result));
        }
        requests.extend(accepted.try_iter());
        // Poll without tokio's cooperative budget. Once that is used up, each further request would be polled in vain.
        while let Poll::Ready(Some(())) = unconstrained(requests.next()).poll_unpin(cx) {}
        // Poll the connection again, to encode the responses of the requests that have just finished.
        if let Poll::Ready(result) = connection.as_mut().poll(cx) {
            return Poll::Ready(Some(result));
        }
        if let Ok(request) = accepted.try_recv() {
            requests.push(request);
            cx.waker().wake_by_ref();
        }
        let mut shared = socket.lock();
        if std::mem::take(&mut shared.turn_bytes) >= TURN_BYTES {
            return Poll::Ready(None);
        }
        if shared.owes_flush {
            ready!(Pin::new(&mut shared.stream).poll_flush(cx))?;
            shared.owes_flush = false;
        }
        Poll::Pending
    };
    loop {
        match poll_fn(&mut poll_turn).await {
            Some(result) => return result,
            None => yield_now().await,
        }
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, request: F) {
        // If the connection has ended, so does the request.
        drop(self.0.send(Box::pin(request)));
    }
}

impl Socket {
    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (shared, before) = (&mut *self.lock(), buf.filled().len());
        ready!(shared.first_bytes.poll_read(Pin::new(&mut shared.stream), cx, buf))?;
        let new = buf.filled_mut().get_mut(before..).unwrap_or_default();
        shared.received.increment(new.len() as u64);
        shared.filter.rewrite(new);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let mut shared = self.lock();
        shared.owes_flush = true;
        let written = ready!(Pin::new(&mut shared.stream).poll_write(cx, buf))?;
        shared.sent.increment(written as u64);
        Poll::Ready(Ok(written))
    }

    /// Writes a single slice, as [`Chunk`](super::payload::Chunk) requires. `is_write_vectored` stays false, so only HTTP/1 calls this, for which
    /// the listener sets `writev`.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.lock().turn_bytes >= TURN_BYTES {
            // `drive` polls the connection again.
            return Poll::Pending;
        }
        let Some(first) = slices.iter().find(|it| !it.is_empty()) else { return Poll::Ready(Ok(0)) };
        let written = ready!(self.as_mut().poll_write(cx, first))?;
        self.lock().turn_bytes += written;
        Poll::Ready(Ok(written))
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
    use hyper::rt::Executor as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
    use tokio::sync::oneshot;

    use super::*;

    /// Each part comes from a request of its own, and is flushed. The connection stays open.
    fn send(stream: impl Stream, parts: Vec<Vec<u8>>) -> impl Future<Output = io::Result<()>> {
        drive(Box::new(stream), async |mut socket, executor| {
            let respond = |part| {
                let (sender, response) = oneshot::channel::<Vec<u8>>();
                executor.execute(async { sender.send(part).unwrap() });
                response
            };
            for response in Vec::from_iter(parts.into_iter().map(respond)) {
                socket.write_all(&response.await.unwrap()).await?;
                socket.flush().await?;
            }
            std::future::pending().await
        })
    }

    #[test]
    fn requests_are_answered_in_the_poll_that_accepts_them() {
        let ((ours, mut theirs), mut got) = (duplex(16), [0; 16]);
        assert!(send(ours, vec![vec![1], vec![2, 3]]).now_or_never().is_none());
        assert_eq!(theirs.read(&mut got).now_or_never().unwrap().unwrap(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_write_takes_turns_with_other_tasks() {
        let ((ours, mut theirs), mut got) = (duplex(8 * TURN_BYTES), vec![0; 2 * TURN_BYTES]);
        let mut sending = Box::pin(drive(Box::new(ours), async |mut socket, _| {
            for _ in 0..3 {
                let written = socket.write_vectored(&[IoSlice::new(&vec![1; TURN_BYTES])]).await?;
                assert_eq!(written, TURN_BYTES);
            }
            Ok(())
        }));
        assert!((&mut sending).now_or_never().is_none());
        assert_eq!(theirs.read(&mut got).await.unwrap(), TURN_BYTES);
        tokio::spawn(sending);
        tokio::time::timeout(synod_kit::TIMEOUT, theirs.read_exact(&mut got)).await.unwrap().unwrap();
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
