//! Locks in one process, and in a cluster of real nodes.
#![cfg(feature = "raft")]

mod deploys;
mod several;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use synod::lease::holder::Reading;
use synod::lease::table::{Refused, Upkeep};
use synod::transport::store::StateStore as _;
use synod::transport::time::{SystemTime, TimeSource as _};
use synod::{App, CallError, Held, LockError, LockTable, Locks, Node, Replica, Start};
use synod_wal::FileStateStore;
use tempfile::TempDir;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::support::{assert_says, free_address, voters};

type LockNode = Node<Replica<LockTable>>;

async fn node(folder: &TempDir, address: &str, start: Start) -> LockNode {
    let opening = Node::builder(folder.path().join(address.replace(':', "-")), synod::LockTable::default())
        .listen(address);
    opening
        .options(|it| it.consensus.election_timeout = Duration::from_millis(500))
        .start(start)
        .await
        .unwrap()
}

/// Three nodes. The first one leads.
async fn cluster(folder: &TempDir) -> Vec<LockNode> {
    let seed = free_address().to_string();
    let mut nodes = vec![node(folder, &seed, Start::Create).await];
    for _ in 0..2 {
        nodes.push(node(folder, &free_address().to_string(), Start::join([&seed])).await);
    }
    voters(&nodes[0], 3).await;
    nodes
}

/// Everything that users of a lock rely on, whoever grants it.
async fn check_locks(locks: Locks, other: Locks) {
    let first = locks.named("first").lock("a").await.unwrap();
    let refused = other.try_lock("a").await.unwrap_err();
    assert!(matches!(refused, LockError::Refused(Refused::Held { by, .. }) if by.starts_with("first#")));
    first.attach("address", Some(b"10.0.0.1")).await.unwrap();
    let holders = other.holders("a").await.unwrap();
    assert_eq!(holders.len(), 1);
    assert_eq!((holders[0].name.as_str(), holders[0].token), ("first", first.token()));
    assert_eq!(holders[0].items["address"], b"10.0.0.1");

    // Somebody else waits, and gets the lock as soon as it's free.
    let waiting = tokio::spawn({
        let other = other.clone();
        async move { other.lock("a").await.unwrap() }
    });
    // Somebody who stops waiting leaves the queue.
    let given_up = tokio::time::timeout(Duration::from_millis(50), other.lock("a")).await;
    assert!(given_up.is_err());
    let token = first.token();
    assert_eq!(first.saved().await, Ok(None));
    first.save(b"page 7").await.unwrap();
    first.release().await;
    let second = waiting.await.unwrap();
    assert!(second.token() > token);
    assert_eq!(second.saved().await, Ok(Some(b"page 7".to_vec())));

    // An operator asks for the lock.
    other.revoke(&other.holders("a").await.unwrap()[0]).await.unwrap();
    second.at_risk().await;
    assert!(second.check(Duration::from_secs(1)).is_ok(), "there is time to finish");
    second.release().await;

    // Readers share a lock, and a writer waits for all of them.
    let readers =
        [other.clone().shared().lock("b").await.unwrap(), other.clone().shared().lock("b").await.unwrap()];
    assert!(other.try_lock("b").await.is_err());
    drop(readers);
    other.lock("b").await.unwrap().release().await;

    // A dropped lock is free after a flush.
    drop(other.lock("c").await.unwrap());
    other.flush().await;
    assert_eq!(other.holders("c").await, Ok(Vec::new()));

    // A job with a minimum hold runs once.
    let once = other.with_minimum_hold(Duration::from_secs(86_400));
    once.run("c", async |_| ()).await.unwrap();
    assert!(matches!(once.run("c", async |_| ()).await, Err(LockError::Refused(Refused::Held { .. }))));

    // An operator lets it run again, and the hold of another job stays.
    once.run("d", async |_| ()).await.unwrap();
    let hold = once.holders("c/minimum-hold").await.unwrap().remove(0);
    once.revoke(&hold).await.unwrap();
    once.run("c", async |_| ()).await.unwrap();
    assert_eq!(once.revoke(&hold).await, Err(Refused::Ended.into()));
    assert!(matches!(once.run("d", async |_| ()).await, Err(LockError::Refused(Refused::Held { .. }))));
}

