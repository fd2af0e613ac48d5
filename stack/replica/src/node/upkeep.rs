//! What a node does without being asked, and how it ends.

use std::sync::Arc;

use synod_transport::store::FileProbe;

use super::queue::lock;
use super::runtime::Report;
use super::shared::Node;
use crate::error::CallError;

/// With the default heartbeats, the log's files are checked every two seconds.
const TICKS_PER_PROBE: u64 = 20;
/// For how many election timeouts a stop waits for writes. A leader that hangs would never answer them.
const DRAIN_TIMEOUTS: u32 = 3;

impl Node {
    /// Runs until the node ends, and then releases its stores.
    pub(super) async fn keep_up(self: Arc<Self>, probe: Option<Arc<FileProbe>>) {
        let listens_until = self.runtime.now().saturating_add(self.options.consensus.election_timeout);
        for ticks in 0_u64.. {
            if let Some(probe) = probe.clone().filter(|_| ticks % TICKS_PER_PROBE == 0) {
                // A store can go on writing to a deleted file, and so acknowledge what a restart loses.
                self.run_blocking(move |_| probe()).await;
            }
            match self.report() {
                Ok(report) if ticks % 2 == 0 => self.tick(&report, self.runtime.now() >= listens_until).await,
                Ok(_) => {}
                Err(ended) => return self.release(ended).await,
            }
            // A follower only answers, so it would never find out that its leader's process has ended.
            self.silent_leader().inspect(|leader| self.greet(*leader));
            self.wake_watchers();
            self.runtime.sleep(self.options.consensus.heartbeat_interval).await;
        }
    }

    /// A leader hands over first, so that a deploy needs no election timeout.
    pub(crate) async fn stop(self: &Arc<Self>) {
        let timeout = self.options.consensus.election_timeout;
        let _stop = self.stops.begin();
        // The voters would wait an election timeout for a candidate that has gone.
        let is_candidate = || self.report().is_ok() && self.state().is_candidate;
        self.wait_while(timeout, is_candidate).await;
        if self.leading_term().is_some() {
            self.step_down().await;
        }
        let _drain = self.drains.begin();
        self.wait_while(timeout.saturating_mul(DRAIN_TIMEOUTS), || self.proposals.any()).await;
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

    async fn tick(self: &Arc<Self>, report: &Report, has_listened: bool) {
        let (own, leader, wants_successor) = {
            let mut state = self.state();
            state.unfetched.retain(|_, it| it.until > self.runtime.now());
            (state.identity, state.leader(), std::mem::take(&mut state.wants_successor))
        };
        let outcome = match leader {
            _ if !own.is_member() => return self.wait_for_founders(has_listened).await,
            // That invites the other founders, and lets a node that was removed or has moved find out why nobody calls.
            None => return self.greet_all(),
            Some(leader) if leader != own.id => return,
            Some(_) if wants_successor || report.stalled.is_some() => {
                self.give_way(report, wants_successor).await
            }
            Some(_) => self.complete_roster().await,
        };
        if let Err(error) = outcome {
            tracing::debug!("the leader's upkeep will be repeated: {error}");
        }
    }

    async fn wait_for_founders(self: &Arc<Self>, has_listened: bool) {
        if self.options.founders().is_empty() {
            return;
        }
        let Err(why) = self.bootstrap(has_listened).await else { return };
        let obstacle = format!("the cluster can't be bootstrapped yet: {why}");
        if self.state().obstacle.replace(obstacle.clone()).as_ref() != Some(&obstacle) {
            tracing::info!("{obstacle}");
        }
    }
}
