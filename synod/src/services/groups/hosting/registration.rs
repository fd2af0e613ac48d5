//! Keeps this node's entry in the catalog up to date. Each error is the reason why the node must stop.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use synod_transport::store::StoreError;
use tokio::time::{sleep, timeout};

use super::host::GroupHost;
use super::label::{Label, StoredLabel};
use super::readiness::begin_rebuilding;
use crate::base::retry::Retry;
use crate::services::groups::catalog::{Catalog, Change, Offer};
use crate::storage::record::{NodeRecord, SharedRecord};

/// The record of [`remember_replaced_logs`].
const REPLACED_LOGS: &str = "replaced-logs";
/// How many election timeouts pass between two generations of the label. A stale copy of the log that is more recent may go unnoticed.
const GENERATION_TIMEOUTS: u32 = 5;
/// After this many attempts, the pause is an election timeout.
const QUICK_ATTEMPTS: u32 = 100;

/// Registers this node in the catalog, after a linearizable read. No replica may start earlier: a restarted node replays old versions of the
/// catalog, whose replicas may have been erased since, and would vote without knowing what they have promised.
pub(super) async fn register(
    host: &GroupHost,
    stored: &mut StoredLabel,
    record: &SharedRecord,
) -> Result<(), Unregistered> {
    let (mut retry, mut attempts) = (Retry::forever(), 0u32);
    loop {
        if host.default.catch_up().await.is_ok() {
            let acknowledged = remember_replaced_logs(host, record).await?.remove(&host.id);
            if host.catalog.read(|it| stored.label.is_outdated(it))
                || acknowledged > Some(stored.label.generation)
            {
                stored.replace(Label { id: 0, ..stored.label }).await?;
                return Err(Unregistered::Outdated);
            }
            // Refuse to start without this kind. Otherwise placement would assign replicas that this node can't run.
            if let Some(kind) = missing_kind(host) {
                return Err(Unregistered::MissingKind(kind));
            }
            let Some(change) = registration(host) else { return Ok(()) };
            if host.catalog.read(|it| !it.groups.is_empty() && !it.hosts.contains_key(&host.id)) {
                begin_rebuilding(record).await?;
            }
            host.report(vec![change]).await;
        }
        attempts = attempts.saturating_add(1);
        match attempts < QUICK_ATTEMPTS {
            true => drop(retry.pause().await),
            false => sleep(host.election_timeout).await,
        }
    }
}

/// The last generation of each earlier shared log of this node that still has replicas. The catalog forgets it when
/// the node registers with another log, but an old copy of the earlier one may return.
async fn remember_replaced_logs(
    host: &GroupHost,
    record: &SharedRecord,
) -> Result<BTreeMap<u64, u64>, StoreError> {
    let (catalog, node, own) = (host.catalog.read(Catalog::clone), host.identity.id.get(), host.id);
    let update = move |record: &mut NodeRecord| {
        let mut logs: BTreeMap<u64, u64> = record.identity.get(REPLACED_LOGS)?.unwrap_or_default();
        let Some((id, replaced)) = catalog.host_of(node).filter(|(id, _)| *id != own) else {
            return Ok(logs);
        };
        let generation = logs.entry(id).or_default();
        *generation = replaced.generation.max(*generation);
        logs.retain(|id, _| catalog.groups.values().flat_map(|it| &it.replicas).any(|it| it.host == *id));
        record.set(REPLACED_LOGS, Some(&logs).filter(|it| !it.is_empty())).map(|()| logs)
    };
    record.with(update).await
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Unregistered {
    #[error(
        "the directory `groups-log` is older than what this node has acknowledged, perhaps because it is a restored copy; start the node again, so that its replicas are replaced"
    )]
    Outdated,
    #[error(
        "the cluster has groups of the kind {0:?}; run the program of the other nodes, which adds it with `NodeBuilder::group_kind`"
    )]
    MissingKind(String),
    #[error(transparent)]
    Store(#[from] StoreError),
}

pub(super) async fn keep(host: &GroupHost, stored: &mut StoredLabel) -> String {
    let mut turn = 0;
    loop {
        host.default.ticks.next(host.election_timeout).await;
        turn = (turn + 1) % GENERATION_TIMEOUTS;
        if turn == 0 && host.has_worked.swap(false, Relaxed) {
            let next = Label { generation: stored.label.generation.saturating_add(1), ..stored.label };
            if let Err(error) = stored.replace(next).await {
                return format!("the shared log of the groups has failed: {error}");
            }
        }
        let Label { id, generation, .. } = stored.label;
        let is_draining = host.catalog.read(|it| it.hosts.get(&id).is_some_and(|it| it.is_draining));
        host.default.changes.priorities.is_draining.store(is_draining, Relaxed);
        let is_behind =
            host.catalog.read(|it| it.hosts.get(&id).is_some_and(|it| it.generation < generation));
        let advance = is_behind.then_some(Change::Advance { host: id, generation });
        // Register again if needed: the disk may have filled, or a late message from before a restart may have replaced the entry.
        let changes: Vec<_> = registration(host).into_iter().chain(advance).collect();
        if !changes.is_empty() && timeout(host.election_timeout, host.report(changes)).await.is_err() {
            tracing::debug!("the catalog doesn't answer");
        }
    }
}

fn missing_kind(host: &GroupHost) -> Option<String> {
    let catalog = host.catalog.read(Catalog::clone);
    catalog.groups.values().map(|it| &it.definition.kind).find(|kind| !host.kinds.contains(kind)).cloned()
}

/// The change that registers this node, or `None` if its entry in the catalog is up to date.
fn registration(host: &GroupHost) -> Option<Change> {
    let GroupHost { id, identity, options, catalog, .. } = host;
    let (zone, capacity) = (options.zone.clone(), options.max_replicas as u64);
    let offer = Offer {
        node: identity.id.get(),
        zone,
        capacity,
        kinds: host.kinds.clone(),
        is_full: host.default.is_full(),
    };
    let is_known = catalog.read(|it| it.hosts.get(id).is_some_and(|it| it.offer == offer));
    (!is_known).then_some(Change::Register { cluster: identity.cluster.0, host: *id, offer })
}