#[tokio::test]
async fn locks_in_one_process() {
    let folder = tempfile::tempdir().unwrap();
    let locks = Locks::local(folder.path()).unwrap();
    check_locks(locks.clone(), locks.clone()).await;
    assert!(Locks::local(folder.path()).is_err(), "another process could use the same folder");
}

#[synod_slow::slow]
#[tokio::test(flavor = "multi_thread")]
async fn locks_in_a_cluster_survive_its_leader() {
    let folder = tempfile::tempdir().unwrap();
    let mut nodes = cluster(&folder).await;
    let other = Locks::connect(nodes.iter().map(|node| node.address().to_string()));
    check_locks(nodes[1].locks(), other.clone()).await;

    let lock = nodes[1].locks().with_ttl(Duration::from_secs(3)).lock("a").await.unwrap();
    nodes.remove(0).stop().await;
    // The lease is renewed by the next leader.
    tokio::time::timeout(Duration::from_secs(4), lock.lost()).await.unwrap_err();
    assert!(other.try_lock("a").await.is_err());
    let token = lock.token();
    lock.release().await;
    assert!(other.try_lock("a").await.unwrap().token() > token);

    let refused = other.with_ttl(Duration::from_secs(1)).try_lock("b").await.unwrap_err();
    assert_eq!(refused, LockError::Refused(Refused::TooShort { least: Duration::from_millis(1500) }));
}

/// A clock jumps, as if the computer had been asleep.
#[tokio::test]
async fn lost_work_is_stopped_before_anybody_else_begins() {
    let folder = tempfile::tempdir().unwrap();
    let locks = Locks::local(folder.path()).unwrap();
    let asleep = Arc::new(AtomicU64::new(0));
    let (clock, seconds) = (SystemTime::new(), Arc::clone(&asleep));
    let sleeper = locks.clone().with_clock(move || {
        let raw = clock.monotonic();
        Reading { raw, uptime: raw.plus(Duration::from_secs(seconds.load(Ordering::SeqCst))) }
    });
    let (started, running) = tokio::sync::oneshot::channel();
    let work = tokio::spawn(async move {
        sleeper
            .run("a", |held| async move {
                started.send(held).unwrap();
                std::future::pending::<()>().await;
            })
            .await
    });
    let held = running.await.unwrap();
    assert!(held.check(Duration::from_secs(5)).is_ok());
    asleep.store(3600, Ordering::SeqCst);
    assert!(held.check(Duration::ZERO).is_err());
    assert_eq!(work.await.unwrap(), Err(LockError::Lost));
    locks.lock("a").await.unwrap().release().await;
}

/// Nobody gets a lock before the work of its last holder has ended.
#[synod_slow::slow]
#[tokio::test(flavor = "multi_thread")]
async fn work_never_overlaps() {
    let folder = tempfile::tempdir().unwrap();
    let locks = Locks::local(folder.path()).unwrap();
    let (inside, done) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
    struct Leave(Arc<AtomicU64>);
    impl Drop for Leave {
        fn drop(&mut self) {
            self.0.fetch_sub(1, Ordering::SeqCst);
        }
    }
    let work = |at: u64| {
        let (locks, inside, done) = (locks.clone(), Arc::clone(&inside), Arc::clone(&done));
        async move {
            let run = locks.run("a", |_| async {
                assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0, "two workers at the same time");
                let _leave = Leave(Arc::clone(&inside));
                for _ in 0..at % 7 {
                    tokio::task::yield_now().await;
                }
                done.fetch_add(1, Ordering::SeqCst);
            });
            // Every third caller stops waiting, perhaps in the middle of its work.
            let patience =
                if at.is_multiple_of(3) { Duration::from_millis(at) } else { Duration::from_secs(60) };
            tokio::time::timeout(patience, run).await.is_ok()
        }
    };
    let workers: Vec<_> = (1..=90).map(|at| tokio::spawn(work(at))).collect();
    let mut finished = 0;
    for worker in workers {
        finished += u64::from(worker.await.unwrap());
    }
    assert!(finished >= 60, "only {finished} workers have finished");
    assert!(done.load(Ordering::SeqCst) >= finished);
}

