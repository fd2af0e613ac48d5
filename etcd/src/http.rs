//! The client port. gRPC, the JSON gateway and the probes share it, as in etcd.

mod authority;
mod call;
mod connection;
mod gateway;
pub(crate) mod grpc;
mod lines;
pub(crate) mod listener;
mod listing;
mod methods;
mod payload;
mod preface;
pub(crate) mod probes;
pub(crate) mod routes;
mod scrape;
mod traffic;
mod updates;
