//! Takes a call to the leader, and repeats it while that is safe.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::wire::{Reader, WireError};

use super::message::{Call, MAX_COMMAND_BYTES, Request, Response, decode_members};
use super::peers::Peer;
use super::roster::check_addresses;
use super::shared::{Node, exchange};
use crate::error::CallError;
use crate::status::Member;

impl Node {
    pub(crate) async fn propose(self: &Arc<Self>, command: Bytes) -> Result<Bytes, CallError> {
        if command.len() > MAX_COMMAND_BYTES {
            let why =
                format!("a command of {} bytes is over the limit of {MAX_COMMAND_BYTES}", command.len());
            return Err(CallError::Refused(why));
        }
        self.call(Call::Propose(command)).await
    }

    pub(crate) async fn add(self: &Arc<Self>, address: String) -> Result<NodeId, CallError> {
        check_addresses([&address]).map_err(CallError::Refused)?;
        Reader::new(self.call(Call::Add(address)).await?).node().map_err(unreadable)
    }

    pub(crate) async fn promote(self: &Arc<Self>, id: NodeId) -> Result<(), CallError> {
        self.call(Call::Promote(id)).await.map(drop)
    }

    pub(crate) async fn remove(self: &Arc<Self>, id: NodeId) -> Result<(), CallError> {
        self.call(Call::Remove(id)).await.map(drop)
    }

    pub(crate) async fn members(self: &Arc<Self>) -> Result<Vec<Member>, CallError> {
        decode_members(&self.call(Call::Members { wants_applied: true }).await?).map_err(unreadable)
    }

    pub(crate) async fn demote(self: &Arc<Self>, id: NodeId) -> Result<(), CallError> {
        self.call(Call::Demote(id)).await.map(drop)
    }

    /// The call names its goal, so that a repetition doesn't move the leadership again.
    pub(crate) async fn transfer(self: &Arc<Self>, to: Option<NodeId>) -> Result<(), CallError> {
        let leader = |_| {
            let leader = self.state().leader();
            std::future::ready(leader.ok_or_else(|| self.leaderless()))
        };
        let call = match to {
            Some(id) => Call::Lead(id),
            None => Call::Resign(self.retry(true, leader).await?),
        };
        self.call(call).await.map(drop)
    }

    pub(crate) async fn snapshot(&self) -> Result<LogIndex, CallError> {
        match self.report()?.applied {
            LogIndex::ZERO => self.driver().map(|_| LogIndex::ZERO),
            _ => self.driver()?.snapshot().await.map_err(|error| self.explain(error)),
        }
    }

    /// Repeats a read until the timeout. Each attempt gets the time that is left.
    pub(crate) async fn read<T, F>(&self, attempt: impl Fn(Duration) -> F) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, CallError>>,
    {
        self.retry(true, attempt).await.map_err(|error| match error {
            CallError::Unavailable(_) if self.state().leader().is_none() => self.leaderless(),
            error => error,
        })
    }

    async fn call(self: &Arc<Self>, call: Call) -> Result<Bytes, CallError> {
        self.retry(!matches!(call, Call::Propose(_)), |left| self.attempt(&call, left)).await
    }

    async fn retry<T, F>(&self, is_idempotent: bool, attempt: impl Fn(Duration) -> F) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, CallError>>,
    {
        let (begun, pause) = (self.runtime.now(), self.options.consensus.heartbeat_interval / 2);
        let left = || self.options.timeout.saturating_sub(self.runtime.now().saturating_sub(begun));
        let mut may_have_acted = false;
        loop {
            let error = match self.end.get() {
                Some(ended) => ended.clone(),
                None => match attempt(left()).await {
                    Ok(reply) => return Ok(reply),
                    Err(error) => self.explain(error),
                },
            };
            let is_unknown = matches!(error, CallError::Unknown(_));
            let may_repeat = matches!(error, CallError::Unavailable(_)) || (is_unknown && is_idempotent);
            may_have_acted |= is_unknown;
            // An attempt without time for its answer would only make the outcome unknown.
            if !may_repeat || left() <= pause * 2 {
                return Err(if may_have_acted { error.into_unknown() } else { error });
            }
            self.runtime.sleep(pause).await;
        }
    }

    /// An attempt that did nothing may have failed because the driver has ended.
    pub(crate) fn explain(&self, error: CallError) -> CallError {
        match (error, self.report()) {
            (CallError::Unavailable(_), Err(ended)) => ended,
            (error, _) => error,
        }
    }

    async fn attempt(self: &Arc<Self>, call: &Call, timeout: Duration) -> Result<Bytes, CallError> {
        let (own, term, leader) = {
            let state = self.state();
            (state.identity, state.term, state.leader().and_then(|id| state.locate(id)))
        };
        let (to, address) = leader.ok_or_else(|| self.leaderless())?;
        if to == own {
            return self.perform(call, timeout).await;
        }
        let call_in_progress =
            self.state().peers.all.get(&to.id).filter(|it| it.takes_calls).map(|it| it.calls.begin());
        if call_in_progress.is_none() {
            return Err(CallError::Unavailable(format!("the leader at {address:?} is silent")));
        }
        let is_of_release_6 = |it: &Peer| it.presence().is_some_and(|it| it.activity.is_none());
        if matches!(call, Call::Demote(_) | Call::Lead(_) | Call::Resign(_))
            && self.state().peers.all.get(&to.id).is_some_and(is_of_release_6)
        {
            return Err(CallError::Refused(format!(
                "the leader at {address:?} runs release 6; upgrade it first"
            )));
        }
        let _write = matches!(call, Call::Propose(_)).then(|| self.begin_write()).transpose()?;
        let request = Request::Call { to, term, nonce: self.random(), call: call.clone() };
        // Keep time to repeat the call, in case this leader hangs and another takes over.
        let timeout = if matches!(call, Call::Propose(_)) { timeout } else { timeout / 2 };
        let outcome = self.forward(&address, &request, timeout).await;
        if let Err(CallError::Unknown(_)) = outcome {
            self.state().peers.set_takes_calls(to.id, false);
        }
        outcome
    }

    async fn forward(&self, address: &str, request: &Request, timeout: Duration) -> Result<Bytes, CallError> {
        match exchange(&*self.runtime, address, request, timeout).await {
            Ok(Response::Outcome(outcome)) => outcome,
            // This node hasn't ended, so it can try another leader.
            Ok(Response::Ended(why)) => Err(CallError::Unavailable(why)),
            Ok(Response::Presence(_)) => {
                Err(CallError::Unavailable(format!("the leader has left {address:?}")))
            }
            Err(error) => {
                let why = format!("the leader at {address:?} hasn't answered: {error}");
                let is_unsent = error.kind() == io::ErrorKind::ConnectionRefused;
                Err(if is_unsent { CallError::Unavailable(why) } else { CallError::Unknown(why) })
            }
        }
    }
}

impl CallError {
    /// The same cause, after an earlier attempt or step that may have taken effect.
    pub(super) fn into_unknown(self) -> Self {
        match self {
            Self::Unavailable(why) | Self::Unknown(why) => Self::Unknown(why),
            other => Self::Unknown(other.to_string()),
        }
    }
}

fn unreadable(error: WireError) -> CallError {
    CallError::Unknown(format!("the leader's reply can't be read: {error}"))
}
