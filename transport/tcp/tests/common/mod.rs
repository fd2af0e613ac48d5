use std::cell::RefCell;
use std::future::poll_fn;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, Once};
use std::time::Duration;

use synod_tcp::{TcpOptions, TcpTransport};
use synod_transport::ids::{ClusterId, Incarnation, NodeId};
use synod_transport::net::{Class, Frame, Inbound, Received, Transport};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

thread_local! {
    /// Each test has its own cluster. Otherwise, a node could connect to one of another test that got the same port later.
    static CLUSTER: ClusterId = ClusterId(RandomState::new().build_hasher().finish().into());
}
pub(crate) const A: NodeId = NodeId::new(1);
pub(crate) const B: NodeId = NodeId::new(2);
/// Only a broken transport takes this long.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

pub(crate) fn options(id: NodeId) -> TcpOptions {
    let mut options = TcpOptions::new(CLUSTER.with(|it| *it), id, Incarnation::new(1), loopback(0));
    options.reconnect = (Duration::from_millis(1), Duration::from_millis(20));
    options
}

/// Two nodes that are peers.
pub(crate) async fn pair(a: TcpOptions, b: TcpOptions) -> (TcpTransport, TcpTransport) {
    let (id_a, id_b) = (a.id, b.id);
    let mut a = TcpTransport::bind(a).await.unwrap();
    let mut b = TcpTransport::bind(b).await.unwrap();
    a.set_peer(id_b, b.local_addr()).unwrap();
    b.set_peer(id_a, a.local_addr()).unwrap();
    (a, b)
}

pub(crate) async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.unwrap_or_else(|_| panic!("timed out waiting for {what}"))
}

pub(crate) async fn receive(at: &mut TcpTransport) -> Received {
    let mut out = Vec::new();
    let received = within("a frame", poll_fn(|cx| at.poll_recv(cx, &mut out, 1))).await;
    assert_eq!(received, Ok(1));
    out.remove(0)
}

/// Waits for room, then sends.
pub(crate) async fn send(from: &mut TcpTransport, to: NodeId, class: Class, frame: Frame) {
    within("room", poll_fn(|cx| from.poll_ready(cx, to, class))).await.unwrap();
    from.try_send(to, class, frame).unwrap();
}

pub(crate) fn text(text: &'static str) -> Frame {
    Frame::new(text.into())
}

/// A hand-made handshake, in which any field can be wrong.
#[derive(Clone)]
pub(crate) struct Hello {
    pub(crate) magic: [u8; 8],
    pub(crate) version: u16,
    pub(crate) class: u8,
    pub(crate) max_frame: u32,
    pub(crate) cluster: ClusterId,
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) incarnation: u64,
    pub(crate) store: u64,
    pub(crate) address: SocketAddr,
    pub(crate) flip: bool,
}

impl Hello {
    pub(crate) fn good() -> Self {
        Self {
            magic: *b"SYNODTCP",
            version: 3,
            class: 1,
            max_frame: 1000,
            cluster: CLUSTER.with(|it| *it),
            from: A,
            to: B,
            incarnation: 5,
            store: 0,
            address: loopback(9),
            flip: false,
        }
    }

    pub(crate) fn bytes(&self) -> Vec<u8> {
        let mut bytes = self.magic.to_vec();
        bytes.extend(self.version.to_le_bytes());
        bytes.extend([self.class, 0]);
        bytes.extend(self.max_frame.to_le_bytes());
        bytes.extend(self.cluster.0.to_le_bytes());
        bytes.extend(self.from.get().to_le_bytes());
        bytes.extend(self.to.get().to_le_bytes());
        bytes.extend(self.incarnation.to_le_bytes());
        bytes.extend(self.store.to_le_bytes());
        match self.address.ip() {
            IpAddr::V4(ip) => bytes.extend([&[0; 10][..], &[0xff; 2], &ip.octets()].concat()),
            IpAddr::V6(ip) => bytes.extend(ip.octets()),
        }
        bytes.extend(self.address.port().to_le_bytes());
        let sum = crc32c::crc32c(&bytes);
        bytes.extend(sum.to_le_bytes());
        if self.flip {
            bytes[30] ^= 4;
        }
        bytes
    }
}

/// Encodes a frame.
pub(crate) fn wire(payload: &[u8]) -> Vec<u8> {
    let len = u32::try_from(payload.len()).unwrap().to_le_bytes();
    let sum = crc32c::crc32c_append(crc32c::crc32c(&len), payload);
    [&len, &sum.to_le_bytes(), payload].concat()
}

pub(crate) async fn connect(to: &TcpTransport, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(to.local_addr()).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    stream
}

/// Reads until the other side closes the connection.
pub(crate) async fn until_closed(stream: &mut TcpStream) -> Vec<u8> {
    let mut all = Vec::new();
    let mut piece = [0; 256];
    loop {
        match within("the end of the connection", stream.read(&mut piece)).await {
            Ok(0) | Err(_) => return all,
            Ok(n) => all.extend(&piece[..n]),
        }
    }
}

/// Moves the clock of a runtime with real sockets forward.
pub(crate) async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

/// What a test logs, on its own thread and on the blocking threads of [`Log::runtime`].
#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<u8>>>);

thread_local! {
    static LOG: RefCell<Log> = RefCell::default();
}

impl Log {
    pub(crate) fn start() -> Self {
        static SUBSCRIBER: Once = Once::new();
        let writer = || LOG.with_borrow(Self::clone);
        SUBSCRIBER.call_once(|| {
            tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG).with_writer(writer).init();
        });
        LOG.take();
        writer()
    }

    #[cfg(feature = "tls")]
    pub(crate) fn runtime(&self) -> tokio::runtime::Runtime {
        let log = self.clone();
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .on_thread_start(move || LOG.set(log.clone()))
            .build()
            .unwrap()
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock().unwrap()).into_owned()
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        self.text().lines().filter(|line| line.contains("WARN")).map(String::from).collect()
    }
}

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        io::Write::write(&mut *self.0.lock().unwrap(), bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Inserts, removes or replaces a few pieces of a text.
pub(crate) fn mutate(text: &[u8], pieces: &[&[u8]], rng: &mut synod_transport::rng::Rng) -> Vec<u8> {
    let mut up_to = |most: usize| usize::try_from(rng.between(0, most as u64)).unwrap();
    let mut text = text.to_vec();
    for _ in 0..=up_to(2) {
        let start = up_to(text.len());
        let end = text.len().min(start + up_to(2));
        text.splice(start..end, pieces[up_to(pieces.len() - 1)].iter().copied());
    }
    text
}
