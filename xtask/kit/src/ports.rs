//! Reserves loopback ports for the servers that a test starts.
//!
//! A port that was merely free a moment ago can be given to a concurrent test as well, and then two clusters talk to each other.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};

/// Returns a loopback address whose TCP port Linux gives to nobody else for a minute.
///
/// The port has a connection in `TIME_WAIT`, so binding to port 0 skips it. A server can still listen on it with `SO_REUSEADDR`, which
/// std and tokio set.
pub fn reserve() -> io::Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    let client = TcpStream::connect(address)?;
    // The side that closes first enters `TIME_WAIT`.
    drop(listener.accept()?);
    drop(client);
    Ok(address)
}

/// Calls [`reserve`] for each of `N` addresses.
pub fn reserve_many<const N: usize>() -> io::Result<[SocketAddr; N]> {
    let mut addresses = [SocketAddr::from((Ipv4Addr::LOCALHOST, 0)); N];
    for address in &mut addresses {
        *address = reserve()?;
    }
    Ok(addresses)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Linux picks among about 7000 ports, so 500 that aren't reserved nearly always have a duplicate.
    #[test]
    fn a_port_is_handed_out_once_and_a_server_can_listen_on_it() {
        let addresses = BTreeSet::from(reserve_many::<500>().unwrap());
        assert_eq!(addresses.len(), 500);
        for address in addresses {
            TcpListener::bind(address).unwrap();
        }
    }
}
