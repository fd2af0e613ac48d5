//! Reads the first bytes of a connection in one piece, because hyper takes a part of the preface of HTTP/2 for a malformed request of HTTP/1.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

/// What a client of HTTP/2 sends first.
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Holds back the bytes of a client until they are the whole preface, or differ from it.
#[derive(Default)]
pub(super) struct FirstBytes {
    held: Vec<u8>,
    is_decided: bool,
}

impl FirstBytes {
    pub(super) fn poll_read(
        &mut self,
        mut stream: Pin<&mut impl AsyncRead>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.is_decided {
            let mut space = [0; PREFACE.len()];
            let mut new = ReadBuf::new(&mut space);
            ready!(stream.as_mut().poll_read(cx, &mut new))?;
            self.held.extend(new.filled());
            let is_incomplete = self.held.len() < PREFACE.len() && PREFACE.starts_with(&self.held);
            self.is_decided = new.filled().is_empty() || !is_incomplete;
        }
        if self.held.is_empty() {
            return stream.poll_read(cx, buf);
        }
        let count = self.held.len().min(buf.remaining());
        buf.put_slice(self.held.drain(..count).as_slice());
        Poll::Ready(Ok(()))
    }
}
