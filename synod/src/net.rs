//! Connections: the listener, TLS, limits, and the client and the server of RPC. It doesn't know what a request means.

pub(crate) mod endpoint;
pub(crate) mod memory;
mod refusals;
pub(crate) mod rpc;
pub(crate) mod security;
