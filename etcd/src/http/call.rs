//! Runs one method for a request in either encoding.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::{Response, Version};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use hyper::body::Incoming;
use prost::Message;
use synod::Role;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::listing::Listing;
use super::payload::{Payload, plain};
use super::traffic::Counted;
use super::{gateway, grpc, lines, updates};
use crate::api::outbox::LARGE_BYTES;
use crate::api::service::{Api, Health, Messages};
use crate::error::{NO_LEADER, PERMISSION_DENIED, STOPPED};
use crate::wire::json::Json;
use crate::wire::kv::{Empty, ResponseOp};

/// How long a client may take to send the only message of a request.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a refusal waits for the end of a JSON request. A stream may never end.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) type Responding = BoxFuture<'static, Response<Payload>>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Grpc,
    Json,
}

pub(super) struct Call {
    pub(super) api: Arc<Api>,
    pub(super) encoding: Encoding,
    pub(super) version: Version,
    pub(super) role: Role,
    pub(super) counted: Counted,
    /// The client prefers an error, and another member, to a member that is cut off.
    pub(super) requires_leader: bool,
    pub(super) body: Incoming,
}

impl Call {
    pub(super) fn unary<Q, R, F>(self, method: fn(Arc<Api>, Q) -> F) -> Responding
    where
        Q: Message + Json + Default + 'static,
        R: Message + Json + 'static,
        F: Future<Output = Result<R, Status>> + Send + 'static,
    {
        let encoding = self.encoding;
        self.run(method, move |response| encoding.respond_once(&response))
    }

    /// Like [`unary`](Self::unary), for a response that may have many keys.
    pub(super) fn listing<Q, R, F>(self, method: fn(Arc<Api>, Q) -> F) -> Responding
    where
        Q: Message + Json + Default + 'static,
        R: Message + Json + Into<ResponseOp> + 'static,
        F: Future<Output = Result<R, Status>> + Send + 'static,
    {
        let (api, encoding) = (Arc::clone(&self.api), self.encoding);
        self.run(method, move |response| match (response.encoded_len(), encoding) {
            (..LARGE_BYTES, _) => encoding.respond_once(&response),
            (_, Encoding::Json) => {
                Ok(plain(gateway::respond_in_chunks(Listing::json(response.into()).send(&api.outbox))))
            }
            (length, Encoding::Grpc) => {
                let mut prefix = Vec::new();
                grpc::put_prefix(&mut prefix, length)?;
                let chunks = Listing::protobuf(prefix, response.into()).send(&api.outbox);
                Ok(plain(grpc::respond_in_chunks(chunks)))
            }
        })
    }

    /// Like [`streaming`](Self::streaming), but a refusal has an HTTP status, so that no script takes it for the file.
    pub(super) fn download<R, F>(self, method: fn(Arc<Api>, Empty) -> F) -> Responding
    where
        R: Message + Json + 'static,
        F: Future<Output = Result<Messages<R>, Status>> + Send + 'static,
    {
        let encoding = self.encoding;
        self.run(method, move |responses| Ok(encoding.respond(responses)))
    }

