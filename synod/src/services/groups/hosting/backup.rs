//! Freezes groups for a backup, and completes their restore.

use std::sync::Arc;

use super::replica::GroupReplica;
use super::requests::GroupServer;
use super::serve::Hosted;
use crate::base::message::backup::BackupRequest;
use crate::net::rpc::{Request, Response};
use crate::services::backup::restore::TOMBSTONE;
use crate::services::backup::server::{BackupServer, Scope};
use crate::services::groups::catalog::{Catalog, Change, Key};
use crate::storage::GroupStores;

impl GroupServer {
    /// Answers a backup request. The group's leader freezes the state, because clients are redirected there. The transfer outlives the replica.
    pub(crate) async fn backup(
        &self,
        server: &BackupServer,
        group: u64,
        request: BackupRequest,
    ) -> Result<Response, Response> {
        if let Some(answered) = server.resume(request).await {
            return answered;
        }
        let leads = |it: &&Arc<GroupReplica>| it.key.group() == group && it.local.leads();
        let leader = self.host.replicas().range(Key::all_of(group)).map(|(_, it)| it).rfind(leads).cloned();
        match leader {
            Some(replica) => {
                server.begin(request, &Hosted(&self.host, &replica), replica.kind.app, Scope::Group).await
            }
            // This also wakes a follower, which finds out if its leader has gone.
            None => match self.host.request(group, Request::Status).await {
                Response::Done(_) => Err(Response::NotDone("the group's leader has changed".to_owned())),
                elsewhere => Err(elsewhere),
            },
        }
    }
}

/// Removes the groups that were deleted during the backup from a restored catalog. Returns the changes, which have to be committed.
pub(super) fn apply_tombstones(stores: &GroupStores, catalog: &mut Catalog) -> Vec<Change> {
    let tombstones = stores.keys().into_iter().map(Key).filter(|key| key.member() == TOMBSTONE);
    let deleted = tombstones.map(Key::group).filter(|group| catalog.groups.contains_key(group));
    let changes: Vec<_> = deleted.map(|group| Change::Delete { group }).collect();
    for change in &changes {
        catalog.apply(change.clone());
    }
    changes
}
