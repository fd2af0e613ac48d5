//! Before a node takes part, it makes sure that its data directory isn't a copy.

use synod_tcp::Superseded;
use synod_transport::store::StoreError;

use super::group::DefaultReplica;
use crate::base::error::StartError;
use crate::storage::copies::Lineage;
use crate::storage::record::{NodeRecord, SharedRecord};

/// The protocol must not run yet, and nobody may have heard of this node's address.
pub(super) async fn introduce(group: &DefaultReplica, record: &SharedRecord) -> Result<(), StartError> {
    let (members, peers, address) = (group.members(), &group.changes.peers, group.address);
    group.changes.names.apply(&members, peers);
    let lineage = record.with(|record| Lineage::load(&record.identity)).await?;
    if let Err(verdict) =
        lineage.introduce(peers, address, members.get(group.place.id).map(|it| it.address)).await
    {
        return Err(record.with(move |record| store_verdict(record, verdict)).await?);
    }
    if lineage.address != Some(address) {
        record.with(move |record| lineage.running_at(address).save(&mut record.identity)).await?;
    }
    Ok(())
}

/// Makes all later starts fail, because the peers that know better may be down then. Returns the error to report.
pub(crate) fn store_verdict(record: &mut NodeRecord, verdict: Superseded) -> Result<StartError, StoreError> {
    match verdict {
        Superseded::Running(original) => {
            Lineage::store_original(&mut record.identity, original).map(|()| StartError::Copy(original))
        }
        _ => record.note_outdated().map(|()| StartError::EntriesLost),
    }
}
