//! A limit on the threads that many drivers use together.

use core::fmt;
use core::time::Duration;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use tokio::task::{JoinHandle, spawn_blocking};

use crate::error::NodeError;

/// How long a task waits for the next job. Tokio starts another thread if the one of a task that has just ended isn't idle yet.
const LINGER: Duration = Duration::from_millis(10);

type Job = Box<dyn FnOnce() + Send>;

/// Bounds the threads that any number of drivers use for their services or snapshot stores: see [`Driver::with_workers`](crate::Driver::with_workers).
/// It's cheap to clone.
///
/// Jobs wait in one queue, oldest first, which at most `threads` of tokio's blocking tasks drain. A driver has one job at a time, so a slow service occupies
/// one thread, and a panic fails only its own driver. The waiting job of a dropped driver doesn't run. A task ends after 10 ms without a job.
#[derive(Clone)]
pub struct Workers(Arc<Pool>);

struct Pool {
    threads: usize,
    queue: Mutex<Queue>,
    submitted: Condvar,
}

/// Invariant: there are no jobs without a task.
#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    tasks: usize,
    /// How many of them wait for a job.
    idle: usize,
}

/// One of the pool's tasks. It is counted until it finds no job, or is dropped without having run.
struct Task(Option<Arc<Pool>>);

impl Workers {
    /// Creates a pool of at most this many threads. Zero counts as one.
    pub fn new(threads: usize) -> Self {
        Self(Arc::new(Pool { threads: threads.max(1), queue: Mutex::default(), submitted: Condvar::new() }))
    }

    /// Queues a job. It is dropped without running if the runtime shuts down.
    pub(crate) fn submit(&self, job: Job) -> Result<(), NodeError> {
        let mut queue = lock(&self.0.queue);
        queue.jobs.push_back(job);
        if queue.jobs.len() <= queue.idle {
            drop(queue);
            self.0.submitted.notify_one();
            return Ok(());
        }
        if queue.tasks == self.0.threads {
            return Ok(());
        }
        queue.tasks += 1;
        drop(queue);
        // Tokio keeps a task for which it can't start a thread, so this must be able to take it back.
        let task = Arc::new(Mutex::new(Task(Some(Arc::clone(&self.0)))));
        let claim = |task: &Mutex<Task>| Task(lock(task).0.take());
        let shared = Arc::clone(&task);
        spawn(move || claim(&shared).run()).map(drop).inspect_err(|_| drop(claim(&task)))
    }
}

impl Task {
    fn run(mut self) {
        let Some(pool) = self.0.take() else { return };
        loop {
            let mut queue = lock(&pool.queue);
            queue.idle += 1;
            let waited = pool.submitted.wait_timeout_while(queue, LINGER, |it| it.jobs.is_empty());
            let (mut queue, _) = waited.unwrap_or_else(PoisonError::into_inner);
            queue.idle -= 1;
            let Some(job) = queue.jobs.pop_front() else {
                queue.tasks -= 1;
                return;
            };
            drop(queue);
            // A job reports its own panics. This one comes from dropping the service of a driver that has gone.
            if catch_unwind(AssertUnwindSafe(job)).is_err() {
                tracing::error!("the service has panicked while it was dropped");
            }
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        let Some(pool) = self.0.take() else { return };
        let mut queue = lock(&pool.queue);
        queue.tasks -= 1;
        let stranded = if queue.tasks == 0 { core::mem::take(&mut queue.jobs) } else { VecDeque::new() };
        drop(queue);
        drop(stranded);
    }
}

impl fmt::Debug for Workers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Workers").field("threads", &self.0.threads).finish_non_exhaustive()
    }
}

/// Tokio panics if it has no thread and can't start one.
pub(crate) fn spawn<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<JoinHandle<T>, NodeError> {
    catch_unwind(AssertUnwindSafe(|| spawn_blocking(work))).map_err(|_| NodeError::NoThread)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(all(test, not(synod_loom)))]
mod tests {
    use std::sync::mpsc::{TryRecvError, channel};

    use super::*;

    #[test]
    fn jobs_are_dropped_if_the_runtime_has_shut_down() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let handle = runtime.handle().clone();
        drop(runtime);
        let (_entered, workers) = (handle.enter(), Workers::new(1));
        for _ in 0..2 {
            let (sender, receiver) = channel();
            workers.submit(Box::new(move || sender.send(()).unwrap())).unwrap();
            assert_eq!(receiver.try_recv(), Err(TryRecvError::Disconnected));
        }
    }
}
