//! Answers the requests that the user's server passes in.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use synod_transport::ids::{NodeId, Term};
use synod_transport::net::{Class, Received};

use super::message::{Activity, Call, Presence, Request, Response, Sender};
use super::piggyback::{Piggyback, replies_in};
use super::pipeline::Sequence;
use super::queue::Queue;
use super::shared::Node;
use super::stamp::Identity;
use crate::error::CallError;
use crate::options::Start;

impl Node {
    pub(crate) async fn receive(self: &Arc<Self>, request: Bytes) -> Bytes {
        let (message, receipt) = match self.exchange.admit(&request) {
            Ok(admitted) => admitted,
            Err(refusal) => return refusal,
        };
        let response = self.respond(message).await.unwrap_or_else(|error| Response::Outcome(Err(error)));
        receipt.wrap_response(response.encode())
    }

    async fn respond(self: &Arc<Self>, request: &[u8]) -> Result<Response, CallError> {
        let unreadable =
            |error| CallError::Unavailable(format!("the request is not from a replica: {error}"));
        let (own, mut sender, mut replies) = (self.identity(), None, Vec::new());
        match Request::decode(request).map_err(unreadable)? {
            Request::Probe => {}
            Request::Invite(invitation) => self.accept(invitation).await,
            Request::Frames { from, to, .. } if to != own => self.note_mistake(to, from.leads),
            Request::Call { to, .. } if to != own => self.note_mistake(to, false),
            Request::Frames { from, class, sequence, frames, .. } => {
                sender = Some(from.identity.id);
                if let Some(queue) = self.take_frames(from, class, sequence, frames)? {
                    replies = replies_in(&queue).await;
                }
            }
            Request::Call { term, nonce, call, .. } => {
                return Ok(Response::Outcome(self.take_call(term, nonce, &call).await));
            }
        }
        let (report, state) = (self.report()?, self.state());
        let activity = Activity {
            leads: state.leader() == Some(state.identity.id),
            is_stopping: self.stops.any(),
            has_slow_disk: state.view.as_ref().is_some_and(|it| it.standing.has_slow_disk),
            awaits_outcome: sender.and_then(|id| state.peers.all.get(&id)).is_some_and(|it| it.calls.any()),
            takes_batches: self.runtime.is_async(),
        };
        Ok(Response::Presence(Presence {
            identity: state.identity,
            address: self.options.address.clone(),
            protocol: self.protocol.to_owned(),
            founders_hash: self.founders_hash,
            applied: report.applied,
            is_stalled: report.stalled.is_some(),
            problem: report.problem(),
            activity,
            replies,
        }))
    }

    /// A stranger stops nobody, because this node may only have got the address of a dead member. But a node that has
    /// started alone may be a second cluster, so it serves no call while that leader keeps calling.
    fn note_mistake(&self, wanted: Identity, is_from_leader: bool) {
        let mut state = self.state();
        let has_started_alone =
            self.options.founders().len() == 1 || matches!(self.options.start, Start::Recover(_));
        let is_sole_member = state.view.as_ref().is_some_and(|it| it.members.1.ids().len() == 1);
        if is_from_leader && has_started_alone && is_sole_member && wanted.cluster != state.identity.cluster {
            let until = self.runtime.now().saturating_add(self.options.consensus.election_timeout);
            state.contested_until = until;
            self.was_contested.store(true, Relaxed);
        }
        if wanted.store != state.identity.store && state.mistaken_for.replace(wanted).is_none() {
            drop(state);
            tracing::warn!(
                "{:?} expects its member {} at this node's address",
                wanted.cluster.id(),
                wanted.id
            );
        }
    }

    /// Returns the queue for the replies, if the response may wait for them.
    fn take_frames(
        self: &Arc<Self>,
        sender: Sender,
        class: Class,
        sequence: Sequence,
        frames: Vec<Bytes>,
    ) -> Result<Option<Arc<Queue>>, CallError> {
        let (from, leads) = (sender.identity.id, sender.leads);
        // The lock keeps concurrent requests in order until their frames are queued.
        let mut state = self.state();
        self.end.get().cloned().map_or(Ok(()), Err)?;
        state.peers.admit(sender).map_err(CallError::Refused)?;
        state.peers.set_takes_calls(from, leads);
        let mut replies = None;
        let due = state.peers.all.get_mut(&from).map(|peer| {
            if !frames.is_empty() {
                peer.heard_at = self.runtime.now();
                // A response may overtake a request, so a leader's entries must not be replies.
                let may_wait = class == Class::Control || (class == Class::Data && leads);
                let piggyback =
                    peer.piggybacks.get_mut(&class).filter(|_| may_wait && self.runtime.is_async());
                let start_timer =
                    || self.runtime.spawn(Box::pin(Arc::clone(self).limit_waits(from, class))).is_ok();
                replies = piggyback.and_then(|it| it.begin(peer.heard_at, start_timer));
            }
            let early = peer.early.entry(class).or_default();
            // A process may be back before anybody has been refused.
            if class == Class::Control && !leads && early.is_restarted(sequence) {
                self.report_down(from);
            }
            early.accept(sequence, frames)
        });
        let mut due = due.into_iter().flatten().map(|bytes| Received { from, class, bytes });
        let has_room =
            self.inbox.get(usize::from(class.number())).is_some_and(|it| due.all(|frame| it.push(frame)));
        drop(state);
        match has_room {
            true => Ok(replies),
            false => self.report().and(Err(CallError::Unavailable("its queue of frames is full".to_owned()))),
        }
    }

    /// The driver has no reply to a frame of this peer.
    pub(super) fn respond_now(&self, to: NodeId, class: Class) {
        self.with_piggyback(to, class, Piggyback::end);
    }

    async fn limit_waits(self: Arc<Self>, to: NodeId, class: Class) {
        while let Some(left) = self.with_piggyback(to, class, |it| it.time_left(self.runtime.now())).flatten()
        {
            self.runtime.sleep(left).await;
        }
    }

    fn with_piggyback<T>(
        &self,
        to: NodeId,
        class: Class,
        act: impl FnOnce(&mut Piggyback) -> T,
    ) -> Option<T> {
        self.state().peers.all.get_mut(&to)?.piggybacks.get_mut(&class).map(act)
    }

    /// An HTTP client or a proxy may repeat a request, and return only the second response. That response
    /// must not say that nothing was done.
    async fn take_call(self: &Arc<Self>, term: Term, nonce: u64, call: &Call) -> Result<Bytes, CallError> {
        {
            let state = &mut *self.state();
            if term <= state.first_term {
                return Err(CallError::Unknown("the leader has restarted".to_owned()));
            }
            if !state.nonces.admit(nonce) {
                return Err(CallError::Unknown("the network has repeated the request".to_owned()));
            }
        }
        self.perform(call, self.options.timeout).await
    }
}