    fn run<Q, R: 'static, F>(
        self,
        method: fn(Arc<Api>, Q) -> F,
        encode: impl FnOnce(R) -> Result<Response<Payload>, Status> + Send + 'static,
    ) -> Responding
    where
        Q: Message + Json + Default + 'static,
        F: Future<Output = Result<R, Status>> + Send + 'static,
    {
        let Self { api, encoding, body, mut counted, .. } = self;
        let arrived = match encoding {
            Encoding::Grpc => grpc::arrived_request(body, api.replica.options.message_bytes()),
            Encoding::Json => Err(Body::new(body)),
        };
        let respond = move |response: Result<R, Status>| {
            let response = response.and_then(encode);
            counted.set(response.as_ref().map_or_else(Status::code, |_| Code::Ok));
            response.unwrap_or_else(|error| encoding.refuse(error))
        };
        match arrived {
            Ok(request) => Box::pin(method(api, request).map(respond)),
            Err(body) => {
                let request = encoding.only_request(encoding.requests(&api, body));
                Box::pin(async move { method(api, request.await?).await }.map(respond))
            }
        }
    }

    pub(super) fn streaming<Q, R>(self, method: fn(Arc<Api>, Messages<Q>) -> Messages<R>) -> Responding
    where
        Q: Message + Json + Default + 'static,
        R: Message + Json + 'static,
    {
        self.stream(method, Encoding::respond)
    }

    /// Like [`streaming`](Self::streaming), for responses that may have many events.
    pub(super) fn watch(self) -> Responding {
        let version = self.version;
        self.stream(Api::watch, |encoding, responses| match encoding {
            Encoding::Grpc => plain(grpc::respond_encoded(updates::chunks(responses).boxed())),
            Encoding::Json => {
                let lines = responses.map_ok(move |it| lines::chunks(it, version));
                gateway::respond_in_lines(lines.try_flatten())
            }
        })
    }

    fn stream<Q: Message + Json + Default + 'static, R: Send + 'static>(
        self,
        method: fn(Arc<Api>, Messages<Q>) -> Messages<R>,
        respond: impl FnOnce(Encoding, Messages<R>) -> Response<Payload>,
    ) -> Responding {
        let Self { api, encoding, requires_leader, body, mut counted, .. } = self;
        let requests = encoding.requests(&api, Body::new(body));
        let responses = while_healthy(&api, requires_leader, method(Arc::clone(&api), requests));
        counted.set(Code::Ok);
        let responses = responses.inspect_err(move |error| counted.set(error.code()));
        Box::pin(std::future::ready(respond(encoding, responses.boxed())))
    }

    /// Sends an error. For JSON, it first reads the rest of the request: over HTTP/2, an earlier response resets the stream, and curl 7.88 then
    /// shows the reset instead of the response.
    pub(super) fn refuse(mut self, error: Status) -> Responding {
        self.counted.set(error.code());
        Box::pin(async move {
            if self.encoding == Encoding::Json {
                // The refusal is the answer, whether or not the rest arrives.
                let rest = to_bytes(Body::new(self.body), self.api.replica.options.message_bytes());
                drop(timeout(DRAIN_TIMEOUT, rest).await);
            }
            self.encoding.refuse(error)
        })
    }

    pub(super) fn refusal(&self, role: Role) -> Option<Status> {
        if self.role < role {
            return Some(PERMISSION_DENIED.into());
        }
        failure(*self.api.health.borrow(), self.requires_leader)
    }
}

impl Encoding {
    fn respond<R: Message + Json + 'static>(self, responses: Messages<R>) -> Response<Payload> {
        match self {
            Self::Grpc => plain(grpc::respond(responses)),
            Self::Json => gateway::respond(responses),
        }
    }

    fn respond_once(self, response: &(impl Message + Json)) -> Result<Response<Payload>, Status> {
        match self {
            Self::Grpc => grpc::respond_once(response).map(plain),
            Self::Json => Ok(plain(gateway::respond_once(response))),
        }
    }

    fn requests<Q: Message + Json + Default + 'static>(self, api: &Api, body: Body) -> Messages<Q> {
        let max_bytes = api.replica.options.message_bytes();
        match self {
            Self::Grpc => grpc::requests(body, max_bytes).boxed(),
            Self::Json => gateway::requests(body, max_bytes).boxed(),
        }
    }

    async fn only_request<Q: Default>(self, mut requests: Messages<Q>) -> Result<Q, Status> {
        let late = |_| Status::deadline_exceeded("synod-etcd: the request didn't arrive in time");
        let request = timeout(SEND_TIMEOUT, requests.try_next()).await.map_err(late)??;
        // An empty body is an empty object in JSON. tonic also ends the requests without an error if the client has cancelled.
        let request = request.or_else(|| (self == Self::Json).then(Q::default));
        request.ok_or_else(|| Status::internal("grpc: the request has no message"))
    }

    fn refuse(self, error: Status) -> Response<Payload> {
        match self {
            Self::Grpc => plain(error.into_http()),
            Self::Json => plain(gateway::refuse(&error)),
        }
    }
}

fn failure(health: Health, requires_leader: bool) -> Option<Status> {
    match health {
        Health::Stopped => Some(STOPPED.into()),
        Health::CutOff if requires_leader => Some(NO_LEADER.into()),
        Health::CutOff | Health::Serving => None,
    }
}

/// Ends a stream with its first error, or with one that sends the client to another member.
fn while_healthy<R: Send + 'static>(api: &Api, requires_leader: bool, responses: Messages<R>) -> Messages<R> {
    let mut health = api.health.subscribe();
    let failed = Box::pin(async move {
        let health = health.wait_for(|it| failure(*it, requires_leader).is_some()).await;
        health.ok().and_then(|it| failure(*it, requires_leader)).unwrap_or_else(|| STOPPED.into())
    });
    let responses = stream::try_unfold((responses, failed), async |(mut responses, mut failed)| {
        tokio::select! {
            biased;
            error = &mut failed => Err(error),
            response = responses.try_next() => Ok(response?.map(|it| (it, (responses, failed)))),
        }
    });
    responses.boxed()
}
