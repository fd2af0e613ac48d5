//! The network between one client and a server.

use std::net::SocketAddr;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    target: watch::Sender<Option<SocketAddr>>,
}

impl Proxy {
    pub(crate) async fn to(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, (target, targets)) = (listener.local_addr().unwrap(), watch::channel(Some(server)));
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, targets.clone()));
            }
        });
        Self { address, target }
    }

    /// Open connections fall silent for good. New ones lead to this server, or are silent too.
    pub(crate) fn switch(&self, server: Option<SocketAddr>) {
        self.target.send_replace(server);
    }
}

async fn forward(mut client: TcpStream, mut targets: watch::Receiver<Option<SocketAddr>>) {
    let target = *targets.borrow_and_update();
    if let Some(target) = target {
        let Ok(mut server) = TcpStream::connect(target).await else { return };
        tokio::select! {
            _ = copy_bidirectional(&mut client, &mut server) => return,
            _ = targets.changed() => {}
        }
    }
    // This ends when the client gives up.
    tokio::io::copy(&mut client, &mut tokio::io::sink()).await.ok();
}
