//! Runs the typed queries of an SQL application beside its commands, and ends them when their callers have gone.

use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use synod_node::{Consistency, Handle, ReadError};
use synod_service::internal::{DetachedQuery, Interrupt};
use synod_transport::service::Service as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::erased::{AnyService, AppType};
use crate::base::environment::Environment;

/// How many queries run at once, each with a thread and a connection: on one replica, and on all replicas of a node. Further ones wait.
const PER_REPLICA: u8 = 8;
const PER_NODE: usize = 64;

/// The places for the running queries of one replica.
pub(crate) struct QueryPlaces {
    own: Arc<Semaphore>,
    node: Arc<Semaphore>,
    environment: Environment,
}

/// Interrupts a query when it is dropped.
struct Caller(Option<Interrupt>);

impl QueryPlaces {
    /// For the first replica of a node.
    pub(crate) fn new(environment: Environment) -> Self {
        Self {
            own: Arc::new(Semaphore::new(PER_REPLICA.into())),
            node: Arc::new(Semaphore::new(PER_NODE)),
            environment,
        }
    }

    /// For another replica of the same node.
    pub(crate) fn sibling(&self) -> Self {
        Self { node: Arc::clone(&self.node), ..Self::new(self.environment.clone()) }
    }

    /// Like [`Handle::query`].
    pub(crate) async fn query(
        &self,
        (handle, app): (&Handle<AnyService>, AppType),
        mut consistency: Consistency,
        question: Bytes,
    ) -> Result<Bytes, ReadError> {
        if self.own.available_permits() == 0 {
            // Confirm the read before waiting for a place, so that all waiting queries share the round trips.
            handle.read(std::mem::replace(&mut consistency, Consistency::Stale), |_| ()).await?;
        }
        loop {
            let (place, question) = (self.place().await.ok_or(ReadError::Stopped)?, question.clone());
            let begin = move |service: &AnyService| {
                let query = (app.replica)(service).map_or(Poll::Ready(None), |it| it.detach_query(&question));
                query.map(|query| query.ok_or_else(|| service.query(&question)))
            };
            match handle.read(std::mem::replace(&mut consistency, Consistency::Stale), begin).await? {
                Poll::Ready(Ok(DetachedQuery { run, interrupt })) => {
                    let _caller = Caller(Some(interrupt));
                    // The place stays taken until the query has really ended.
                    return Ok(self.environment.blocking(move || (run(), drop(place)).0).await);
                }
                Poll::Ready(Err(answer)) => return answer.map_err(ReadError::Service),
                Poll::Pending => {
                    drop(place);
                    // The semaphore is fair, so later queries wait behind this.
                    drop(self.own.acquire_many(PER_REPLICA.into()).await);
                }
            }
        }
    }

    async fn place(&self) -> Option<[OwnedSemaphorePermit; 2]> {
        let own = Arc::clone(&self.own).acquire_owned().await.ok()?;
        Some([own, Arc::clone(&self.node).acquire_owned().await.ok()?])
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(|interrupt| interrupt());
    }
}
