//! The thread that sends one class of frames to one peer.

use std::io::{self, BufWriter, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_transport::ids::NodeId;
use synod_transport::net::{Class, Frame};

use super::link::{Connection, Link};
use super::queue::Queue;
use super::wire::{self, Hello};
use crate::error::ConnectionError;
use crate::sync::lock;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a failure.
const RECONNECT_AFTER: Duration = Duration::from_millis(50);
/// A write succeeds even if the peer has restarted or can't be reached, and the standard library has no TCP keepalive. So a connection that the
/// peer hasn't confirmed for this long is probed before it is used again.
const PROBE_AFTER: Duration = Duration::from_secs(1);

pub(super) struct Sender {
    pub(super) link: Arc<Link>,
    pub(super) queue: Arc<Queue<Frame>>,
    pub(super) peer: NodeId,
    pub(super) class: Class,
    pub(super) address: String,
}

/// A connection, and when the peer last answered on it.
type Confirmed<'a> = (Connection<'a>, Instant);

impl Sender {
    /// Runs until the queue is closed. Frames that can't be sent are dropped, so a peer that returns gets no backlog of outdated ones.
    pub(super) fn run(&self) {
        let mut connection = None;
        while let Ok(frames) = self.queue.pop_all() {
            match self.send(connection.take(), &frames) {
                Ok(used) => connection = Some(used),
                Err(error) => {
                    self.link.report_outgoing(self.peer, &self.address, &error);
                    if !self.link.is_open_after(RECONNECT_AFTER) {
                        return;
                    }
                }
            }
        }
    }

    fn send<'a>(
        &'a self,
        last: Option<Confirmed<'a>>,
        frames: &[Frame],
    ) -> Result<Confirmed<'a>, ConnectionError> {
        let (connection, confirmed) = match last {
            Some((connection, at)) if at.elapsed() < PROBE_AFTER => (connection, at),
            Some((connection, _)) if wire::probe(&*connection.stream).is_ok() => (connection, Instant::now()),
            _ => (self.connect()?, Instant::now()),
        };
        let mut writer = BufWriter::new(&*connection.stream);
        let written = frames.iter().try_for_each(|frame| wire::write_frame(&mut writer, frame));
        let written = written.and_then(|()| writer.flush());
        // After an error, dropping the writer would wait for the socket once more.
        drop(writer.into_parts());
        written?;
        Ok((connection, confirmed))
    }

    fn connect(&self) -> Result<Connection<'_>, ConnectionError> {
        let mut dialled = Err(io::Error::new(io::ErrorKind::NotFound, "the host name has no address"));
        for address in self.address.to_socket_addrs()? {
            if dialled.is_err() && self.link.is_open() {
                dialled = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT);
            }
        }
        let connection = self.link.register(dialled?)?;
        // If nobody listens on a local port, the system may choose that very port for this end, and connect the socket to itself.
        if connection.stream.local_addr()? == connection.stream.peer_addr()? {
            return Err(io::Error::from(io::ErrorKind::ConnectionRefused).into());
        }
        let hello =
            Hello { class: self.class, cluster: self.link.cluster, from: self.link.id, to: self.peer };
        wire::introduce(&*connection.stream, &hello)?;
        lock(&self.link.errors).outgoing.remove(&self.peer);
        Ok(connection)
    }
}
