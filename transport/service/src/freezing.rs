//! Freezes a state by cloning it, although a clone may share something that changes, as in an `Arc<Mutex<u64>>`.
//!
//! A snapshot of such a clone would contain the effects of later commands, and a restart would apply them again. So a state is encoded at
//! once, while no command is applied. That would defeat a `CowMap`, so there is one exception, which a sample of bounded size decides:
//!
//! A large state is encoded later if its sample has a type that is cheap to clone, and no lock or atomic. That fails if the sample has
//! changed by then, or if the rest has a lock. From then on, states of this type are encoded at once.

use core::any::TypeId;
use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::Serialize;

use crate::codec::{CodecError, with_large_stack};
use crate::digest::{Extent, Survey, survey};

/// A result that may still have to be computed, on any thread.
pub(crate) type Deferred<R> = Box<dyn FnOnce() -> Result<R, CodecError> + Send>;

/// Runs `encode` on the state as it is now, and `finish` after the clone has been dropped. Both get a stack that suffices for the state.
pub(crate) fn freeze<T, E, R>(
    state: &T,
    encode: impl FnOnce(&T) -> Result<E, CodecError> + Send + 'static,
    finish: impl FnOnce(E) -> Result<R, CodecError> + Send + 'static,
) -> Deferred<R>
where
    T: Clone + Serialize + Send + 'static,
    E: Send + 'static,
    R: Send + 'static,
{
    let (state, id) = (state.clone(), TypeId::of::<T>());
    let plan = Plan::choose(id, &|extent| survey(&state, extent));
    let encode = move || -> Result<Deferred<R>, CodecError> {
        let encoded = encode(&state)?;
        plan.check(id, &|extent| survey(&state, extent))?;
        Ok(Box::new(move || {
            drop(state);
            finish(encoded)
        }))
    };
    plan.run(Box::new(encode))
}

type Surveyor<'a> = &'a dyn Fn(Extent) -> Result<Survey, CodecError>;

/// When a state is encoded.
#[derive(Clone, Copy)]
enum Plan {
    /// At once, and it needs no large stack.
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
        // A type that is written differently each time can't be watched for changes.
        if can_wait && survey(Extent::Sample).is_ok_and(|second| second.hash == sample.hash) {
            return Self::Later { sample_hash: sample.hash };
        }
        Self::AtOnce
    }

    fn run<R: Send + 'static>(self, encode: Deferred<Deferred<R>>) -> Deferred<R> {
        let finish: Result<Deferred<R>, _> = match self {
            Self::Small => {
                let result = encode().and_then(|finish| finish());
                return Box::new(move || result);
            }
            Self::AtOnce => with_large_stack(encode),
            Self::Later { .. } => Ok(Box::new(move || encode()?())),
        };
        Box::new(move || with_large_stack(finish?))
    }

    /// Fails if the clone may have changed before it was encoded.
    fn check(self, id: TypeId, survey: Surveyor<'_>) -> Result<(), CodecError> {
        let Self::Later { sample_hash } = self else { return Ok(()) };
        let why = match survey(Extent::Everything)?.mutable_type {
            Some(name) => format!("it has a `{name}`"),
            None if survey(Extent::Sample)?.hash == sample_hash => return Ok(()),
            None => "it has changed after it was cloned".to_owned(),
        };
        unfrozen_types().insert(id);
        Err(CodecError::new(format_args!(
            "`Clone` doesn't freeze it, because {why}; from now on, commands wait while it is encoded"
        )))
    }
}

/// The types of states that have failed [`Plan::check`]. The finding concerns the type, so it holds for every replica in the process.
fn unfrozen_types() -> MutexGuard<'static, BTreeSet<TypeId>> {
    static TYPES: Mutex<BTreeSet<TypeId>> = Mutex::new(BTreeSet::new());
    TYPES.lock().unwrap_or_else(PoisonError::into_inner)
}
