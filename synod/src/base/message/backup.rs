//! How a client fetches a backup from the leader, in postcard. Variants are only ever added at the end.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum BackupRequest {
    /// What release 7 tries before `BeginWithGroups`. A cluster with groups answers it with `Unsupported`.
    Begin { measure: bool },
    /// Return the next [`Chunk`], or an empty one if no data is ready within a second. Its number follows, counted from zero.
    Read { id: u64 },
    /// Release the frozen state.
    Cancel { id: u64 },
    /// Freeze the state after a linearizable read. Returns an id and an [`Origin`]. `measure` asks for an exact [`Chunk::total`] even if that takes
    /// another pass over the state. The [`Origin`] is followed by the ids of the groups that have replicas, and by the cluster's hosts.
    BeginWithGroups { measure: bool },
}

/// Where and when a state was frozen.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) cluster: u128,
    /// An upper bound for the terms of all entries in the state, and for the term of the lock grantor, which ignores lower terms.
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) time_us: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Chunk {
    pub(crate) bytes: Bytes,
    /// The state has at least this many bytes.
    pub(crate) total: u64,
    /// In the last chunk: the CRC-32C of the whole state.
    pub(crate) checksum: Option<u32>,
}
