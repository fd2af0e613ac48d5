//! etcd's methods, independent of gRPC and JSON. Each service has a module.

mod cluster;
mod kv;
mod lease;
mod lookups;
mod maintenance;
mod recipes;
pub(crate) mod service;
mod validate;
