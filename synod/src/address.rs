//! Turns `host:port` into addresses. All lookups go through [`Network::resolve`].

use std::io;
use std::net::SocketAddr;

use synod_tcp::{Network, parse_address};

/// All addresses of `host:port`, and at least one.
pub(crate) async fn resolve_all(network: &dyn Network, name: &str) -> io::Result<Vec<SocketAddr>> {
    let name = parse_address(name)?;
    match name.parse() {
        Ok(address) => Ok(vec![address]),
        Err(_) => network.resolve(&name).await,
    }
}

/// The first address of `host:port`, according to the system.
#[cfg(any(feature = "membership", feature = "registers"))]
pub(crate) async fn resolve(name: &str) -> io::Result<SocketAddr> {
    let found = resolve_all(&synod_tcp::Tcp::default(), name).await?;
    found.first().copied().ok_or_else(|| io::ErrorKind::NotFound.into())
}

/// Whether a socket that is bound to `own` can be reached at an address of this family. On `[::]`, it usually takes both.
pub(crate) fn is_same_family(own: SocketAddr, other: SocketAddr) -> bool {
    own.is_ipv4() == other.is_ipv4() || (own.is_ipv6() && own.ip().is_unspecified())
}

/// For released functions that take any `ToSocketAddrs`, which can't be sent to another thread. Only a host name blocks.
#[cfg(feature = "raft")]
pub(crate) fn resolve_blocking(address: impl std::net::ToSocketAddrs) -> io::Result<SocketAddr> {
    address.to_socket_addrs()?.next().ok_or_else(|| io::ErrorKind::NotFound.into())
}
