//! Turns `host:port` into addresses, with the system's resolver.

use std::io;
use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs};

use synod_tcp::{Network as _, Tcp, parse_address};

/// Like [`parse_address`], but also takes what release 9fda05c passed to the system's resolver: `::1:7000`, `0:7000` and `127.1:7000`.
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

/// All addresses of `host:port`, and at least one.
pub(crate) async fn resolve_all(name: &str) -> io::Result<Vec<SocketAddr>> {
    let name = canonical(name)?;
    match name.parse() {
        Ok(address) => Ok(vec![address]),
        Err(_) => Tcp::default().resolve(&name).await,
    }
}

/// Whether a socket that is bound to `own` can be reached at an address of this family. On `[::]`, it usually takes both.
pub(crate) fn is_same_family(own: SocketAddr, other: SocketAddr) -> bool {
    own.is_ipv4() == other.is_ipv4() || (own.is_ipv6() && own.ip().is_unspecified())
}
