//! Encodes the responses of a watch stream for the gateway, and lets other tasks run in between.
//!
//! Clients such as etcd3gw parse each chunk of HTTP/1.1 by itself, so a line must be one chunk, and a chunk begins with its length. A long line
//! is therefore encoded twice: first to measure it, and then as its client reads it.

use axum::http::Version;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::task::yield_now;
use tonic::Status;

use super::gateway;
use super::listing::CHUNK_BYTES;
use super::payload::Chunk;
use crate::watch::batch::{Events, Update};
use crate::wire::json::Json as _;

/// About this much of a line is kept from the first pass.
const KEPT_BYTES: usize = 1 << 20;

/// The rest of a line.
#[derive(Clone)]
struct Pieces {
    /// The text before the first event.
    start: String,
    events: Events,
}

/// The chunks of one response.
pub(super) fn chunks(update: Update, version: Version) -> BoxStream<'static, Result<Chunk, Status>> {
    if update.events.remaining() == 0 {
        return stream::iter([Ok(gateway::line(&update.head).into())]).boxed();
    }
    let pieces = Pieces::new(update);
    if version == Version::HTTP_11 {
        return pieces.into_chunk().into_stream().boxed();
    }
    // The other versions have no chunked transfer coding.
    stream::unfold(pieces, async |mut pieces| Some((Ok(pieces.next_in_turn().await?.into()), pieces))).boxed()
}

impl Pieces {
    /// The update must have an event.
    fn new(Update { head, events }: Update) -> Self {
        let mut start = format!("{{\"result\":{}", head.to_json(&[]));
        // Open the object again. It has at least a header.
        start.pop();
        start += ",\"events\":[";
        Self { start, events }
    }

    async fn into_chunk(mut self) -> Result<Chunk, Status> {
        let (mut kept, mut length) = (Vec::new(), 0);
        while length < KEPT_BYTES {
            let Some(piece) = self.next_in_turn().await else { break };
            length += piece.len();
            kept.push(piece);
        }
        let rest = self.clone();
        while let Some(piece) = self.next_in_turn().await {
            length = length.saturating_add(piece.len());
        }
        // hyper adds up the lengths of its buffers, which could overflow on a 32-bit target.
        if isize::try_from(length).is_err() {
            return Err(Status::resource_exhausted("synod-etcd: the response is too long; set `fragment`"));
        }
        Ok(Chunk::lazy(kept.into_iter().chain(rest), length))
    }

    /// Lets other tasks run after a full piece.
    async fn next_in_turn(&mut self) -> Option<Bytes> {
        let piece = self.next()?;
        if piece.len() >= CHUNK_BYTES {
            yield_now().await;
        }
        Some(piece)
    }
}

impl Iterator for Pieces {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let mut piece = std::mem::take(&mut self.start);
        while piece.len() < CHUNK_BYTES {
            let Some(event) = self.events.next() else { break };
            piece += &event.to_json(&[]).to_string();
            piece += if self.events.remaining() > 0 { "," } else { "]}}\n" };
        }
        piece.shrink_to_fit();
        (!piece.is_empty()).then(|| piece.into())
    }
}

#[cfg(test)]
mod tests {
    use bytes::BufMut as _;
    use futures_util::TryStreamExt as _;
    use serde_json::{Value, json};

    use super::*;
    use crate::wire::kv::Header;
    use crate::wire::watch::WatchResponse;

    #[tokio::test]
    async fn a_line_has_the_same_text_in_every_version_of_http() {
        let head = WatchResponse { header: Some(Header::default()), ..WatchResponse::default() };
        let events = crate::watch::testing::events(1000);
        let expected = WatchResponse { events: events.clone().collect(), ..head.clone() };
        for version in [Version::HTTP_10, Version::HTTP_11, Version::HTTP_2] {
            let update = Update { head: head.clone(), events: events.clone() };
            let chunks: Vec<_> = chunks(update, version).try_collect().await.unwrap();
            assert_eq!(chunks.len() == 1, version == Version::HTTP_11);
            let mut text = Vec::new();
            for chunk in chunks {
                text.put(chunk);
            }
            let line: Value = serde_json::from_slice(text.strip_suffix(b"\n").unwrap()).unwrap();
            assert_eq!(line, json!({ "result": expected.to_json(&[]) }));
        }
    }
}
