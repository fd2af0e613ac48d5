//! The framing of the JSON gateway. A request's body is a sequence of objects, and a stream's responses are lines.

use axum::Json as JsonBody;
use axum::body::{Body, BodyDataStream};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::{Bytes, BytesMut};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::payload::{Chunk, Payload};
use crate::error::{REQUEST_TOO_LARGE, Refusal};
use crate::wire::json::Json;

/// Splits a body into top-level objects, and looks at each byte only once.
struct Objects {
    body: BodyDataStream,
    max_bytes: usize,
    buffer: BytesMut,
    scanned: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

pub(super) fn requests<Q: Json>(
    body: Body,
    max_message_bytes: usize,
) -> impl Stream<Item = Result<Q, Status>> {
    let objects = Objects {
        body: body.into_data_stream(),
        // Base64 takes a third more.
        max_bytes: max_message_bytes / 3 * 4,
        buffer: BytesMut::new(),
        scanned: 0,
        depth: 0,
        is_in_string: false,
        is_escaped: false,
    };
    stream::try_unfold(objects, async |mut objects| {
        let Some(text) = objects.next().await? else { return Ok(None) };
        let value = serde_json::from_slice(&text).map_err(|error| error.to_string());
        Ok(Some((value.and_then(|it| Q::from_json(it, &[])).map_err(Status::invalid_argument)?, objects)))
    })
}

pub(super) fn respond_once(response: &impl Json) -> Response {
    JsonBody(response.to_json(&[])).into_response()
}

pub(super) fn respond_in_chunks(
    chunks: impl Iterator<Item = Result<Bytes, Refusal>> + Send + 'static,
) -> Response {
    let body = Body::from_stream(stream::iter(chunks.map(|it| it.map_err(Status::from))));
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

pub(super) fn respond<R: Json>(
    responses: impl Stream<Item = Result<R, Status>> + Send + 'static,
) -> Response<Payload> {
    respond_in_lines(responses.map_ok(|it| line(&it).into()))
}

pub(super) fn line(response: &impl Json) -> Bytes {
    format!("{}\n", json!({ "result": response.to_json(&[]) })).into()
}

/// An error is the last line.
pub(super) fn respond_in_lines(
    lines: impl Stream<Item = Result<Chunk, Status>> + Send + 'static,
) -> Response<Payload> {
    let lines = stream::unfold(Some(lines.boxed()), async |mut lines| match lines.as_mut()?.next().await? {
        Ok(line) => Some((line, lines)),
        Err(error) => Some((Bytes::from(format!("{}\n", stream_error(&error))).into(), None)),
    });
    [(header::CONTENT_TYPE, "application/json")].into_response().map(|_| Payload::Chunks(lines.boxed()))
}

pub(super) fn refuse(error: &Status) -> Response {
    let body = json!({ "error": error.message(), "code": error.code() as i32, "message": error.message() });
    (http_status(error.code()), JsonBody(body)).into_response()
}

fn stream_error(error: &Status) -> Value {
    let status = http_status(error.code());
    json!({ "error": {
        "grpc_code": error.code() as i32,
        "http_code": status.as_u16(),
        "message": error.message(),
        "http_status": status.canonical_reason(),
    } })
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl Objects {
    /// Returns the next object. An incomplete one at the end of the body is returned too, so that the parser says what is wrong with it.
    async fn next(&mut self) -> Result<Option<BytesMut>, Status> {
        while !self.scan() {
            if self.buffer.len() > self.max_bytes {
                return Err(REQUEST_TOO_LARGE.into());
            }
            match self.body.next().await {
                Some(chunk) => self
                    .buffer
                    .extend_from_slice(&chunk.map_err(|error| Status::cancelled(error.to_string()))?),
                None if self.buffer.trim_ascii().is_empty() => return Ok(None),
                None => break,
            }
        }
        Ok(Some(self.buffer.split_to(std::mem::take(&mut self.scanned))))
    }

    /// Returns whether `scanned` is now the end of an object.
    fn scan(&mut self) -> bool {
        while let Some(byte) = self.buffer.get(self.scanned) {
            self.scanned += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' => self.is_escaped = true,
                b'"' => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => {}
                b'{' => self.depth += 1,
                b'}' if self.depth > 1 => self.depth -= 1,
                b'}' => {
                    self.depth = 0;
                    return true;
                }
                _ => {}
            }
        }
        false
    }
}
