//! A resource behind a fence, which also sees the leases of all holders.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod::Held;
use synod::lease::fence::Gate;
use synod_kit::Wait;

const TIMEOUT: Duration = Duration::from_secs(180);
pub(crate) const WAIT: Wait = Wait::within(TIMEOUT).every(Duration::from_millis(20));

#[derive(Clone, Default)]
pub(crate) struct Judge(Arc<Mutex<(Gate, Vec<Held>)>>);

impl Judge {
    /// Somebody has got the lock. If its lease is still valid, no other one may be, and its token must be the highest.
    pub(crate) fn enter(&self, held: &Held) {
        let (gate, earlier) = &mut *self.0.lock().unwrap();
        let rival = earlier.iter().find(|earlier| is_valid(earlier) || earlier.token() >= held.token());
        assert!(rival.is_none() || !is_valid(held), "{held:?} follows {rival:?}");
        if gate.admit(held.token()).is_ok() {
            earlier.push(held.clone());
        }
    }

    /// Whether the resource accepts a request.
    pub(crate) fn admits(&self, token: u64) -> bool {
        self.0.lock().unwrap().0.admit(token).is_ok()
    }

    pub(crate) fn holders(&self) -> usize {
        self.0.lock().unwrap().1.len()
    }
}

pub(crate) fn is_valid(held: &Held) -> bool {
    !held.left().is_zero()
}

/// Fails instead of hanging.
pub(crate) async fn soon<T>(test: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, Box::pin(test)).await.unwrap()
}
