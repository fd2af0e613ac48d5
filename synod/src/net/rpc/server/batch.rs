//! Gathers the calls that arrive together on a connection, and matches their responses to them.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};

use crate::base::message::Response;
use crate::net::rpc::Responses;

/// Calls to one group, each with the session's ticket `T`.
pub(super) struct Gathered<T> {
    pub(super) tickets: Vec<T>,
    pub(super) requests: Vec<Bytes>,
}

impl<T> Default for Gathered<T> {
    fn default() -> Self {
        Self { tickets: Vec::new(), requests: Vec::new() }
    }
}

pub(super) struct RunningBatch<'a, T> {
    pub(super) tickets: Vec<T>,
    pub(super) responses: Responses<'a>,
}

impl<T: Copy + Unpin> Stream for RunningBatch<'_, T> {
    type Item = Vec<(T, Response)>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some(some) = ready!(self.responses.poll_next_unpin(cx)) else { return Poll::Ready(None) };
        let mut finished = Vec::with_capacity(some.len());
        finished
            .extend(some.into_iter().filter_map(|(at, response)| Some((*self.tickets.get(at)?, response))));
        Poll::Ready(Some(finished))
    }
}
