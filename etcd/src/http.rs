//! The client port. gRPC, the JSON gateway and the probes share it, as in etcd.

mod call;
mod connection;
mod gateway;
pub(crate) mod grpc;
pub(crate) mod listener;
pub(crate) mod routes;
