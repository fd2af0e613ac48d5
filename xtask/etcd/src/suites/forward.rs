//! Forwards etcd's default port to one node. Some tests take no address, and the follower is known only after the election.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use anyhow::Result;

/// It listens until the sandbox ends.
pub(super) struct Forwarder(Arc<Mutex<Option<SocketAddr>>>);

impl Forwarder {
    pub(super) fn start() -> Result<Self> {
        let (listener, target) = (TcpListener::bind("127.0.0.1:2379")?, Arc::new(Mutex::new(None)));
        let forwarder = Self(Arc::clone(&target));
        thread::spawn(move || {
            for client in listener.incoming() {
                let Some(node) = *target.lock().unwrap_or_else(PoisonError::into_inner) else { continue };
                if let Err(error) = client.and_then(|client| connect(client, node)) {
                    eprintln!("cannot forward a connection to {node}: {error}");
                }
            }
        });
        Ok(forwarder)
    }

    /// Sends new connections to this client URL.
    pub(super) fn point_at(&self, url: &str) -> Result<()> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) =
            Some(url.trim_start_matches("http://").parse()?);
        Ok(())
    }
}

fn connect(client: TcpStream, node: SocketAddr) -> io::Result<()> {
    let node = TcpStream::connect(node)?;
    for (mut from, mut to) in [(client.try_clone()?, node.try_clone()?), (node, client)] {
        to.set_nodelay(true)?;
        // The other side learns of an error as it learns of the end: the connection closes.
        thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Write)));
    }
    Ok(())
}
