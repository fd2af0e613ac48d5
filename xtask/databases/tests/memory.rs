//! A store in memory, for the stored format, its limit, and faults that the conformance suite must find.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod::lease::table::{MAX_ITEM, Refused};
use synod::lock_store::{LockStore, Stored, Subkeys, conformance};
use synod::{LockError, Locks};
use tokio::time::{Instant, timeout};

use crate::sizes::{colliding, fill};

const NOW: Duration = Duration::from_secs(1_800_000_000);
const LONG: Duration = Duration::from_secs(600);
/// The key of the lock "a".
const KEY: u8 = 0x30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Overwrites,
    IgnoresEpoch,
    IsNotAtomic,
    LosesSilently,
    StoresText,
}

type ValuesAndEpoch = (BTreeMap<u8, Vec<u8>>, Duration);

#[derive(Clone, Default)]
struct Memory {
    state: Arc<Mutex<ValuesAndEpoch>>,
    fault: Option<Fault>,
    /// How long after `NOW` this client reads.
    later: Duration,
}

#[async_trait::async_trait]
impl LockStore for Memory {
    async fn read(&self, key: u8) -> Result<Stored, LockError> {
        let (values, epoch) = &*self.state.lock().unwrap();
        Ok(Stored::new(values.get(&key).cloned(), *epoch, NOW + self.later))
    }

    async fn compare_and_swap(&self, key: u8, read: &Stored, value: &[u8]) -> Result<bool, LockError> {
        let (current, has) = (self.read(key).await?, |fault| self.fault == Some(fault));
        let matches = (current.value == read.value || has(Fault::Overwrites))
            && (current.epoch == read.epoch || has(Fault::IgnoresEpoch));
        if has(Fault::IsNotAtomic) {
            tokio::task::yield_now().await;
        }
        if matches {
            let value = if has(Fault::StoresText) {
                String::from_utf8_lossy(value).as_bytes().into()
            } else {
                value.into()
            };
            self.state.lock().unwrap().0.insert(key, value);
        }
        Ok(matches)
    }
}

async fn check(fault: Option<Fault>) -> Result<(), String> {
    let store = Memory { fault, ..Memory::default() };
    let epoch = if fault == Some(Fault::LosesSilently) { Duration::ZERO } else { NOW };
    conformance([&store, &store], async { *store.state.lock().unwrap() = (BTreeMap::new(), epoch) }).await
}

#[tokio::test]
async fn the_conformance_suite_finds_each_fault() {
    assert_eq!(check(None).await, Ok(()));
    for (fault, rule) in [
        (Fault::Overwrites, "if the value has changed"),
        (Fault::IgnoresEpoch, "if the epoch differs"),
        (Fault::IsNotAtomic, "exactly one succeeds"),
        (Fault::LosesSilently, "only if a new epoch begins"),
        (Fault::StoresText, "the bytes of the last swap"),
    ] {
        let broken = check(Some(fault)).await.unwrap_err();
        assert!(broken.ends_with(rule), "{fault:?}: {broken}");
    }
}

#[tokio::test]
async fn version_1_is_read_and_any_damage_is_refused() {
    let (store, fixture) = (Memory::default(), include_bytes!("fixtures/version-1.bin"));
    store.state.lock().unwrap().0.insert(KEY, fixture.into());
    let locks = Locks::on(store.clone()).with_ttl(LONG).shared();
    let holder = locks.holders("a").await.unwrap().remove(0);
    assert_eq!(
        (&*holder.name, holder.token, &*holder.items["zone"]),
        ("A", 1_799_999_940_000_001, &b"b"[..])
    );
    let lock = locks.try_lock("a").await.unwrap();
    assert_eq!((lock.token(), lock.saved().await), (holder.token, Ok(Some(b"page 7".into()))));
    for at in 0..fixture.len() {
        let mut damaged = fixture.to_vec();
        damaged[at] ^= 2;
        store.state.lock().unwrap().0.insert(KEY, damaged.clone());
        assert!(locks.try_lock("a").await.unwrap_err().to_string().contains("can't be read"), "byte {at}");
        assert_eq!(store.state.lock().unwrap().0[&KEY], damaged);
    }
}

