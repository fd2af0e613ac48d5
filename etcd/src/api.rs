//! etcd's methods, independent of gRPC and JSON. Each service has a module.

mod auth;
mod cluster;
mod kv;
mod lease;
mod lookups;
mod maintenance;
pub(crate) mod outbox;
mod passwords;
mod recipes;
pub(crate) mod service;
mod tokens;
mod validate;
