//! Watchers that move from node to node, and resume after the last revision that they were told of.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::{StreamExt as _, stream};
use synod_etcd::internal::{Empty, Event, WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::time::{Instant, sleep, timeout};

use super::clients::{Caller, TIMEOUT};
use super::journal::{Keys, Session, Step, shortened};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// No compaction overtakes it, so its events are the whole history.
    Reference,
    Prompt,
    /// It stops reading for seconds.
    Slow,
    /// It starts again and again at the compacted revision, or shortly before.
    Replaying,
}

pub(super) struct Watcher<'a> {
    caller: Caller<'a>,
    style: Style,
    keys: Keys,
    /// Where it resumes.
    next: i64,
}

impl<'a> Watcher<'a> {
    pub(super) fn new(caller: Caller<'a>, style: Style, keys: Keys) -> Self {
        Self { caller, style, keys, next: 1 }
    }

    /// Watches on one node for a while.
    pub(super) async fn watch(&mut self) {
        let millis = match self.style {
            Style::Replaying => {
                self.caller.rest(300).await;
                let before = if self.caller.rng.below(4) == 0 { 20 } else { 0 };
                self.next = (self.caller.journal.borrow().compacted - before).max(1);
                300
            }
            Style::Slow => 8000,
            Style::Reference | Style::Prompt => 2000,
        };
        let end = Instant::now() + Duration::from_millis(self.caller.rng.below(millis));
        self.session(|_| Instant::now() >= end).await;
    }

    /// Reads promptly until it has got all that any client has seen.
    pub(super) async fn catch_up(&mut self) {
        self.style = if self.style == Style::Slow { Style::Prompt } else { self.style };
        let has_caught_up = |this: &Self| this.next > this.caller.journal.borrow().seen;
        while !has_caught_up(self) {
            self.session(has_caught_up).await;
        }
    }

    async fn session(&mut self, is_done: impl Fn(&Self) -> bool) {
        let mut session = Session { node: 0, keys: self.keys.clone(), start: self.next, steps: Vec::new() };
        // Nodes fail, so any stream may. The audit judges what it has delivered, and the end of the run that it gets on.
        if self.follow(&mut session, is_done).await.is_err() {
            self.caller.rest(50).await;
        }
        if !session.steps.is_empty() {
            self.caller.journal.borrow_mut().sessions.push(session);
        }
    }

    async fn follow(&mut self, session: &mut Session, is_done: impl Fn(&Self) -> bool) -> Result<()> {
        let Keys(key, range_end) = self.keys.clone();
        let create = WatchCreateRequest {
            key,
            range_end,
            start_revision: self.next,
            prev_kv: true,
            ..Default::default()
        };
        let progress = stream::unfold(Duration::ZERO, async |pause| {
            sleep(pause).await;
            Some((WatchRequest::from(Empty {}), PROGRESS_INTERVAL))
        });
        let requests = stream::iter([create.into()]).chain(progress);
        let (node, client) = timeout(TIMEOUT, self.caller.connect()).await??;
        session.node = node;
        let mut responses =
            timeout(TIMEOUT, client.streaming("/etcdserverpb.Watch/Watch", requests)).await??;
        loop {
            let response: WatchResponse =
                timeout(TIMEOUT, responses.message()).await??.context("it has ended")?;
            ensure!(!response.canceled || response.compact_revision != 0, "it is cancelled");
            if response.created {
                if self.style == Style::Slow {
                    self.caller.rest(5000).await;
                }
                continue;
            }
            session.steps.push(self.accept(&response));
            if response.canceled || is_done(self) {
                return Ok(());
            }
        }
    }

    fn accept(&mut self, response: &WatchResponse) -> Step {
        let mut journal = self.caller.journal.borrow_mut();
        if response.canceled {
            self.next = response.compact_revision;
            return Step::Compacted(response.compact_revision);
        }
        if response.events.is_empty() {
            let revision = response.header.as_ref().map_or(0, |it| it.revision);
            self.next = self.next.max(revision + 1);
            journal.see(revision);
            return Step::Progress(revision);
        }
        let shorten = |it: &Event| Event {
            kind: it.kind,
            kv: it.kv.as_ref().map(shortened),
            prev_kv: it.prev_kv.as_ref().map(shortened),
        };
        let events = Vec::from_iter(response.events.iter().map(shorten));
        for kv in events.iter().filter_map(|it| it.kv.as_ref()) {
            self.next = kv.mod_revision + 1;
            journal.see(kv.mod_revision);
            if kv.version == 0 {
                journal.end_lease(&kv.key);
            }
            journal.reference.extend((self.style == Style::Reference).then(|| kv.clone()));
        }
        Step::Events { events, compacting: journal.compacting() }
    }
}
