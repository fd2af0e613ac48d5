//! What the benchmarks of whole clusters share: three processes of a system, and the load on them.

#[cfg(feature = "cluster")]
pub mod etcd;
pub mod http;
#[cfg(feature = "cluster")]
pub mod load;
pub mod processes;
