//! Recognises the copies that a network makes of a message.
//!
//! An exchange of values is a chain of up to six messages. If each copy got an answer, the copies would multiply at every link.

use core::hash::{BuildHasher as _, BuildHasherDefault, Hash};
use core::time::Duration;
use std::collections::VecDeque;
use std::hash::DefaultHasher;

use synod_traits::time::Instant;

const MAX_MESSAGES: usize = 256;

/// The hashes of the latest messages, and when they arrived.
#[derive(Clone, Debug, Default)]
pub(super) struct Recent(VecDeque<(u64, Instant)>);

impl Recent {
    /// Notes a message. Returns false if an equal one has arrived within `window`.
    pub(super) fn insert(&mut self, message: impl Hash, now: Instant, window: Duration) -> bool {
        while self.0.pop_front_if(|(_, at)| now.since(*at) >= window).is_some() {}
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(message);
        if self.0.iter().any(|(seen, _)| *seen == hash) {
            return false;
        }
        if self.0.len() == MAX_MESSAGES {
            self.0.pop_front();
        }
        self.0.push_back((hash, now));
        true
    }
}
