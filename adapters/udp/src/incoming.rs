//! Accepts TCP connections. Each brings one large frame.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::Poll;
use std::time::Duration;

use synod_transport::net::Received;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::keys::{CIPHER_BYTES, Tag};
use crate::shared::{Shared, Transfers};
use crate::stream::{self, Header};

/// How long to wait when the system can't accept a connection, for example because too many files are open.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// A large frame that waits for the receiver.
pub(crate) struct Arrived {
    pub(crate) received: Received,
    /// Room for the next large frame of this class, as soon as this one is taken.
    _room: OwnedSemaphorePermit,
}

/// Held by a connection until its frame is being read.
type Slot = Arc<()>;

/// A listener that its owner can close at once, although a task waits for connections.
#[derive(Clone)]
pub(crate) struct Listener(Arc<Mutex<Option<TcpListener>>>);

impl Listener {
    pub(crate) fn new(listener: TcpListener) -> Self {
        Self(Arc::new(Mutex::new(Some(listener))))
    }

    pub(crate) fn close(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Waits for ever once the listener is closed.
    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        poll_fn(|cx| lock().as_ref().map_or(Poll::Pending, |it| it.poll_accept(cx))).await
    }
}

/// Accepts connections until the task is aborted. That also ends the connections.
pub(crate) async fn accept(listener: Listener, shared: Arc<Shared>, arrived: UnboundedSender<Arrived>) {
    let Shared { options, counters, peers, .. } = &*shared;
    let transfers = Transfers::new(options.max_transfers);
    let mut waiting: VecDeque<(Weak<()>, AbortHandle)> = VecDeque::new();
    let mut connections = JoinSet::new();
    loop {
        let (stream, source) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection");
                counters.count(|stats| stats.receive_errors += 1);
                sleep(ACCEPT_RETRY).await;
                continue;
            }
        };
        while connections.try_join_next().is_some() {}
        waiting.retain(|(slot, _)| slot.strong_count() > 0);
        // The oldest is most likely to be one that never sends anything.
        if waiting.len() >= options.max_handshakes {
            waiting.pop_front().into_iter().for_each(|(_, oldest)| oldest.abort());
            counters.count(|stats| stats.rejected += 1);
        }
        let slot = Slot::default();
        let weak = Arc::downgrade(&slot);
        let (shared, transfers, arrived) = (Arc::clone(&shared), transfers.clone(), arrived.clone());
        let incoming = Incoming { shared, transfers, arrived };
        waiting.push_back((weak, connections.spawn(peers.track(incoming.run(stream, source, slot)))));
    }
}

struct Incoming {
    shared: Arc<Shared>,
    transfers: Transfers,
    arrived: UnboundedSender<Arrived>,
}

impl Incoming {
    async fn run(self, mut stream: TcpStream, source: SocketAddr, slot: Slot) {
        let Shared { options, keys, counters, .. } = &*self.shared;
        let header = stream::receive_header(&mut stream, keys, options.cluster);
        let Ok(Ok((header, tag))) = timeout(options.handshake_timeout, header).await else {
            return counters.count(|stats| stats.rejected += 1);
        };
        if header.from == options.id {
            return counters.count(|stats| stats.own_id += 1);
        }
        let transfer = self.receive(&mut stream, header, tag, slot);
        let Ok(Ok(arrived)) = timeout(options.transfer_timeout, transfer).await else {
            return counters.count(|stats| stats.interrupted += 1);
        };
        if self.shared.peers.get(header.from).is_none() {
            self.shared.peers.learn(header.from, (source.ip(), header.port).into());
        }
        // Both can only fail if one side has just closed the connection.
        if self.arrived.send(arrived).is_ok() && stream::confirm(&mut stream).await.is_err() {
            tracing::debug!(from = ?header.from, "a large frame was received, but the sender doesn't know");
        }
    }

    /// Waits for room, then reads the frame.
    async fn receive(
        &self,
        stream: &mut TcpStream,
        header: Header,
        tag: Tag,
        slot: Slot,
    ) -> io::Result<Arrived> {
        let len = usize::try_from(header.len).map_err(io::Error::other)?;
        let added = if header.is_encrypted { CIPHER_BYTES } else { 0 };
        if len.saturating_sub(added) > self.shared.options.max_frame_bytes {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let room = self.transfers.start(header.class).await?;
        drop(slot);
        let mut bytes = stream::receive_frame(stream, len, tag).await?;
        if header.is_encrypted {
            bytes = self.shared.keys.decrypt(stream::FRAME, &bytes).ok_or(io::ErrorKind::InvalidData)?;
        }
        let received = Received { from: header.from, class: header.class, bytes: bytes.into() };
        Ok(Arrived { received, _room: room })
    }
}
