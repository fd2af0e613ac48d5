//! Encodes the responses of a watch stream for gRPC piece by piece, and lets other tasks run in between. One response can have millions of events.

use std::future::poll_fn;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use prost::Message as _;
use tokio::task::yield_now;
use tonic::Status;

use super::grpc;
use super::listing::CHUNK_BYTES;
use crate::api::service::Messages;
use crate::watch::batch::{Events, Update};

struct Chunks {
    /// `None` once they have ended.
    updates: Option<Messages<Update>>,
    /// The rest of the current response.
    events: Events,
    /// It follows the last chunk.
    error: Option<Status>,
}

/// A chunk has the responses that are ready, or a part of a long one.
pub(super) fn chunks(updates: Messages<Update>) -> impl Stream<Item = Result<Bytes, Status>> {
    let chunks = Chunks { updates: Some(updates), events: Events::default(), error: None };
    stream::try_unfold(chunks, async |mut chunks| {
        if chunks.events.remaining() > 0 {
            yield_now().await;
        }
        let chunk = poll_fn(|cx| chunks.poll_chunk(cx)).await;
        if chunk.is_empty() { chunks.error.map_or(Ok(None), Err) } else { Ok(Some((chunk.into(), chunks))) }
    })
}

impl Chunks {
    /// The chunk is empty only at the end.
    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Vec<u8>> {
        let mut chunk = Vec::new();
        while chunk.len() < CHUNK_BYTES {
            if self.events.encode_next(&mut chunk) {
                continue;
            }
            let Some(updates) = &mut self.updates else { break };
            match updates.poll_next_unpin(cx) {
                Poll::Pending if chunk.is_empty() => return Poll::Pending,
                Poll::Pending => break,
                Poll::Ready(None) => self.updates = None,
                Poll::Ready(Some(update)) => match update.and_then(|it| begin(it, &mut chunk)) {
                    Ok(events) => self.events = events,
                    Err(error) => (self.updates, self.error) = (None, Some(error)),
                },
            }
        }
        Poll::Ready(chunk)
    }
}

/// Adds all of a response but its events, which are the last field.
fn begin(Update { head, events }: Update, chunk: &mut Vec<u8>) -> Result<Events, Status> {
    let length = head.encoded_len().saturating_add(events.bytes);
    chunk.reserve(grpc::PREFIX_BYTES + length.min(CHUNK_BYTES));
    grpc::put_prefix(chunk, length)?;
    head.encode(chunk).map_err(|error| Status::internal(error.to_string()))?;
    Ok(events)
}
