use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use socket2::SockRef;
use synod_transport::ids::NodeId;
use synod_transport::net::{Class, Closed, Frame, Inbound, Received, SendError, Transport};
use tokio::io::ReadBuf;
use tokio::net::{TcpListener, UdpSocket};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;

use crate::error::UdpError;
use crate::incoming::{Arrived, Listener, accept};
use crate::mismatch::{Mismatch, Mismatches};
use crate::options::UdpOptions;
use crate::outgoing::Outgoing;
use crate::packet::{OVERHEAD_BYTES, SIGNED, open, seal};
use crate::peers::Peers;
use crate::shared::Shared;
use crate::stats::Stats;

/// How often to try ports that the system chooses, until one is free for both UDP and TCP.
const BIND_ATTEMPTS: usize = 100;
/// No datagram is larger.
const BUFFER_BYTES: usize = 1 << 16;
/// After this many datagrams in one call, other tasks may run. Otherwise, a flood of forged ones could block them.
const READS_PER_POLL: usize = 1024;

/// Sends and receives small frames over UDP, and large ones over TCP.
///
/// - Set up: [`bind`](Self::bind)
/// - Change peers while a node runs: [`peers`](Self::peers)
/// - Send and receive: the traits [`Transport`] and [`Inbound`]
/// - Observe: [`stats`](Self::stats), [`mismatches`](Self::mismatches)
/// - End: [`shutdown`](Self::shutdown), or drop it. Both free the port at once.
///
/// Small frames go directly to and from the socket, so the kernel drops them if nobody calls `poll_recv`.
/// Large frames queue per peer and class, and delay neither datagrams nor other classes. If one is lost,
/// those queued behind it are dropped too, because the peer is probably gone.
///
/// `try_send` returns `SendError::Full` if the kernel's buffer or the queue is full. Other problems don't
/// stop the transport, and [`stats`](Self::stats) counts them by reason.
pub struct UdpTransport {
    shared: Arc<Shared>,
    /// `None` after the shutdown.
    socket: Option<UdpSocket>,
    listener: Listener,
    outgoing: Outgoing,
    acceptor: JoinSet<()>,
    arrived: UnboundedReceiver<Arrived>,
    /// The last datagram that was sent.
    sent: Vec<u8>,
    /// The last datagram that was received, and space for longer ones.
    read: Vec<u8>,
    turn: usize,
    mismatches: Mismatches,
    /// Keeps [`Peers::closed`] waiting. It is the last field, so the sockets are closed before.
    open: Option<watch::Receiver<()>>,
}

impl UdpTransport {
    /// Starts to listen. Call it inside a tokio runtime with I/O and time enabled.
    ///
    /// # Errors
    /// [`UdpError`]. Nothing keeps running then.
    pub async fn bind(mut options: UdpOptions) -> Result<Self, UdpError> {
        options.check()?;
        let listen = options.listen;
        let bound = bind_both(listen, options.receive_buffer_bytes).await;
        let (listener, socket, address) = bound.map_err(|source| UdpError::Listen { listen, source })?;
        options.listen = address;
        let shared = Arc::new(Shared::new(options));
        let (sender, arrived) = unbounded_channel(); // holds at most `max_transfers` frames per class
        let mut acceptor = JoinSet::new();
        let listener = Listener::new(listener);
        acceptor.spawn(shared.peers.track(accept(listener.clone(), Arc::clone(&shared), sender)));
        Ok(Self {
            socket: Some(socket),
            listener,
            outgoing: Outgoing::new(Arc::clone(&shared), Handle::current()),
            acceptor,
            arrived,
            sent: Vec::new(),
            read: vec![0; BUFFER_BYTES],
            turn: 0,
            mismatches: Mismatches::new(shared.options.keys.is_some(), shared.options.cluster),
            open: Some(shared.peers.hold_open()),
            shared,
        })
    }

    /// The address on which this node listens, with both UDP and TCP.
    pub fn local_addr(&self) -> SocketAddr {
        self.shared.options.listen
    }

    /// Changes the peers while something else owns the transport, such as a node's driver.
    pub fn peers(&self) -> Peers {
        self.shared.peers.clone()
    }

    /// Counters since the start.
    pub fn stats(&self) -> Stats {
        self.shared.counters.get()
    }

    /// Reports from now on the nodes with other keys or of another cluster, whichever side has sent the datagram. Each address is reported
    /// once a minute, and at most 16 are. The reports are also logged as warnings.
    pub fn mismatches(&self) -> broadcast::Receiver<Mismatch> {
        self.mismatches.subscribe()
    }

    /// Closes all sockets and waits until all tasks have ended. Waiting frames are dropped.
    pub async fn shutdown(&mut self) {
        self.socket = None;
        self.acceptor.shutdown().await; // wakes the receiver, because nobody can pass it a frame any more
        self.outgoing.shutdown().await;
        self.listener.close();
        self.open = None;
        self.shared.peers.closed().await;
        while self.arrived.try_recv().is_ok() {}
    }

