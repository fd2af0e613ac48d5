//! Finds out who is calling, and for which protocol. The first byte selects it, also inside TLS.
//!
//! `S`, `M` and `R` select a [`Channel`] of `synod-tcp`, `g` begins RPC, and `t` and `f` begin relayed RPC.
//! `0x16` begins TLS. Any other byte gets an HTTP response that says what this port is.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use synod_tcp::{Refusal, Role, Stream};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, copy, sink};
use tokio::sync::mpsc;

use crate::net::refusals::Refusals;
use crate::net::rpc;
use crate::net::rpc::relay::{FOR_CLIENT, TO_MEMBER, read_header};
use crate::net::security::{Caller, Client, Security, TLS_HANDSHAKE};

const NEEDS_TLS: &str = "the node requires TLS, and this connection is plaintext";
const NOT_HTTP: &[u8] = b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n\
This is the port of a Synod node for its peers and clients. It doesn't speak HTTP.\n";

pub(crate) type Accepted = (Box<dyn Stream>, SocketAddr);

/// A protocol between peers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Channel {
    /// Raft, Multi-Paxos or registers.
    Consensus,
    /// The member list.
    Gossip,
    /// All groups but the default one.
    Groups,
}

impl Channel {
    /// What comes before the handshake of `synod-tcp`, which begins with `S`.
    pub(super) fn prefix(self) -> &'static [u8] {
        match self {
            Self::Consensus => b"",
            Self::Gossip => b"M",
            Self::Groups => b"R",
        }
    }
}

pub(super) struct Routes {
    security: Security,
    pub(super) refusals: Arc<Refusals>,
    peers: Mutex<BTreeMap<Channel, mpsc::Sender<Accepted>>>,
    clients: Mutex<Option<mpsc::Sender<Client>>>,
}

impl Routes {
    pub(super) fn new(security: Security) -> Self {
        Self { security, refusals: Arc::default(), peers: Mutex::default(), clients: Mutex::default() }
    }

    pub(super) fn set_peers(&self, channel: Channel, listener: mpsc::Sender<Accepted>) {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner).insert(channel, listener);
    }

    pub(super) fn set_clients(&self, listener: mpsc::Sender<Client>) {
        *self.clients.lock().unwrap_or_else(PoisonError::into_inner) = Some(listener);
    }

    /// Sets `is_tls` once the caller has begun a TLS handshake.
    pub(super) async fn route(&self, (stream, from): Accepted, is_tls: &AtomicBool) -> io::Result<()> {
        let ((mut first, mut stream), mut caller) = (peek(stream).await?, Caller::PLAINTEXT);
        if first == TLS_HANDSHAKE {
            is_tls.store(true, Relaxed);
            let (inner, known) = self.security.accept(Box::new(stream)).await.inspect_err(|error| {
                if error.kind() == io::ErrorKind::PermissionDenied {
                    self.refusals.note("tls", from, error);
                }
            })?;
            ((first, stream), caller) = (peek(inner).await?, known);
        }
        let lacks_tls = self.security.requires_tls() && caller.name.is_none();
        let channel = match first {
            b'S' => Channel::Consensus,
            b'M' => Channel::Gossip,
            b'R' => Channel::Groups,
            b'g' | TO_MEMBER | FOR_CLIENT => {
                return self
                    .admit(first, Client { stream: Box::new(stream), from, caller, relay_to: None })
                    .await;
            }
            _ => {
                self.refusals.note("protocol", from, &"it speaks another protocol, such as HTTP");
                return answer_http(stream).await;
            }
        };
        stream.consume(channel.prefix().len());
        let (reason, refusal) = match caller.role {
            _ if lacks_tls => ("plaintext", Refusal::Plaintext),
            Role::Peer => {
                let listener =
                    self.peers.lock().unwrap_or_else(PoisonError::into_inner).get(&channel).cloned();
                return pass(listener, (Box::new(stream), from)).await;
            }
            _ => ("role", Refusal::Role),
        };
        self.refusals.note(reason, from, &format_args!("it {refusal}"));
        synod_tcp::refuse(&mut stream, refusal).await;
        Ok(())
    }

    /// Reads the header of a relayed connection, if there is one, and hands the client to the RPC server.
    async fn admit(&self, first: u8, mut client: Client) -> io::Result<()> {
        let header = if first == b'g' { None } else { Some(read_header(&mut client.stream).await?) };
        // A relay sends an empty header for a client without TLS.
        let is_plaintext =
            client.caller.name.is_none() || first == FOR_CLIENT && header.as_deref() == Some("");
        let refusal = match first {
            _ if self.security.requires_tls() && is_plaintext => Some(("plaintext", NEEDS_TLS)),
            FOR_CLIENT if client.caller.role < Role::Peer => Some(("role", "only a peer may relay a client")),
            _ => None,
        };
        if let Some((reason, why)) = refusal {
            self.refusals.note(reason, client.from, &why);
            return rpc::refuse(client.stream, rpc::Refusal::Denied(why.to_owned())).await;
        }
        match header {
            Some(caller) if first == FOR_CLIENT && caller.is_empty() => client.caller = Caller::PLAINTEXT,
            Some(caller) if first == FOR_CLIENT => {
                let (role, name) = caller.split_once(' ').ok_or(io::ErrorKind::InvalidData)?;
                client.caller =
                    Caller { role: role.parse().map_err(io::Error::other)?, name: Some(name.to_owned()) };
            }
            member => client.relay_to = member,
        }
        let listener = self.clients.lock().unwrap_or_else(PoisonError::into_inner).clone();
        pass(listener, client).await
    }
}

/// The first byte, and a stream that still has it.
async fn peek(stream: Box<dyn Stream>) -> io::Result<(u8, BufReader<Box<dyn Stream>>)> {
    // A one-byte buffer is enough to peek, and `BufReader` bypasses it for later, larger reads.
    let mut stream = BufReader::with_capacity(1, stream);
    let first = *stream.fill_buf().await?.first().ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok((first, stream))
}

/// Sends an HTTP error, and then drains the input. Closing with unread input would reset the connection, which could discard the response.
async fn answer_http(mut stream: impl Stream) -> io::Result<()> {
    stream.write_all(NOT_HTTP).await?;
    stream.shutdown().await?;
    copy(&mut stream.take(64 << 10), &mut sink()).await.map(drop)
}

async fn pass<T>(listener: Option<mpsc::Sender<T>>, connection: T) -> io::Result<()> {
    let not_served = || io::Error::other("its protocol isn't served at the moment");
    listener.ok_or_else(not_served)?.send(connection).await.map_err(|_| not_served())
}