/// The clock of a holder can jump while it asks for a renewal.
#[tokio::test]
async fn a_lost_lease_cannot_be_renewed() {
    let folder = tempfile::tempdir().unwrap();
    let jumped = Arc::new(AtomicU64::new(0));
    let (clock, seconds) = (SystemTime::new(), Arc::clone(&jumped));
    let locks = Locks::local(folder.path()).unwrap().with_clock(move || {
        let raw = clock.monotonic();
        Reading { raw, uptime: raw.plus(Duration::from_secs(seconds.load(Ordering::SeqCst))) }
    });
    let lock = locks.lock("a").await.unwrap();
    lock.renew().await.unwrap();
    jumped.store(3600, Ordering::SeqCst);
    assert_eq!(lock.renew().await, Err(LockError::Lost));
}

#[tokio::test]
async fn a_folder_can_be_used_again_at_once() {
    let folder = tempfile::tempdir().unwrap();
    for _ in 0..50 {
        let locks = Locks::local(folder.path()).unwrap();
        let lock = tokio::time::timeout(Duration::from_secs(5), locks.lock("a")).await;
        lock.expect("nobody has a lock, so there is nothing to wait for").unwrap().release().await;
    }
}

#[synod_slow::slow]
#[tokio::test(flavor = "multi_thread")]
async fn clients_cannot_harm_each_other() {
    type Command = <LockTable as App>::Command;

    let (folder, address) = (tempfile::tempdir().unwrap(), free_address().to_string());
    let node = node(&folder, &address, Start::Bootstrap).await;
    // If a client could do this, no lease would ever end.
    let forged = Command::Maintain(Upkeep::Lead { grantor: u64::MAX });
    let refused = synod::connect::<LockTable>([&address]).call(&forged).await;
    assert!(matches!(refused, Err(CallError::Refused(_))));
    // Both requests could share a message, which would be too long.
    let (locks, name) = (Locks::connect([&address]), "x".repeat(3 << 20));
    let (long, short) = tokio::join!(locks.lock(&name), locks.lock("a"));
    assert!(matches!(long, Err(LockError::Refused(Refused::Limit { .. }))));
    let lock = short.unwrap();

    // Somebody who waits learns that there is no service any more.
    let waits = tokio::spawn(async move { locks.lock("a").await.map(drop) });
    node.stop().await;
    assert!(matches!(waits.await.unwrap(), Err(LockError::Unavailable(_))));
    drop(lock);
}

#[test]
fn locks_survive_the_runtime_that_used_them_first() {
    let (folder, address) = (tempfile::tempdir().unwrap(), free_address().to_string());
    let runtime = || tokio::runtime::Runtime::new().unwrap();
    let service = runtime();
    let node = service.block_on(node(&folder, &address, Start::Bootstrap));
    let locks = Locks::connect([&address]);
    for name in ["a", "b"] {
        runtime().block_on(async { locks.try_lock(name).await.unwrap().release().await });
    }
    service.block_on(node.stop());
}

/// No clone of `Held` outlives its lock, however the holder lets go of it.
async fn check_that_released_locks_are_not_held(locks: Locks) {
    // No lease ends by itself during this test.
    let locks = locks.with_ttl(Duration::from_secs(3600));
    for way in ["return", "panic", "cancel", "release", "drop", "drop the release"] {
        let (started, held) = oneshot::channel::<Held>();
        let (proceed, proceeds) = oneshot::channel();
        let own = locks.clone();
        let holder = tokio::spawn(async move {
            let work = |held| async move {
                started.send(held).unwrap();
                proceeds.await.unwrap();
                assert_ne!(way, "panic", "on purpose");
            };
            if matches!(way, "return" | "panic" | "cancel") {
                return own.run("a", work).await.unwrap();
            }
            let lock = own.lock("a").await.unwrap();
            work(Held::clone(&lock)).await;
            match way {
                "release" => lock.release().await,
                "drop" => drop(lock),
                _ => drop(lock.release()),
            }
        });
        let held = held.await.unwrap();
        let (watched, (watching, watches)) = (held.clone(), oneshot::channel());
        let watcher = tokio::spawn(async move {
            tokio::join!(watched.lost(), watched.at_risk(), async { watching.send(()).unwrap() })
        });
        watches.await.unwrap();
        assert!(held.check(Duration::ZERO).is_ok());
        if way == "cancel" {
            holder.abort();
        } else {
            proceed.send(()).unwrap();
        }
        let next = locks.lock("a").await.unwrap();
        assert!(held.check(Duration::ZERO).is_err(), "two holders after: {way}");
        assert_eq!(held.left(), Duration::ZERO);
        timeout(Duration::from_secs(30), watcher).await.unwrap().unwrap();
        next.release().await;
    }
}

