//! A state in a database, and what happens when either side of a transfer fails.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod::backup::BackupError;
use synod::service::{Frozen, Note, StoreError};
use synod::{Admin, AdminError, App, MemoryStorage, Node, Replica, Start, State};
use tokio::sync::{Notify, watch};

use super::{builder, join, restore, soon, tree, voters};
use crate::support::assert_says;

const BLOCK: usize = 64 << 10;

type Notes = BTreeMap<u64, Option<Vec<u8>>>;

/// Stands for a database whose content is a number of blocks. Clones share it, so it survives its node.
#[derive(Clone, Default)]
struct Database {
    blocks: Arc<AtomicU64>,
    committed: Arc<Mutex<(u64, Notes)>>,
    /// How many frozen states exist, and how many blocks they have written.
    readers: watch::Sender<usize>,
    written: Arc<AtomicU64>,
}

struct Reader(Database);

impl Drop for Reader {
    fn drop(&mut self) {
        self.0.readers.send_modify(|count| *count -= 1);
    }
}

/// With this many blocks, a frozen state fails after a while.
const UNREADABLE: u64 = 13;

impl App for Database {
    type Command = u64;
    type Reply = u64;

    fn apply(&mut self, blocks: u64, _index: u64) -> u64 {
        self.blocks.fetch_add(blocks, Ordering::Relaxed) + blocks
    }
}

impl State for Database {
    fn freeze(&self) -> Result<Frozen, StoreError> {
        self.readers.send_modify(|count| *count += 1);
        let (reader, blocks) = (Reader(self.clone()), self.blocks.load(Ordering::Relaxed));
        Ok(Box::new(move |out| {
            let reader = reader;
            for _ in 0..blocks {
                out.write_all(&vec![7; BLOCK])?;
                reader.0.written.fetch_add(1, Ordering::Relaxed);
            }
            if blocks == UNREADABLE { Err(io::Error::other("a bad sector")) } else { Ok(()) }
        }))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), StoreError> {
        self.blocks.store(io::copy(snapshot, &mut io::sink())? / BLOCK as u64, Ordering::Relaxed);
        Ok(())
    }

    fn stored(&self) -> Result<Option<(u64, Vec<Note>)>, StoreError> {
        let (applied, notes) = self.committed.lock().unwrap().clone();
        Ok(Some((applied, notes.into_iter().filter(|(_, note)| note.is_some()).collect())))
    }

    fn commit(&mut self, applied: u64, notes: &[Note]) -> Result<(), StoreError> {
        let mut committed = self.committed.lock().unwrap();
        committed.0 = applied;
        committed.1.extend(notes.iter().cloned());
        Ok(())
    }
}

impl Database {
    async fn node(&self, start: Start) -> Node<Replica<Self>> {
        soon(builder(MemoryStorage::default(), self.clone()).start(start)).await.unwrap()
    }

    async fn until_readers(&self, count: usize) {
        soon(self.readers.subscribe().wait_for(|readers| *readers == count)).await.unwrap();
    }
}

/// Runs a backup until its first chunk has arrived. It continues only when the result is polled.
async fn begun(admin: &Admin, file: &Path) -> impl Future<Output = Result<u64, BackupError>> + use<> {
    let (admin, file, chunk) = (admin.clone(), file.to_owned(), Arc::new(Notify::new()));
    let arrived = Arc::clone(&chunk);
    let mut backup = Box::pin(async move {
        let info = admin.backup_with_progress(file, |done, _| {
            if done > 0 {
                arrived.notify_one();
            }
        });
        Ok(info.await?.state_bytes / BLOCK as u64)
    });
    tokio::select! {
        biased;
        () = soon(chunk.notified()) => {}
        ended = &mut backup => panic!("{ended:?}"),
    }
    backup
}

#[synod_slow::slow]
#[tokio::test]
async fn a_database_is_streamed_with_an_exact_total_and_restored() {
    let (data, database) = (tempfile::tempdir().unwrap(), Database::default());
    let (file, directory) = (data.path().join("backup"), data.path().join("new"));
    let node = database.node(Start::Bootstrap).await;
    node.call(&100).await.unwrap();
    node.registers().set("colour", "red").await.unwrap();
    let mut totals = Vec::new();
    let progress = |done: u64, total| {
        let streamed = database.written.load(Ordering::Relaxed).saturating_sub(100) * BLOCK as u64;
        assert!(streamed <= done + (2 << 20), "the node is {streamed} bytes ahead");
        totals.extend((done > 0).then_some(total));
    };
    let info = node.admin().backup_with_progress(&file, progress).await.unwrap();
    assert!(totals.len() > 20 && totals.iter().all(|total| *total == info.state_bytes));
    node.call(&5).await.unwrap();
    node.stop().await;

    restore(&file, &directory).unwrap();
    // The database of the lost node is ahead of the backup, and is replaced.
    for expected in [101, 102] {
        let node = soon(builder(&directory, database.clone()).start(Start::Existing)).await.unwrap();
        assert_eq!(node.call(&1).await.unwrap(), expected);
        assert!(node.registers().get("colour").await.unwrap().is_some());
        node.stop().await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn backups_are_limited_and_those_of_vanished_clients_are_released() {
    let (data, database) = (tempfile::tempdir().unwrap(), Database::default());
    let path = |name: &str| data.path().join(name);
    let node = database.node(Start::Bootstrap).await;
    node.call(&100).await.unwrap();
    let admin = Admin::connect([node.address().to_string()]);
    let (silent, dropped) = (begun(&admin, &path("silent")).await, begun(&admin, &path("dropped")).await);
    let refused = admin.clone().with_timeout(Duration::ZERO).backup(path("third")).await.unwrap_err();
    assert!(refused.to_string().contains("already serving 2 backups"), "{refused}");
    assert_eq!(node.call(&1).await.unwrap(), 101, "commands continue");
    drop(dropped);
    database.until_readers(1).await;
    database.until_readers(0).await;
    assert_eq!(soon(silent).await.unwrap(), 101, "it begins again");
    assert_eq!(Vec::from_iter(tree(data.path()).into_keys()), [path("silent")]);
}

#[tokio::test]
async fn a_backup_begins_again_on_the_next_leader() {
    let (data, database) = (tempfile::tempdir().unwrap(), Database::default());
    let first = database.node(Start::Bootstrap).await;
    let others = [Database::default().node(join(&first)).await, Database::default().node(join(&first)).await];
    voters(&first, 3).await;
    first.call(&100).await.unwrap();
    first.admin().transfer(Some(1)).await.unwrap();
    let backup = begun(&Admin::connect([first.address().to_string()]), &data.path().join("backup")).await;
    first.stop().await;
    assert_eq!(*database.readers.borrow(), 0, "a stopped node has released its database");
    others[0].call(&1).await.unwrap();
    assert_eq!(soon(backup).await.unwrap(), 101);
}

#[synod_slow::slow]
#[tokio::test]
async fn a_failure_in_the_middle_is_an_error_and_leaves_no_file() {
    let data = tempfile::tempdir().unwrap();
    let (file, node) = (data.path().join("backup"), Database::default().node(Start::Bootstrap).await);
    let admin = Admin::connect([node.address().to_string()]).with_timeout(Duration::from_secs(3));
    node.call(&UNREADABLE).await.unwrap();
    assert_says(admin.backup(&file).await.unwrap_err(), "a bad sector");
    node.call(&100).await.unwrap();
    let backup = begun(&admin, &file).await;
    node.stop().await;
    assert!(matches!(soon(backup).await, Err(BackupError::Cluster(AdminError::Unavailable(_)))));
    assert!(tree(data.path()).is_empty());
}
