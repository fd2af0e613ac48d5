//! How a replica of any group answers calls, queries and watches. Groups differ only in how they name their leader's node.

use std::time::Duration;

use bytes::Bytes;
use synod_node::{Consistency, Handle, ProposeError, ReadError};
use synod_service::internal::{Digests, Feed, accept_request, check_request, is_for_leader, owned_request};
use synod_service::{Diverged, WatchError};
use synod_transport::ids::NodeId;

use super::erased::{AnyService, AppType};
use super::queries::QueryPlaces;
use crate::base::message::ReplicaRequest;
use crate::net::rpc::Response;
use crate::replica::health::LocalHealth;
use crate::storage::sources::Source;

/// How long a watch waits for a change before it gets an empty batch.
const LONG_POLL: Duration = Duration::from_secs(1);
/// After this many election timeouts without contact to a quorum, watches fail. An election usually takes less than two.
pub(crate) const CUT_OFF_TIMEOUTS: u32 = 4;

/// A running replica.
pub(crate) trait Serve: Sync {
    fn handle(&self) -> &Handle<AnyService>;

    fn health(&self) -> &LocalHealth;

    fn source(&self) -> Option<Source>;

    /// The response that sends a client to this member, or says that there is no leader.
    fn redirect(&self, leader: Option<NodeId>) -> Response;

    /// Proposes a request, and returns the response. A client's request must be [validated](AppType::validate) first.
    async fn propose(&self, request: Bytes) -> Response {
        self.respond(self.handle().propose(request).await)
    }

    fn respond(&self, outcome: Result<Bytes, ProposeError>) -> Response {
        match outcome {
            Ok(reply) => Response::Done(reply),
            Err(ProposeError::NotLeader { leader }) => self.redirect(leader),
            Err(error @ (ProposeError::Busy | ProposeError::Stopped | ProposeError::Stalled(_))) => {
                Response::NotDone(error.to_string())
            }
            Err(error @ ProposeError::TooLarge { .. }) => Response::Refused(error.to_string()),
            Err(error) => Response::InDoubt(error.to_string()),
        }
    }

    /// Proposes a client's request. `owner` is the name in the client's certificate, if any, and the request's session belongs to that name.
    async fn call(&self, owner: Option<String>, request: Bytes) -> Response {
        match owned(owner.as_deref(), request) {
            Ok(request) => self.propose(request).await,
            Err(refused) => refused,
        }
    }

    /// Answers a query. With an application's type and places, it may run beside the commands.
    async fn query(
        &self,
        consistency: Consistency,
        query: Bytes,
        beside: Option<(AppType, &QueryPlaces)>,
    ) -> Response {
        // A follower whose disk hangs would never reach the index of the read.
        if is_for_leader(&query) || consistency != Consistency::Stale && self.health().is_hanging() {
            let status = self.handle().status();
            if status.leader != Some(status.id) {
                return self.redirect(status.leader);
            }
        }
        let answer = match beside.filter(|(app, _)| app.is_sql) {
            // Boxed, so that this future stays small.
            Some((app, places)) => Box::pin(places.query((self.handle(), app), consistency, query)).await,
            None => self.handle().query(consistency, query).await,
        };
        answer.map_or_else(|error| self.unread(error), Response::Done)
    }

    /// The response after a read has failed.
    fn unread(&self, error: ReadError) -> Response {
        match error {
            ReadError::NotLeader { leader } => self.redirect(leader),
            error @ ReadError::Stalled(_) => match self.redirect(self.handle().status().leader) {
                Response::NotDone(_) => Response::NotDone(error.to_string()),
                redirect => redirect,
            },
            error @ ReadError::Service(_) => Response::Refused(error.to_string()),
            error => Response::NotDone(error.to_string()),
        }
    }

    /// Waits for the changes after the entry `after`. If none come in time, a read with the consistency `confirmed` must succeed before the
    /// client gets an empty batch. Pass `None` if another task tells the feed when this node is cut off from the quorum.
    async fn watch(&self, feed: &Feed, after: u64, confirmed: Option<Consistency>) -> Response {
        let waited = tokio::time::timeout(LONG_POLL, feed.wait(after)).await;
        // A stalled replica fails even a stale read.
        if let Some(consistency) = waited
            .is_err()
            .then(|| confirmed.or_else(|| self.handle().status().stalled.map(|_| Consistency::Stale)))
            .flatten()
            && let Err(error) = self.handle().read(consistency, |_| ()).await
        {
            return Response::NotDone(error.to_string());
        }
        match waited.unwrap_or(Ok(())).and_then(|()| feed.batch(after)) {
            Ok(batch) => Response::Done(batch),
            Err(WatchError::Missed(through)) => Response::Missed(through),
            Err(error) => Response::NotDone(error.to_string()),
        }
    }

    /// Answers another replica of the same group. Only an application has `digests`.
    async fn answer_sibling(&self, request: ReplicaRequest, digests: Option<&Digests>) -> Response {
        match (request, digests) {
            (_, None) => Response::Unsupported("this node runs a bare `Service`".to_owned()),
            (ReplicaRequest::Checksum { .. }, Some(digests)) if digests.abstains() => {
                Response::Refused("this replica has given way to another state".to_owned())
            }
            (ReplicaRequest::Checksum { index }, Some(digests)) => match digests.at(index) {
                Some(digest) => Response::cbor(digest),
                None if digests.has_passed(index) => Response::Missed(index),
                None => Response::NotDone(format!("there is no checksum for entry {index}")),
            },
            (ReplicaRequest::NewestChecksum, Some(digests)) => digests
                .newest()
                .map_or_else(|| Response::NotDone("there is no checksum".to_owned()), Response::cbor),
            (ReplicaRequest::Source, Some(_)) => Response::cbor(self.source()),
            (ReplicaRequest::Compare, Some(_)) => self.propose(check_request()).await,
            (ReplicaRequest::Accept { index }, Some(_)) => {
                match self.handle().status().applied_index.get() >= index {
                    true => self.propose(accept_request(index)).await,
                    false => Response::NotDone(format!("entry {index} isn't applied yet")),
                }
            }
        }
    }

    /// Returns whether this replica was found to differ from a leader. A leader also lets all replicas compare their last checksums, and
    /// compute new ones.
    async fn compare_states(&self, app: AppType) -> Option<Diverged> {
        let state = move |service: &AnyService| (app.replica)(service).map(|it| (it.check(), it.diverged()));
        let (check, diverged) = self.handle().read(Consistency::Stale, state).await.ok()??;
        let status = self.handle().status();
        if status.leader == Some(status.id) {
            // Ignore a failure, because the next round proposes another check.
            self.propose(check).await;
        }
        diverged
    }
}

/// Marks a request with the name in its client's certificate, if there is one.
pub(crate) fn owned(owner: Option<&str>, request: Bytes) -> Result<Bytes, Response> {
    match owner {
        Some(owner) => owned_by(owner, &request),
        None => Ok(request),
    }
}

pub(super) fn owned_by(owner: &str, request: &[u8]) -> Result<Bytes, Response> {
    owned_request(owner, request)
        .ok_or_else(|| Response::Refused("the name in the certificate is too long".to_owned()))
}
