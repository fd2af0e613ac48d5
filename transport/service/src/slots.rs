//! The client's side of [sessions](crate::sessions): the slots that all clones of a client share.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::codec::Format;

/// The slots that no command uses, and what else a client knows about its cluster.
#[derive(Default, Debug)]
pub(crate) struct Slots {
    known: Mutex<Known>,
    /// According to the last reply: zero, [`POSTCARD`] or [`CBOR`].
    format: AtomicU8,
}

const POSTCARD: u8 = 1;
const CBOR: u8 = 2;

#[derive(Default, Debug)]
struct Known {
    /// The last one is used first, so that the cluster stores few replies.
    free: Vec<Slot>,
    /// The newest session, and its first slot that was never used.
    unused: Option<(u64, u16)>,
}

/// Carries one command at a time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slot {
    pub(crate) session: u64,
    pub(crate) slot: u16,
    /// The number of its last command.
    pub(crate) number: u64,
}

/// A slot in use. Dropping it frees the slot, even if its command has no reply: the next one has a higher number, and supersedes that.
#[derive(Debug)]
pub(crate) struct Reserved {
    pub(crate) slot: Slot,
    /// `None` if the session has expired.
    owner: Option<Arc<Slots>>,
}

impl Slots {
    #[inline]
    pub(crate) fn format(&self) -> Option<Format> {
        match self.format.load(Ordering::Acquire) {
            POSTCARD => Some(Format::Postcard),
            CBOR => Some(Format::Cbor),
            _ => None,
        }
    }

    pub(crate) fn learn(&self, format: Format) {
        if self.format() != Some(format) {
            self.format.store(if format == Format::Cbor { CBOR } else { POSTCARD }, Ordering::Release);
        }
    }

    /// `None` if that takes another session. In format version 2, each has a single slot.
    #[inline]
    pub(crate) fn reserve(self: &Arc<Self>) -> Option<Reserved> {
        let mut known = self.lock();
        let slot = known.free.pop().or_else(|| {
            let (session, slot) = known.unused.filter(|_| self.format() == Some(Format::Cbor))?;
            known.unused = slot.checked_add(1).map(|next| (session, next));
            Some(Slot { session, slot, number: 0 })
        })?;
        Some(Reserved { slot, owner: Some(Arc::clone(self)) })
    }

    /// Adds a new session, and reserves its first slot.
    pub(crate) fn add(self: &Arc<Self>, session: u64) -> Reserved {
        self.lock().unused = Some((session, 1));
        Reserved { slot: Slot { session, slot: 0, number: 0 }, owner: Some(Arc::clone(self)) }
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reserved {
    /// The cluster has forgotten the session, so none of its slots is of any use.
    pub(crate) fn expire(mut self) {
        let Some(owner) = self.owner.take() else { return };
        let mut known = owner.lock();
        known.free.retain(|free| free.session != self.slot.session);
        known.unused.take_if(|(session, _)| *session == self.slot.session);
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        if let Some(owner) = &self.owner {
            owner.lock().free.push(self.slot);
        }
    }
}
