//! Streams the frozen state to clients, on the leader.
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
use serde::Serialize;
use synod_node::{Consistency, Service};
use synod_service::{App, Frozen, Replica, StoreError};
use synod_transport::ids::{ClusterId, LogIndex};
use synod_transport::store::snapshot::crc32c;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::message::{BackupRequest, Chunk, Origin};
use crate::environment::{Environment, wall_time};
use crate::node::group::Group;
use crate::rpc::Response;

/// How many backups a node serves at a time. Each may hold a copy of the state.
const MAX_BACKUPS: usize = 2;
const CHUNK_BYTES: usize = 256 << 10;
/// How many chunks wait for the client.
const QUEUE: usize = 2;
/// A backup ends if its client asks for nothing for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request waits for a chunk. A node that stops waits for its requests.
const LONG_POLL: Duration = Duration::from_secs(1);

/// A request for the next chunk.
type Pull = oneshot::Sender<Result<Chunk, Response>>;

pub(crate) struct BackupServer<A> {
    group: Arc<Group<Replica<A>>>,
    cluster: ClusterId,
    environment: Environment,
    permits: Arc<Semaphore>,
    running: Mutex<BTreeMap<u64, mpsc::Sender<Pull>>>,
    tasks: TaskTracker,
    shutdown: CancellationToken,
}

impl<A: App> BackupServer<A> {
    /// Also returns a task that ends after the shutdown, once all frozen states are released. They may keep a database open.
    pub(crate) fn new(
        group: Arc<Group<Replica<A>>>,
        cluster: ClusterId,
        environment: Environment,
        shutdown: CancellationToken,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (tasks, permits) = (TaskTracker::new(), Arc::new(Semaphore::new(MAX_BACKUPS)));
        let (tracked, stopping) = (tasks.clone(), shutdown.clone());
        let released = async move {
            stopping.cancelled().await;
            tracked.close();
            tracked.wait().await;
        };
        (Self { group, cluster, environment, permits, running: Mutex::default(), tasks, shutdown }, released)
    }

    pub(crate) async fn request(&self, request: BackupRequest) -> Result<Response, Response> {
        match request {
            BackupRequest::Begin { measure } => done(&self.begin(measure).await?),
            BackupRequest::Read { id } => {
                let (pulls, (pull, chunk)) = (self.find(id)?, oneshot::channel());
                pulls.send(pull).await.map_err(|_| ended())?;
                done(&chunk.await.map_err(|_| ended())??)
            }
            BackupRequest::Cancel { id } => {
                self.find(id)?;
                self.running().remove(&id);
                Ok(Response::Done(Bytes::new()))
            }
        }
    }

    async fn begin(&self, measure: bool) -> Result<(u64, Origin), Response> {
        // All of a client's requests find their way to the leader, so that is where its reads will arrive.
        self.group.require_leader()?;
        let busy = |_| Response::Busy(format!("the leader is already serving {MAX_BACKUPS} backups"));
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(busy);
        let permit =
            permit.inspect_err(|_| counter!("synod_refusals_total", "reason" => "backups").increment(1))?;
        let id = self.environment.random().map_err(|error| Response::Refused(error.to_string()))?;
        let freeze = move |replica: &Replica<A>| {
            // A state in memory arrives in one write, which shows its size. One in a database is cheap to freeze twice.
            let twin = (measure && replica.applied() > LogIndex::ZERO).then(|| replica.snapshot());
            Ok::<_, StoreError>((replica.last(), replica.snapshot()?, twin.transpose()?))
        };
        let read = self.group.handle.read(Consistency::Linearizable, freeze).await;
        let (index, frozen, twin) = read.map_err(|error| self.group.unread(error))?.map_err(failed)?;
        let origin = Origin {
            cluster: self.cluster.0,
            term: self.group.status.borrow().term.get(),
            index,
            time_us: wall_time(),
        };

        // A simulation writes the whole state before anybody reads.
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
        Ok((id, origin))
    }

    fn find(&self, id: u64) -> Result<mpsc::Sender<Pull>, Response> {
        let found = self.running().get(&id).cloned();
        found.ok_or_else(|| self.group.require_leader().err().unwrap_or_else(ended))
    }

    fn running(&self) -> MutexGuard<'_, BTreeMap<u64, mpsc::Sender<Pull>>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Answers requests until the state ends or the client has gone. The writer fails then, because its queue is closed.
async fn hand_out(mut chunks: mpsc::Receiver<io::Result<Chunk>>, mut pulls: mpsc::Receiver<Pull>) {
    while let Ok(Some(pull)) = timeout(IDLE_TIMEOUT, pulls.recv()).await {
        let chunk = match timeout(LONG_POLL, chunks.recv()).await {
            Ok(Some(chunk)) => chunk.map_err(failed),
            Ok(None) => Err(failed("the application has panicked")),
            Err(_) => Ok(Chunk::default()),
        };
        let is_last = chunk.as_ref().map_or(true, |chunk| chunk.checksum.is_some());
        if pull.send(chunk).is_err() || is_last {
            return;
        }
    }
}

/// Blocks until the whole state is in the queue, or that is closed.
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

fn done(reply: &impl Serialize) -> Result<Response, Response> {
    Ok(Response::Done(postcard::to_stdvec(reply).map_err(failed)?.into()))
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
