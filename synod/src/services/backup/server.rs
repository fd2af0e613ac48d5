//! Streams frozen states to clients, on the leader of each group.
//!
//! A blocking thread writes the state into a short queue, and each request takes one chunk from it. So the client sets the pace, and the
//! node needs no disk space.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::mem::take;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use metrics::counter;
use synod_node::Consistency;
use synod_service::Frozen;
use synod_transport::ids::{ClusterId, LogIndex};
use synod_transport::store::snapshot::crc32c;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::base::environment::{Environment, wall_time};
use crate::base::message::backup::{BackupRequest, Chunk, Origin};
use crate::base::message::rivalry::Hosts;
use crate::net::rpc::Response;
use crate::replica::app::erased::{AnyService, AppType};
use crate::replica::app::requests::Serve;
use crate::services::builtin::Builtins;
use crate::services::shared_log::SharedLog;

/// How many backups a node serves at a time. Each may hold a copy of the state.
const MAX_BACKUPS: usize = 2;
/// How many states of other groups a node serves at a time. One backup fetches several of them concurrently.
const MAX_GROUP_BACKUPS: usize = 8;
const CHUNK_BYTES: usize = 256 << 10;
/// How many chunks wait for the client.
const QUEUE: usize = 2;
/// A backup ends if its client asks for nothing for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request waits for a chunk. It is short because a stopping node waits for its open requests.
const LONG_POLL: Duration = Duration::from_secs(1);

/// A request for the next chunk and its number, with the end of its long poll.
type Pull = (oneshot::Sender<Result<(Chunk, u64), Response>>, Instant);

/// Which state is frozen. The file has the last command of the default group, and the commit index of any other.
pub(crate) enum Scope {
    Default(Hosts),
    Group,
}

pub(crate) struct BackupServer {
    cluster: ClusterId,
    environment: Environment,
    permits: Arc<Semaphore>,
    group_permits: Arc<Semaphore>,
    running: Mutex<BTreeMap<u64, mpsc::Sender<Pull>>>,
    tasks: TaskTracker,
    shutdown: CancellationToken,
}

impl BackupServer {
    /// Also returns a task that ends after the shutdown, once all frozen states are released. A frozen state may keep a database open.
    pub(crate) fn new(
        cluster: ClusterId,
        environment: Environment,
        shutdown: CancellationToken,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let [permits, group_permits] = [MAX_BACKUPS, MAX_GROUP_BACKUPS].map(Semaphore::new).map(Arc::new);
        let (tasks, running) = (TaskTracker::new(), Mutex::default());
        let (tracked, stopping) = (tasks.clone(), shutdown.clone());
        let released = async move {
            stopping.cancelled().await;
            tracked.close();
            tracked.wait().await;
        };
        (Self { cluster, environment, permits, group_permits, running, tasks, shutdown }, released)
    }

    /// Answers a request to the default group.
    pub(crate) async fn request(
        &self,
        log: &SharedLog,
        request: BackupRequest,
    ) -> Result<Response, Response> {
        if let Some(answered) = self.resume(request).await {
            return answered;
        }
        // Freeze only on the leader, because the client's requests for chunks will be routed there.
        log.group.require_leader()?;
        self.begin(request, &*log.group, log.app, Scope::Default(log.group.hosts())).await
    }

    /// Answers a request about a state that is frozen on this node. `None` for any other.
    pub(crate) async fn resume(&self, request: BackupRequest) -> Option<Result<Response, Response>> {
        match request {
            BackupRequest::Read { id } => {
                let pulls = self.running().get(&id)?.clone();
                Some(pull(&pulls).await)
            }
            BackupRequest::Cancel { id } => {
                self.running().remove(&id).map(|_| Ok(Response::Done(Bytes::new())))
            }
            BackupRequest::Begin { .. } | BackupRequest::BeginWithGroups { .. } => None,
        }
    }

