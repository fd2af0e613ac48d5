//! Reads the head of a snapshot from a stream. One of its notes holds all locks and registers, so it can be as large as a state.
//!
//! ```text
//!  length of the head, u64 │ postcard of (App::VERSION, last index, notes) │ the application's state
//! ```

use std::io::Read;

use serde::de::DeserializeOwned;
use synod_transport::store::StoreError;

use crate::extension::{Hosted, SECTION_NOTE};
use crate::state::Note;

/// What is left of a head after the extension has read its section.
pub(crate) struct Head {
    pub(crate) last: u64,
    pub(crate) notes: Vec<Note>,
    pub(crate) has_section: bool,
}

/// Restores the extension on the way. `None` if the head is malformed, has another version, or the extension can't stream its section.
pub(crate) fn read(
    snapshot: &mut dyn Read,
    version: u32,
    extension: &mut Hosted,
) -> Result<Option<Head>, StoreError> {
    let mut len = [0; 8];
    snapshot.read_exact(&mut len)?;
    let mut input = snapshot.take(u64::from_le_bytes(len));
    let start = next::<(u32, u64, u64)>(&mut input).filter(|(found, ..)| *found == version);
    let Some((_, last, count)) = start else { return Ok(None) };
    let mut head = Head { last, notes: Vec::new(), has_section: false };
    for _ in 0..count {
        let Some((key, Some(len))) = next::<(u64, Option<u64>)>(&mut input) else { return Ok(None) };
        let mut value = (&mut input).take(len);
        if key == SECTION_NOTE && !head.has_section && extension.restore_streaming(&mut value, len)? {
            head.has_section = true;
        } else if Hosted::owns(key) {
            return Ok(None);
        } else {
            let mut bytes = Vec::new();
            value.read_to_end(&mut bytes)?;
            head.notes.push((key, Some(bytes)));
        }
        if value.limit() > 0 {
            return Ok(None);
        }
    }
    Ok((input.limit() == 0).then_some(head))
}

/// Decodes integers. The length of a list is one too.
fn next<T: DeserializeOwned>(input: &mut dyn Read) -> Option<T> {
    postcard::from_io((input, &mut [])).ok().map(|(value, _)| value)
}
