//! Keeps the same watchers on both servers, and compares what they get.

use anyhow::{Context as _, Result};
use futures_util::future::{try_join, try_join_all};
use serde_json::{Value, json};
use synod_etcd::internal::{DeleteRangeRequest, Json as _, PutRequest, TxnRequest, WatchCreateRequest};
use tokio::time::timeout;

use super::endpoint::{Endpoint, Method, Request, TIMEOUT};
use super::pair::{Pair, number};
use super::requests::{Encoding, Generator};
use super::stream::Stream;

/// For each node, a stream to it and one to etcd.
pub(super) struct Watches(Vec<(Stream, Stream)>);

impl Watches {
    pub(super) async fn open(pair: &Pair) -> Result<Self> {
        let streams =
            pair.nodes.iter().map(|node| both(Stream::open(&node.url), Stream::open(&pair.etcd.url)));
        try_join_all(streams).await.map(Self)
    }

    pub(super) async fn create(&mut self, pair: &mut Pair, generator: &mut Generator) -> Result<()> {
        let (node, request, compacted) =
            (generator.route().node, generator.watch(), pair.revisions.compacted);
        let (ours, theirs) = self.0.get_mut(node).context("no such node")?;
        pair.catch_up(node).await?;
        pair.coverage.request("WatchCreate", Encoding::Grpc, &request.to_json(&[]));
        let created = both(ours.create(&request, compacted), theirs.create(&request, compacted)).await;
        created.with_context(|| format!("creating {request:?}")).map(drop)
    }

    /// Compares all events so far, and cancels some watchers.
    pub(super) async fn finish_round(&mut self, pair: &mut Pair, generator: &mut Generator) -> Result<()> {
        let starts =
            self.0.iter().flat_map(|(_, it)| it.watchers.values()).map(|it| it.request.start_revision);
        let latest_start = starts.max().unwrap_or(0);
        write_marker(pair, generator).await?;
        while pair.revisions.current < latest_start {
            write_marker(pair, generator).await?;
        }
        let (revision, awaits_notifications) = (pair.revisions.current, generator.one_in(3));
        compare_gateways(pair, generator).await?;
        for (node, (ours, theirs)) in self.0.iter_mut().enumerate() {
            let requests = Vec::from_iter(theirs.watchers.iter().map(|(id, it)| (*id, it.request.clone())));
            pair.coverage.request("WatchProgress", Encoding::Grpc, &json!({}));
            both(ours.read_through(revision), theirs.read_through(revision)).await.context("progress")?;
            if awaits_notifications {
                let notified = both(ours.await_notifications(revision), theirs.await_notifications(revision));
                notified.await.context("periodic notifications")?;
            }
            let ids = requests.iter().map(|(id, _)| *id).chain([2, -5]);
            for id in ids.filter(|id| *id != 0 && generator.one_in(2)) {
                pair.coverage.request("WatchCancel", Encoding::Grpc, &json!({}));
                both(ours.cancel(id), theirs.cancel(id)).await.context("cancelling")?;
            }
            let transcript = theirs.take_transcript();
            pair.coverage.response(&transcript);
            for _ in 0..std::mem::take(&mut ours.fragments) {
                pair.coverage.response(&json!({ "fragment": true }));
            }
            pair.compare(
                &format!("the watchers of node {node}: {requests:?}"),
                ours.take_transcript(),
                transcript,
            )?;
        }
        Ok(())
    }
}

/// Ends with a revision that has both kinds of events, on keys after all others.
async fn write_marker(pair: &mut Pair, generator: &mut Generator) -> Result<()> {
    let put = |key: &'static [u8]| PutRequest { key: key.into(), ..PutRequest::default() };
    let (first, second) = (put(b"\xff\x01"), put(b"\xff\x02"));
    pair.send(&Request::new(Method::Put, &first), generator.route()).await?;
    let delete = DeleteRangeRequest { key: first.key, ..DeleteRangeRequest::default() };
    let txn = TxnRequest { success: vec![delete.into(), second.into()], ..TxnRequest::default() };
    pair.send(&Request::new(Method::Txn, &txn), generator.route()).await
}

/// Replays the history up to the marker through both JSON gateways.
async fn compare_gateways(pair: &mut Pair, generator: &mut Generator) -> Result<()> {
    let (node, revision, mut request) = (generator.route().node, pair.revisions.current, generator.watch());
    request.filters.truncate(1);
    let start_revision = request.start_revision.clamp(1, revision);
    let request = WatchCreateRequest { range_end: "\0".into(), start_revision, fragment: false, ..request };
    let body = json!({ "create_request": request.to_json(&[]) });
    pair.catch_up(node).await?;
    let replays = both(replay(pair.node(node)?, &body, revision), replay(&pair.etcd, &body, revision));
    let (ours, theirs) = replays.await.with_context(|| body.to_string())?;
    pair.coverage.request("WatchCreate", Encoding::Json, &body);
    pair.coverage.response(&theirs);
    pair.compare(&format!("the gateway of node {node}: {body}"), ours, theirs)
}

async fn replay(endpoint: &Endpoint, body: &Value, revision: i64) -> Result<Value> {
    let (status, mut lines) = endpoint.post("watch", body).await?;
    let mut transcript = vec![json!(status)];
    let is_last = |it: &Value| {
        it.pointer("/result/canceled").is_some() || number(it.pointer("/kv/mod_revision")) == revision
    };
    while !transcript.last().is_some_and(is_last) {
        let line: Value = serde_json::from_str(&lines.next_line().await?.context("the stream has ended")?)?;
        let is_notification = line
            .get("result")
            .and_then(Value::as_object)
            .is_some_and(|fields| fields.keys().all(|name| name == "header" || name == "watch_id"));
        match line.pointer("/result/events").and_then(Value::as_array) {
            Some(events) => transcript.extend(events.iter().cloned()),
            None if is_notification => {}
            None => transcript.push(line),
        }
    }
    Ok(transcript.into())
}

async fn both<T>(
    ours: impl Future<Output = Result<T>>,
    theirs: impl Future<Output = Result<T>>,
) -> Result<(T, T)> {
    try_join(
        async {
            timeout(TIMEOUT, ours).await.map_err(Into::into).and_then(|it| it).context("the tested server")
        },
        async { timeout(TIMEOUT, theirs).await.map_err(Into::into).and_then(|it| it).context("etcd") },
    )
    .await
}
