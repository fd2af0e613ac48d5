//! Splits a crowded key into 256 subkeys, so that a call moves only the data of a few locks.
//!
//! One atomic write moves each lock to its subkey, with its ids and tokens, and leaves a marker in the key. From then on, each
//! subkey runs the same protocol as a key. The marker holds an empty record, which is the value of all subkeys that have none, so
//! their tokens continue those of the key. A loss of data can undo the split, and the store then answers for a subkey with a marker.
//! So a lock is in exactly one place, and the store checks that place in every swap.

use std::collections::BTreeSet;

use super::contents::{Contents, subkey_of};
use super::interface::{Stored, Subkeys};
use crate::error::LockError;

/// A key with more locks than this is split. Below a thousand locks in all, that hardly ever happens.
const MAX_LOCKS: usize = 16;
/// The first byte of a marker. Clients of release 7 take it for an unknown format, and grant nothing.
const MARKER: u8 = 2;

/// Whether the locks are in the subkeys of the key that was read, or in the key of the subkey that was read.
pub(super) fn has_moved(stored: &Stored) -> bool {
    stored.value.as_ref().is_some_and(|value| value.starts_with(&[MARKER]))
}

pub(super) fn is_crowded(contents: &Contents) -> bool {
    contents.record.table().names(None).nth(MAX_LOCKS).is_some()
        || contents.saved.names().nth(MAX_LOCKS).is_some()
}

/// Stores `contents` in the subkeys, if the key is still as in `stored`. If it was, `stored` then has the marker.
pub(super) async fn split(
    subkeys: &dyn Subkeys,
    key: u8,
    stored: &mut Stored,
    contents: &Contents,
) -> Result<bool, LockError> {
    let part = |subkey| contents.filter(|name| Some(subkey_of(name)) == subkey).encode();
    let used: BTreeSet<_> =
        contents.record.table().names(None).chain(contents.saved.names()).map(subkey_of).collect();
    let values = used.into_iter().map(|subkey| Ok((subkey, part(Some(subkey))?)));
    let values = values.collect::<Result<Vec<_>, LockError>>()?;
    let marker = [vec![MARKER], part(None)?].concat();
    let has_swapped = subkeys.create(key, stored, &marker, &values).await?;
    stored.value = Some(marker);
    Ok(has_swapped)
}
