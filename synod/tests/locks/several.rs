//! Jobs that need several locks.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use synod::{Held, LockError, Locks};
use tempfile::TempDir;
use tokio::time::timeout;

#[tokio::test]
async fn jobs_that_name_two_locks_in_opposite_orders_both_run() {
    let folder = TempDir::new().unwrap();
    let (locks, inside) = (Locks::local(folder.path()).unwrap(), AtomicU64::new(0));
    let job = async |names: &[&str]| {
        for _ in 0..10 {
            let work = async |held: Vec<Held>| {
                assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0);
                assert_eq!(held.len(), names.len());
                for (name, held) in names.iter().zip(held) {
                    assert_eq!(locks.holders(name).await.unwrap()[0].token, held.token());
                }
                inside.fetch_sub(1, Ordering::SeqCst);
            };
            locks.run_all(names, work).await.unwrap();
        }
    };
    let jobs = async { tokio::join!(job(&["a", "b"]), job(&["b", "a"]), job(&["b", "b"])) };
    timeout(Duration::from_secs(60), jobs).await.unwrap();
    assert!(locks.list(None, 10).await.unwrap().locks.is_empty());
}

#[tokio::test]
async fn work_with_several_locks_ends_when_one_is_lost() {
    let folder = TempDir::new().unwrap();
    let locks = Locks::local(folder.path()).unwrap().with_ttl(Duration::from_millis(300));
    let work = async |_| {
        locks.revoke(&locks.holders("b").await.unwrap()[0]).await.unwrap();
        std::future::pending::<()>().await;
    };
    assert_eq!(locks.run_all(&["a", "b"], work).await, Err(LockError::Lost));
    locks.flush().await;
    assert!(locks.holders("a").await.unwrap().is_empty());
}

#[tokio::test]
async fn a_job_that_misses_one_of_its_locks_leaves_no_minimum_hold() {
    let folder = TempDir::new().unwrap();
    let locks = Locks::local(folder.path()).unwrap();
    let job = |names: &'static [&'static str]| {
        let once = locks.clone().with_minimum_hold(Duration::from_secs(3600));
        tokio::spawn(async move { once.run_all(names, async |_| {}).await })
    };
    let busy = locks.lock("b").await.unwrap();
    assert!(matches!(job(&["a", "b"]).await.unwrap(), Err(LockError::Refused(_))));
    busy.release().await;
    assert_eq!(job(&["b"]).await.unwrap(), Ok(()));
    assert!(matches!(job(&["a", "b"]).await.unwrap(), Err(LockError::Refused(_))));
    assert_eq!(job(&["a", "c"]).await.unwrap(), Ok(()));
}
