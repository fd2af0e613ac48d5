//! Reads a revision that is too large for a task, such as the deletion of a prefix with a million keys.
//!
//! The runtime's threads also send the node's heartbeats, so these reads take turns on a blocking thread. Watchers that want the same events
//! share them, as long as one of their clients is still reading.
//!
//! Such a revision stays in memory until its watchers have read it, even after a compaction, and takes 24
//! bytes more per event.

use std::sync::{Arc, Weak};

use tokio::task::{JoinSet, spawn_blocking};
use tonic::Status;

use super::batch::Batch;
use super::index::Index;
use super::selection::Selection;
use crate::error::STOPPED;
use crate::store::history::History;

pub(super) async fn read(
    history: History,
    index: Arc<Index>,
    revision: i64,
    selection: Selection,
) -> Result<Arc<Batch>, Status> {
    let id = (revision, selection.normalized_for(revision));
    let read = async move {
        let mut batches = Arc::clone(&index.large).lock_owned().await;
        // Even a lookup runs on the other thread, because it may be the last owner of the history.
        let read_and_share = move || {
            if let Some(batch) = batches.get(&id).and_then(Weak::upgrade) {
                return batch;
            }
            let batch = collect(&history, &index, &id);
            batches.retain(|_, it| it.strong_count() > 0);
            batches.insert(id, Arc::downgrade(&batch));
            batch
        };
        spawn_blocking(read_and_share).await
    };
    // Nobody polls the stream of a stalled client, so only a task of its own may hold the lock and the history. It ends with the stream.
    let joined = JoinSet::from_iter([read]).join_next().await.ok_or(STOPPED)?;
    joined.and_then(|it| it).map_err(|error| Status::internal(format!("synod-etcd: {error}")))
}

fn collect(history: &History, index: &Index, (revision, selection): &(i64, Selection)) -> Arc<Batch> {
    let mut changes = Vec::new();
    index.walk(history, (*revision, selection.keys()), |record, _| {
        let is_within = record.kv.mod_revision == *revision;
        if is_within {
            changes.extend(selection.change(history, record));
        }
        is_within
    });
    changes.shrink_to_fit();
    Batch::new(changes, selection.fragment_bytes)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::watch::testing::deletion;
    use crate::watch::watcher::{Read, Watcher};
    use crate::wire::watch::{Filter, WatchCreateRequest};

    fn watcher(filters: Vec<i32>) -> Watcher {
        let request = WatchCreateRequest { range_end: "\0".into(), filters, ..WatchCreateRequest::default() };
        Watcher::new(&request, usize::MAX)
    }

    #[test]
    fn a_revision_is_large_even_behind_a_filter_but_not_for_watchers_of_other_keys() {
        let (history, index) = (deletion(20_000), Index::default());
        for filters in [vec![], vec![Filter::NoDelete as i32]] {
            assert!(matches!(watcher(filters).read(&history, &index), Read::Large(2)));
        }
        // The first whole read has sorted the blocks.
        collect(&history, &index, &(2, watcher(vec![]).selection));
        let request = WatchCreateRequest { key: "other".into(), ..WatchCreateRequest::default() };
        let read = Watcher::new(&request, usize::MAX).read(&history, &index);
        assert!(matches!(read, Read::Batch(batch) if batch.is_empty()));
    }

    #[tokio::test(start_paused = true)]
    async fn equal_watchers_share_a_batch_and_a_stalled_one_holds_up_nobody() {
        let index = Arc::<Index>::default();
        let read = |selection| read(deletion(3), Arc::clone(&index), 2, selection);
        let (all, mut later) = (watcher(vec![]).selection, watcher(vec![]).selection);
        later.floor = 1;
        let turn = index.large.lock().await;
        let mut stalled = Box::pin(read(all));
        assert!((&mut stalled).now_or_never().is_none());
        drop(turn);
        let batch = tokio::time::timeout(synod_kit::TIMEOUT, read(later)).await.unwrap().unwrap();
        let filtered = read(watcher(vec![Filter::NoDelete as i32]).selection).await.unwrap();
        assert!(Arc::ptr_eq(&batch, &stalled.await.unwrap()));
        assert_eq!([batch, filtered].map(|it| it.fragments().flatten().count()), [3, 0]);
    }
}
