//! Gives a group that has lost its quorum a new one, from its best surviving replica. The other groups don't notice. `synod/spec/GroupRecovery.tla` specifies it.
//!
//! | Step, on the leader of the default group | If it is interrupted after this step |
//! |---|---|
//! | check that the quorum is lost for good, and let each survivor save and verify its data and say where its log ends | Nothing has changed |
//! | mark all replicas but the best as damaged | No other replica can be chosen any more, so the next attempt continues with this one |
//! | let its node make it the only voter, if its log still ends there | The group serves, and placement replaces the other replicas |

use crate::membership::redundancy::Condition;
use synod_transport::ids::{LogIndex, NodeId, Position};
use tokio::sync::oneshot;

use super::host::GroupHost;
use super::manager::Examination;
use super::requests::GroupServer;
use crate::net::rpc::{Request, Response};
use crate::services::groups::catalog::{Change, Key};
use crate::services::redundancy::census::{ReplicaStatus, worst_condition};

impl GroupServer {
    /// Does nothing to a group that has a quorum.
    pub(super) async fn recover(&self, group: u64) -> Result<(), Response> {
        let host = &self.host;
        let term = host.default.require_leader()?;
        let placing = host.surveyor.placing.lock().await;
        let survey = host.surveyor.survey().await?;
        let record =
            survey.census.catalog.groups.get(&group).ok_or_else(|| refused("the group was deleted"))?;
        let statuses = survey.census.statuses(group, record, |_| true);
        let condition = worst_condition(&survey.census.voters(group, record), |_, status| status.replica());
        let with = |wanted| statuses.iter().find(|(_, status)| *status == wanted).map(|(node, _)| node);
        match (condition, with(ReplicaStatus::Silent), with(ReplicaStatus::Starting)) {
            (Condition::Available, ..) => return Ok(()),
            // A silent replica may have more writes than the others, or be part of a quorum that this node doesn't see.
            (_, Some(node), _) => {
                return Err(refused(format!(
                    "node {node} has a replica, and is down; start it, or force its removal"
                )));
            }
            (_, _, Some(node)) => {
                return Err(Response::NotDone(format!("node {node} is starting its replica")));
            }
            (Condition::Unavailable, ..) => {
                return Err(refused(
                    "the group has its data, but replicas have failed; their nodes' logs say why",
                ));
            }
            _ => {}
        }
        let mut survivors = Vec::new();
        for (replica, (node, _)) in
            record.replicas.iter().zip(&statuses).filter(|(_, (_, status))| *status != ReplicaStatus::Lost)
        {
            let key = Key::new(group, replica.member);
            let Some(last) = self.examine_on(*node, key, None).await? else { continue };
            survivors.extend(
                (last > Position::ZERO || replica.member <= record.founders).then_some((last, key, *node)),
            );
        }
        let (last, best, node) = survivors.into_iter().max().ok_or_else(|| {
            refused("no copy of the group is left that can run; copy the directories `damaged` and `replica-state` of its nodes elsewhere, then delete the group, and restore it if you have a backup")
        })?;
        let others = record.replicas.iter().map(|it| Key::new(group, it.member)).filter(|key| *key != best);
        host.default.change_in(term, others.map(Change::Damaged).collect()).await?;
        drop(placing);
        self.examine_on(node, best, Some(last)).await?;
        Err(Response::NotDone(format!("the replica on node {node} is starting")))
    }

    /// Answers [`Request::Examine`].
    pub(crate) async fn examine(
        &self,
        key: Key,
        recover_at: Option<(u64, u64)>,
    ) -> Result<Response, Response> {
        Ok(Response::cbor(self.examine_here(key, recover_at.map(from_wire)).await?.map(to_wire)))
    }

    async fn examine_here(
        &self,
        key: Key,
        recover_at: Option<Position>,
    ) -> Result<Option<Position>, Response> {
        // Catch up with the catalog first, because the recovery retires all member ids that the catalog has given out.
        self.host.default.catch_up().await.map_err(|why| Response::NotDone(why.to_string()))?;
        if recover_at.is_none() {
            self.save_state(key).await?;
        }
        let ((done, outcome), stopped) =
            (oneshot::channel(), || Response::NotDone("the replica has stopped".to_owned()));
        self.examinations.send(Examination { key, recover_at, done }).await.map_err(|_| stopped())?;
        outcome.await.map_err(|_| stopped())?
    }

    /// Takes a snapshot before an examination stops the replica, whose memory may have the only intact copy of its state.
    async fn save_state(&self, key: Key) -> Result<(), Response> {
        let found =
            self.host.replicas().get(&key).map(|it| (it.local.clone(), it.feed.condition().is_outvoted()));
        let Some((replica, is_outvoted)) = found else { return Ok(()) };
        // A stalled replica that is its own snapshot has nothing in memory, and may have lost its database. But an
        // outvoted database looks intact, so its snapshot must fail here, before it can be chosen.
        let status = replica.handle.status();
        let has_only_files = status.stalled.is_some() && status.storing.uses_markers && !is_outvoted;
        if status.applied_index == LogIndex::ZERO || has_only_files {
            return Ok(());
        }
        // Try twice: at an unchanged index, the first attempt only finds out that the stored snapshot is damaged.
        let saved = match replica.compact(true).await {
            Ok(_) => Ok(()),
            Err(_) => replica.compact(true).await.map(drop),
        };
        saved.map_err(|error| {
            Response::NotDone(format!("node {} can't save its replica: {error}", self.host.identity.id))
        })
    }

    async fn examine_on(
        &self,
        node: NodeId,
        key: Key,
        recover_at: Option<Position>,
    ) -> Result<Option<Position>, Response> {
        let GroupHost { identity, default, router, .. } = &*self.host;
        if node == identity.id {
            return self.examine_here(key, recover_at).await;
        }
        let target =
            default.changes.target(node).ok_or_else(|| Response::NotDone(format!("node {node} has left")))?;
        let request = Request::Examine { key, recover_at: recover_at.map(to_wire) };
        match router.request_to(&target, request).await {
            Response::Done(reply) => minicbor_serde::from_slice::<Option<_>>(&reply)
                .map(|last| last.map(from_wire))
                .map_err(refused),
            failure => Err(failure),
        }
    }
}

fn to_wire(at: Position) -> (u64, u64) {
    (at.term.get(), at.index.get())
}

fn from_wire((term, index): (u64, u64)) -> Position {
    Position::new(term, index)
}

fn refused(why: impl std::fmt::Display) -> Response {
    Response::Refused(why.to_string())
}
