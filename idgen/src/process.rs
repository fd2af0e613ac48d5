//! Detects forks.
//!
//! After a `fork`, parent and child have the same memory, including the state of generators and buffers of random
//! bits. Both would make the same ids. So a handler counts forks in the child. Whoever remembers the count from before
//! can see with one relaxed load that it is a copy. Children created by a bare `clone` call, without the C library,
//! run no handler and are not detected.

#[cfg(feature = "std")]
use core::sync::atomic::{AtomicBool, Ordering};

/// Whether a thread has begun to register the handler. `forkguard` holds a lock while it does.
#[cfg(feature = "std")]
static REGISTERING: AtomicBool = AtomicBool::new(false);
/// Whether that is done, so that the lock is never taken again.
#[cfg(feature = "std")]
static REGISTERED: AtomicBool = AtomicBool::new(false);

/// The process in which a value was created.
#[derive(Clone, Debug)]
pub(crate) struct Process {
    #[cfg(feature = "std")]
    guard: forkguard::Guard,
}

impl Process {
    /// The current process. The first call registers the handler, and panics if the C library has no memory for it.
    #[cfg(feature = "generators")]
    pub(crate) fn current() -> Self {
        Self {
            #[cfg(feature = "std")]
            guard: Self::try_current().map_or_else(forkguard::new, |process| process.guard),
        }
    }

    /// The current process, without ever waiting or panicking. `None` if the handler can't be registered, or while another
    /// thread registers it. In a child that was forked at that moment, the other thread never finishes.
    #[cfg(feature = "std")]
    pub(crate) fn try_current() -> Option<Self> {
        if !REGISTERED.load(Ordering::Acquire) && REGISTERING.swap(true, Ordering::SeqCst) {
            return None;
        }
        let guard = forkguard::Guard::try_new().ok()?;
        REGISTERED.store(true, Ordering::Release);
        Some(Self { guard })
    }

    /// Whether the process was forked since. Without the feature `std`, forks can't be detected.
    #[inline]
    pub(crate) fn is_another(&self) -> bool {
        #[cfg(feature = "std")]
        {
            self.guard.clone().detected_fork()
        }
        #[cfg(not(feature = "std"))]
        {
            false
        }
    }
}
