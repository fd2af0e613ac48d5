//! gRPC's framing, through tonic.

use std::marker::PhantomData;

use axum::body::Body;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use futures_util::{Stream, TryStreamExt as _};
use prost::Message;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder, EncodeBody, EncodeBuf, Encoder, Streaming};
use tonic::{Code, Status};

pub(crate) const CONTENT_TYPE: HeaderValue = HeaderValue::from_static("application/grpc");

/// Encodes and decodes with prost. Unlike tonic's own codec, it doesn't allocate 8 KiB for every message.
pub(crate) struct Protobuf<T>(PhantomData<fn() -> T>);

impl<T> Protobuf<T> {
    pub(crate) fn new() -> Self {
        Self(PhantomData)
    }
}

fn buffers() -> BufferSettings {
    BufferSettings::new(512, 32 << 10)
}

impl<T: Message> Encoder for Protobuf<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(message.encoded_len());
        message.encode(buffer).map_err(|error| Status::internal(error.to_string()))
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}

impl<T: Message + Default> Decoder for Protobuf<T> {
    type Item = T;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<T>, Status> {
        T::decode(buffer).map(Some).map_err(|error| Status::internal(format!("grpc: {error}")))
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}

pub(super) fn requests<Q: Message + Default + 'static>(
    body: Body,
    max_bytes: usize,
) -> impl Stream<Item = Result<Q, Status>> {
    // etcd's clients take the code `OutOfRange` for an error about revisions.
    Streaming::new_request(Protobuf::new(), body, None, Some(max_bytes)).map_err(move |error| {
        match error.code() {
            Code::OutOfRange => {
                // tonic gives the length only in its text, as the first number.
                let length = error.message().split(' ').find(|it| it.parse::<u64>().is_ok()).unwrap_or("?");
                let text = format!("grpc: received message larger than max ({length} vs. {max_bytes})");
                Status::resource_exhausted(text)
            }
            _ => error,
        }
    })
}

pub(super) fn respond<R: Message + 'static>(
    responses: impl Stream<Item = Result<R, Status>> + Send + 'static,
) -> Response {
    let body = EncodeBody::new_server(Protobuf::new(), responses, None, Default::default(), None);
    let mut response = Response::new(Body::new(body));
    response.headers_mut().insert(header::CONTENT_TYPE, CONTENT_TYPE);
    response
}