#[tokio::test]
async fn a_full_value_refuses_additions_but_not_renewals() {
    let (mut held, refused) = fill(&Locks::on(Memory::default()).with_ttl(LONG), "a").await;
    assert!(matches!(refused, LockError::Refused(Refused::Limit { limit: 262_144, .. })), "{refused}");
    held[0].renew().await.unwrap();
    held.remove(0).release().await;
    held[0].save(&[0; MAX_ITEM]).await.unwrap();
}

#[tokio::test]
async fn saved_values_never_block_a_claim() {
    let store = Memory::default();
    let (locks, mut names) = (Locks::on(store.clone()).with_ttl(LONG), colliding());
    let (_full, _) = fill(&locks, &names.next().unwrap()).await;
    let mut saved = 0;
    while locks.try_lock(&names.next().unwrap()).await.unwrap().save(&[0; MAX_ITEM]).await.is_ok() {
        saved += 1;
    }
    assert!(saved > 0, "one lock has taken all the room");
    let mut held = Vec::new();
    for name in names.take(20) {
        held.push(locks.try_lock(&name).await.unwrap());
    }
    // The conformance suite demands no more than this of a store.
    assert!(store.state.lock().unwrap().0[&0].len() <= 256 * 1100);
}

#[tokio::test]
async fn the_claims_of_crashed_processes_make_room() {
    let (store, mut names) = (Memory::default(), colliding());
    let (locks, mut held) = (Locks::on(store.clone()).with_ttl(LONG).named("x".repeat(200)), Vec::new());
    let _full = fill(&locks, &names.next().unwrap()).await;
    while let Ok(lock) = locks.try_lock(&names.next().unwrap()).await {
        held.push(lock);
    }
    // A process that comes much later isn't refused. It watches those claims, and stores its progress for the next one.
    let before = store.state.lock().unwrap().0[&0].clone();
    let later = Locks::on(Memory { later: 2 * LONG, ..store.clone() }).named("x".repeat(210));
    let name = names.next().unwrap();
    tokio::select! {
        answer = later.try_lock(&name) => panic!("{answer:?}"),
        () = crate::judge::WAIT.until_async(async || store.state.lock().unwrap().0[&0] != before) => {}
    }
}

#[tokio::test]
async fn only_a_trusted_clock_ends_a_lease_at_once() {
    let store = Memory::default();
    let crashed = Locks::on(store.clone()).with_ttl(LONG).with_lock_delay(LONG).lock("a").await.unwrap();
    let after = |later| Locks::on(Memory { later, ..store.clone() });
    let moment = Duration::from_millis(100);
    tokio::time::timeout(moment, after(3 * LONG).try_lock("a")).await.unwrap_err();
    let early = after(LONG / 2).trust_server_clock().try_lock("a").await;
    assert!(matches!(early, Err(LockError::Refused(Refused::Held { .. }))), "{early:?}");
    let next = crate::judge::soon(after(3 * LONG).trust_server_clock().try_lock("a")).await.unwrap();
    assert!(next.token() > crashed.token());
}

#[tokio::test]
async fn released_locks_and_deleted_values_leave_no_trace() {
    let store = Memory::default();
    let locks = Locks::on(store.clone()).with_ttl(LONG);
    for order in 0..1000 {
        let lock = locks.lock(&format!("order/{order}")).await.unwrap();
        lock.save(b"begun").await.unwrap();
        lock.save(b"").await.unwrap();
        lock.release().await;
    }
    assert!(store.state.lock().unwrap().0.values().all(|value| value.len() < 30));
}

/// Runs `meddle` in place of each swap, with the swap's number, and records reservations.
struct Meddled<F> {
    memory: Memory,
    swaps: AtomicUsize,
    meddle: F,
    reserved: Arc<Mutex<Vec<Duration>>>,
}

#[async_trait::async_trait]
impl<F> LockStore for Meddled<F>
where
    F: Fn(usize, &mut ValuesAndEpoch, u8, &[u8]) -> Result<bool, LockError> + Send + Sync + 'static,
{
    async fn read(&self, key: u8) -> Result<Stored, LockError> {
        self.memory.read(key).await
    }

    async fn compare_and_swap(&self, key: u8, _: &Stored, value: &[u8]) -> Result<bool, LockError> {
        (self.meddle)(
            self.swaps.fetch_add(1, Ordering::Relaxed),
            &mut self.memory.state.lock().unwrap(),
            key,
            value,
        )
    }

    async fn reserve(&self, _: u8, _: Duration, duration: Duration) -> Result<(), LockError> {
        self.reserved.lock().unwrap().push(duration);
        Ok(())
    }
}

