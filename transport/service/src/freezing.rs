//! Freezes a state by cloning it, although a clone may share something that changes, as in an `Arc<Mutex<u64>>`.
//!
//! A snapshot of such a clone would contain the effects of later commands, and a restart would apply them again. So a state is encoded at
//! once, while no command is applied. That would defeat a `CowMap`, so there is one exception, which a sample of bounded size decides:
//!
//! A large state is encoded in the background if its sample has a type that is cheap to clone, and no lock or atomic. That attempt fails if the
//! sample has changed in the meantime, if the rest of the state has a lock, or if the state has to be encoded twice and the results differ.
//! After such a failure, states of this type are encoded at once. If only the order has differed, they stay in the background, and are checked whole.

use core::any::TypeId;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::Serialize;

use crate::codec::{CodecError, Outlet, Pipe, pipe, with_large_stack};
use crate::digest::{Extent, Survey, survey};

/// Work that can be done on any thread.
type Step<R> = Box<dyn FnOnce() -> Result<R, CodecError> + Send>;

/// A result that may still have to be computed.
pub(crate) struct Deferred<R> {
    work: Step<R>,
    /// The receiving end of the encoder's pipe. `None` if the state has already been encoded.
    outlet: Option<Outlet>,
}

impl<R: Send> Deferred<R> {
    /// Computes the result, and meanwhile copies the pipe's bytes to `out`. The outer error is that of `out`, or of starting a thread.
    pub(crate) fn compute(self, out: &mut dyn Write) -> io::Result<Result<R, CodecError>> {
        let Some(outlet) = self.outlet else { return Ok((self.work)()) };
        let (mut work, mut result) = (Some(self.work), None);
        outlet.write_during(&mut || result = work.take().map(|work| work()), out)?;
        result.ok_or_else(|| io::Error::other("the thread has ended without a result"))
    }
}

/// Runs `encode` on the state as it is now, and `finish` after the clone has been dropped. Both get a stack that suffices for the state. If
/// `encode` runs later, it gets a pipe to the writer of [`Deferred::compute`].
pub(crate) fn freeze<T, E, R>(
    state: &T,
    encode: impl FnOnce(&T, Option<Pipe>) -> Result<E, CodecError> + Send + 'static,
    finish: impl FnOnce(E) -> Result<R, CodecError> + Send + 'static,
) -> Deferred<R>
where
    T: Clone + Serialize + Send + 'static,
    E: Send + 'static,
    R: Send + 'static,
{
    let (state, id) = (state.clone(), TypeId::of::<T>());
    let plan = Plan::choose(id, &|extent| survey(&state, extent));
    let (pipe, outlet) = plan.pipe();
    let encode = move || -> Result<Step<R>, CodecError> {
        let encoded = encode(&state, pipe)?;
        plan.check(id, &|extent| survey(&state, extent))?;
        Ok(Box::new(move || {
            drop(state);
            finish(encoded)
        }))
    };
    Deferred { work: plan.run(Box::new(encode)), outlet }
}

type Surveyor<'a> = &'a dyn Fn(Extent) -> Result<Survey, CodecError>;

/// When a state is encoded.
#[derive(Clone, Copy)]
enum Plan {
    /// At once, on the caller's thread, because the state is too small to need a large stack.
    Small,
    AtOnce,
    Later {
        sample_hash: u64,
    },
}

impl Plan {
    fn choose(id: TypeId, survey: Surveyor<'_>) -> Self {
        let Ok(sample) = survey(Extent::Sample) else { return Self::AtOnce };
        if sample.is_complete {
            return Self::Small;
        }
        let can_wait =
            sample.has_shared_type && sample.mutable_type.is_none() && !unfrozen_types().contains(&id);
        // Require two equal samples. If a type serializes differently each time, `check` couldn't tell whether the state has changed.
        if can_wait && survey(Extent::Sample).is_ok_and(|second| second.hash == sample.hash) {
            return Self::Later { sample_hash: sample.hash };
        }
        Self::AtOnce
    }

    fn pipe(self) -> (Option<Pipe>, Option<Outlet>) {
        matches!(self, Self::Later { .. }).then(pipe).unzip()
    }

    fn run<R: Send + 'static>(self, encode: Step<Step<R>>) -> Step<R> {
        match self {
            Self::Small => {
                let result = encode().and_then(|finish| finish());
                Box::new(move || result)
            }
            Self::AtOnce => {
                let finish = with_large_stack(encode);
                Box::new(move || with_large_stack(finish?))
            }
            // `Outlet::write_during` runs this on a thread with a large stack.
            Self::Later { .. } => Box::new(move || encode()?()),
        }
    }

    /// Fails if the clone may have changed before it was encoded.
    fn check(self, id: TypeId, survey: Surveyor<'_>) -> Result<(), CodecError> {
        let Self::Later { sample_hash } = self else { return Ok(()) };
        let why = match survey(Extent::Everything)?.mutable_type {
            Some(name) => format!("it has a `{name}`"),
            None if survey(Extent::Sample)?.hash == sample_hash => return Ok(()),
            None => "it has changed after it was cloned".to_owned(),
        };
        Err(encode_at_once_from_now_on(id, &format!("`Clone` doesn't freeze it, because {why}")))
    }
}

/// Records that states of this type can't be encoded in the background, and returns the error for the failed attempt.
pub(crate) fn encode_at_once_from_now_on(id: TypeId, why: &str) -> CodecError {
    unfrozen_types().insert(id);
    CodecError::new(format_args!("{why}; from now on, commands wait while it is encoded"))
}

/// The types of states that can't be encoded later. The finding concerns the type, so it holds for every replica in the process.
fn unfrozen_types() -> MutexGuard<'static, BTreeSet<TypeId>> {
    static TYPES: Mutex<BTreeSet<TypeId>> = Mutex::new(BTreeSet::new());
    TYPES.lock().unwrap_or_else(PoisonError::into_inner)
}
