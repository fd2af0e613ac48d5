//! Copies a running etcd into a new cluster, with its history and its leases.
//!
//! It reads the keys at the source's compacted revision, and then watches from there until the source has been quiet for a while. The target
//! refuses its clients from the first step to the last, so an import that fails leaves nothing half visible, and can be repeated.

pub(crate) mod client;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use prost::Message;
use synod::Tls;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;
use tonic::codec::Streaming;

use self::client::Client;
use crate::wire::kv::{Empty, KeyValue, RangeRequest, RangeResponse};
use crate::wire::lease::{LeaseLeasesResponse, LeaseResponse, LeaseTimeToLiveRequest};
use crate::wire::log::{Import, Lease, Outcome};
use crate::wire::watch::{WatchCreateRequest, WatchRequest, WatchResponse};

/// How long one request may take.
const TIMEOUT: Duration = Duration::from_secs(60);
const PAGE_KEYS: i64 = 500;
const STEP_BYTES: usize = 256 << 10;
const ALL_KEYS: Bytes = Bytes::from_static(&[0]);

/// A member of a cluster, as a client reaches it.
#[derive(Clone, Debug)]
pub struct Endpoint {
    url: String,
    tls: Option<Tls>,
}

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
}

/// Why an import has failed. The source is unchanged, and the import can be repeated.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImportError {
    /// A request to the source or the target has failed.
    #[error("{url}: {cause}")]
    Request {
        /// The server.
        url: String,
        /// Its error, or that of the connection.
        cause: String,
    },
    /// The source was written to or compacted during the import, so the target could lack later writes.
    #[error("the source is still in use: {0}; stop its clients, and import again")]
    InUse(String),
}

impl Endpoint {
    /// `url` is like `http://10.0.0.1:2379`. One with `https` needs `tls`, from
    /// [`PemFiles::client`](synod::PemFiles::client) with the URL's host and `alpn(&["h2"])`.
    pub fn new(url: impl Into<String>, tls: Option<Tls>) -> Self {
        Self { url: url.into(), tls }
    }
}

/// Copies the keys, the history since the last compaction, and the leases of an etcd into a cluster that was never written to.
///
/// The source must have no writers. To prove that, the import waits for `quiet` after its start, and fails if any key was put meanwhile.
///
/// # Errors
/// See [`ImportError`].
pub async fn import(source: &Endpoint, target: &Endpoint, quiet: Duration) -> Result<Imported, ImportError> {
    let (source, target) = (EtcdEndpoint::open(source).await?, EtcdEndpoint::open(target).await?);
    let (start, quiet_until) = (source.revision().await?, Instant::now() + quiet.min(TIMEOUT * 60));
    let compacted = source.compacted().await?;
    let mut copy = Copy::begin(target).await?;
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
            return copy.finish(leases, revision, compacted).await;
        }
    }
}

struct EtcdEndpoint<'a> {
    url: &'a str,
    client: Client,
}

impl<'a> EtcdEndpoint<'a> {
    async fn open(endpoint: &'a Endpoint) -> Result<Self, ImportError> {
        let connected = timeout(TIMEOUT, Client::connect(&endpoint.url, endpoint.tls.as_ref())).await;
        let client = connected.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let failed = |error: std::io::Error| ImportError::Request {
            url: endpoint.url.clone(),
            cause: error.to_string(),
        };
        Ok(Self { url: &endpoint.url, client: client.map_err(failed)? })
    }

    async fn call<R: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<R, ImportError> {
        self.in_time(self.client.unary(method, request)).await
    }

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, ImportError> {
        self.call("/etcdserverpb.KV/Range", request).await
    }

    async fn revision(&self) -> Result<i64, ImportError> {
        let response =
            self.range(RangeRequest { key: ALL_KEYS, count_only: true, ..RangeRequest::default() }).await?;
        response.header.map(|it| it.revision).ok_or_else(|| self.failed("its response has no header"))
    }

