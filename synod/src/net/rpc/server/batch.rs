//! Gathers the calls that arrive together on a connection, and matches their responses to them.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::{Stream, StreamExt as _};
use synod_service::internal::Requests;

use crate::net::rpc::{Answered, Responses};

/// Calls to one group, each with the session's ticket `T`.
pub(super) struct Gathered<T> {
    pub(super) tickets: Vec<T>,
    pub(super) requests: Requests,
}

impl<T> Default for Gathered<T> {
    fn default() -> Self {
        Self { tickets: Vec::new(), requests: Requests::default() }
    }
}

pub(super) struct RunningBatch<'a, T> {
    pub(super) tickets: Arc<[T]>,
    pub(super) responses: Responses<'a>,
}

impl<T> Stream for RunningBatch<'_, T> {
    /// All tickets, and some responses with their positions among those.
    type Item = (Arc<[T]>, Answered);

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let some = ready!(self.responses.poll_next_unpin(cx));
        Poll::Ready(some.map(|some| (Arc::clone(&self.tickets), some)))
    }
}
