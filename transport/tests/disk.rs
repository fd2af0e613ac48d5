//! The harnesses that the conformance tests of log stores and cell stores share.

use std::time::Duration;

use synod_transport::rng::Rng;
use synod_transport::store::{LogStore, MemLogStore};
use synod_transport::testing::log_store::Harness;

pub(crate) struct Memory {
    pub(crate) manual: bool,
}

impl Harness for Memory {
    type Store = MemLogStore;

    fn create(&mut self) -> MemLogStore {
        if self.manual { MemLogStore::with_manual_sync() } else { MemLogStore::new() }
    }

    fn settle(&mut self, store: &mut MemLogStore) {
        store.sync();
    }

    fn crash(&mut self, _: MemLogStore) -> Option<MemLogStore> {
        None
    }
}

/// A store on a simulated disk.
pub(crate) trait Simulated: LogStore {
    fn fail(&mut self);
    fn sync(&mut self);
    fn crash(self, rng: &mut Rng) -> Self;
}

/// Creates empty stores, and decides what survives their crashes.
pub(crate) struct Disk<S>(pub(crate) Box<dyn Fn() -> S>, pub(crate) Rng);

impl<S: Simulated> Harness for Disk<S> {
    type Store = S;

    fn create(&mut self) -> S {
        self.0()
    }

    fn settle(&mut self, store: &mut S) {
        store.sync();
    }

    fn crash(&mut self, store: S) -> Option<S> {
        Some(store.crash(&mut self.1))
    }

    fn fail(&mut self, store: &mut S) -> bool {
        store.fail();
        true
    }

    fn patience(&self) -> Duration {
        Duration::ZERO // `settle` does everything
    }
}