    /// The lowest revision that can be read, by bisection, or -1 if that is the first.
    async fn compacted(&self) -> Result<i64, ImportError> {
        let (mut low, mut high) = (1, self.revision().await?);
        while low < high {
            let revision = low + (high - low) / 2;
            let request = RangeRequest { key: ALL_KEYS, revision, ..RangeRequest::default() };
            let read = async {
                match self.client.unary::<_, RangeResponse>("/etcdserverpb.KV/Range", request).await {
                    Err(error) if error.code() == tonic::Code::OutOfRange => Ok(false),
                    result => result.map(|_| true),
                }
            };
            (low, high) = if self.in_time(read).await? { (low, revision) } else { (revision + 1, high) };
        }
        Ok(if low == 1 { -1 } else { low })
    }

    /// The TTL of each lease. Asking again for the `known` ones could take so long that another lease always ends meanwhile.
    async fn leases(&self, known: &BTreeMap<i64, i64>) -> Result<BTreeMap<i64, i64>, ImportError> {
        let listed: LeaseLeasesResponse = self.call("/etcdserverpb.Lease/LeaseLeases", Empty {}).await?;
        let mut leases = BTreeMap::new();
        for id in listed.leases.into_iter().map(|it| it.id) {
            let (method, request) =
                ("/etcdserverpb.Lease/LeaseTimeToLive", LeaseTimeToLiveRequest { id, keys: false });
            let ttl = match known.get(&id) {
                Some(ttl) => *ttl,
                None => self.call::<LeaseResponse>(method, request).await?.granted_ttl,
            };
            leases.extend((ttl > 0).then_some((id, ttl)));
        }
        Ok(leases)
    }

    async fn watch(&self, start_revision: i64) -> Result<Streaming<WatchResponse>, ImportError> {
        let create = WatchCreateRequest {
            key: ALL_KEYS,
            range_end: ALL_KEYS,
            start_revision,
            ..WatchCreateRequest::default()
        };
        let requests = stream::iter([WatchRequest::from(create)]).chain(stream::pending());
        self.in_time(self.client.streaming("/etcdserverpb.Watch/Watch", requests)).await
    }

    /// The next response of the watch. With `may_be_empty`, silence gives `None`, because the compacted revision may have no events left:
    /// older releases of etcd drop its deletions, and a restore skips revisions.
    async fn next(
        &self,
        changes: &mut Streaming<WatchResponse>,
        may_be_empty: bool,
    ) -> Result<Option<WatchResponse>, ImportError> {
        match timeout(if may_be_empty { Duration::from_secs(2) } else { TIMEOUT }, changes.message()).await {
            Ok(response) => self.checked(response).map(Some),
            Err(_) if may_be_empty => Ok(None),
            Err(_) => Err(self.failed("its watch has stalled")),
        }
    }

    fn checked(&self, response: Result<Option<WatchResponse>, Status>) -> Result<WatchResponse, ImportError> {
        match response.map_err(|error| self.failed(error.message()))? {
            Some(it) if it.compact_revision != 0 => {
                Err(ImportError::InUse("it was compacted meanwhile".to_owned()))
            }
            Some(it) if it.canceled => Err(self.failed(&it.cancel_reason)),
            response => response.ok_or_else(|| self.failed("it has ended the watch")),
        }
    }

    async fn in_time<T>(&self, request: impl Future<Output = Result<T, Status>>) -> Result<T, ImportError> {
        let result =
            timeout(TIMEOUT, request).await.map_err(|_| self.failed("it hasn't answered for a minute"))?;
        result.map_err(|error| match error.code() {
            tonic::Code::Unimplemented => {
                self.failed(&format!("{}; are source and target swapped?", error.message()))
            }
            _ => self.failed(error.message()),
        })
    }

    fn failed(&self, cause: &str) -> ImportError {
        ImportError::Request { url: self.url.to_owned(), cause: cause.to_owned() }
    }
}

/// Collects the steps for the target.
struct Copy<'a> {
    target: EtcdEndpoint<'a>,
    step: Import,
    step_bytes: usize,
    imported: Imported,
}

impl<'a> Copy<'a> {
    async fn begin(target: EtcdEndpoint<'a>) -> Result<Self, ImportError> {
        let mut copy = Self { target, step: Import::default(), step_bytes: 0, imported: Imported::default() };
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
        self.step.versions.push(kv);
        Ok(())
    }

    async fn finish(
        mut self,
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
        self.target.call("/synod.etcd.Migration/Import", std::mem::replace(&mut self.step, next)).await
    }
}
