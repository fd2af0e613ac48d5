//! Follows one group from node to node. Any node knows where its replicas are, and each replica knows the leader.

use std::any::Any;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;

use crate::net::rpc::{Request, Response, Rpc, Target};

/// The most nodes that a request tries: a replica and then the leader, and both once more in case the leader has just changed.
const MAX_HOPS: usize = 4;

/// One group, as its clients see it.
pub(super) struct Route {
    cluster: Arc<dyn Rpc>,
    group: u64,
    /// Where to send requests that need the leader, and those that any replica can answer. `None` is this node, or any node for a remote client.
    leader: Mutex<Option<Target>>,
    replica: Mutex<Option<Target>>,
}

impl Route {
    pub(crate) fn new(cluster: Arc<dyn Rpc>, group: u64) -> Self {
        Self { cluster, group, leader: Mutex::default(), replica: Mutex::default() }
    }
}

#[async_trait]
impl Rpc for Route {
    async fn request(&self, request: Request) -> Response {
        let is_read = matches!(request, Request::Query(_) | Request::Stale(_) | Request::Watch { .. });
        let known = if is_read { &self.replica } else { &self.leader };
        let mut target = lock(known).clone();
        for _ in 0..MAX_HOPS {
            let request = Request::InGroup(self.group, Box::new(request.clone()));
            let response = self.cluster.request_via(target.as_ref(), request).await;
            if let Some(next) = response.target() {
                target = Some(next);
                lock(known).clone_from(&target);
                continue;
            }
            if matches!(response, Response::NotDone(_) | Response::InDoubt(_)) {
                // Forget the target only if it is still the one that has failed. Other requests may have found a better node meanwhile.
                lock(known).take_if(|it| Some(&*it) == target.as_ref());
            }
            return response;
        }
        *lock(known) = None;
        Response::NotDone("the nodes don't agree on who leads the group".to_owned())
    }

    fn enter(&self) -> Result<Option<Arc<dyn Any + Send + Sync>>, String> {
        self.cluster.enter()
    }
}

fn lock(target: &Mutex<Option<Target>>) -> MutexGuard<'_, Option<Target>> {
    target.lock().unwrap_or_else(PoisonError::into_inner)
}
