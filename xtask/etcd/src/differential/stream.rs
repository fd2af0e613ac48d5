//! One watch stream to one server. It writes down what each watcher gets, in a form that doesn't depend on timing.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use serde_json::Value;
use synod_etcd::internal::{
    Client, Empty, Json as _, WatchCancelRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio::time::timeout;

use super::endpoint::Raw;

/// The id of a progress response for all watchers.
const ALL: i64 = -1;
/// etcd drops a request for progress while a watcher is behind.
const PROGRESS_RETRY: Duration = Duration::from_millis(25);

pub(super) struct Stream {
    requests: UnboundedSender<WatchRequest>,
    responses: BoxStream<'static, Result<WatchResponse>>,
    pub(super) watchers: BTreeMap<i64, Watcher>,
    /// For each id, the responses that create and cancel, and between them the events, without their grouping.
    transcript: BTreeMap<i64, Vec<Value>>,
    pub(super) fragments: usize,
}

#[derive(Default)]
pub(super) struct Watcher {
    pub(super) request: WatchCreateRequest,
    /// No later response may have an event of this revision or an earlier one.
    complete: i64,
    /// The revision of its last periodic notification.
    notified: i64,
}

impl Stream {
    /// The first watcher watches all keys. It must stay, because a stream without watchers gets no progress.
    pub(super) async fn open(url: &str) -> Result<Self> {
        let first = WatchCreateRequest { range_end: "\0".into(), prev_kv: true, ..Default::default() };
        let (requests, mut receiver) = mpsc::unbounded_channel();
        requests.send(first.clone().into())?;
        // A connection of its own, because responses that nobody reads yet would hold up other requests.
        let client = Client::connect(url, None).await?;
        let outgoing = stream::poll_fn(move |context| receiver.poll_recv(context));
        let responses = client.streaming::<_, Raw>("/etcdserverpb.Watch/Watch", outgoing).await?;
        let responses = responses.map(|raw| raw?.decode_exactly()).boxed();
        let mut this = Self { requests, responses, watchers: [].into(), transcript: [].into(), fragments: 0 };
        this.await_creation(first).await?;
        Ok(this)
    }

    pub(super) async fn create(&mut self, request: &WatchCreateRequest, compacted: i64) -> Result<()> {
        self.requests.send(request.clone().into())?;
        let Some(id) = self.await_creation(request.clone()).await? else { return Ok(()) };
        if request.start_revision != 0 && request.start_revision < compacted {
            self.until(|it| it.canceled && it.watch_id == id).await?;
            // As etcd's client does. Until then, the id stays in use.
            self.cancel(id).await?;
        }
        Ok(())
    }

    /// A server ignores an unknown id.
    pub(super) async fn cancel(&mut self, watch_id: i64) -> Result<()> {
        self.requests.send(WatchCancelRequest { watch_id }.into())?;
        if self.watchers.contains_key(&watch_id) {
            self.until(|it| it.canceled && it.watch_id == watch_id).await?;
            self.watchers.remove(&watch_id);
        }
        Ok(())
    }

    /// Reads until the server says that all watchers have got this revision.
    pub(super) async fn read_through(&mut self, revision: i64) -> Result<()> {
        loop {
            self.requests.send(Empty {}.into())?;
            let is_progress =
                |it: &WatchResponse| it.watch_id == ALL && !it.created && revision_of(it) >= revision;
            if let Ok(response) = timeout(PROGRESS_RETRY, self.until(is_progress)).await {
                self.transcript.entry(ALL).or_default().push(response?.to_json(&[]));
                return Ok(());
            }
        }
    }

    /// Reads until each watcher with `progress_notify` has been notified of this revision.
    pub(super) async fn await_notifications(&mut self, revision: i64) -> Result<()> {
        while self.watchers.values().any(|it| it.request.progress_notify && it.notified < revision) {
            self.until(|_| true).await?;
        }
        for (id, watcher) in self.watchers.iter().filter(|(_, it)| it.request.progress_notify) {
            self.transcript
                .entry(*id)
                .or_default()
                .push(serde_json::json!({ "notification": watcher.notified }));
        }
        Ok(())
    }

    pub(super) fn take_transcript(&mut self) -> Value {
        std::mem::take(&mut self.transcript).into_iter().map(|(id, items)| (id.to_string(), items)).collect()
    }

    /// Returns the id, unless the watcher is refused.
    async fn await_creation(&mut self, request: WatchCreateRequest) -> Result<Option<i64>> {
        let response = self.until(|it| it.created).await?;
        if !response.canceled {
            self.watchers.insert(response.watch_id, Watcher { request, ..Watcher::default() });
        }
        Ok((!response.canceled).then_some(response.watch_id))
    }

    async fn until(&mut self, is_wanted: impl Fn(&WatchResponse) -> bool) -> Result<WatchResponse> {
        loop {
            let response = self.responses.next().await.context("the stream has ended")??;
            self.record(&response).with_context(|| format!("{:.1000}", response.to_json(&[]).to_string()))?;
            if is_wanted(&response) {
                return Ok(response);
            }
        }
    }

    /// Also checks what the transcript leaves out.
    fn record(&mut self, response: &WatchResponse) -> Result<()> {
        let (id, revision) = (response.watch_id, revision_of(response));
        if response.created || response.canceled {
            self.transcript.entry(id).or_default().push(response.to_json(&[]));
            return Ok(());
        }
        if id == ALL {
            return Ok(());
        }
        let watcher = self.watchers.get_mut(&id).context("a response for no watcher")?;
        let mut revisions = response.events.iter().filter_map(|it| it.kv.as_ref()).map(|it| it.mod_revision);
        let Some(first) = revisions.next() else {
            ensure!(watcher.request.progress_notify, "a notification that wasn't asked for");
            (watcher.notified, watcher.complete) = (revision, revision);
            return Ok(());
        };
        let last = revisions.next_back().unwrap_or(first);
        ensure!(first > watcher.complete, "revision {} was complete already", watcher.complete);
        ensure!(watcher.request.fragment || !response.fragment, "a fragment that wasn't asked for");
        watcher.complete = if response.fragment { last - 1 } else { last };
        ensure!(watcher.complete <= revision, "a complete revision is later than its header");
        self.fragments += usize::from(response.fragment);
        self.transcript.entry(id).or_default().extend(response.events.iter().map(|it| it.to_json(&[])));
        Ok(())
    }
}

fn revision_of(response: &WatchResponse) -> i64 {
    response.header.as_ref().map_or(0, |it| it.revision)
}
