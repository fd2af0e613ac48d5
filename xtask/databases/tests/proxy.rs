//! The network between one client and a server.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    target: watch::Sender<Option<SocketAddr>>,
    link: Arc<Link>,
}

#[derive(Default)]
struct Link {
    delay: Duration,
    connections: AtomicUsize,
    requests: AtomicUsize,
}

impl Proxy {
    pub(crate) async fn to(server: SocketAddr) -> Self {
        Self::distant(server, Duration::ZERO).await
    }

    pub(crate) async fn distant(server: SocketAddr, round_trip: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, (target, targets)) = (listener.local_addr().unwrap(), watch::channel(Some(server)));
        let link = Arc::new(Link { delay: round_trip / 2, ..Link::default() });
        let proxy = Self { address, target, link: Arc::clone(&link) };
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                link.connections.fetch_add(1, Ordering::Relaxed);
                tokio::spawn(forward(client, targets.clone(), Arc::clone(&link)));
            }
        });
        proxy
    }

    /// Open connections fall silent for good. New ones lead to this server, or are silent too.
    pub(crate) fn switch(&self, server: Option<SocketAddr>) {
        self.target.send_replace(server);
    }

    pub(crate) fn connections(&self) -> usize {
        self.link.connections.load(Ordering::Relaxed)
    }

    /// How many chunks clients have sent. A small request is one chunk.
    pub(crate) fn requests(&self) -> usize {
        self.link.requests.load(Ordering::Relaxed)
    }
}

async fn forward(mut client: TcpStream, mut targets: watch::Receiver<Option<SocketAddr>>, link: Arc<Link>) {
    let target = *targets.borrow_and_update();
    if let Some(target) = target {
        let Ok(mut server) = TcpStream::connect(target).await else { return };
        client.set_nodelay(true).and(server.set_nodelay(true)).unwrap();
        let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
        let answers = AtomicUsize::new(0);
        tokio::select! {
            () = carry(from_client, to_server, link.delay, &link.requests) => return,
            () = carry(from_server, to_client, link.delay, &answers) => return,
            _ = targets.changed() => {}
        }
    }
    // This ends when the client gives up.
    tokio::io::copy(&mut client, &mut tokio::io::sink()).await.ok();
}

/// Copies one direction until it is closed, and all its bytes have arrived.
async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    delay: Duration,
    chunks: &AtomicUsize,
) {
    let (sent, mut in_transit) = mpsc::unbounded_channel();
    let send = async move {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(len @ 1..) = from.read(&mut buffer).await {
            chunks.fetch_add(1, Ordering::Relaxed);
            sent.send((Instant::now() + delay, buffer[..len].to_vec())).ok();
        }
    };
    let deliver = async {
        while let Some((arrival, chunk)) = in_transit.recv().await {
            if !delay.is_zero() {
                sleep_until(arrival).await;
            }
            to.write_all(&chunk).await.ok();
        }
    };
    tokio::join!(send, deliver);
}
