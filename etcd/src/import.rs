//! Copies a running etcd into a new cluster, with its history and its leases.
//!
//! It reads the keys at the source's compacted revision, and then watches from there until the source has been quiet for a while. The target
//! refuses its clients from the first step to the last, so an import that fails leaves nothing half visible, and can be repeated.

pub(crate) mod client;
mod endpoint;

use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message;
use tokio::time::{Instant, timeout_at};

use self::endpoint::{ALL_KEYS, EtcdEndpoint, TIMEOUT};
pub use self::endpoint::{Endpoint, ImportError};
use crate::store::keyspace::{OVERHEAD_BYTES, cost};
use crate::wire::kv::{Empty, KeyValue, RangeRequest};
use crate::wire::lease::LeaseLeasesResponse;
use crate::wire::log::{Accounts, Import, Lease, Outcome};
use crate::wire::watch::WatchResponse;

const PAGE_KEYS: i64 = 500;
const STEP_BYTES: usize = 256 << 10;

/// What an import has copied.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Imported {
    /// The revision of both clusters.
    pub revision: i64,
    /// How many versions of keys were copied, including deletions.
    pub versions: u64,
    /// How many leases were copied. Each starts its full TTL again.
    pub leases: u64,
    /// The users whose password wasn't copied, because etcd reveals none. They can't use one until it is set in the target.
    pub users_without_password: Vec<String>,
}

/// Copies the keys, the history since the last compaction, the leases, the users and the roles of an etcd into a cluster that was never
/// written to. If the source requires authentication, so does the target afterwards.
///
/// The source must have no writers. To prove that, the import waits for `quiet` after its start, and fails if any key was put meanwhile.
///
/// # Errors
/// See [`ImportError`].
pub async fn import(source: &Endpoint, target: &Endpoint, quiet: Duration) -> Result<Imported, ImportError> {
    let (source, target) = (EtcdEndpoint::open(source).await?, EtcdEndpoint::open(target).await?);
    let (start, quiet_until) = (source.revision().await?, Instant::now() + quiet.min(TIMEOUT * 60));
    let compacted = source.compacted().await?;
    let accounts = source.accounts().await?;
    let mut copy = Copy::begin(target, measure(&source, compacted, start).await?).await?;
    let may_lack_events = compacted > 1 && !copy.base(&source, compacted).await?;
    let mut leases = BTreeMap::new();
    let (mut changes, mut copied) = (source.watch(compacted.max(1)).await?, compacted.max(2) - 1);
    loop {
        // Leases may end meanwhile, so the list counts only if the revision is the same before and after it.
        let (is_last_list, revision) = (Instant::now() >= quiet_until, source.revision().await?);
        leases = source.leases(&leases).await?;
        while copied < revision {
            match source.next(&mut changes, may_lack_events && revision == compacted).await? {
                Some(response) => copied = copy.events(response, start).await?.unwrap_or(copied),
                None => copied = revision,
            }
        }
        if let Ok(response) = timeout_at(quiet_until, changes.message()).await {
            copied = copy.events(source.checked(response)?, start).await?.unwrap_or(copied);
        } else if is_last_list && source.revision().await? == revision {
            if source.accounts().await? != accounts {
                return Err(ImportError::InUse("its users or roles were changed".to_owned()));
            }
            copy.accounts(source.with_own_password(accounts).await?).await?;
            return copy.finish(source.is_protected, leases, revision, compacted).await;
        }
    }
}

/// Reads the source once without copying it, and returns how much of the target's quota it takes. A small key takes more here than in etcd.
async fn measure(source: &EtcdEndpoint<'_>, compacted: i64, revision: i64) -> Result<u64, ImportError> {
    let mut copy = Copy::default();
    let may_lack_events = compacted > 1 && !copy.base(source, compacted).await?;
    let (mut changes, mut read) = (source.watch(compacted.max(1)).await?, compacted.max(2) - 1);
    while read < revision {
        let Some(response) = source.next(&mut changes, may_lack_events && revision == compacted).await?
        else {
            break;
        };
        read = copy.events(response, revision).await?.unwrap_or(read);
    }
    let listed: LeaseLeasesResponse = source.call("/etcdserverpb.Lease/LeaseLeases", Empty {}).await?;
    Ok(copy.cost + listed.leases.len() as u64 * OVERHEAD_BYTES)
}

