//! The service `Cluster`. Members have the ids that `synodctl` shows.

use std::sync::Arc;

use synod::{Admin, AdminError, Consistency};
use tonic::Status;

use super::service::Api;
use crate::error::{BAD_TRANSFEREE, MEMBER_NOT_FOUND, NOT_A_LEARNER};
use crate::wire::cluster::{Member, MemberId, MemberListRequest, MemberListResponse, MoveLeaderRequest};
use crate::wire::kv::Done;

impl Api {
    pub(crate) async fn member_list(
        self: Arc<Self>,
        request: MemberListRequest,
    ) -> Result<MemberListResponse, Status> {
        let consistency =
            if request.linearizable { Consistency::Linearizable } else { self.replica.local().await };
        let announced = self.replica.read(consistency, |it| it.state.members.clone()).await?;
        let configuration = self.replica.members();
        let members = configuration.iter().map(|(id, node)| {
            // A member without a name hasn't started, as in etcd.
            let mut member = announced.get(&id.get()).map(|it| Member::clone(it)).unwrap_or_default();
            if member.peer_urls.is_empty() {
                member.peer_urls.push(format!("http://{}", node.address));
            }
            Member { id: id.get(), is_learner: !configuration.votes(id), ..member }
        });
        Ok(MemberListResponse { header: self.replica.header(0), members: members.collect() })
    }

    /// Removes a member if the safety checks of `synodctl can-stop` and `synodctl members remove` allow it.
    pub(crate) async fn member_remove(
        self: Arc<Self>,
        MemberId { id }: MemberId,
    ) -> Result<MemberListResponse, Status> {
        self.votes(id).await?.ok_or(MEMBER_NOT_FOUND)?;
        let before = Arc::clone(&self).member_list(MemberListRequest::default()).await?;
        // Ask `can_stop` first: the removal itself would wait for a silent voter to return, but etcd's clients expect a refusal.
        // Skip that check with two voters, because one of two can never stop, but can be removed.
        if before.members.iter().filter(|it| !it.is_learner).count() > 2 {
            self.admin().can_stop(&[id]).await.map_err(|error| match error {
                AdminError::Refused(why) => Status::failed_precondition(format!(
                    "synod-etcd: {why}; start or remove the members that are down, which `etcdctl endpoint health --cluster` shows"
                )),
                error => admin_failed(error),
            })?;
        }
        self.admin().remove(id).await.map_err(admin_failed)?;
        // Answer from the earlier list, because this node may be the one that was removed.
        Ok(MemberListResponse {
            members: before.members.into_iter().filter(|it| it.id != id).collect(),
            ..before
        })
    }

    pub(crate) async fn member_promote(
        self: Arc<Self>,
        MemberId { id }: MemberId,
    ) -> Result<MemberListResponse, Status> {
        if self.votes(id).await?.ok_or(MEMBER_NOT_FOUND)? {
            return Err(NOT_A_LEARNER.into());
        }
        self.admin().promote(id).await.map_err(admin_failed)?;
        self.member_list(MemberListRequest { linearizable: true }).await
    }

    /// Unlike in etcd, any member takes this request.
    pub(crate) async fn move_leader(self: Arc<Self>, request: MoveLeaderRequest) -> Result<Done, Status> {
        if self.votes(request.target_id).await? != Some(true) {
            return Err(BAD_TRANSFEREE.into());
        }
        self.admin().transfer(Some(request.target_id)).await.map_err(admin_failed)?;
        Ok(self.done(0))
    }

    /// An `Admin` with a short timeout. By default it retries for a minute, but etcdctl waits five seconds, and would never show the reason.
    fn admin(&self) -> Admin {
        self.replica.admin.clone().with_timeout(self.replica.options.request_timeout / 2)
    }

    /// Whether a member votes, or `None` if there is no such member.
    async fn votes(&self, id: u64) -> Result<Option<bool>, Status> {
        self.replica.read(Consistency::Linearizable, |_| ()).await?;
        let members = self.replica.members();
        Ok(members.get(id.into()).map(|_| members.votes(id.into())))
    }
}

pub(super) fn admin_failed(error: AdminError) -> Status {
    match error {
        AdminError::Refused(why) => Status::failed_precondition(format!("synod-etcd: {why}")),
        error => Status::unavailable(format!("synod-etcd: {error}")),
    }
}
