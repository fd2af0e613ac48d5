//! Log stores: each thread writes an entry, waits until it is durable, and repeats.
//!
//! In our [`synod_wal::Wal`], one of the waiting threads syncs for all. In raft-engine, each thread has its own Raft
//! group, as in TiKV. The bare device alternates between writing and `fdatasync`, to a file that was written before.
//! No group commit can be faster.

mod contenders;
mod groups;
pub mod suite;
mod threads;

pub use contenders::Contender;