    /// Reads datagrams until there are `most` frames in `out`, or no more datagrams.
    fn poll_datagrams(&mut self, cx: &mut Context<'_>, out: &mut Vec<Received>, most: usize) {
        let Shared { options, keys, peers, counters } = &*self.shared;
        let Some(socket) = &self.socket else { return };
        for _ in 0..READS_PER_POLL {
            if out.len() >= most {
                return;
            }
            let mut buffer = ReadBuf::new(&mut self.read);
            let Poll::Ready(read) = socket.poll_recv_from(cx, &mut buffer) else { return };
            // An error concerns a datagram that we have sent earlier, and not the socket.
            let Ok(source) = read else {
                counters.count(|stats| stats.receive_errors += 1);
                continue;
            };
            match open(buffer.filled(), keys, options.cluster) {
                None if self.mismatches.take_notice(buffer.filled()) => {}
                None => {
                    let notice = self.mismatches.rejected(buffer.filled(), source);
                    let failed = notice.is_some_and(|notice| socket.try_send_to(&notice, source).is_err());
                    counters.count(|stats| {
                        stats.rejected += 1;
                        stats.send_errors += u64::from(failed);
                    });
                }
                Some((from, ..)) if from == options.id => counters.count(|stats| stats.own_id += 1),
                Some((from, class, frame)) => {
                    if keys.encrypts() && buffer.filled().first() == Some(&SIGNED) {
                        self.mismatches.unencrypted(source);
                    }
                    peers.learn(from, source);
                    counters.count(|stats| stats.datagrams_received += 1);
                    out.push(Received { from, class, bytes: frame.into() });
                }
            }
        }
        cx.waker().wake_by_ref();
    }

    /// Takes large frames until there are `most` frames in `out`.
    fn poll_large(&mut self, cx: &mut Context<'_>, out: &mut Vec<Received>, most: usize) {
        while out.len() < most {
            let Poll::Ready(Some(arrived)) = self.arrived.poll_recv(cx) else { return };
            self.shared.counters.count(|stats| stats.large_received += 1);
            out.push(arrived.received);
        }
    }
}

impl Transport for UdpTransport {
    fn try_send(&mut self, to: NodeId, class: Class, frame: Frame) -> Result<(), SendError> {
        let Some(socket) = &self.socket else { return Err(SendError::Closed) };
        let Shared { options, keys, peers, counters } = &*self.shared;
        let (len, limit) = (frame.len(), options.max_frame_bytes);
        if len > limit {
            return Err(SendError::TooLarge { len, limit });
        }
        let address = peers.answer_to(to).ok_or(SendError::UnknownPeer(to))?;
        if len > options.max_datagram_bytes - OVERHEAD_BYTES {
            let queued = self.outgoing.push(to, class, frame);
            return queued.inspect_err(|_| counters.count(|stats| stats.full += 1));
        }
        let sent = seal(&mut self.sent, keys, options.cluster, options.id, class, &frame).and_then(|()| {
            self.mismatches.sent(&self.sent, address);
            socket.try_send_to(&self.sent, address)
        });
        let is_full = sent.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
        counters.count(|stats| match sent {
            Ok(_) => stats.datagrams_sent += 1,
            Err(_) if is_full => stats.full += 1,
            Err(_) => stats.send_errors += 1,
        });
        if is_full { Err(SendError::Full(to)) } else { Ok(()) }
    }

    fn poll_ready(&mut self, cx: &mut Context<'_>, to: NodeId, class: Class) -> Poll<Result<(), SendError>> {
        let Some(socket) = &self.socket else { return Poll::Ready(Err(SendError::Closed)) };
        if self.shared.peers.get(to).is_none() {
            return Poll::Ready(Err(SendError::UnknownPeer(to)));
        }
        ready!(self.outgoing.poll_ready(cx, to, class));
        // The next call of `try_send` sees the same error and counts it.
        socket.poll_send_ready(cx).map(|_| Ok(()))
    }
}

impl Inbound for UdpTransport {
    fn poll_recv(
        &mut self,
        cx: &mut Context<'_>,
        out: &mut Vec<Received>,
        max: usize,
    ) -> Poll<Result<usize, Closed>> {
        if self.socket.is_none() {
            return Poll::Ready(Err(Closed));
        }
        let before = out.len();
        let most = before.saturating_add(max);
        // Datagrams come first, but last in every fourth turn. So neither can keep the other waiting forever.
        self.turn = self.turn.wrapping_add(1);
        if self.turn.is_multiple_of(4) {
            self.poll_large(cx, out, most);
        }
        self.poll_datagrams(cx, out, most);
        self.poll_large(cx, out, most);
        if out.len() > before {
            return Poll::Ready(Ok(out.len() - before));
        }
        Poll::Pending
    }
}

impl Drop for UdpTransport {
    fn drop(&mut self) {
        self.listener.close();
    }
}

impl fmt::Debug for UdpTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UdpTransport")
            .field("id", &self.shared.options.id)
            .field("address", &self.shared.options.listen)
            .field("stats", &self.stats())
            .finish_non_exhaustive()
    }
}

/// Listens on the same port with UDP and TCP. A port that the system chooses for TCP can be taken for UDP, so this may need
/// several attempts.
async fn bind_both(
    listen: SocketAddr,
    buffer_bytes: usize,
) -> io::Result<(TcpListener, UdpSocket, SocketAddr)> {
    let mut attempts = if listen.port() == 0 { BIND_ATTEMPTS } else { 1 };
    loop {
        let listener = TcpListener::bind(listen).await?;
        let address = listener.local_addr()?;
        attempts -= 1;
        match UdpSocket::bind(address).await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && attempts > 0 => {}
            socket => {
                let socket = socket?;
                SockRef::from(&socket).set_recv_buffer_size(buffer_bytes)?;
                socket.writable().await?; // so that the first frame doesn't have to wait
                return Ok((listener, socket, address));
            }
        }
    }
}
