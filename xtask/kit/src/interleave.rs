#![doc = include_str!("../interleavings.md")]

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

mod model;

#[cfg(synod_loom)]
pub use model::breaks;
pub use model::{Bound, holds};

/// Locks, atomics and threads, from loom or from the standard library.
pub mod sync {
    #[cfg(synod_loom)]
    pub use loom::{
        sync::{Condvar, Mutex, MutexGuard, atomic},
        thread,
    };
    #[cfg(not(synod_loom))]
    pub use std::{
        sync::{Condvar, Mutex, MutexGuard, atomic},
        thread,
    };
}

/// Starts a thread.
pub fn spawn<T: Send + 'static>(run: impl FnOnce() -> T + Send + 'static) -> Thread<T> {
    Thread(sync::thread::spawn(run))
}

/// A running thread.
#[derive(Debug)]
#[must_use = "join the thread, or it may outlive its test"]
pub struct Thread<T>(sync::thread::JoinHandle<T>);

impl<T> Thread<T> {
    /// Waits until the thread ends. Panics if the thread has panicked.
    pub fn join(self) -> T {
        self.0.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// A waker that a thread can wait for.
#[derive(Debug, Default)]
pub struct Bell {
    rung: sync::Mutex<bool>,
    changed: sync::Condvar,
}

impl Bell {
    /// Creates a bell.
    pub fn new() -> Arc<Self> {
        Arc::new(Self { rung: sync::Mutex::new(false), changed: sync::Condvar::new() })
    }

    /// Waits until the bell has been rung since the last call.
    pub fn wait(&self) {
        let mut rung = self.rung.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        while !*rung {
            rung = self.changed.wait(rung).unwrap_or_else(std::sync::PoisonError::into_inner);
        }
        *rung = false;
    }
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        *self.rung.lock().unwrap_or_else(std::sync::PoisonError::into_inner) = true;
        self.changed.notify_one();
    }
}

/// Polls until the result is ready. Waits for the waker between polls.
pub fn wait_until<T>(mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>) -> T {
    let bell = Bell::new();
    let waker = Waker::from(Arc::clone(&bell));
    loop {
        match poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(value) => return value,
            Poll::Pending => bell.wait(),
        }
    }
}

/// Runs a future on this thread.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    wait_until(|cx| future.as_mut().poll(cx))
}