/// Collects the steps for the target.
#[derive(Default)]
struct Copy<'a> {
    /// `None` while the source is only measured.
    target: Option<EtcdEndpoint<'a>>,
    /// What the versions count towards the quota.
    cost: u64,
    step: Import,
    step_bytes: usize,
    imported: Imported,
}

impl<'a> Copy<'a> {
    async fn begin(target: EtcdEndpoint<'a>, bytes: u64) -> Result<Self, ImportError> {
        let mut copy =
            Self { target: Some(target), step: Import { bytes, ..Import::default() }, ..Self::default() };
        copy.step.session = copy.flush().await?.index;
        Ok(copy)
    }

    /// Copies the versions that are older than the compacted revision, and still current at it. Returns whether that revision has put a
    /// key, which the watch must then deliver.
    async fn base(&mut self, source: &EtcdEndpoint<'_>, revision: i64) -> Result<bool, ImportError> {
        let (mut key, mut has_put) = (ALL_KEYS, false);
        loop {
            let request = RangeRequest {
                key,
                range_end: ALL_KEYS,
                limit: PAGE_KEYS,
                revision,
                ..RangeRequest::default()
            };
            let page = source.range(request).await?;
            let next = page.kvs.last().filter(|_| page.more).map(|last| [&last.key, &[0][..]].concat());
            has_put |= page.kvs.iter().any(|kv| kv.mod_revision == revision);
            for kv in page.kvs.into_iter().filter(|kv| kv.mod_revision < revision) {
                self.version(kv).await?;
            }
            let Some(next) = next else { return Ok(has_put) };
            key = next.into();
        }
    }

    /// Copies the events of a response, and returns the revision of the last one. A put after `start` is an error, because the source must have
    /// no writers. Deletions are accepted, because leases may still expire.
    async fn events(&mut self, response: WatchResponse, start: i64) -> Result<Option<i64>, ImportError> {
        let mut last = None;
        for kv in response.events.into_iter().filter_map(|it| it.kv) {
            if kv.mod_revision > start && !kv.is_deletion() {
                return Err(ImportError::InUse(format!("the key \"{}\" was written", kv.key.escape_ascii())));
            }
            last = Some(kv.mod_revision);
            self.version(kv).await?;
        }
        Ok(last)
    }

    async fn version(&mut self, kv: KeyValue) -> Result<(), ImportError> {
        self.make_room(kv.encoded_len()).await?;
        self.imported.versions += 1;
        self.cost += cost(&kv);
        self.step.versions.push(kv);
        Ok(())
    }

    async fn accounts(&mut self, Accounts { users, roles, .. }: Accounts) -> Result<(), ImportError> {
        for role in roles {
            self.make_room(role.encoded_len()).await?;
            self.step.accounts.get_or_insert_default().roles.push(role);
        }
        for user in users {
            self.make_room(user.encoded_len()).await?;
            self.imported.users_without_password.extend(user.password.is_none().then(|| user.name.clone()));
            self.step.accounts.get_or_insert_default().users.push(user);
        }
        Ok(())
    }

    /// The step that shows the keys also enables authentication.
    async fn finish(
        mut self,
        is_protected: bool,
        leases: BTreeMap<i64, i64>,
        revision: i64,
        compacted: i64,
    ) -> Result<Imported, ImportError> {
        for (id, ttl) in leases {
            let lease = Lease { id, ttl, granted: 0 };
            self.make_room(lease.encoded_len()).await?;
            self.imported.leases += 1;
            self.step.leases.push(lease);
        }
        if is_protected {
            self.step.accounts.get_or_insert_default().is_enabled = true;
        }
        (self.step.revision, self.step.compacted) = (revision, compacted);
        self.flush().await?;
        Ok(Imported { revision, ..self.imported })
    }

    async fn make_room(&mut self, bytes: usize) -> Result<(), ImportError> {
        if self.step_bytes + bytes > STEP_BYTES {
            self.flush().await?;
        }
        self.step_bytes += bytes;
        Ok(())
    }

    async fn flush(&mut self) -> Result<Outcome, ImportError> {
        let next = Import { session: self.step.session, ..Import::default() };
        self.step_bytes = 0;
        match (&self.target, std::mem::replace(&mut self.step, next)) {
            (Some(target), step) => target.call("/synod.etcd.Migration/Import", step).await,
            (None, _) => Ok(Outcome::default()),
        }
    }
}
