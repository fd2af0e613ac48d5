//! gRPC's framing, through tonic. A call whose request is one frame of HTTP/2 and whose response is one message needs none of tonic's buffers.

use std::convert::Infallible;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::response::Response;
use bytes::{Buf as _, BufMut as _, Bytes};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use hyper::body::{Body as _, Frame, Incoming};
use prost::Message;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder, EncodeBody, EncodeBuf, Encoder, Streaming};
use tonic::{Code, Status};

use crate::error::Refusal;

pub(crate) const CONTENT_TYPE: HeaderValue = HeaderValue::from_static("application/grpc");

const STATUS: HeaderName = HeaderName::from_static("grpc-status");
/// A message follows a flag for compression, and its length in four bytes.
pub(super) const PREFIX_BYTES: usize = 5;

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
        // Encode into a `Vec` first: prost writes numbers byte by byte, which is inlined only for a `Vec`.
        buffer.put_slice(&message.encode_to_vec());
        Ok(())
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

/// Decodes the first message if it has already arrived, as one frame. Otherwise, and if anything is wrong with it, this returns the whole body.
pub(super) fn arrived_request<Q: Message + Default>(mut body: Incoming, max_bytes: usize) -> Result<Q, Body> {
    let Poll::Ready(Some(frame)) = Pin::new(&mut body).poll_frame(&mut Context::from_waker(Waker::noop()))
    else {
        return Err(Body::new(body));
    };
    let first = frame.map(|it| it.into_data().unwrap_or_default()).map_err(axum::Error::new);
    let decode = |data: &Bytes| {
        let mut data = data.clone();
        let (is_compressed, length) = (data.try_get_u8().ok()? != 0, data.try_get_u32().ok()? as usize);
        (!is_compressed && length == data.len() && length <= max_bytes).then(|| Q::decode(data).ok())?
    };
    match first.as_ref().ok().and_then(decode) {
        Some(request) => Ok(request),
        None => Err(Body::from_stream(stream::iter([first]).chain(Body::new(body).into_data_stream()))),
    }
}

pub(super) fn requests<Q: Message + Default + 'static>(
    body: Body,
    max_bytes: usize,
) -> impl Stream<Item = Result<Q, Status>> {
    // Replace tonic's `OutOfRange` for a message that is too long, because etcd's clients take that code for an error about revisions.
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
    response(Body::new(EncodeBody::new_server(Protobuf::new(), responses, None, Default::default(), None)))
}

pub(super) fn respond_once(message: &impl Message) -> Result<Response, Status> {
    let length = message.encoded_len();
    let mut data = Vec::with_capacity(PREFIX_BYTES + length);
    put_prefix(&mut data, length)?;
    message.encode(&mut data).map_err(|error| Status::internal(error.to_string()))?;
    Ok(respond_in_chunks(std::iter::once(Ok(data.into()))))
}

pub(super) fn put_prefix(data: &mut Vec<u8>, length: usize) -> Result<(), Status> {
    let too_long = |_| Status::resource_exhausted("grpc: the response is longer than 4 GiB");
    let length = length.try_into().map_err(too_long)?;
    data.put_u8(0);
    data.put_u32(length);
    Ok(())
}

/// The chunks are one message with its prefix.
pub(super) fn respond_in_chunks(
    chunks: impl Iterator<Item = Result<Bytes, Refusal>> + Unpin + Send + 'static,
) -> Response {
    respond_encoded(stream::iter(chunks).map_err(Status::from))
}

/// The chunks are any number of messages with their prefixes.
pub(super) fn respond_encoded(
    chunks: impl Stream<Item = Result<Bytes, Status>> + Unpin + Send + 'static,
) -> Response {
    response(Body::new(Encoded(Some(chunks))))
}

fn response(body: Body) -> Response {
    let mut response = Response::new(body);
    *response.headers_mut() = one_header(header::CONTENT_TYPE, CONTENT_TYPE);
    response
}

fn one_header(name: HeaderName, value: HeaderValue) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(1);
    headers.insert(name, value);
    headers
}

/// The chunks of messages, and then the status.
struct Encoded<C>(Option<C>);

impl<C: Stream<Item = Result<Bytes, Status>> + Unpin> hyper::body::Body for Encoded<C> {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Some(chunks) = &mut self.0 else { return Poll::Ready(None) };
        let trailers = match ready!(chunks.poll_next_unpin(cx)) {
            Some(Ok(chunk)) => return Poll::Ready(Some(Ok(Frame::data(chunk)))),
            Some(Err(error)) => {
                let mut trailers = error.into_http::<()>().into_parts().0.headers;
                trailers.remove(header::CONTENT_TYPE);
                trailers
            }
            None => one_header(STATUS, const { HeaderValue::from_static("0") }),
        };
        self.0 = None;
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }
}
