//! A single step on a register, as it is sent and logged.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_service::CowMap;

use crate::net::rpc::Response;

/// The most bytes of a key and a value in an application's log. A compare-and-set carries two values, and must fit into a frame.
pub(crate) const MAX_BYTES: usize = 256 << 10;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Operation {
    pub(crate) key: Bytes,
    pub(crate) change: Change,
}

/// `None` stands for a register that doesn't exist.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Change {
    Read,
    Write(Option<Bytes>),
    Swap { expect: Option<Bytes>, new: Option<Bytes> },
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// `value` is the register's value after a read or a failed swap, and otherwise `None`.
    Done {
        value: Option<Bytes>,
        is_applied: bool,
    },
    TooLarge(usize),
}

impl Operation {
    pub(crate) fn decode(request: &[u8]) -> Result<Self, Response> {
        postcard::from_bytes(request)
            .map_err(|error| Response::Unsupported(format!("unknown operation on a register: {error}")))
    }

    /// The length of the key and the new value.
    pub(crate) fn len(&self) -> usize {
        let value = match &self.change {
            Change::Write(Some(new)) | Change::Swap { new: Some(new), .. } => new.len(),
            _ => 0,
        };
        self.key.len().saturating_add(value)
    }

    pub(crate) fn apply(self, registers: &mut CowMap<Bytes, Bytes>) -> Outcome {
        let current = registers.get(&self.key).cloned();
        let new = match self.change {
            Change::Read => return Outcome::Done { value: current, is_applied: true },
            Change::Swap { expect, .. } if expect != current => {
                return Outcome::Done { value: current, is_applied: false };
            }
            Change::Write(new) | Change::Swap { new, .. } => new,
        };
        match new {
            Some(new) => registers.insert(self.key, new),
            None => registers.remove(&self.key),
        };
        Outcome::Done { value: None, is_applied: true }
    }
}
