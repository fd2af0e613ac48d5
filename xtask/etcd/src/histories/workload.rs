//! Runs all clients on one thread, so that the order of their entries in the journal is the order in real time.

use std::cell::RefCell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use futures_util::future::join_all;
use synod_transport::rng::Rng;
use tokio::time::timeout;

use super::clients::Caller;
use super::journal::{Journal, Keys};
use super::watchers::{Style, Watcher};

/// For what must happen once all faults are repaired.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn run(urls: &[String], seed: u64, is_over: &AtomicBool) -> Result<Journal> {
    let (journal, rng) = (RefCell::new(Journal::default()), RefCell::new(Rng::new(seed)));
    let caller = || Caller::new(urls, &journal, rng.borrow_mut().fork(0));
    let mut watchers = [
        (Style::Reference, Keys::all()),
        (Style::Prompt, Keys::all()),
        (Style::Prompt, Keys::of(&"key/0".into())),
        (Style::Prompt, Keys::of(&"lease".into())),
        (Style::Slow, Keys::all()),
        (Style::Slow, Keys::of(&"key".into())),
        (Style::Replaying, Keys::all()),
    ]
    .map(|(style, keys)| Watcher::new(caller(), style, keys));
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let clients = async {
            tokio::join!(
                join_all((0..4).map(|_| repeat(is_over, caller(), Caller::write))),
                join_all((0..3).map(|_| repeat(is_over, caller(), Caller::read_any))),
                join_all((0..4).map(|_| repeat(is_over, caller(), Caller::hold_lease))),
                repeat(is_over, caller(), Caller::compact),
            );
            if timeout(LIVENESS_TIMEOUT, caller().await_expiries()).await.is_err() {
                journal.borrow_mut().violate("liveness", "abandoned leases don't end".to_owned());
            }
        };
        let is_quiet = AtomicBool::new(false);
        let watching = watchers.iter_mut().map(|it| repeat(&is_quiet, it, async |it| it.watch().await));
        tokio::join!(join_all(watching), async {
            clients.await;
            is_quiet.store(true, Ordering::Relaxed);
        });
        // The reference is last, because a write without an answer may still take effect.
        for watcher in watchers.iter_mut().rev() {
            if timeout(LIVENESS_TIMEOUT, watcher.catch_up()).await.is_err() {
                journal.borrow_mut().violate("liveness", "a watcher doesn't catch up".to_owned());
            }
        }
    });
    Ok(journal.take())
}

async fn repeat<T>(is_over: &AtomicBool, mut client: T, step: impl AsyncFn(&mut T)) {
    while !is_over.load(Ordering::Relaxed) {
        step(&mut client).await;
    }
}
