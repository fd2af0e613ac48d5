//! Freezes a state by cloning it, although a clone may share something that changes, as in an `Arc<Mutex<u64>>`.
//!
//! A snapshot of such a clone would contain the effects of later commands, and a restart would apply them again. Encoding every state at
//! once would be safe, but no command is applied meanwhile. So we first take a sample of bounded size:
//!
//! - If the sample is the whole state, or shows a lock or an atomic, the state is encoded at once.
//! - Otherwise the clone is encoded later. That fails if its sample has changed by then, or if it has a lock that the sample has missed.

use core::borrow::Borrow;

use serde::Serialize;

use crate::codec::{CodecError, with_large_stack};
use crate::digest::{Extent, survey};

/// A result that may still have to be computed, on any thread.
pub(crate) type Deferred<R> = Box<dyn FnOnce() -> Result<R, CodecError> + Send>;

/// Runs `work` on the state as it is now, with a stack that suffices for it.
pub(crate) fn freeze<T, R>(
    state: &T,
    work: impl FnOnce(Cloned<'_, T>) -> Result<R, CodecError> + Send + 'static,
) -> Deferred<R>
where
    T: Clone + Serialize + Send + 'static,
    R: Send + 'static,
{
    let state = state.clone();
    let (is_small, hash) = match survey(&state, Extent::Sample) {
        Ok(first) if !first.is_complete && first.mutable_type.is_none() => {
            // A type that is written differently each time can't be watched for changes.
            (false, sample(&state).filter(|second| *second == first.hash))
        }
        first => (first.is_ok_and(|first| first.is_complete), None),
    };
    let run = move || {
        let mut is_intact = true;
        if let Some(name) = hash.and_then(|_| survey(&state, Extent::Everything).ok()?.mutable_type) {
            return Err(not_frozen(&format!("it has a `{name}`")));
        }
        let result = work(Cloned { state, hash, is_intact: &mut is_intact });
        if is_intact { result } else { Err(not_frozen("it has changed after it was cloned")) }
    };
    if hash.is_some() {
        return Box::new(move || with_large_stack(run));
    }
    let result = if is_small { run() } else { with_large_stack(run) };
    Box::new(move || result)
}

/// The clone of a state. It is checked for changes when it is dropped, so that its memory can be freed as soon as it is encoded.
pub(crate) struct Cloned<'a, T: Serialize> {
    state: T,
    /// The hash of the sample, unless the state had no time to change.
    hash: Option<u64>,
    is_intact: &'a mut bool,
}

impl<T: Serialize> Borrow<T> for Cloned<'_, T> {
    fn borrow(&self) -> &T {
        &self.state
    }
}

impl<T: Serialize> Drop for Cloned<'_, T> {
    fn drop(&mut self) {
        // A type that has panicked may do so again.
        if self.hash.is_some() && !std::thread::panicking() {
            *self.is_intact = sample(&self.state) == self.hash;
        }
    }
}

fn sample(state: &impl Serialize) -> Option<u64> {
    survey(state, Extent::Sample).ok().map(|sample| sample.hash)
}

fn not_frozen(why: &str) -> CodecError {
    CodecError::new(format_args!(
        "`Clone` doesn't freeze it, because {why}; keep locks and atomics out of a large state, or implement `State`"
    ))
}
