//! One direction of a connection in memory: it delays bytes, limits their rate, or holds them back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, sleep_until};

/// How many bytes a connection buffers on each side.
pub(super) const BUFFER_BYTES: usize = 64 << 10;
/// How many bytes of a connection may be in transit from a host with a limited bandwidth. That is Linux's largest send buffer.
const IN_TRANSIT: u32 = 4 << 20;

/// The state of all links.
#[derive(Default)]
pub(super) struct Links {
    pub(super) latency: Duration,
    pub(super) isolated: BTreeSet<u64>,
    /// From which host to which.
    pub(super) cut: BTreeSet<(u64, u64)>,
    /// Pairs of hosts that can have no connection.
    pub(super) rejected: BTreeSet<(u64, u64)>,
    /// Connections from an earlier generation deliver no more bytes; see `MemoryNetwork::forget_connections`.
    pub(super) generation: u64,
    uplinks: Mutex<BTreeMap<u64, Uplink>>,
}

/// The queue through which all connections of a host send.
#[derive(Default)]
pub(super) struct Uplink {
    pub(super) bits_per_second: Option<u64>,
    busy_until: Option<Instant>,
    pub(super) sent_bytes: u64,
}

impl Links {
    pub(super) fn uplink<T>(&self, host: u64, with: impl FnOnce(&mut Uplink) -> T) -> T {
        with(self.uplinks.lock().unwrap_or_else(PoisonError::into_inner).entry(host).or_default())
    }
}

impl Uplink {
    /// Returns when the last of these bytes has left.
    fn send(&mut self, len: usize) -> Instant {
        self.sent_bytes += len as u64;
        let now = Instant::now();
        let Some(rate) = self.bits_per_second else { return now };
        let start = self.busy_until.unwrap_or(now).max(now);
        *self.busy_until.insert(start + Duration::from_nanos(len as u64 * 8_000_000_000 / rate.max(1)))
    }
}

/// One direction between two hosts.
#[derive(Clone)]
pub(super) struct Link {
    pub(super) links: watch::Receiver<Links>,
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) generation: u64,
}

impl Link {
    /// Waits as long as an empty packet takes to arrive.
    pub(super) async fn pass(&mut self) {
        self.arrive(self.send(0)).await;
    }

    pub(super) async fn carry(mut self, mut from: ReadHalf<DuplexStream>, mut to: WriteHalf<DuplexStream>) {
        let (sender, window) = (self.clone(), &Semaphore::new(IN_TRANSIT as usize));
        let (packets, mut in_transit) = mpsc::unbounded_channel();
        let send = async move {
            let mut buffer = Vec::with_capacity(BUFFER_BYTES);
            while let Ok(len @ 1..) = from.read_buf(&mut buffer).await {
                // Without a bandwidth limit, each chunk takes the whole window, so it leaves once the previous one has arrived.
                let share = u32::try_from(len).ok().filter(|_| sender.is_limited()).unwrap_or(IN_TRANSIT);
                let Ok(share) = window.acquire_many(share).await else { return };
                drop(packets.send((sender.send(len), buffer.clone(), share)));
                buffer.clear();
                drop(window.acquire().await);
            }
        };
        let receive = async {
            while let Some((arrival, bytes, _share)) = in_transit.recv().await {
                self.arrive(arrival).await;
                // Ignore the error if the receiver has gone. The sender learns that from the other direction, after all earlier bytes.
                drop(to.write_all(&bytes).await);
            }
            self.pass().await;
            drop(to.shutdown().await);
        };
        futures_util::future::join(send, receive).await;
    }

    pub(super) fn is_rejected(&self) -> bool {
        self.links.borrow().rejected.contains(&(self.from, self.to))
    }

    pub(super) async fn rejected(mut self) {
        if self.links.wait_for(|it| it.rejected.contains(&(self.from, self.to))).await.is_err() {
            // All hosts are gone.
            std::future::pending::<()>().await;
        }
    }

    fn is_limited(&self) -> bool {
        self.links.borrow().uplink(self.from, |uplink| uplink.bits_per_second.is_some())
    }

    /// Returns when these bytes arrive if the link is open.
    fn send(&self, len: usize) -> Instant {
        if self.from == self.to {
            return Instant::now();
        }
        let links = self.links.borrow();
        links.uplink(self.from, |uplink| uplink.send(len)) + links.latency
    }

    async fn arrive(&mut self, at: Instant) {
        let (from, to, generation) = (self.from, self.to, self.generation);
        if at > Instant::now() {
            sleep_until(at).await;
        }
        let is_open = |it: &Links| {
            let is_cut =
                it.isolated.contains(&from) || it.isolated.contains(&to) || it.cut.contains(&(from, to));
            from == to || (!is_cut && it.generation == generation)
        };
        // An error means that all hosts are gone.
        drop(self.links.wait_for(is_open).await);
    }
}
