use std::net::SocketAddr;
use std::sync::OnceLock;

/// Where a peer can be reached. At least one field is set.
pub(crate) struct Route {
    /// A canonical `host:port`.
    pub(crate) name: Option<String>,
    pub(crate) configured: Option<SocketAddr>,
    /// Can be filled in while the diallers run, so that a named peer's first handshake costs us no connection and no frame.
    pub(crate) learned: OnceLock<SocketAddr>,
}

impl Route {
    /// The addresses that need no lookup, in the order in which they are tried.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        let mut addresses: Vec<_> = self.configured.into_iter().chain(self.learned.get().copied()).collect();
        addresses.dedup();
        addresses
    }
}
