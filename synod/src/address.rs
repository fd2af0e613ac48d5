//! Turns `host:port` into addresses. All lookups go through [`Network::resolve`].

use std::io;
use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs};

use synod_tcp::{Network, parse_address};

/// Like [`parse_address`], but also accepts the literals that release 9fda05c left to the system's resolver: `::1:7000`, `0:7000`, `127.1:7000`.
pub(crate) fn canonical(text: &str) -> io::Result<String> {
    let is_short_ipv4 =
        |host: &str| host.split('.').count() < 4 && host.split('.').all(|it| it.parse::<u8>().is_ok());
    let is_literal = text
        .rsplit_once(':')
        .is_some_and(|(host, _)| host.parse::<Ipv6Addr>().is_ok() || is_short_ipv4(host));
    // A literal needs no lookup, so this doesn't block.
    let literal = || text.to_socket_addrs().ok()?.next();
    parse_address(text).or_else(|error| Ok(is_literal.then(literal).flatten().ok_or(error)?.to_string()))
}

/// One spelling for all that mean the same `host:port`. It is only for comparisons, because a resolver
/// treats a name with a final dot differently.
pub(crate) fn normalized(text: &str) -> String {
    let text = canonical(text).unwrap_or_else(|_| text.to_owned()).replace(".:", ":");
    if let Some(port) = text.strip_prefix("localhost:") {
        return format!("127.0.0.1:{port}");
    }
    match text.parse::<SocketAddr>() {
        Ok(address) => SocketAddr::new(address.ip().to_canonical(), address.port()).to_string(),
        Err(_) => text,
    }
}

/// Whether two texts are spellings of one `host:port`. Nothing is looked up.
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    one == other || normalized(one) == normalized(other)
}

/// Whether a list has this `host:port`, in any spelling.
pub(crate) fn includes(list: &[String], address: &str) -> bool {
    list.iter().any(|it| is_same(it, address))
}

/// All addresses of `host:port`, and at least one.
pub(crate) async fn resolve_all(network: &dyn Network, name: &str) -> io::Result<Vec<SocketAddr>> {
    let name = canonical(name)?;
    match name.parse() {
        Ok(address) => Ok(vec![address]),
        Err(_) => network.resolve(&name).await,
    }
}

/// The first address of `host:port`, according to the system.
#[cfg(feature = "registers")]
pub(crate) async fn resolve(name: &str) -> io::Result<SocketAddr> {
    let found = resolve_all(&synod_tcp::Tcp::default(), name).await?;
    found.first().copied().ok_or_else(|| io::ErrorKind::NotFound.into())
}

/// Whether a socket that is bound to `own` accepts the IP version of `other`. A socket on `[::]` usually accepts both IPv4 and IPv6.
pub(crate) fn is_same_family(own: SocketAddr, other: SocketAddr) -> bool {
    own.is_ipv4() == other.is_ipv4() || (own.is_ipv6() && own.ip().is_unspecified())
}

/// Resolves on the calling thread, for released functions whose `ToSocketAddrs` argument isn't `Send`. It blocks only for a host name.
pub(crate) fn resolve_blocking(address: impl ToSocketAddrs) -> io::Result<SocketAddr> {
    address.to_socket_addrs()?.next().ok_or_else(|| io::ErrorKind::NotFound.into())
}