#[tokio::test]
async fn a_released_lock_is_not_held_in_one_process() {
    let folder = tempfile::tempdir().unwrap();
    let locks = Locks::local(folder.path()).unwrap();
    check_that_released_locks_are_not_held(locks.clone()).await;

    // This runtime has one thread, so the release can't have been sent yet.
    let lock = locks.lock("a").await.unwrap();
    let held = Held::clone(&lock);
    drop(lock);
    assert!(held.check(Duration::ZERO).is_err());
}

#[synod_slow::slow]
#[tokio::test(flavor = "multi_thread")]
async fn a_released_lock_is_not_held_in_a_cluster() {
    let (folder, address) = (tempfile::tempdir().unwrap(), free_address().to_string());
    let node = node(&folder, &address, Start::Bootstrap).await;
    check_that_released_locks_are_not_held(Locks::connect([&address])).await;
    node.stop().await;
}

/// The service knows of the end before the holder's clock does.
#[tokio::test]
async fn a_holder_believes_the_service_that_its_lease_has_ended() {
    let folder = tempfile::tempdir().unwrap();
    let frozen = Reading::from(SystemTime::new().monotonic());
    let locks = Locks::local(folder.path()).unwrap().with_ttl(Duration::from_millis(300));
    let lock = locks.clone().with_clock(move || frozen).lock("a").await.unwrap();
    let _next = locks.lock("a").await.unwrap();
    assert_eq!(lock.renew().await, Err(LockError::Refused(Refused::Ended)));
    assert!(lock.check(Duration::ZERO).is_err());
}

/// Leaves the directory like a process that was killed while it held a lock.
fn crash(folder: &Path, term: Duration) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let lock = runtime.block_on(Locks::local(folder).unwrap().with_ttl(term).lock("a")).unwrap();
    drop(runtime);
    drop(lock);
}

#[test]
fn the_first_lock_after_a_crash_has_a_fresh_lease() {
    let (folder, term) = (tempfile::tempdir().unwrap(), Duration::from_secs(2));
    crash(folder.path(), term);
    let begun = std::time::Instant::now();
    let locks = Locks::local(folder.path()).unwrap().with_ttl(term);
    let run = locks.run("a", |held| async move { held.check(term / 4) });
    assert_eq!(tokio::runtime::Runtime::new().unwrap().block_on(run), Ok(Ok(())));
    assert!(begun.elapsed() >= term * 9 / 10, "the old lease may have been valid");
}