#[tokio::test]
async fn a_minimum_hold_survives_a_restart_that_loses_its_answer() {
    let meddle = |swap, (values, epoch): &mut ValuesAndEpoch, key, value: &[u8]| {
        values.insert(key, value.into());
        if swap == 1 {
            *epoch = NOW;
            return Err(LockError::Unavailable("the server has restarted".to_owned()));
        }
        Ok(true)
    };
    let store = Meddled { memory: Memory::default(), swaps: 0.into(), meddle, reserved: Arc::default() };
    crate::judge::soon(Locks::on(store).with_minimum_hold(LONG).run("a", async |_| ())).await.unwrap();
}

/// Executes the swap with this number, and from then on answers nothing until the deadline.
struct Outage {
    memory: Memory,
    swaps: AtomicUsize,
    lost_swap: usize,
    until: Instant,
}

impl Outage {
    fn check(&self) -> Result<(), LockError> {
        let is_down = self.swaps.load(Ordering::Relaxed) > self.lost_swap && Instant::now() < self.until;
        if is_down { Err(LockError::Unavailable("the answer is lost".to_owned())) } else { Ok(()) }
    }
}

#[async_trait::async_trait]
impl LockStore for Outage {
    async fn read(&self, key: u8) -> Result<Stored, LockError> {
        self.check()?;
        self.memory.read(key).await
    }

    async fn compare_and_swap(&self, key: u8, read: &Stored, value: &[u8]) -> Result<bool, LockError> {
        self.check()?;
        let has_swapped = self.memory.compare_and_swap(key, read, value).await?;
        self.swaps.fetch_add(1, Ordering::Relaxed);
        self.check().map(|()| has_swapped)
    }
}

/// The outage lasts longer than a request is retried.
fn losing_answers(memory: &Memory, lost_swap: usize) -> Locks {
    let until = Instant::now() + Duration::from_secs(15);
    Locks::on(Outage { memory: memory.clone(), swaps: 0.into(), lost_swap, until }).with_ttl(LONG)
}

