//! A stream of messages in an HTTP body, for both systems. Each message is in postcard, and has a length prefix.

use std::io;

use axum::body::Body;
use bytes::{Buf as _, BytesMut};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// How many messages that are ready together share a chunk of the body.
const MESSAGES_PER_CHUNK: usize = 64;

pub(crate) fn body_of<T: Serialize>(messages: impl Stream<Item = io::Result<T>> + Send + 'static) -> Body {
    Body::from_stream(messages.ready_chunks(MESSAGES_PER_CHUNK).map(|messages| {
        messages.into_iter().try_fold(Vec::new(), |mut frame, message| {
            let message = message?;
            let len = postcard::experimental::serialized_size(&message).map_err(io::Error::other)?;
            frame.reserve(8 + len);
            frame.extend((len as u64).to_le_bytes());
            postcard::to_extend(&message, frame).map_err(io::Error::other)
        })
    }))
}

pub(crate) fn messages<T: DeserializeOwned + Send>(body: Body) -> impl Stream<Item = io::Result<T>> + Send {
    stream::try_unfold((body.into_data_stream(), BytesMut::new()), |(mut frames, mut buffer)| async {
        loop {
            if let Some((len, rest)) = buffer.split_first_chunk() {
                let len = usize::try_from(u64::from_le_bytes(*len)).map_err(io::Error::other)?;
                if let Some(message) = rest.get(..len) {
                    let message = postcard::from_bytes(message).map_err(io::Error::other)?;
                    buffer.advance(8 + len);
                    return Ok(Some((message, (frames, buffer))));
                }
            }
            match frames.try_next().await.map_err(io::Error::other)? {
                Some(frame) => buffer.extend_from_slice(&frame),
                None => return Ok(None),
            }
        }
    })
}
