//! The positions that all generators of a node share within a process.
//!
//! A generator that started from nothing would repeat the ids that an earlier one made in the same tick. So generators on
//! the system's clock keep their position here, where it outlives them.
//!
//! ```text
//!  kind (a layout) ──▶ 256 pages ──▶ 256 cursors, one for each node
//! ```
//!
//! Tables and pages are allocated at their first use and never freed: 20 KiB for the first node of a layout, and about 4 MiB at
//! most. Nodes whose lower 16 bits are equal share a cursor. Their ids stay unique, but they share the ids of a tick.
//! Finding a cursor that exists takes no lock, which a forked child could inherit in its locked state.

use crate::sync::AtomicU64;

/// How far a node has come, in a cache line of its own.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(crate) struct Cursor {
    /// The lowest unused position, or for UUIDs the last used one. Invariant: it only grows.
    pub(crate) next: AtomicU64,
    /// The latest tick that a clock reading showed. Invariant: it only grows.
    pub(crate) seen: AtomicU64,
}

/// The cursor of this node for ids of one kind, which is the same for all callers in the process.
#[cfg(all(feature = "std", not(synod_loom)))]
pub(crate) fn cursor<Kind: 'static>(node: u32) -> Option<&'static Cursor> {
    use core::any::TypeId;
    use std::sync::OnceLock;

    /// The cursors of a kind, in a list of all kinds.
    struct Table {
        kind: TypeId,
        pages: Box<[OnceLock<Box<[Cursor]>>]>,
        rest: Box<OnceLock<Self>>,
    }

    fn defaults<T: Default>() -> Box<[T]> {
        core::iter::repeat_with(T::default).take(256).collect()
    }

    static TABLES: OnceLock<Table> = OnceLock::new();
    let (kind, [.., page, index]) = (TypeId::of::<Kind>(), node.to_be_bytes());
    let new = || Table { kind, pages: defaults(), rest: Box::default() };
    let mut table = TABLES.get_or_init(new);
    while table.kind != kind {
        table = table.rest.get_or_init(new);
    }
    table.pages.get(usize::from(page))?.get_or_init(defaults).get(usize::from(index))
}

/// Without the standard library, there is no system clock. Under loom, atomics can't outlive a run.
#[cfg(not(all(feature = "std", not(synod_loom))))]
#[expect(clippy::extra_unused_type_parameters, reason = "the signature of the function above")]
pub(crate) fn cursor<Kind: 'static>(_node: u32) -> Option<&'static Cursor> {
    None
}