#[tokio::test(start_paused = true)]
async fn a_request_that_fails_without_an_answer_withdraws_its_claim() {
    let memory = Memory::default();
    let (locks, other) = (losing_answers(&memory, 0), Locks::on(memory));
    assert!(matches!(locks.try_lock("a").await, Err(LockError::Unavailable(_))));
    locks.flush().await;
    let held = other.try_lock("a").await.unwrap();
    // A request that was refused has nothing to withdraw.
    assert!(matches!(locks.try_lock("a").await, Err(LockError::Refused(Refused::Held { .. }))));
    locks.flush().await;
    held.renew().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_minimum_hold_that_fails_without_an_answer_is_withdrawn() {
    let memory = Memory::default();
    let job = async |locks: Locks| locks.with_minimum_hold(LONG).run("a", async |_| ()).await;
    assert!(matches!(job(losing_answers(&memory, 1)).await, Err(LockError::Unavailable(_))));
    job(Locks::on(memory)).await.unwrap();
}

#[tokio::test]
async fn a_refused_request_ends_its_reservation() {
    let (rival, reserved) = (Memory::default(), Arc::<Mutex<Vec<_>>>::default());
    let _held = Locks::on(rival.clone()).with_ttl(LONG).lock("a").await.unwrap();
    let meddle = move |swap, state: &mut ValuesAndEpoch, _, _: &[u8]| {
        if swap == 1 {
            state.clone_from(&rival.state.lock().unwrap());
        }
        Ok(false)
    };
    let store =
        Meddled { memory: Memory::default(), swaps: 0.into(), meddle, reserved: Arc::clone(&reserved) };
    assert!(matches!(Locks::on(store).try_lock("a").await, Err(LockError::Refused(Refused::Held { .. }))));
    crate::judge::WAIT.until_async(async || reserved.lock().unwrap().len() == 2).await;
    assert_eq!(Vec::from_iter(reserved.lock().unwrap().iter().map(Duration::is_zero)), [false, true]);
}

/// Reads take turns, as they do while a store reconnects.
#[derive(Clone, Default)]
struct Serial(Arc<tokio::sync::Mutex<Memory>>);

#[async_trait::async_trait]
impl LockStore for Serial {
    async fn read(&self, key: u8) -> Result<Stored, LockError> {
        self.0.lock().await.read(key).await
    }

    async fn compare_and_swap(&self, key: u8, read: &Stored, value: &[u8]) -> Result<bool, LockError> {
        self.0.lock().await.compare_and_swap(key, read, value).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_is_not_polled_delays_no_renewal() {
    let store = Serial::default();
    let locks = Locks::on(store.clone()).with_ttl(LONG);
    let lock = locks.lock("a").await.unwrap();
    let mut reader = std::pin::pin!(locks.holders("a"));
    let turn = store.0.lock().await;
    timeout(Duration::from_millis(5), &mut reader).await.unwrap_err();
    drop(turn);
    lock.renew().await.unwrap();
    assert_eq!(reader.await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_idle_standby_takes_over_within_a_second() {
    for idle_ms in (10_000..12_000).step_by(100) {
        let store = Memory::default();
        let (leader, standby) = (Locks::on(store.clone()).lock("a").await.unwrap(), Locks::on(store));
        let mut waiting = std::pin::pin!(standby.lock("a"));
        timeout(Duration::from_millis(idle_ms), &mut waiting).await.unwrap_err();
        leader.release().await;
        timeout(Duration::from_secs(1), waiting).await.unwrap().unwrap().release().await;
    }
}

/// All keys are split. Each call for the subkeys of [`KEY`] waits for a permit.
#[derive(Clone)]
struct Split {
    /// Only the store of the subkeys has this.
    key: Option<u8>,
    memory: Memory,
    gate: Arc<tokio::sync::Semaphore>,
}

#[async_trait::async_trait]
impl LockStore for Split {
    async fn read(&self, key: u8) -> Result<Stored, LockError> {
        match self.key {
            None => return Ok(Stored::new(Some(vec![2]), Duration::ZERO, NOW)),
            Some(KEY) => drop(self.gate.acquire().await.unwrap()),
            Some(_) => {}
        }
        self.memory.read(key).await
    }

    async fn compare_and_swap(&self, key: u8, read: &Stored, value: &[u8]) -> Result<bool, LockError> {
        self.memory.compare_and_swap(key, read, value).await
    }

    fn subkeys(&self, key: u8) -> Option<Arc<dyn Subkeys>> {
        Some(Arc::new(Self { key: Some(key), memory: Memory::default(), gate: Arc::clone(&self.gate) }))
    }
}

#[async_trait::async_trait]
impl Subkeys for Split {
    async fn create(&self, _: u8, _: &Stored, _: &[u8], _: &[(u8, Vec<u8>)]) -> Result<bool, LockError> {
        unreachable!("the key is split")
    }

    async fn read_all(&self) -> Result<Vec<Stored>, LockError> {
        unreachable!("nothing is listed")
    }
}

#[tokio::test(start_paused = true)]
async fn only_1024_acquisitions_are_under_way_in_all_subkeys_but_renewals_pass() {
    let (gate, moment) = (Arc::new(tokio::sync::Semaphore::new(0)), Duration::from_millis(100));
    let locks =
        Locks::on(Split { key: None, memory: Memory::default(), gate: Arc::clone(&gate) }).with_ttl(LONG);
    let mut stuck = tokio::task::JoinSet::new();
    let mut add_stuck = async |count| {
        for locks in std::iter::repeat_n(locks.clone(), count) {
            stuck.spawn(async move { locks.try_lock("a").await });
        }
        timeout(moment, stuck.join_next()).await.unwrap_err();
    };
    add_stuck(1023).await;
    let lock = timeout(moment, locks.try_lock("b")).await.unwrap().unwrap();
    add_stuck(1).await;
    let mut delayed = std::pin::pin!(locks.try_lock("c"));
    timeout(moment, &mut delayed).await.unwrap_err();
    timeout(moment, lock.renew()).await.unwrap().unwrap();
    gate.add_permits(1);
    delayed.await.unwrap().release().await;
}
