//! Requests to the catalog, in postcard. Variants are only ever added at the end. The reply is a `Result<_, GroupError>` in CBOR.

use std::ops::RangeInclusive;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::catalog_change::{Change, Definition};
use crate::base::error::groups::GroupError;
use crate::base::protocol::Protocol;

const MAX_NAME_BYTES: usize = 255;
const DEFAULT_REPLICAS: u8 = 3;
const MAX_REPLICAS: u8 = 9;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum CatalogRequest {
    /// Returns the group.
    Create {
        name: String,
        spec: GroupSpec,
    },
    /// Returns the group.
    Get {
        name: String,
    },
    /// Returns some groups whose names follow this one.
    List {
        after: String,
    },
    Delete {
        id: u64,
    },
    Nodes,
    /// With `is_draining`, it is done once the node has no replicas.
    Drain {
        node: u64,
        is_draining: bool,
    },
    /// A node reports about itself, or about the groups that it leads.
    Report(Vec<Change>),
    /// It is done once the group has a quorum.
    Recover {
        id: u64,
    },
    Restore(RestoreRequest),
}

/// A step in restoring one group from a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum RestoreRequest {
    /// Announces a state that was frozen at this term and index. Returns the id of a new group without replicas, and how long a chunk may be.
    Begin { name: String, spec: GroupSpec, term: u64, index: u64, len: u64, checksum: u32 },
    /// The next chunk of its state.
    Write { id: u64, offset: u64, chunk: Bytes },
    /// It is done once the group has a replica.
    Finish { id: u64 },
}

/// What a new group is like. A `&str` converts to one with that kind and the defaults.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GroupSpec {
    kind: String,
    protocol: Option<String>,
    replicas: Option<u8>,
}

impl GroupSpec {
    /// A group that runs the application of this [kind](crate::NodeBuilder::group_kind).
    pub fn new(kind: impl Into<String>) -> Self {
        Self { kind: kind.into(), protocol: None, replicas: None }
    }

    /// Takes 1 to 9 replicas, for good. It needs as many nodes that aren't draining or down for [`replace_after`](crate::groups::GroupOptions::replace_after),
    /// and a majority of them must be up. Default: three, but if there are fewer such nodes, the group begins with a majority and grows later.
    #[must_use]
    pub fn replicas(self, count: u8) -> Self {
        Self { replicas: Some(count), ..self }
    }

    /// Default: Raft.
    #[must_use]
    pub fn protocol(self, protocol: Protocol) -> Self {
        Self { protocol: Some(protocol.to_string()), ..self }
    }

    /// For a group like this one.
    pub(crate) fn like(definition: Definition) -> Self {
        Self {
            kind: definition.kind,
            protocol: Some(definition.protocol),
            replicas: Some(definition.replicas),
        }
    }

    /// Also returns how many replicas the group may begin with in a cluster of this size.
    pub(crate) fn define(
        self,
        name: String,
        nodes: usize,
    ) -> Result<(Definition, RangeInclusive<usize>), GroupError> {
        check_name(&name)?;
        let replicas = self.replicas.unwrap_or(DEFAULT_REPLICAS);
        if !(1..=MAX_REPLICAS).contains(&replicas) {
            return Err(GroupError::Invalid(format!(
                "a group has 1 to {MAX_REPLICAS} replicas, not {replicas}"
            )));
        }
        let protocol = self.protocol.unwrap_or_else(|| Protocol::default().to_string());
        protocol.parse::<Protocol>().map_err(|error| GroupError::Invalid(error.to_string()))?;
        let first = self.replicas.map_or(nodes.clamp(1, DEFAULT_REPLICAS.into()), usize::from);
        let least = if self.replicas.is_some() { first } else { first / 2 + 1 };
        Ok((Definition { name, kind: self.kind, protocol, replicas }, least..=first))
    }
}

impl From<&str> for GroupSpec {
    fn from(kind: &str) -> Self {
        Self::new(kind)
    }
}

/// For groups and their kinds. Names appear in logs and on terminals, so they have no control characters.
pub(crate) fn check_name(name: &str) -> Result<(), GroupError> {
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.chars().any(char::is_control) {
        return Ok(());
    }
    Err(GroupError::Invalid(format!("a name has 1 to {MAX_NAME_BYTES} bytes, and no control characters")))
}
