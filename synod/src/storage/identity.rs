//! Who a data directory belongs to. Every kind of node stores it in the same way:
//!
//! ```text
//!  identity/node:  store u64 │ incarnation u64 │ what this kind of node adds
//! ```
//!
//! The record `format-version` has the directory's version. The other records begin with a version byte,
//! except for `node`, `outdated` and `restoring`.

use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_transport::ids::Incarnation;
use synod_transport::store::{StateStore, StoreError};
use synod_transport::wire::{Reader, WireError, Writer};

use crate::base::environment::Environment;

const RECORD: &str = "node";
/// The version of the directory's layout and of the identity. Directories without a version have this one.
pub(crate) const VERSION: u32 = 2;
/// The first byte of a record whose value is in postcard.
const VALUE_VERSION: u8 = 1;
/// The advice in the error for a record that has a valid checksum, but can't be decoded.
const REMEDY: &str = "start the program that has written this data directory, or replace the node";

/// The identity of a node, and the store that keeps it.
pub(crate) struct Identity {
    /// The store of the identity and of other small records. While it is open, no other process can use the directory.
    pub(crate) state: Box<dyn StateStore + Send>,
    /// A random id that was created with the directory. Peers use it to notice that a node has lost its disk.
    pub(crate) store: u64,
    /// How often the directory was opened. It must be saved before the node connects to anybody.
    pub(crate) incarnation: Incarnation,
}

impl Identity {
    /// Begins the next incarnation, or the first one. Also returns what `decode` makes of the rest of an existing record.
    pub(crate) fn load<T>(
        state: Box<dyn StateStore + Send>,
        environment: &Environment,
        decode: impl FnOnce(&mut Reader) -> Result<T, WireError>,
    ) -> Result<(Self, Option<T>), StoreError> {
        let Some(record) = state.get(RECORD)? else {
            let (store, incarnation) = (environment.random()?, Incarnation::default().next());
            return Ok((Self { state, store, incarnation }, None));
        };
        let read = |mut from: Reader| {
            let fields = (from.u64()?, Incarnation::new(from.u64()?), decode(&mut from)?);
            from.finish().map(|()| fields)
        };
        let damaged = |error| StoreError::Fatal(format!("the identity is damaged: {error}; {REMEDY}"));
        let (store, last, rest) = read(Reader::new(record)).map_err(damaged)?;
        Ok((Self { state, store, incarnation: last.next() }, Some(rest)))
    }

    pub(crate) fn save(&mut self, encode: impl FnOnce(&mut Writer)) -> Result<(), StoreError> {
        let mut out = Writer::default();
        out.u64(self.store);
        out.u64(self.incarnation.get());
        encode(&mut out);
        self.state.set(RECORD, &out.take())
    }

    /// Reads a record from [`encode`]. An empty one has no value.
    pub(crate) fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, StoreError> {
        let unreadable =
            |why: String| StoreError::Fatal(format!("the record `{key}` in `identity` {why}; {REMEDY}"));
        match self.state.get(key)?.as_deref() {
            None | Some([]) => Ok(None),
            Some([VALUE_VERSION, value @ ..]) => postcard::from_bytes(value)
                .map(Some)
                .map_err(|error| unreadable(format!("is damaged: {error}"))),
            Some([version, ..]) => {
                Err(unreadable(format!("has version {version}, and this program reads {VALUE_VERSION}")))
            }
        }
    }
}

/// The bytes of a record with this value.
pub(super) fn encode(value: &impl Serialize) -> Result<Vec<u8>, StoreError> {
    postcard::to_extend(value, vec![VALUE_VERSION]).map_err(|error| StoreError::Fatal(error.to_string()))
}

/// Makes a path absolute, because the process may change its working directory. An empty path means the current directory.
pub(crate) fn absolute(directory: &Path) -> Result<PathBuf, StoreError> {
    std::path::absolute(Path::new(".").join(directory))
        .map_err(|error| StoreError::Fatal(format!("{}: {error}", directory.display())))
}
