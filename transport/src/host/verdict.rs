//! Keeps a node that has lost entries from starting again.
//!
//! Only a leader that remembers the node's acknowledgements can reveal the loss. After a restart, the node would look like any
//! other that lags behind, and its vote could elect a leader without those entries. So `HardState::LOST_ENTRIES` replaces the hard state.
//!
//! Other broken invariants are not stored, because their cause may be in another node or in the program.

use core::task::{Context, Poll, ready};

use super::{Host, HostError};
use crate::machine::Machine;
use crate::store::{Batch, HardState, LogStore, StoreError};

impl<M: Machine, S: LogStore> Host<M, S> {
    /// After a failure, a driver polls this until it is ready, and only then reports the failure. If the machine's error
    /// [says that it has lost entries](crate::machine::Fatal::is_lost_entries), this makes [`HardState::LOST_ENTRIES`] durable. Otherwise it
    /// does nothing.
    ///
    /// # Errors
    /// If the store fails. The loss may then not be recorded, so the node could start again.
    pub fn poll_store_verdict(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StoreError>> {
        if !matches!(self.failed, Some(HostError::Machine(fatal)) if fatal.is_lost_entries()) {
            return Poll::Ready(Ok(()));
        }
        let hard_state = Some(HardState::LOST_ENTRIES);
        loop {
            if self.store.summary().hard_state != hard_state {
                let (id, append) = (self.submitted.next(), &mut Vec::new());
                match self.store.submit(Batch {
                    id,
                    truncate_from: None,
                    append,
                    hard_state,
                    purge_through: None,
                }) {
                    Ok(()) => self.submitted = id,
                    Err(StoreError::Full) => {}
                    Err(error) => return Poll::Ready(Err(error)),
                }
            } else if self.durable >= self.submitted {
                return Poll::Ready(Ok(()));
            }
            // Sealed messages stay sealed: this node must not promise anything any more.
            self.durable = ready!(self.store.poll_durable(cx))?.through();
        }
    }
}
