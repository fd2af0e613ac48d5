//! Before a node takes part, it makes sure that its data directory isn't a copy.

use synod_tcp::Superseded;
use synod_transport::store::StoreError;

use super::peers::StoredPeers;
use crate::base::error::{Loss, StartError};
use crate::replica::group::DefaultReplica;
use crate::storage::copies::Lineage;
use crate::storage::record::{NodeRecord, SharedRecord};

const RESTORED_AGAIN: &str = "a peer has met this member after an earlier restore with the same snapshot, members and token. To restore \
    again, use another token on all hosts, or start this node once all are restored. To replace only this member, empty its data directory";

/// Fails if this data directory turns out to be a copy. Call this before the protocol runs, and before any peer learns this node's address.
pub(in crate::replica) async fn introduce(
    group: &DefaultReplica,
    record: &SharedRecord,
) -> Result<(), StartError> {
    let (members, peers, address) = (group.members(), &group.changes.peers, group.address);
    group.changes.names.apply(&members, peers);
    let lineage = record.with(|record| Lineage::load(&record.identity)).await?;
    if let Err(verdict) =
        lineage.introduce(peers, address, members.get(group.identity.id).map(|it| it.address)).await
    {
        // A restored founder that has never run has promised nothing, and may start once its peers are restored too.
        let is_restored = group.rivalry.restored_at() > 0 && verdict == Superseded::Outdated;
        let refuse = move |record: &mut NodeRecord| match is_restored && StoredPeers::load(record)?.is_none()
        {
            true => Ok(StartError::Refused(RESTORED_AGAIN.to_owned())),
            false => store_verdict(record, verdict),
        };
        return Err(record.with(refuse).await?);
    }
    if lineage.address != Some(address) {
        record.with(move |record| lineage.running_at(address).save(&mut record.identity)).await?;
    }
    Ok(())
}

/// Stores the verdict so that all later starts fail too, even if the peers that noticed the copy are down then. Returns the error to report.
pub(crate) fn store_verdict(record: &mut NodeRecord, verdict: Superseded) -> Result<StartError, StoreError> {
    match verdict {
        Superseded::Running(original) => {
            Lineage::store_original(&mut record.identity, original).map(|()| StartError::Copy(original))
        }
        _ => record.note_outdated().map(|()| Loss::Entries.into()),
    }
}
