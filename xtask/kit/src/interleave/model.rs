//! Runs a closure under all interleavings and reports how many there were.

/// Limits the number of interleavings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bound {
    /// All interleavings.
    All,
    /// Interleavings in which the scheduler interrupts running threads at most this often. Waiting for a lock or an event doesn't
    /// count. The environment variable `LOOM_MAX_PREEMPTIONS` can raise the limit.
    Preemptions(usize),
}

/// Panics if the closure panics or never ends under some interleaving. Prints a line for `cargo xtask loom`.
#[cfg(synod_loom)]
pub fn holds(name: &str, bound: Bound, test: impl Fn() + Sync + Send + 'static) {
    let search = search(bound, test);
    let failure = search.failure.as_ref().map(message);
    search.print(name, "holds", failure.as_deref().unwrap_or("-"));
    if let Some(panic) = search.failure {
        std::panic::resume_unwind(panic);
    }
}

/// Runs the closure a few times with real threads.
#[cfg(not(synod_loom))]
pub fn holds(_: &str, _: Bound, test: impl Fn() + Sync + Send + 'static) {
    for _ in 0..16 {
        test();
    }
}

/// Panics unless the closure fails for this reason under some interleaving. Use it with a naive version of the code, to show that
/// the test can find mistakes. Prints a line for `cargo xtask loom`.
#[cfg(synod_loom)]
#[allow(clippy::panic)] // fails a test
pub fn breaks(name: &str, bound: Bound, reason: &str, test: impl Fn() + Sync + Send + 'static) {
    let search = search(bound, test);
    search.print(name, "breaks", search.failure.as_ref().map(message).as_deref().unwrap_or("-"));
    if let Err(error) = search.failed_because(reason) {
        panic!("{name}: {error}");
    }
}

/// The result of a search.
#[cfg(synod_loom)]
struct Search {
    interleavings: usize,
    bound: Bound,
    millis: u128,
    failure: Option<Box<dyn std::any::Any + Send>>,
}

#[cfg(synod_loom)]
impl Search {
    /// Checks that the closure failed for this reason.
    fn failed_because(&self, reason: &str) -> Result<(), String> {
        match self.failure.as_ref().map(message) {
            Some(failure) if failure.contains(reason) => Ok(()),
            Some(failure) => Err(format!("expected a failure with `{reason}`, got: {failure}")),
            None => Err(format!("none of {} interleavings breaks the naive version", self.interleavings)),
        }
    }

    /// Prints a line with fields separated by tabs, for `cargo xtask loom`.
    #[allow(clippy::print_stdout)]
    fn print(&self, name: &str, kind: &str, failure: &str) {
        let Self { interleavings, millis, .. } = self;
        let bound = match self.bound {
            Bound::All => "all".to_owned(),
            Bound::Preemptions(most) => most.to_string(),
        };
        let failure = failure.lines().next().unwrap_or("-");
        println!("interleavings\t{name}\t{kind}\t{interleavings}\t{bound}\t{millis}\t{failure}");
    }
}

#[cfg(synod_loom)]
fn search(bound: Bound, test: impl Fn() + Sync + Send + 'static) -> Search {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    let mut model = loom::model::Builder::new();
    let bound = match (bound, model.preemption_bound) {
        (Bound::Preemptions(own), Some(asked)) => Bound::Preemptions(own.max(asked)),
        (own, _) => own,
    };
    model.preemption_bound = match bound {
        Bound::All => None,
        Bound::Preemptions(most) => Some(most),
    };
    model.max_branches = 10_000;
    let begun = std::time::Instant::now();
    let tried = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&tried);
    let run = std::panic::AssertUnwindSafe(move || {
        model.check(move || {
            count.fetch_add(1, Ordering::Relaxed);
            test();
        });
    });
    let failure = std::panic::catch_unwind(run).err();
    Search {
        interleavings: tried.load(Ordering::Relaxed),
        bound,
        millis: begun.elapsed().as_millis(),
        failure,
    }
}

/// The message of a panic.
#[cfg(synod_loom)]
#[allow(clippy::borrowed_box)] // the type of a caught panic
fn message(panic: &Box<dyn std::any::Any + Send>) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{Bound, holds};
    use crate::interleave::sync::atomic::{AtomicU32, Ordering};
    use crate::interleave::{block_on, spawn};

    fn count_to_two(add: fn(&AtomicU32)) {
        let number = Arc::new(AtomicU32::new(0));
        let other = Arc::clone(&number);
        let thread = spawn(move || add(&other));
        add(&number);
        thread.join();
        assert_eq!(number.load(Ordering::Relaxed), 2, "a count is lost");
    }

    #[test]
    fn atomic_additions_count_correctly() {
        holds("counting", Bound::All, || {
            count_to_two(|number| {
                number.fetch_add(1, Ordering::Relaxed);
            });
        });
    }

    #[cfg(synod_loom)]
    #[test]
    fn a_separate_load_and_store_can_lose_a_count() {
        super::breaks("counting by load and store", Bound::All, "a count is lost", || {
            count_to_two(|number| number.store(number.load(Ordering::SeqCst) + 1, Ordering::SeqCst));
        });
    }

    #[cfg(synod_loom)]
    #[test]
    fn a_naive_version_must_fail_and_for_the_right_reason() {
        let correct = super::search(Bound::All, || {
            count_to_two(|number| {
                number.fetch_add(1, Ordering::Relaxed);
            });
        });
        let error = correct.failed_because("a count is lost").unwrap_err();
        assert!(error.starts_with("none of"), "{error}");
        let other = super::search(Bound::All, || panic!("for another reason"));
        let error = other.failed_because("a count is lost").unwrap_err();
        assert!(error.starts_with("expected a failure with"), "{error}");
    }

    #[cfg(synod_loom)]
    #[test]
    fn waiting_without_a_wake_up_is_a_deadlock() {
        super::breaks("waiting for nothing", Bound::All, "deadlock", || {
            crate::interleave::Bell::new().wait()
        });
    }

    #[test]
    fn a_future_that_wakes_itself_completes() {
        holds("waking", Bound::All, || {
            let mut asked = 0;
            let ready = std::future::poll_fn(|cx| {
                asked += 1;
                cx.waker().wake_by_ref();
                if asked == 3 { std::task::Poll::Ready(asked) } else { std::task::Poll::Pending }
            });
            assert_eq!(block_on(ready), 3);
        });
    }
}
