//! Whether a node runs, and whether it should get requests. All errors are sentences for an operator.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_node::{Consistency, ReadError};

use super::running::RunningNode;
use crate::base::retry::Retry;
use crate::replica::group::DefaultReplica;
use crate::replica::lifecycle::Gate;

/// How long the read may take.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Looks at a node without keeping it running.
pub(crate) struct Readiness {
    group: Weak<DefaultReplica>,
    gate: Arc<Gate>,
}

impl Readiness {
    pub(crate) fn new(node: &RunningNode) -> Self {
        Self { group: Arc::downgrade(&node.group), gate: Arc::clone(&node.lifecycle.gate) }
    }

    pub(crate) fn check(self) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async move {
            self.is_serving()?;
            self.read().await
        })
    }

    /// Everything that readiness needs, except for a read.
    pub(crate) fn is_serving(&self) -> Result<(), String> {
        let group = self.running()?;
        self.gate.enter().map_err(|_| "the node is stopping")?;
        if let Some(cause) = group.own_stall() {
            return Err(cause);
        }
        if !*group.is_joined.borrow() {
            return Err("the node is still joining the cluster".to_owned());
        }
        // Not ready while a predecessor votes, which an autopilot may take a while to change. Replacing the next node could cost the quorum.
        let members = group.members();
        if group.changes.predecessors(&members, group.identity.id).into_iter().any(|old| members.votes(old)) {
            return Err("the node that this one replaces still has a vote".to_owned());
        }
        group.unready.borrow().clone().map_or(Ok(()), Err)
    }

    /// Makes a linearizable read. It needs a leader, a quorum, and a state that isn't far behind.
    pub(crate) async fn read(&self) -> Result<(), String> {
        let (group, mut retry) = (self.running()?, Retry::within(TIMEOUT));
        let failure = loop {
            match retry.attempt(group.handle.read(Consistency::Linearizable, |_| ())).await {
                Some(Ok(())) => return Ok(()),
                Some(Err(ReadError::NotLeader { .. } | ReadError::Unavailable)) if retry.pause().await => {}
                Some(Err(error)) => break format!("a linearizable read has failed: {error}"),
                None => break format!("a linearizable read takes longer than {TIMEOUT:?}"),
            }
        };
        let has_leader = group.status.borrow().leader.is_some();
        Err(if has_leader { failure } else { "there is no leader; a quorum may be unreachable".to_owned() })
    }

    pub(crate) fn running(&self) -> Result<Arc<DefaultReplica>, String> {
        let group = self.group.upgrade().ok_or("the node has stopped")?;
        let is_stopped = group.status.borrow().stopped;
        match group.failure() {
            Some(why) => Err(format!("the node has failed: {why}")),
            None if is_stopped => Err("the node has stopped".to_owned()),
            None => Ok(group),
        }
    }
}
