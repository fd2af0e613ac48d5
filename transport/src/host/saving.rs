//! Moves the state of a service to a snapshot store, and back. Drivers need this, and so do tools for backups.

use std::io::{self, BufWriter, Read, Write};

use bytes::{Buf, Bytes};

use super::export::Guard;
use crate::ids::LogIndex;
use crate::service::{Frozen, Service};
use crate::store::StoreError;
use crate::store::snapshot::{SnapshotMeta, SnapshotStore, crc32c};

/// How many bytes of a snapshot a service reads or writes at a time.
const BUFFER_BYTES: usize = 64 << 10;

/// Writes a frozen state to a store, installs it and reads it back. `snapshot` gives the position and the configuration; the rest is computed.
/// If the store already has a full snapshot at that index, or any later one, this only verifies that snapshot. Returns the latest snapshot.
///
/// # Errors
/// If the service can't write its state, or the store can't store it: the old snapshot stays. Or if the store returns other bytes than it
/// was given. Don't purge the log after an error.
pub fn save(
    store: &mut dyn SnapshotStore,
    snapshot: SnapshotMeta,
    frozen: Frozen,
) -> Result<SnapshotMeta, StoreError> {
    save_guarded(store, snapshot, frozen, Guard::default())
}

pub(super) fn save_guarded(
    store: &mut dyn SnapshotStore,
    snapshot: SnapshotMeta,
    frozen: Frozen,
    guard: Guard,
) -> Result<SnapshotMeta, StoreError> {
    let stays = |it: &SnapshotMeta| (it.at.index, it.synced().is_none()) >= (snapshot.at.index, true);
    if let Some(newest) = store.newest()?.filter(stays) {
        return Source::new(store).finish(&newest).map(|()| newest);
    }
    store.begin(snapshot.at)?;
    let mut target = Target { store, guard, len: 0, checksum: 0 };
    let mut writer = BufWriter::with_capacity(BUFFER_BYTES, &mut target);
    let written = frozen(&mut writer).and_then(|()| writer.flush());
    // What is left in the buffer after an error must not be written.
    drop(writer.into_parts());
    let Target { store, len, checksum, .. } = target;
    if let Err(error) = written {
        store.abandon()?;
        return Err(error.downcast().unwrap_or_else(|error| StoreError::Fatal(error.to_string())));
    }
    let saved = SnapshotMeta { len, checksum, ..snapshot };
    store.install(saved.clone())?;
    Source::new(store).finish(&saved).map(|()| saved)
}

/// Restores a service from the latest snapshot if that includes more than `applied`. Returns the latest snapshot.
///
/// # Errors
/// If the snapshot is damaged or the service can't read it. Don't use the service then. The error is [`StoreError::Damaged`] if the
/// store has reported that error, or if the snapshot is a [marker](SnapshotMeta::synced) that `applied` doesn't reach.
pub fn restore(
    service: &mut impl Service,
    applied: LogIndex,
    store: &dyn SnapshotStore,
) -> Result<Option<SnapshotMeta>, StoreError> {
    let newest = store.newest()?;
    if let Some(why) = behind_marker(newest.as_ref(), applied) {
        // A service that knows of its damage waits for the state of a peer.
        return Err(service.hooks().cannot_apply().map_or(StoreError::Damaged(why), StoreError::Stalled));
    }
    if let Some(snapshot) = newest.as_ref().filter(|it| it.at.index > applied && it.synced().is_none()) {
        let mut source = Source::new(store);
        let streamed = service.restore_streaming(&mut source, snapshot.len);
        // Read to the end to verify the checksum, even if the service stopped early. Report damage first: it may be why the service failed.
        if !source.finish(snapshot).and(streamed)? {
            let mut source = Source::new(store);
            let restored = service.restore(&mut source);
            source.finish(snapshot).and(restored)?;
        }
    }
    Ok(newest)
}

/// Why a state that ends with the command `state` can't continue from this snapshot, if that is a marker.
#[doc(hidden)]
pub fn behind_marker(snapshot: Option<&SnapshotMeta>, state: LogIndex) -> Option<String> {
    let synced = snapshot?.synced().filter(|synced| state < *synced)?;
    Some(format!(
        "the database is missing or an old copy: it ends at entry {state}, but was synced through entry {synced}, \
         and this node has no other copy of the state"
    ))
}

/// Writes to a store, and computes what [`SnapshotStore::install`] checks.
struct Target<'a> {
    store: &'a mut dyn SnapshotStore,
    guard: Guard,
    len: u64,
    checksum: u32,
}

impl Write for Target<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.guard.check(self.store, bytes.len()).map_err(io::Error::other)?;
        self.store.write_chunk(self.len, bytes).map_err(io::Error::other)?;
        self.len += bytes.len() as u64;
        self.checksum = crc32c(self.checksum, bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads the latest snapshot from a store.
struct Source<'a> {
    store: &'a dyn SnapshotStore,
    offset: u64,
    checksum: u32,
    buffer: Bytes,
}

