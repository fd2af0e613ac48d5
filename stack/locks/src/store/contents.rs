//! The stored format of the locks in one key.

use serde::{Deserialize, Serialize};
use synod_lease::cas::StoredClaims;

use crate::error::LockError;
use crate::saved::SavedValues;

/// The first byte of a value. [`Contents`] follow in postcard, and then the CRC-32C of both in little-endian order.
const VERSION: u8 = 1;

/// The key of a lock. This is part of the format.
pub(super) fn key_of(name: &str) -> u8 {
    let [key, ..] = crc32c::crc32c(name.as_bytes()).to_le_bytes();
    key
}

/// The subkey of a lock whose key is [split](super::split). This is part of the format too.
pub(super) fn subkey_of(name: &str) -> u8 {
    let [_, subkey, ..] = crc32c::crc32c(name.as_bytes()).to_le_bytes();
    subkey
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Contents {
    pub(super) record: StoredClaims,
    pub(super) saved: SavedValues,
}

impl Contents {
    pub(super) fn decode(key: u8, value: Option<&[u8]>) -> Result<Self, LockError> {
        let Some(value) = value else { return Ok(Self::default()) };
        let decode = || {
            let (checked, checksum) = value.split_last_chunk()?;
            let contents = checked.strip_prefix(&[VERSION])?;
            (crc32c::crc32c(checked) == u32::from_le_bytes(*checksum)).then_some(())?;
            let (contents, rest) = postcard::take_from_bytes(contents).ok()?;
            rest.is_empty().then_some(contents)
        };
        decode().ok_or_else(|| LockError::Unreadable(format!("the store's value for key {key}")))
    }

    pub(super) fn filter(&self, keeps: impl Fn(&str) -> bool) -> Self {
        Self { record: self.record.filter(&keeps), saved: self.saved.filter(&keeps) }
    }

    pub(super) fn encode(&mut self) -> Result<Vec<u8>, LockError> {
        self.saved.forget_deleted(self.record.table());
        let mut value = postcard::to_extend(self, vec![VERSION])
            .map_err(|error| LockError::Unavailable(format!("the locks can't be encoded: {error}")))?;
        value.extend(crc32c::crc32c(&value).to_le_bytes());
        Ok(value)
    }
}
