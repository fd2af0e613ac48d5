//! Tells the application when this node gains or loses the leadership.

use std::future::poll_fn;
use std::task::{Context, Poll};

use synod_transport::ids::Term;

use super::shared::Node;
use crate::error::CallError;

impl Node {
    pub(crate) async fn elected(&self) -> Result<Term, CallError> {
        loop {
            let term = poll_fn(|cx| match (self.watch_term(cx), self.report()) {
                (_, Err(ended)) => Poll::Ready(Err(ended)),
                (term, Ok(_)) => term.map_or(Poll::Pending, |term| Poll::Ready(Ok(term))),
            });
            let term = term.await?;
            // A sole voter may lead before its launch has ended.
            match async { self.driver()?.catch_up(self.options.timeout).await }.await {
                Ok(()) if self.leading_term() == Some(term) => return Ok(term),
                Ok(()) => {}
                Err(error) => {
                    tracing::debug!("the new leader hasn't applied its log yet: {error}");
                    self.runtime.sleep(self.options.consensus.heartbeat_interval).await;
                }
            }
        }
    }

    pub(crate) fn poll_deposed(&self, term: Term, cx: &Context<'_>) -> Poll<()> {
        if self.watch_term(cx) == Some(term) { Poll::Pending } else { Poll::Ready(()) }
    }

    /// The term, if this node runs and leads in it.
    pub(super) fn leading_term(&self) -> Option<Term> {
        self.report().ok().and_then(|_| self.state().leading_term())
    }

    /// The same, and the task is woken when that changes.
    fn watch_term(&self, cx: &Context<'_>) -> Option<Term> {
        let mut state = self.state();
        if self.end.get().is_none() && !state.watchers.iter().any(|it| it.will_wake(cx.waker())) {
            state.watchers.push(cx.waker().clone());
        }
        drop(state);
        self.leading_term()
    }
}
