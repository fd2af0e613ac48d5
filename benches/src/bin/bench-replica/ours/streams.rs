//! A `send` function without an HTTP request for each call, like openraft's pipeline.
//!
//! A stream is one request, whose bodies carry calls and their responses in turn. A replica needs concurrent calls, so each call in
//! flight has a stream to itself.

use std::collections::HashMap;
use std::io::{Error, ErrorKind, Result};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::body::Body;
use axum::extract::State;
use bytes::Bytes;
use futures_util::stream::{BoxStream, poll_fn};
use futures_util::{StreamExt as _, TryStreamExt as _};
use synod_replica::Replica;
use tokio::sync::mpsc;

use crate::framing::{body_of, messages};
use crate::http::Client;
use crate::state::Kv;

pub(super) const ROUTE: &str = "/stream";

#[derive(Clone)]
pub(super) struct Streams {
    client: Client,
    /// By address. A stream whose call fails or is cancelled doesn't return here, so no call gets the response to another.
    idle: Arc<Mutex<HashMap<String, Vec<Stream>>>>,
}

struct Stream {
    requests: mpsc::UnboundedSender<Result<Bytes>>,
    responses: BoxStream<'static, Result<Bytes>>,
}

impl Streams {
    pub(super) fn new() -> Self {
        Self { client: Client::http1(), idle: Arc::default() }
    }

    pub(super) async fn call(&self, address: String, request: Bytes) -> Result<Bytes> {
        let idle = self.idle().get_mut(&address).and_then(Vec::pop);
        let mut stream = match idle {
            Some(stream) => stream,
            None => self.open(&address).await?,
        };
        stream.requests.send(Ok(request)).map_err(Error::other)?;
        let response = stream.responses.try_next().await?.ok_or(ErrorKind::UnexpectedEof)?;
        self.idle().entry(address).or_default().push(stream);
        Ok(response)
    }

    async fn open(&self, address: &str) -> Result<Stream> {
        let (requests, mut queued) = mpsc::unbounded_channel();
        let body = self.client.open(address, ROUTE, body_of(poll_fn(move |cx| queued.poll_recv(cx)))).await?;
        Ok(Stream { requests, responses: messages(body).boxed() })
    }

    fn idle(&self) -> MutexGuard<'_, HashMap<String, Vec<Stream>>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The server's side of a stream.
pub(super) async fn answer(State(replica): State<Replica<Kv>>, body: Body) -> Body {
    body_of(messages(body).and_then(move |request| {
        let replica = replica.clone();
        async move { Ok(replica.receive(request).await) }
    }))
}
