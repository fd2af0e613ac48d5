//! Runs the conformance suite for log stores on real files.

use synod_transport::testing::log_store::{Harness, conformance};
use synod_wal::{Options, SyncWork, WalStore};

/// Small, so that there are many segments and the cache doesn't hold everything.
fn options() -> Options {
    Options { segment_bytes: 8192, window_bytes: 6000, cache_bytes: 1500 }
}

fn spawn(work: SyncWork) {
    std::thread::spawn(work);
}

struct OnDisk {
    dir: tempfile::TempDir,
    stores: u32,
}

impl OnDisk {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), stores: 0 }
    }

    fn open(&self) -> WalStore {
        let dir = self.dir.path().join(format!("store-{}", self.stores));
        let (store, recovery) = WalStore::open(dir, &options(), spawn).unwrap();
        assert_eq!(recovery.torn, None, "a process that exits leaves no torn tail");
        store
    }
}

impl Harness for OnDisk {
    type Store = WalStore;

    fn create(&mut self) -> WalStore {
        self.stores += 1;
        self.open()
    }

    fn crash(&mut self, store: WalStore) -> Option<WalStore> {
        store.close().unwrap();
        Some(self.open())
    }
}

#[test]
fn the_store_passes_its_conformance_suite() {
    let tally = conformance(OnDisk::new);
    println!("{tally:?}");
    assert!(tally.crashes > 100 && tally.batches > 2000, "{tally:?}");
}
