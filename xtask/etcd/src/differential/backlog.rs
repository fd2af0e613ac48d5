//! Watches break after each response with events, and resume on the next node. They must still get what one watch gets from etcd.

use anyhow::{Context as _, Result, ensure};
use futures_util::stream::{self, StreamExt as _};
use serde_json::Value;
use synod_etcd::internal::{
    Event, Json as _, PutRequest, TxnRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use tokio::time::timeout;

use super::endpoint::{Endpoint, Method, Request, TIMEOUT};
use super::pair::Pair;

/// Fewer than the 1000 that etcd puts into one response.
const LAST_REVISION: u8 = 101;
const VALUE_BYTES: usize = 10_000;

pub(super) async fn compare(pair: &Pair, is_control: bool) -> Result<()> {
    for revision in 2..=LAST_REVISION {
        let value = vec![revision; VALUE_BYTES];
        let put = |key| PutRequest {
            key: vec![b'a' + key].into(),
            value: value.clone().into(),
            ..Default::default()
        };
        let success = (0..=revision % 3).map(|key| put(key).into()).collect();
        let txn = TxnRequest { success, ..TxnRequest::default() };
        for endpoint in [pair.node(0)?, &pair.etcd] {
            let answer = endpoint.grpc(&Request::new(Method::Txn, &txn)).await?;
            ensure!(answer.get("header").is_some(), "a write has failed: {answer}");
        }
    }
    for (key, range_end, prev_kv) in [("a", "", false), ("a", "\0", false), ("c", "d", true)] {
        let (key, range_end) = (key.into(), range_end.into());
        let request = WatchCreateRequest { key, range_end, prev_kv, start_revision: 2, ..Default::default() };
        let expected = timeout(TIMEOUT, first_events(&pair.etcd, &request, true)).await??.events;
        for is_grpc in [true, false] {
            let (events, watches) = resume(pair, request.clone(), is_grpc).await?;
            let (got, all) = (events.len(), expected.len());
            ensure!(events == expected, "{got} events differ from etcd's {all}, for {request:?}");
            ensure!(is_control || watches > 1, "the backlog is too short to break {request:?}");
        }
    }
    Ok(())
}

/// Returns the events and the number of watches. Each starts after the revision in the previous header.
async fn resume(pair: &Pair, mut request: WatchCreateRequest, is_grpc: bool) -> Result<(Vec<Event>, usize)> {
    let (mut events, mut watches) = (Vec::new(), 0);
    while request.start_revision <= LAST_REVISION.into() {
        let node = pair.node(watches % pair.nodes.len())?;
        let response = timeout(TIMEOUT, first_events(node, &request, is_grpc)).await??;
        let revision = response.header.context("there is no header")?.revision;
        ensure!(revision >= request.start_revision, "the header's revision {revision} is before the start");
        request.start_revision = revision + 1;
        events.extend(response.events);
        watches += 1;
    }
    Ok((events, watches))
}

/// The response after the one that creates the watcher.
async fn first_events(
    endpoint: &Endpoint,
    request: &WatchCreateRequest,
    is_grpc: bool,
) -> Result<WatchResponse> {
    let request = WatchRequest::from(request.clone());
    if is_grpc {
        let requests = stream::iter([request]).chain(stream::pending());
        let responses = endpoint.client.streaming("/etcdserverpb.Watch/Watch", requests).await?;
        return Ok(responses.skip(1).next().await.context("the stream has ended")??);
    }
    let (_, mut lines) = endpoint.post("watch", &request.to_json(&[])).await?;
    lines.next_line().await?;
    let mut line: Value = serde_json::from_str(&lines.next_line().await?.context("the stream has ended")?)?;
    WatchResponse::from_json(line.get_mut("result").context("there is no result")?.take(), &[])
        .map_err(anyhow::Error::msg)
}
