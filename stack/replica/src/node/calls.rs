//! Takes a call to the leader, and repeats it while that is safe.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::wire::Reader;

use super::batch::Leader;
use super::message::{Call, MAX_COMMAND_BYTES, Request, Response, decode_members, unreadable};
use super::queue::lock;
use super::roster::check_addresses;
use super::shared::Node;
use crate::error::CallError;
use crate::status::Member;

type Look<V, R> = Box<dyn FnOnce(&V) -> Option<R> + Send>;

impl Node {
    pub(crate) async fn propose(self: &Arc<Self>, command: Bytes) -> Result<Bytes, CallError> {
        if command.len() > MAX_COMMAND_BYTES {
            let why =
                format!("a command of {} bytes is over the limit of {MAX_COMMAND_BYTES}", command.len());
            return Err(CallError::Refused(why));
        }
        // The log keeps the command in memory, and a slice of the body of a request would keep the server's whole buffer.
        let call = Call::Propose(Bytes::copy_from_slice(&command));
        drop(command);
        self.call(call).await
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
        decode_members(&self.call(Call::Members).await?).map_err(unreadable)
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

    /// Repeats a read until the timeout. Each attempt gets the time that is left, and a function that runs `look` unless an earlier one has.
    pub(crate) async fn read<V: 'static, R: 'static, F>(
        &self,
        look: impl FnOnce(&V) -> R + Send + 'static,
        attempt: impl Fn(Look<V, R>, Duration) -> F,
    ) -> Result<R, CallError>
    where
        F: Future<Output = Result<Option<R>, CallError>>,
    {
        let look = Arc::new(Mutex::new(Some(look)));
        let attempt = |left| {
            let look = Arc::clone(&look);
            let outcome =
                attempt(Box::new(move |service| lock(&look).take().map(|look| look(service))), left);
            async {
                outcome
                    .await?
                    .ok_or_else(|| CallError::Unavailable("the read has outlasted its timeout".to_owned()))
            }
        };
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
                None if let Err(contested) = self.require_uncontested() => contested,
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
        let Some(leader) = self.other_leader()? else { return self.perform(call, timeout).await };
        let (id, address) = (leader.identity.id, &leader.address);
        let (_call, is_alone, presence) = match self.state().peers.all.get(&id).filter(|it| it.takes_calls) {
            Some(peer) => {
                let is_alone = !peer.calls.any();
                (peer.calls.begin(), is_alone, peer.presence().map(|it| it.activity))
            }
            None => return Err(CallError::Unavailable(format!("the leader at {address:?} is silent"))),
        };
        let may_batch = !is_alone && self.runtime.is_async() && presence.is_some_and(|it| it.takes_batches);
        let _write = matches!(call, Call::Propose(_)).then(|| self.begin_write()).transpose()?;
        let outcome = match call {
            Call::Propose(command) if may_batch => {
                self.forward_in_batch(leader, command.clone(), timeout).await
            }
            Call::Propose(_) => self.forward(&leader, call.clone(), timeout).await,
            // Keep time to repeat the call, in case this leader hangs and another takes over.
            _ => self.forward(&leader, call.clone(), timeout / 2).await,
        };
        if let Err(CallError::Unknown(_)) = outcome {
            self.state().peers.set_takes_calls(id, false);
        }
        outcome
    }

    /// `None` if this node leads.
    fn other_leader(&self) -> Result<Option<Leader>, CallError> {
        let state = self.state();
        let leader = match state.leader() {
            Some(id) if id == state.identity.id => return Ok(None),
            leader => leader.and_then(|id| state.locate(id)),
        };
        let term = state.term;
        drop(state);
        let (identity, address) = leader.ok_or_else(|| self.leaderless())?;
        Ok(Some(Leader { identity, address, term }))
    }

    fn next_nonce(&self) -> u64 {
        let last = &mut self.state().last_nonce;
        *last.insert(last.map_or_else(|| self.random(), |it| it.wrapping_add(1)))
    }

    pub(super) async fn forward(
        &self,
        leader: &Leader,
        call: Call,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let address = &leader.address;
        let request =
            Request::Call { to: leader.identity, term: leader.term, nonce: self.next_nonce(), call };
        match self.exchange.send(address, &request, timeout).await {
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
