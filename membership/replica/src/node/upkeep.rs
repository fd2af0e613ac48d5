//! What a node does without being asked, and how it ends.

use std::sync::Arc;

use bytes::Bytes;
use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::net::Class;
use synod_transport::replication::replica::next_leader;
use synod_transport::store::FileProbe;

use super::queue::lock;
use super::runtime::Report;
use super::shared::Node;
use crate::error::CallError;

/// With the default heartbeats, the log's files are checked every two seconds.
const TICKS_PER_PROBE: u64 = 10;

impl Node {
    /// Runs until the node ends, and then releases its stores.
    pub(super) async fn keep_up(self: Arc<Self>, probe: Option<Arc<FileProbe>>) {
        for ticks in 0_u64.. {
            if let Some(probe) = probe.clone().filter(|_| ticks % TICKS_PER_PROBE == 0) {
                // A store can go on writing to a deleted file, and so acknowledge what a restart loses.
                self.run_blocking(move |_| probe()).await;
            }
            match self.report() {
                Ok(report) => self.tick(&report).await,
                Err(ended) => return self.release(ended).await,
            }
            self.runtime.sleep(self.options.consensus.heartbeat_interval.saturating_mul(2)).await;
        }
    }

    /// A leader hands over first, so that a deploy needs no election timeout.
    pub(crate) async fn stop(self: &Arc<Self>) {
        if self.report().is_ok() && self.leaders_view().is_ok_and(|it| it.members.1.incoming().len() > 1) {
            // A new leader needs a round of heartbeats to know its followers.
            let round = self.options.consensus.heartbeat_interval.saturating_mul(3);
            self.wait_while(round, || self.successor(LogIndex::ZERO).is_none()).await;
            if let Err(error) = self.hand_over(LogIndex::ZERO).await {
                tracing::debug!("nobody has taken over the leadership: {error}");
            }
        }
        self.release(self.report().err().unwrap_or(CallError::Stopped)).await;
    }

    async fn release(self: &Arc<Self>, why: CallError) {
        self.close(why);
        let node = Arc::clone(self);
        let drop_stores = move || *lock(&node.launch) = None;
        if let Err(error) = self.runtime.unblock(Box::new(drop_stores)).await {
            tracing::error!("the stores were not closed: {error}");
        }
        if let Some(driver) = self.driver.get() {
            driver.stop().await;
        }
    }

    async fn tick(self: &Arc<Self>, report: &Report) {
        let (own, leader) = {
            let state = self.state();
            (state.identity, state.leader())
        };
        let outcome = match leader {
            _ if !own.is_member() => return self.wait_for_founders().await,
            None => return self.greet_peers(),
            Some(leader) if leader != own.id => return,
            // The driver resigns by itself if the service returns an error. One that hangs may only have a
            // long command, so that takes a voter that has got further.
            Some(_) if report.stalled.is_some() => self.hand_over(report.applied.next()).await,
            Some(_) => self.complete_roster().await,
        };
        if let Err(error) = outcome {
            tracing::debug!("the leader's upkeep will be repeated: {error}");
        }
    }

    async fn wait_for_founders(self: &Arc<Self>) {
        if self.options.founders().is_empty() {
            return;
        }
        let Err(why) = self.bootstrap().await else { return };
        let obstacle = format!("the cluster can't be bootstrapped yet: {why}");
        if self.state().obstacle.replace(obstacle.clone()).as_ref() != Some(&obstacle) {
            tracing::info!("{obstacle}");
        }
    }

    /// Invites the other founders, and lets a node that was removed or has moved find out why nobody calls.
    fn greet_peers(self: &Arc<Self>) {
        let state = self.state();
        let others = Vec::from_iter(state.peers.all.keys().copied().filter(|id| *id != state.identity.id));
        drop(state);
        for id in others {
            if let Err(error) = self.enqueue(id, Class::Control, Bytes::new()) {
                tracing::debug!("a peer was not greeted: {error}");
            }
        }
    }

    async fn hand_over(&self, applied: LogIndex) -> Result<(), CallError> {
        match self.successor(applied) {
            Some(successor) => self.transfer(Some(successor)).await,
            None => Ok(()),
        }
    }

    /// On a leader: a voter that has applied this entry, and isn't stalled.
    fn successor(&self, applied: LogIndex) -> Option<NodeId> {
        let state = self.state();
        let presence = |id: &_| state.peers.all.get(id)?.presence();
        let is_fit = |id: &_| presence(id).is_some_and(|it| it.applied >= applied && !it.is_stalled);
        next_leader(state.identity.id, state.view.as_ref()?.caught_up().into_iter().filter(is_fit))
    }
}
