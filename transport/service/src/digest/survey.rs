//! Limits how much of a state is hashed, and looks for types that can change behind a shared reference.

use std::collections::BTreeSet;

/// A sample takes everything up to this many items. Beyond that, it takes only the first items of each collection.
const WHOLE_ITEMS: usize = 2048;
const ITEMS_PER_COLLECTION: usize = 4;
/// The limits of a sample. Its depth suits the stack of an ordinary thread.
const MAX_ITEMS: usize = 8192;
const MAX_DEPTH: usize = 64;
/// This many bytes of a string count as one item.
const BYTES_PER_ITEM: usize = 64;

/// Parts of the names of locks, atomics and concurrent collections. `Rc`, `Cell` and `RefCell` need no entry: a state is `Send`, so it can
/// share them only inside a lock.
const MUTABLE_TYPES: [&str; 9] = [
    "::Mutex<",
    "::RwLock<",
    "::ReentrantMutex<",
    "::ShardedLock<",
    "::atomic::Atomic",
    "::AtomicCell<",
    "::ArcSwapAny<",
    "::DashMap<",
    "::DashSet<",
];

/// Parts of the names of types whose clone takes constant time.
const SHARED_TYPES: [&str; 8] =
    ["::CowMap<", "::Arc<", "bytes::Bytes", "im::hash::", "im::ord::", "im::vector::", "imbl::", "rpds::"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    Sample,
    /// Visits the whole value, but only to look for types. The resulting hash means nothing.
    Everything,
}

/// What a walk through a value has found.
pub(crate) struct Survey {
    pub(crate) hash: u64,
    /// Whether nothing was left out.
    pub(crate) is_complete: bool,
    /// A type whose content can change behind a shared reference.
    pub(crate) mutable_type: Option<&'static str>,
    /// Whether it has met a type that is much cheaper to clone than to encode.
    pub(crate) has_shared_type: bool,
    extent: Extent,
    items: usize,
    /// The addresses and lengths of the names that have been searched.
    seen: BTreeSet<(usize, usize)>,
}

impl Survey {
    pub(super) fn new(extent: Extent) -> Self {
        let (hash, mutable_type, has_shared_type, items, seen) = Default::default();
        Self { hash, is_complete: true, mutable_type, has_shared_type, extent, items, seen }
    }

    pub(super) fn with_hash(self, hash: u64) -> Self {
        Self { hash, ..self }
    }

    /// Notes a value, and says whether to look inside.
    #[inline]
    pub(super) fn visits(&mut self, type_name: &'static str, depth: usize) -> bool {
        // The optimiser reduces this condition to a constant, so numbers and strings cost nothing.
        if type_name.len() > "&usize".len() && type_name != core::any::type_name::<String>() {
            self.note(type_name);
        }
        self.items += 1;
        !self.leaves_out(self.items > MAX_ITEMS || depth > MAX_DEPTH)
    }

    pub(super) fn note(&mut self, type_name: &'static str) {
        if self.seen.insert((type_name.as_ptr().addr(), type_name.len())) {
            let is_among = |parts: &[&str]| parts.iter().any(|part| type_name.contains(part));
            self.mutable_type = is_among(&MUTABLE_TYPES).then_some(type_name).or(self.mutable_type);
            self.has_shared_type |= is_among(&SHARED_TYPES);
        }
    }

    pub(super) fn stops_after(&mut self, items: usize) -> bool {
        self.leaves_out(self.items > WHOLE_ITEMS && items >= ITEMS_PER_COLLECTION)
    }

    /// The part of a string to hash. A long string makes a value large, but leaves room for the items after it. `None` unless this is a
    /// sample.
    pub(super) fn part_of<'a>(&mut self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        if self.extent == Extent::Everything {
            return None;
        }
        let is_small = self.items + bytes.len() / BYTES_PER_ITEM <= WHOLE_ITEMS;
        self.items = self.items.max(WHOLE_ITEMS.min(self.items + bytes.len() / BYTES_PER_ITEM));
        self.leaves_out(!is_small);
        bytes.get(..BYTES_PER_ITEM).or(Some(bytes))
    }

    #[inline]
    fn leaves_out(&mut self, is_beyond_limit: bool) -> bool {
        let leaves_out = is_beyond_limit && self.extent == Extent::Sample;
        self.is_complete &= !leaves_out;
        leaves_out
    }
}
