//! The functions of a [`CellStore`], for hosts whose other stores need none.

use bytes::Bytes;

use crate::ids::WriteId;
use crate::store::{Batch, Cell, CellStore, StoreError};

pub(super) struct Cells<S> {
    pub(super) load: LoadCell<S>,
    pub(super) load_next: LoadCell<S>,
    pub(super) submit: fn(&mut S, Batch<'_>, &mut Vec<Cell>) -> Result<(), StoreError>,
}

type LoadCell<S> = fn(&S, &Bytes) -> Result<(Cell, WriteId), StoreError>;

impl<S: CellStore> Cells<S> {
    pub(super) fn new() -> Self {
        Self { load: S::cell, load_next: next_cell, submit: S::submit_cells }
    }
}

fn next_cell<S: CellStore>(store: &S, after: &Bytes) -> Result<(Cell, WriteId), StoreError> {
    let mut found = Vec::new();
    store.list_cells(Some(after), 1, &mut found)?;
    Ok((found.pop().unwrap_or_default(), WriteId::ZERO))
}
