//! Whose shared log this is, and how recent. The label is the hard state of the log with key zero.
//!
//! The catalog assigns replicas to the label's random id. A node that has lost the log has lost the id, so it never runs a replica whose
//! promises it has forgotten. An old copy of the log does have the id, but a lower generation than the catalog.

use std::future::poll_fn;

use synod_transport::ids::{ClusterId, WriteId};
use synod_transport::store::{Batch, HardState, LogStore as _, StoreError};
use synod_transport::wire::{Reader, WireError, Writer};

use crate::services::groups::catalog::Catalog;
use crate::storage::Log;
use crate::storage::record::NodeIdentity;

pub(super) const KEY: u64 = 0;
const VERSION: u8 = 1;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Label {
    /// Zero once the log is known to be an old copy.
    pub(super) id: u64,
    pub(super) identity: NodeIdentity,
    /// Grows every few seconds while groups work. The catalog learns each value after it is durable.
    pub(super) generation: u64,
}

impl Label {
    pub(super) fn encode(self) -> HardState {
        let mut out = Writer::default();
        out.u8(VERSION);
        out.u64(self.id);
        out.u128(self.identity.cluster.0);
        out.u64(self.identity.id.get());
        out.u64(self.generation);
        HardState::new(&out.take()).unwrap_or_default()
    }

    pub(super) fn decode(state: &HardState) -> Result<Self, WireError> {
        let mut from = Reader::new(state.as_bytes().to_vec().into());
        let version = from.u8()?;
        if version != VERSION {
            return Err(WireError::Undefined { field: "the version", value: version.into() });
        }
        let (id, identity) =
            (from.u64()?, NodeIdentity { cluster: ClusterId(from.u128()?), id: from.node()? });
        Ok(Self { id, identity, generation: from.u64()? })
    }

    pub(super) fn is_outdated(&self, catalog: &Catalog) -> bool {
        catalog.hosts.get(&self.id).is_some_and(|host| host.generation > self.generation)
    }
}

/// The label of a running node.
pub(super) struct StoredLabel {
    pub(super) label: Label,
    log: Log,
    written: WriteId,
}

impl StoredLabel {
    pub(super) fn new(label: Label, log: Log) -> Self {
        Self { label, log, written: WriteId::ZERO }
    }

    /// Returns once the label is durable. On a full disk, that can take until there is room.
    pub(super) async fn replace(&mut self, label: Label) -> Result<(), StoreError> {
        let (id, hard_state) = (self.written.next(), Some(label.encode()));
        self.log.submit(Batch {
            id,
            truncate_from: None,
            append: &mut Vec::new(),
            hard_state,
            purge_through: None,
        })?;
        self.written = id;
        while poll_fn(|cx| self.log.poll_durable(cx)).await?.through() < id {}
        self.label = label;
        Ok(())
    }
}
