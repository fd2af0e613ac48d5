#![doc = include_str!("../README.md")]

pub mod log;
pub mod registers;
pub mod single;

#[doc(no_inline)]
pub use log::MultiPaxos;
pub use synod_traits::replication::Config;
