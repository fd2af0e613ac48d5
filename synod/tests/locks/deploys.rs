//! Processes that exit after a short job, or stop their node.

use std::time::Duration;

use synod::lease::table::Refused;
use synod::{LockError, Locks};
use tokio::time::timeout;

use super::cluster;

#[tokio::test]
async fn a_minimum_hold_outlasts_its_process_and_delays_no_other_lock() {
    let folder = tempfile::tempdir().unwrap();
    let run = async |name| {
        let locks = Locks::local(folder.path()).unwrap().with_minimum_hold(Duration::from_secs(600));
        timeout(synod_kit::TIMEOUT, locks.run(name, async |_| ())).await.unwrap()
    };
    assert_eq!(run("a").await, Ok(()));
    assert!(matches!(run("a").await, Err(LockError::Refused(Refused::Held { .. }))));
    assert_eq!(run("b").await, Ok(()));
}

#[synod_slow::slow]
#[tokio::test]
async fn a_node_releases_its_dropped_locks_before_it_stops() {
    let folder = tempfile::tempdir().unwrap();
    let nodes = cluster(&folder).await;
    let locks = nodes[1].locks().with_ttl(Duration::from_secs(600));
    // A cluster lengthens a hold that is shorter than its shortest TTL.
    locks.clone().with_minimum_hold(Duration::from_millis(1)).run("job", async |_| ()).await.unwrap();
    drop(locks.lock("leader").await.unwrap());
    nodes[1].stop().await;
    assert_eq!(nodes[0].locks().holders("leader").await, Ok(Vec::new()));
}
