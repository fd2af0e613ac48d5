//! openraft's messages over HTTP, in postcard. A pipeline is one request, whose bodies are streams of messages.

use std::fmt::Display;
use std::io;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use bytes::Bytes;
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use openraft::ReadPolicy;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{RPCOption, RaftNetworkFactory, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{LogIdOf, VoteOf};
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_benches::openraft::{Command, Types, unreachable};
use tokio::sync::Semaphore;

use super::machine::{Raft, Snapshot};
use crate::framing::{body_of, messages};
use crate::http::Client;
use crate::state::Kv;

/// With more concurrent calls than this, HTTP/2 is faster than a connection for each.
const MOST_CONNECTIONS: usize = 64;

type Failure = (StatusCode, String);
type Appended = Result<AppendResult<Types>, RPCError<Types>>;

#[derive(Clone)]
pub(super) struct Network {
    client: Client,
    multiplexed: Client,
    /// Has a permit for each forwarded call that may use HTTP/1.1.
    connections: Arc<Semaphore>,
    addresses: Arc<[String]>,
    is_pipelined: bool,
}

pub(super) struct Peer {
    network: Network,
    id: u64,
}

pub(super) fn routes(raft: Raft) -> Router {
    let append = async |raft: State<Raft>, body: Bytes| {
        let result = raft.append_entries(decode(&body)?).await.map_err(failure)?;
        encode::<StreamAppendResult<Types>>(&result.map_err(Into::into))
    };
    let pipeline = async |raft: State<Raft>, body: Body| {
        // The leader notices a broken stream too, and opens another.
        let requests = messages(body).take_while(|it| ready(it.is_ok())).filter_map(|it| ready(it.ok()));
        let results = raft.stream_append(requests).map_err(io::Error::other);
        body_of::<StreamAppendResult<Types>>(results.map_ok(|it| it.map_err(Into::into)))
    };
    let vote =
        async |raft: State<Raft>, body: Bytes| encode(&raft.vote(decode(&body)?).await.map_err(failure)?);
    let snapshot = async |raft: State<Raft>, body: Bytes| {
        let (vote, meta, kv) = decode(&body)?;
        let snapshot = Snapshot { meta, snapshot: Arc::new(kv) };
        encode(&raft.install_full_snapshot(vote, snapshot).await.map_err(failure)?)
    };
    let write = async |raft: State<Raft>, body: Bytes| {
        raft.client_write(Command(body)).await.map(drop).map_err(failure)
    };
    let read_index = async |raft: State<Raft>| {
        let linearizer = raft.get_read_linearizer(ReadPolicy::ReadIndex).await.map_err(failure)?;
        encode(&(linearizer.noop_log_id(), linearizer.committed()))
    };
    Router::new()
        .route("/append", post(append))
        .route("/pipeline", post(pipeline))
        .route("/vote", post(vote))
        .route("/snapshot", post(snapshot))
        .route("/write", post(write))
        .route("/read-index", post(read_index))
        .with_state(raft)
}

impl Network {
    pub(super) fn new(addresses: &[String], is_pipelined: bool) -> Self {
        let (client, multiplexed, connections) =
            (Client::http1(), Client::http2(), Semaphore::new(MOST_CONNECTIONS).into());
        Self { client, multiplexed, connections, addresses: addresses.into(), is_pipelined }
    }

    pub(super) fn peer(&self, id: u64) -> Peer {
        Peer { network: self.clone(), id }
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, (): &()) -> Peer {
        self.peer(target)
    }
}

impl Peer {
    pub(super) async fn write(&self, command: Bytes) -> io::Result<()> {
        self.forward("/write", command).await.map(drop)
    }

    /// The leader's first entry, and its last committed one.
    pub(super) async fn read_index(&self) -> io::Result<(LogIdOf<Types>, Option<LogIdOf<Types>>)> {
        postcard::from_bytes(&self.forward("/read-index", Bytes::new()).await?).map_err(io::Error::other)
    }

    async fn forward(&self, route: &str, request: Bytes) -> io::Result<Bytes> {
        let permit = self.network.connections.try_acquire();
        let client = if permit.is_ok() { &self.network.client } else { &self.network.multiplexed };
        client.post(self.address()?, route, request).await
    }

    fn address(&self) -> io::Result<&str> {
        let address = usize::try_from(self.id).ok().and_then(|at| self.network.addresses.get(at));
        address.map(String::as_str).ok_or_else(|| io::Error::other("the node is unknown"))
    }

    async fn call<T: DeserializeOwned>(
        &self,
        route: &str,
        request: &impl Serialize,
    ) -> Result<T, Unreachable<Types>> {
        let (address, request) =
            (self.address().map_err(unreachable)?, postcard::to_stdvec(request).map_err(unreachable)?);
        let response = self.network.client.post(address, route, request.into()).await.map_err(unreachable)?;
        postcard::from_bytes(&response).map_err(unreachable)
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = Arc<Kv>;

    async fn append_entries(&mut self, request: AppendEntriesRequest<Types>, _: RPCOption) -> Appended {
        Ok(self.call::<StreamAppendResult<Types>>("/append", &request).await?.map_err(Into::into))
    }

    fn stream_append<'s, S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Appended>, RPCError<Types>>> {
        // A heartbeat is a stream of one request, for which a plain call is cheaper.
        if !self.network.is_pipelined || requests.size_hint().1 == Some(1) {
            return stream_append_sequential(self, requests, option);
        }
        Box::pin(async move {
            let opening = self.network.client.open(
                self.address().map_err(unreachable)?,
                "/pipeline",
                body_of(requests.map(Ok)),
            );
            let results = messages::<StreamAppendResult<Types>>(opening.await.map_err(unreachable)?);
            Ok(results.map_ok(|it| it.map_err(Into::into)).map_err(|error| unreachable(error).into()).boxed())
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        Ok(self.call("/vote", &request).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        Snapshot { meta, snapshot }: Snapshot,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Ok(self.call("/snapshot", &(vote, meta, &*snapshot)).await?)
    }
}

fn encode<T: Serialize>(message: &T) -> Result<Vec<u8>, Failure> {
    postcard::to_stdvec(message).map_err(failure)
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Failure> {
    postcard::from_bytes(bytes).map_err(failure)
}

fn failure(error: impl Display) -> Failure {
    eprintln!("a request has failed: {error}");
    (StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}
