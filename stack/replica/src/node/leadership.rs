//! Tells the application when this node gains or loses the leadership.

use std::future::poll_fn;
use std::task::{Context, Poll};

use synod_transport::ids::Term;

use super::shared::Node;
use crate::error::CallError;
use crate::fencing::FencingToken;

impl Node {
    pub(crate) async fn elected(&self) -> Result<FencingToken, CallError> {
        loop {
            let token = poll_fn(|cx| match (self.watch_token(cx), self.report()) {
                (_, Err(ended)) => Poll::Ready(Err(ended)),
                (token, Ok(_)) => token.map_or(Poll::Pending, |token| Poll::Ready(Ok(token))),
            });
            let token = token.await?;
            // A sole voter may lead before its launch has ended.
            match async {
                self.require_uncontested().and(self.driver())?.catch_up(self.options.timeout).await
            }
            .await
            {
                Ok(()) if self.token() == Some(token) => return Ok(token),
                Ok(()) => {}
                Err(error) => {
                    tracing::debug!("the new leader hasn't applied its log yet: {error}");
                    self.runtime.sleep(self.options.consensus.heartbeat_interval).await;
                }
            }
        }
    }

    pub(crate) fn poll_deposed(&self, token: FencingToken, cx: &Context<'_>) -> Poll<()> {
        if self.watch_token(cx) == Some(token) { Poll::Pending } else { Poll::Ready(()) }
    }

    /// The term, if this node runs and leads in it.
    pub(super) fn leading_term(&self) -> Option<Term> {
        self.report().ok().and_then(|_| self.state().leading_term())
    }

    /// The fencing token, if this node runs and has one.
    fn token(&self) -> Option<FencingToken> {
        self.report().ok().and_then(|_| self.state().token)
    }

    /// The same, and the task is woken when that changes.
    fn watch_token(&self, cx: &Context<'_>) -> Option<FencingToken> {
        let mut state = self.state();
        if self.end.get().is_none() && !state.watchers.iter().any(|it| it.will_wake(cx.waker())) {
            state.watchers.push(cx.waker().clone());
        }
        drop(state);
        self.token()
    }
}