/// The host sleeps for longer than a term while its request is pending.
#[tokio::test(flavor = "multi_thread")]
async fn a_grant_that_arrives_late_has_a_fresh_lease() {
    let (folder, address) = (tempfile::tempdir().unwrap(), free_address().to_string());
    let node = node(&folder, &address, Start::Bootstrap).await;
    let first = node.locks().lock("a").await.unwrap();
    let asleep = Arc::new(AtomicU64::new(0));
    let (clock, seconds) = (SystemTime::new(), Arc::clone(&asleep));
    let (read, mut readings) = tokio::sync::watch::channel(0);
    let waiter = Locks::connect([&address]).with_clock(move || {
        let raw = clock.monotonic();
        let uptime = raw.plus(Duration::from_secs(seconds.load(Ordering::SeqCst)));
        read.send_modify(|readings| *readings += 1);
        Reading { raw, uptime }
    });
    let run = tokio::spawn(async move { waiter.run("a", |held| async move { held.left() }).await });
    // The first request joins the queue, and the second one waits in it.
    readings.wait_for(|readings| *readings >= 2).await.unwrap();
    asleep.store(3600, Ordering::SeqCst);
    first.release().await;
    assert!(run.await.unwrap().unwrap() > Duration::from_secs(5));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_with_a_short_term_keeps_its_place() {
    let folder = tempfile::tempdir().unwrap();
    let opening = Node::builder(folder.path(), synod::LockTable::default())
        .listen(free_address().to_string())
        .options(|options| {
            options.consensus.election_timeout = Duration::from_millis(110);
            options.consensus.heartbeat_interval = Duration::from_millis(10);
        });
    let node = opening.start(Start::Bootstrap).await.unwrap();
    // A waiter reads its clock once for each request.
    let wait = |term| {
        let (clock, (sent, requests)) = (SystemTime::new(), tokio::sync::watch::channel(0));
        let locks = node.locks().with_ttl(Duration::from_millis(term)).with_clock(move || {
            sent.send_modify(|requests| *requests += 1);
            clock.monotonic().into()
        });
        (tokio::spawn(async move { locks.run("a", |held| async move { held.token() }).await }), requests)
    };
    // A busy host can miss a renewal of such a short lease, so one success is enough.
    let mut is_in_order = false;
    for _ in 0..10 {
        let first = node.locks().lock("a").await.unwrap();
        let (second, mut requests) = wait(330);
        requests.wait_for(|requests| *requests >= 2).await.unwrap();
        let (third, mut requests) = wait(15_000);
        // These take longer than the short term.
        requests.wait_for(|requests| *requests >= 7).await.unwrap();
        first.release().await;
        let tokens = (second.await.unwrap(), third.await.unwrap());
        is_in_order = matches!(tokens, (Ok(second), Ok(third)) if second < third);
        if is_in_order {
            break;
        }
    }
    assert!(is_in_order);
    node.stop().await;
}

#[tokio::test]
async fn a_directory_of_format_version_2_opens_whole() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../lease/tests/compat/fixtures/v2/crashed");
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("saved")).unwrap();
    for file in ["synod-lease.state", "saved/saved.state"] {
        std::fs::copy(fixture.join(file), folder.path().join(file)).unwrap();
    }
    let stored = || FileStateStore::open(folder.path().join("saved")).unwrap().get("saved").unwrap().unwrap();
    let before = stored();
    let locks = Locks::local(folder.path()).unwrap();
    for (name, value) in [("import", &b"page 7"[..]), ("export", &[0, 255])] {
        let lock = locks.lock(name).await.unwrap();
        assert!(lock.token() > 4, "the last token of the fixture");
        assert_eq!(lock.saved().await, Ok(Some(value.to_vec())));
        if name == "import" {
            lock.save(b"page 8").await.unwrap();
        }
        lock.release().await;
    }
    drop(locks);
    // The layout is the same, so a rollback can read it. The last entry is the one that has changed.
    let (kept, after) = (before.windows(6).position(|it| it == b"import").unwrap(), stored());
    assert!(after.starts_with(&before[..kept]) && after.ends_with(b"\x06page 8"), "{after:?}");
}

#[tokio::test]
async fn stored_records_carry_a_version_and_a_newer_one_is_refused() {
    for (store, record) in [("", "synod-lease-version"), ("saved", "format-version")] {
        let folder = tempfile::tempdir().unwrap();
        let lock = Locks::local(folder.path()).unwrap().lock("a").await.unwrap();
        lock.save(b"page 7").await.unwrap();
        lock.release().await;
        let mut store = FileStateStore::open(folder.path().join(store)).unwrap();
        assert_eq!(store.get(record).unwrap().as_deref(), Some(&2_u32.to_le_bytes()[..]));
        store.set(record, &3_u32.to_le_bytes()).unwrap();
        drop(store);
        let error = Locks::local(folder.path()).unwrap_err().to_string();
        assert!(error.contains("format version 3") && error.contains("version 2"), "{error}");
    }
}

#[tokio::test]
async fn foreign_files_in_the_directory_survive() {
    let (folder, files) = (tempfile::tempdir().unwrap(), ["notes.tmp", "saved/notes.tmp", "saved/saved"]);
    std::fs::create_dir(folder.path().join("saved")).unwrap();
    files.iter().for_each(|file| std::fs::write(folder.path().join(file), "mine").unwrap());
    let lock = Locks::local(folder.path()).unwrap().lock("a").await.unwrap();
    lock.save(b"page 7").await.unwrap();
    lock.release().await;
    assert_eq!(files.map(|file| std::fs::read(folder.path().join(file)).unwrap()), [b"mine"; 3]);
}

/// No other test in this file depends on the working directory.
#[tokio::test]
async fn a_relative_directory_survives_chdir() {
    let (first, second) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    std::env::set_current_dir(first.path()).unwrap();
    let locks = Locks::local("locks").unwrap();
    std::env::set_current_dir(second.path()).unwrap();
    let lock = locks.lock("a").await.unwrap();
    lock.save(b"page 7").await.unwrap();
    lock.release().await;
    drop(locks);
    std::env::set_current_dir(env!("CARGO_MANIFEST_DIR")).unwrap();
    let lock = Locks::local(first.path().join("locks")).unwrap().lock("a").await.unwrap();
    assert_eq!(lock.saved().await, Ok(Some(b"page 7".to_vec())));
}

