//! Encodes the responses of a watch stream for the gateway, and lets other tasks run in between.
//!
//! Clients such as etcd3gw parse each chunk of HTTP by itself, so a line is buffered and sent whole. Long lines share a budget for that.
//! One that finds no room is sent in pieces, which a client that reads lines doesn't notice.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;
use tokio::time::timeout;

use super::gateway;
use super::listing::CHUNK_BYTES;
use crate::api::outbox::LONG_LINES_BYTES;
use crate::watch::batch::Update;
use crate::wire::json::Json as _;

/// A line of up to this length doesn't count.
const SHORT_BYTES: usize = 8 << 20;
/// Stalled clients may hold the budget for ever.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// About what the names and numbers of an event take.
const EVENT_BYTES: usize = 256;

/// Holds its part of the budget until hyper has written it.
struct Line {
    text: String,
    _room: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Line {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

/// The chunks of one response. `budget` has a permit for each byte.
pub(super) async fn chunks(update: Update, budget: Arc<Semaphore>) -> BoxStream<'static, Bytes> {
    let Update { head, events } = &update;
    if events.remaining() == 0 {
        return stream::iter([gateway::line(head)]).boxed();
    }
    // Base64 takes a third more.
    let length =
        (events.bytes / 3).saturating_mul(4).saturating_add(events.remaining().saturating_mul(EVENT_BYTES));
    let room = if length > SHORT_BYTES { reserve(budget, length).await } else { None };
    if length > SHORT_BYTES && room.is_none() {
        return pieces(update).map(Bytes::from).boxed();
    }
    let text = pieces(update).fold(String::with_capacity(length), async |text, piece| text + &piece).await;
    stream::iter([Bytes::from_owner(Line { text, _room: room })]).boxed()
}

async fn reserve(budget: Arc<Semaphore>, bytes: usize) -> Option<OwnedSemaphorePermit> {
    let permits = u32::try_from(bytes).ok().filter(|_| bytes <= LONG_LINES_BYTES)?;
    timeout(MAX_WAIT, budget.acquire_many_owned(permits)).await.ok()?.ok()
}

/// The update must have an event.
fn pieces(Update { head, events }: Update) -> impl Stream<Item = String> {
    let mut start = format!("{{\"result\":{}", head.to_json(&[]));
    // Open the object again. It has at least a header.
    start.pop();
    start += ",\"events\":[";
    stream::unfold((start, events), async |(mut piece, mut events)| {
        while let Some(event) = events.next() {
            piece += &event.to_json(&[]).to_string();
            piece += if events.remaining() > 0 { "," } else { "]}}\n" };
            if piece.len() >= CHUNK_BYTES {
                yield_now().await;
                break;
            }
        }
        (!piece.is_empty()).then(|| (piece, (String::new(), events)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::kv::Header;
    use crate::wire::watch::WatchResponse;

    /// Has 1000 events, and counts as this many bytes of protobuf.
    async fn encode(bytes: usize, budget: &Arc<Semaphore>) -> Vec<Bytes> {
        let head = WatchResponse { header: Some(Header::default()), ..WatchResponse::default() };
        let mut events = crate::watch::testing::events(1000);
        events.bytes = bytes;
        chunks(Update { head, events }, Arc::clone(budget)).await.collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn a_line_is_split_only_if_it_finds_no_room() {
        let budget = Arc::new(Semaphore::new(2 * SHORT_BYTES));
        let unsent = encode(SHORT_BYTES, &budget).await;
        assert_eq!(unsent.len(), 1);
        for bytes in [SHORT_BYTES, usize::MAX] {
            let split = encode(bytes, &budget).await;
            assert!(split.len() > 1);
            assert_eq!(split.concat(), unsent.concat());
        }
        assert_eq!(encode(0, &budget).await, unsent);
        let (waited, ()) =
            futures_util::future::join(encode(SHORT_BYTES, &budget), async { drop(unsent) }).await;
        assert_eq!(waited.len(), 1);
    }
}