    /// Answers a request that `resume` didn't, on the leader of a group. A new backup freezes the state after a linearizable read.
    pub(crate) async fn begin(
        &self,
        request: BackupRequest,
        leader: &impl Serve,
        app: AppType,
        scope: Scope,
    ) -> Result<Response, Response> {
        let (BackupRequest::Begin { measure } | BackupRequest::BeginWithGroups { measure }) = request else {
            return Err(ended());
        };
        let (permit, hosts) = match scope {
            Scope::Default(hosts) => (acquire(&self.permits, MAX_BACKUPS, "backups")?, Some(hosts)),
            Scope::Group => (acquire(&self.group_permits, MAX_GROUP_BACKUPS, "backups of groups")?, None),
        };
        let freeze = move |service: &AnyService| {
            let replica = (app.replica)(service).ok_or_else(|| failed("it runs no application"))?;
            let groups = Builtins::of(replica).map_or_default(Builtins::groups_with_replicas);
            if !groups.is_empty() && matches!(request, BackupRequest::Begin { .. }) {
                let why = "the cluster has groups, which this client would leave out; use a newer one";
                return Err(Response::Unsupported(why.to_owned()));
            }
            if let Some(name) = Builtins::of(replica).and_then(Builtins::group_in_restore) {
                return Err(Response::Refused(format!(
                    "the backup would lack the group {name:?}, whose restore hasn't finished; finish or repeat that, or delete the group"
                )));
            }
            // To measure a state in a database, freeze a second copy, which is cheap. A state in memory arrives in one write, which shows its size.
            let twin = (measure && replica.applied() > LogIndex::ZERO).then(|| replica.snapshot());
            Ok((
                replica.last(),
                replica.snapshot().map_err(failed)?,
                twin.transpose().map_err(failed)?,
                groups,
            ))
        };
        let read = leader.handle().read(Consistency::Linearizable, freeze).await;
        let (last, frozen, twin, groups) = read.map_err(|error| leader.unread(error))??;
        let status = leader.handle().status();
        let (term, index) =
            (status.term.get(), if hosts.is_some() { last } else { status.commit_index.get() });

        let id = self.environment.random().map_err(|error| Response::Refused(error.to_string()))?;
        let origin = Origin { cluster: self.cluster.0, term, index, time_us: wall_time() };

        // In a simulation, the whole state is written before anybody reads, so the queue must be unbounded.
        let queue = if self.environment.is_simulated() { Semaphore::MAX_PERMITS } else { QUEUE };
        let ((sender, chunks), (puller, pulls)) = (mpsc::channel(queue), mpsc::channel(1));
        let (environment, shutdown) = (self.environment.clone(), self.shutdown.clone());
        self.tasks.spawn(async move {
            let written = environment.blocking(move || produce(frozen, twin, &sender));
            tokio::join!(written, shutdown.run_until_cancelled(hand_out(chunks, pulls)));
            drop(permit);
        });
        let mut running = self.running();
        running.retain(|_, pulls| !pulls.is_closed());
        running.insert(id, puller);
        drop(running);
        Ok(Response::postcard(&(id, origin, groups, hosts)))
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<u64, mpsc::Sender<Pull>>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn acquire(permits: &Arc<Semaphore>, limit: usize, what: &str) -> Result<OwnedSemaphorePermit, Response> {
    Arc::clone(permits).try_acquire_owned().map_err(|_| {
        counter!("synod_refusals_total", "reason" => "backups").increment(1);
        Response::Busy(format!("the leader is already serving {limit} {what}"))
    })
}

async fn pull(pulls: &mpsc::Sender<Pull>) -> Result<Response, Response> {
    let (pull, chunk) = oneshot::channel();
    pulls.send((pull, Instant::now() + LONG_POLL)).await.map_err(|_| ended())?;
    Ok(Response::postcard(&chunk.await.map_err(|_| ended())??))
}

/// Answers requests until the state ends or the client has gone. The writer fails then, because its queue is closed.
async fn hand_out(mut chunks: mpsc::Receiver<io::Result<Chunk>>, mut pulls: mpsc::Receiver<Pull>) {
    for number in 0.. {
        let Ok(Some((pull, due))) = timeout(IDLE_TIMEOUT, pulls.recv()).await else { return };
        let chunk = match timeout_at(due, chunks.recv()).await {
            Ok(Some(chunk)) => chunk.map_err(failed),
            Ok(None) => Err(failed("the application has panicked")),
            Err(_) => Ok(Chunk::default()),
        };
        let is_last = chunk.as_ref().map_or(true, |chunk| chunk.checksum.is_some());
        if pull.send(chunk.map(|it| (it, number))).is_err() || is_last {
            return;
        }
    }
}

/// Blocks until the whole state is in the queue, or the queue is closed. `twin` is a second copy of the state, which is only measured.
fn produce(frozen: Frozen, twin: Option<Frozen>, queue: &mpsc::Sender<io::Result<Chunk>>) {
    let mut out = Chunker { queue, is_measuring: true, chunk: Vec::new(), written: 0, total: 0, checksum: 0 };
    let written = twin.map_or(Ok(()), |twin| twin(&mut out)).and_then(|()| {
        (out.is_measuring, out.written) = (false, 0);
        frozen(&mut out)
    });
    let last = written.map(|()| Chunk { checksum: Some(out.checksum), ..out.take_chunk() });
    if let Err(error) = out.send(last) {
        tracing::info!("a backup has ended early: {error}");
    }
}

struct Chunker<'a> {
    queue: &'a mpsc::Sender<io::Result<Chunk>>,
    /// Whether bytes are only counted.
    is_measuring: bool,
    chunk: Vec<u8>,
    written: u64,
    total: u64,
    checksum: u32,
}

impl Chunker<'_> {
    fn take_chunk(&mut self) -> Chunk {
        Chunk { bytes: take(&mut self.chunk).into(), total: self.total, checksum: None }
    }

    fn send(&self, chunk: io::Result<Chunk>) -> io::Result<()> {
        match self.queue.try_send(chunk) {
            Ok(()) => Ok(()),
            Err(TrySendError::Full(chunk)) => self.queue.blocking_send(chunk).map_err(|_| gone()),
            Err(TrySendError::Closed(_)) => Err(gone()),
        }
    }
}

impl Write for Chunker<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.queue.is_closed() {
            return Err(gone());
        }
        self.total = self.total.max(self.written + bytes.len() as u64);
        if self.is_measuring {
            self.written += bytes.len() as u64;
            return Ok(bytes.len());
        }
        if self.chunk.len() == CHUNK_BYTES {
            let chunk = self.take_chunk();
            self.send(Ok(chunk))?;
        }
        let part = bytes.get(..CHUNK_BYTES - self.chunk.len()).unwrap_or(bytes);
        self.chunk.extend_from_slice(part);
        (self.written, self.checksum) = (self.written + part.len() as u64, crc32c(self.checksum, part));
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn failed(cause: impl std::fmt::Display) -> Response {
    Response::Refused(format!("the leader can't write its state: {cause}"))
}

fn ended() -> Response {
    Response::NotDone(format!(
        "the leader has changed or restarted, or the client paused for {IDLE_TIMEOUT:?}"
    ))
}

fn gone() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "its client has gone, or the node is stopping")
}