#[test]
fn saved_values_with_trailing_bytes_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    FileStateStore::open(folder.path().join("saved")).unwrap().set("saved", &[0, 7]).unwrap();
    let error = Locks::local(folder.path()).unwrap_err().to_string();
    assert!(error.contains("saved values") && error.contains("left over"), "{error}");
}

#[cfg(feature = "idgen")]
mod machine_ids {
    use synod::MachineIds;
    use synod::idgen::layout::Twitter;
    use synod::idgen::machine::{GrantOptions, Granted, GrantedError};
    use synod::idgen::wall::System;
    use tokio::runtime::Runtime;

    use super::*;

    synod::idgen::layout! {
        struct OneNode { bits: 63, epoch_ms: 1_700_000_000_000, time: 47, node: 0, sequence: 16 }
    }

    type Ids = Granted<Twitter, System, MachineIds, System>;

    fn start(locks: &Locks, runtime: &Runtime) -> Result<Ids, GrantedError<LockError>> {
        let nodes = MachineIds::new(locks.clone(), "orders", runtime.handle().clone());
        Granted::start(nodes, System, System, GrantOptions::default())
    }

    #[test]
    fn a_number_is_not_free_while_its_generator_makes_ids() {
        let (folder, runtime) = (tempfile::tempdir().unwrap(), Runtime::new().unwrap());
        let locks = Locks::local(folder.path()).unwrap().with_ttl(Duration::from_millis(1500));
        let granted = start(&locks, &runtime).unwrap();
        let (generator, name) = (Arc::clone(granted.generator()), format!("orders/{}", granted.node().get()));
        drop(granted);
        let _next = runtime.block_on(locks.lock(&name)).unwrap();
        assert!(generator.try_next().is_err());
    }

    #[test]
    fn the_first_grant_after_a_crash_is_usable() {
        let (folder, runtime) = (tempfile::tempdir().unwrap(), Runtime::new().unwrap());
        let term = GrantOptions::default().window + Duration::from_millis(200);
        crash(folder.path(), term);
        let locks = Locks::local(folder.path()).unwrap().with_ttl(term);
        let mut granted = start(&locks, &runtime).unwrap();
        granted.generator().try_next().unwrap();
        assert!(granted.left() <= term);
        granted.renew().unwrap();
        granted.release().unwrap();
    }

    /// If it counted as zero, ids could repeat.
    #[test]
    fn a_ceiling_that_cannot_be_read_is_refused() {
        let (folder, runtime) = (tempfile::tempdir().unwrap(), Runtime::new().unwrap());
        let locks = Locks::local(folder.path()).unwrap();
        for value in [&[1; 9][..], &[255; 8]] {
            runtime.block_on(async {
                let lock = locks.lock("orders/0").await.unwrap();
                lock.save(value).await.unwrap();
                lock.release().await;
            });
            let nodes = MachineIds::new(locks.clone(), "orders", runtime.handle().clone());
            let started = Granted::<OneNode, _, _, _>::start(nodes, System, System, GrantOptions::default());
            assert_says(started.unwrap_err(), "the ceiling of \"orders/0\"");
        }
    }
}

#[cfg(feature = "idgen")]
#[test]
fn machine_ids_are_unique_and_remember_the_last_ids() {
    use synod::MachineIds;
    use synod::idgen::layout::Twitter;
    use synod::idgen::machine::{GrantOptions, Granted};
    use synod::idgen::wall;

    let folder = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let locks = Locks::local(folder.path()).unwrap();
    let start = || {
        let nodes = MachineIds::new(locks.clone(), "orders", runtime.handle().clone());
        Granted::<Twitter, _, _, _>::start(nodes, wall::System, wall::System, GrantOptions::default())
            .unwrap()
    };
    let (mut one, other) = (start(), start());
    assert_ne!(one.node(), other.node());
    one.renew().unwrap();
    let id = one.generator().try_next().unwrap();
    assert_eq!(id.node(), one.node());
    let (node, ceiling) = (one.node(), one.grant().ceiling);
    one.release().unwrap();
    let saved = runtime.block_on(async {
        locks.lock(&format!("orders/{}", node.get())).await.unwrap().saved().await.unwrap().unwrap()
    });
    assert_eq!(saved, ceiling.as_u64().to_le_bytes());
}