impl<'a> Source<'a> {
    fn new(store: &'a dyn SnapshotStore) -> Self {
        Self { store, offset: 0, checksum: 0, buffer: Bytes::new() }
    }

    /// Reads the rest, and checks that all bytes are those of this snapshot.
    fn finish(mut self, snapshot: &SnapshotMeta) -> Result<(), StoreError> {
        let read = io::copy(&mut self, &mut io::sink());
        read.map_err(|error| {
            let why = format!("the latest snapshot is damaged: {error}");
            match error.downcast() {
                Ok(StoreError::Damaged(_)) => StoreError::Damaged(why),
                _ => StoreError::Fatal(why),
            }
        })?;
        if (self.offset, self.checksum) != (snapshot.len, snapshot.checksum) && snapshot.synced().is_none() {
            return Err(StoreError::Fatal("the latest snapshot is damaged".to_owned()));
        }
        Ok(())
    }
}

impl Read for Source<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.buffer.is_empty() {
            self.buffer = self.store.read_chunk(self.offset, BUFFER_BYTES).map_err(io::Error::other)?;
            self.offset += self.buffer.len() as u64;
            self.checksum = crc32c(self.checksum, &self.buffer);
        }
        let len = out.len().min(self.buffer.len());
        self.buffer.copy_to_slice(out.get_mut(..len).unwrap_or_default());
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Position;
    use crate::log::Entry;
    use crate::store::MemSnapshotStore;

    fn at(index: u64) -> SnapshotMeta {
        SnapshotMeta { at: Position::new(1, index), ..SnapshotMeta::default() }
    }

    /// Reads only the first byte of a snapshot.
    struct First(u8);

    impl Service for First {
        fn apply(&mut self, _: &[Entry], _: &mut Vec<Bytes>) -> Result<(), StoreError> {
            Ok(())
        }

        fn applied(&self) -> LogIndex {
            LogIndex::ZERO
        }

        fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), StoreError> {
            let mut first = [0];
            snapshot.read_exact(&mut first).map_err(|error| StoreError::Fatal(error.to_string()))?;
            self.0 = first[0];
            Ok(())
        }
    }

    #[test]
    fn a_saved_state_is_restored_unless_it_is_old() {
        let (mut store, mut service) = (MemSnapshotStore::new(1 << 20), First(0));
        assert_eq!(restore(&mut service, LogIndex::ZERO, &store), Ok(None));
        let frozen =
            |byte: u8| -> Frozen { Box::new(move |out| out.write_all(&vec![byte; 3 * BUFFER_BYTES / 2])) };
        let saved = save(&mut store, at(5), frozen(7)).unwrap();
        assert_eq!(saved.len, 3 * BUFFER_BYTES as u64 / 2);
        assert_eq!(
            save(&mut store, at(5), frozen(8)),
            Ok(saved.clone()),
            "the latest snapshot includes this"
        );
        assert_eq!(restore(&mut service, LogIndex::new(5), &store), Ok(Some(saved.clone())));
        assert_eq!(service.0, 0, "the service has applied as much");
        assert_eq!(restore(&mut service, LogIndex::new(4), &store), Ok(Some(saved)));
        assert_eq!(service.0, 7);
    }

    /// Fails every read.
    struct Unreadable(StoreError);

    impl SnapshotStore for Unreadable {
        fn newest(&self) -> Result<Option<SnapshotMeta>, StoreError> {
            Ok(Some(at(1)))
        }

        fn read_chunk(&self, _: u64, _: usize) -> Result<Bytes, StoreError> {
            Err(self.0.clone())
        }

        fn begin(&mut self, _: Position) -> Result<(), StoreError> {
            Err(self.0.clone())
        }

        fn write_chunk(&mut self, _: u64, _: &[u8]) -> Result<(), StoreError> {
            Err(self.0.clone())
        }

        fn install(&mut self, _: SnapshotMeta) -> Result<(), StoreError> {
            Err(self.0.clone())
        }

        fn abandon(&mut self) -> Result<(), StoreError> {
            Ok(())
        }
    }

    #[test]
    fn only_damage_in_the_store_is_reported_as_damage() {
        let restored = |error| restore(&mut First(0), LogIndex::ZERO, &Unreadable(error));
        assert!(matches!(restored(StoreError::Damaged("a file".to_owned())), Err(StoreError::Damaged(_))));
        assert!(matches!(restored(StoreError::Full), Err(StoreError::Fatal(_))));
    }

    #[test]
    fn a_state_that_cannot_be_written_leaves_the_old_snapshot() {
        let mut store = MemSnapshotStore::new(10);
        let saved = save(&mut store, at(1), Box::new(|out| out.write_all(b"old"))).unwrap();
        let long = save(&mut store, at(2), Box::new(|out| out.write_all(&[0; 11])));
        assert_eq!(long, Err(StoreError::Full));
        let broken = save(&mut store, at(2), Box::new(|_| Err(io::Error::other("no"))));
        assert_eq!(broken, Err(StoreError::Fatal("no".to_owned())));
        assert_eq!(store.newest(), Ok(Some(saved)));
    }
}
