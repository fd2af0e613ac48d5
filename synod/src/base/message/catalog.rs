//! Requests to the catalog, in postcard. Variants are only ever added at the end. The reply is a `Result<_, GroupError>` in CBOR.

use std::ops::RangeInclusive;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::catalog_change::{Change, Definition};
use crate::base::error::groups::GroupError;
use crate::base::protocol::Protocol;
use crate::base::quorum::is_majority;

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
    /// Starts or cancels the drain of a node. With `is_draining`, the request succeeds once the node has no replicas.
    Drain {
        node: u64,
        is_draining: bool,
    },
    /// A node reports about itself, or about the groups that it leads.
    Report(Vec<Change>),
    /// Recovers a group that has lost its quorum. Succeeds once the group has a quorum again.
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
    /// Ends the upload. Succeeds once the group has a replica.
    Finish { id: u64 },
}

/// The kind, protocol and number of replicas of a new group. A `&str` converts to a spec with that kind and the defaults.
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

    /// Sets the number of replicas, from 1 to 9. It can't be changed later. Creating the group needs as many eligible nodes, and a majority of them
    /// must be up. A node is eligible unless it is draining, or has been down for [`replace_after`](crate::groups::GroupOptions::replace_after).
    ///
    /// Default: three. With the default and fewer eligible nodes, the group begins with a majority and grows later.
    #[must_use]
    pub fn replicas(self, count: u8) -> Self {
        Self { replicas: Some(count), ..self }
    }

    /// Sets the consensus protocol. Default: Raft, unless the nodes have [`use_node_protocol`](crate::groups::GroupOptions::use_node_protocol).
    #[must_use]
    pub fn protocol(self, protocol: Protocol) -> Self {
        Self { protocol: Some(protocol.to_string()), ..self }
    }

    /// Takes this protocol unless the spec names one.
    pub(crate) fn or_protocol(self, protocol: Option<String>) -> Self {
        Self { protocol: self.protocol.or(protocol), ..self }
    }

    /// The spec that would create a group with this definition.
    pub(crate) fn like(definition: Definition) -> Self {
        Self {
            kind: definition.kind,
            protocol: Some(definition.protocol),
            replicas: Some(definition.replicas),
        }
    }

    /// Validates the spec and applies the defaults. Also returns how many replicas the group may begin with in a cluster of `nodes` nodes.
    pub(crate) fn define(
        self,
        name: String,
        nodes: usize,
        node_protocol: &str,
    ) -> Result<(Definition, RangeInclusive<usize>), GroupError> {
        check_name(&name)?;
        let replicas = self.replicas.unwrap_or(DEFAULT_REPLICAS);
        if !(1..=MAX_REPLICAS).contains(&replicas) {
            return Err(GroupError::Invalid(format!(
                "a group has 1 to {MAX_REPLICAS} replicas, not {replicas}"
            )));
        }
        let protocol = self.protocol.unwrap_or_else(|| Protocol::default().to_string());
        if protocol != node_protocol {
            protocol.parse::<Protocol>().map_err(|error| GroupError::Invalid(error.to_string()))?;
        }
        let first = self.replicas.map_or(nodes.clamp(1, DEFAULT_REPLICAS.into()), usize::from);
        let majority = (1..first).find(|count| is_majority(*count, first));
        let least = majority.filter(|_| self.replicas.is_none()).unwrap_or(first);
        Ok((Definition { name, kind: self.kind, protocol, replicas }, least..=first))
    }
}

impl From<&str> for GroupSpec {
    fn from(kind: &str) -> Self {
        Self::new(kind)
    }
}

/// Validates the name of a group or of a kind. Names appear in logs and on terminals, so control characters are refused.
pub(crate) fn check_name(name: &str) -> Result<(), GroupError> {
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.chars().any(char::is_control) {
        return Ok(());
    }
    Err(GroupError::Invalid(format!("a name has 1 to {MAX_NAME_BYTES} bytes, and no control characters")))
}
