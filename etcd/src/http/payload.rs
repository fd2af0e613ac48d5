//! The body of a response. Unlike axum's, it can have a chunk that is encoded while hyper writes it.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::http::Response;
use bytes::{Buf, Bytes};
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use hyper::body::{Body, Frame, SizeHint};

pub(crate) enum Payload {
    Plain(axum::body::Body),
    Chunks(BoxStream<'static, Chunk>),
}

/// The data of one frame, which hyper sends as one chunk in HTTP/1.1's transfer coding. It takes each further piece only when that is due.
///
/// hyper's vectored writes list the end of the chunk right after the current piece, so the socket must write only one slice at a time.
pub(crate) struct Chunk {
    /// Empty only at the end.
    piece: Bytes,
    rest: Option<Box<dyn Iterator<Item = Bytes> + Send>>,
    remaining: usize,
}

pub(super) fn plain(response: axum::response::Response) -> Response<Payload> {
    response.map(Payload::Plain)
}

impl Body for Payload {
    type Data = Chunk;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Chunk>, axum::Error>>> {
        match self.get_mut() {
            Self::Plain(body) => Pin::new(body).poll_frame(cx).map_ok(|it| it.map_data(Chunk::from)),
            Self::Chunks(chunks) => chunks.poll_next_unpin(cx).map(|it| it.map(Frame::data).map(Ok)),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Plain(body) if body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Plain(body) => body.size_hint(),
            Self::Chunks(_) => SizeHint::default(),
        }
    }
}

impl Chunk {
    /// The pieces must add up to `length`.
    pub(super) fn lazy(pieces: impl Iterator<Item = Bytes> + Send + 'static, length: usize) -> Self {
        let mut chunk = Self { piece: Bytes::new(), rest: Some(Box::new(pieces)), remaining: length };
        chunk.advance(0);
        chunk
    }
}

impl From<Bytes> for Chunk {
    fn from(piece: Bytes) -> Self {
        Self { remaining: piece.len(), piece, rest: None }
    }
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.remaining
    }

    fn chunk(&self) -> &[u8] {
        &self.piece
    }

    fn advance(&mut self, mut count: usize) {
        self.remaining = self.remaining.saturating_sub(count);
        while count >= self.piece.len() {
            count -= std::mem::take(&mut self.piece).len();
            let Some(next) = self.rest.as_mut().and_then(Iterator::next) else { return };
            self.piece = next;
        }
        self.piece.advance(count);
    }
}
