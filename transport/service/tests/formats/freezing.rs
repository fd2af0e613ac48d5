//! A snapshot has the state of one entry, even if clones of the state share a part that can change.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, RwLock};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use synod_service::{CowMap, Format, State};

use super::support::{Data, assert_says};

/// More items than a sample has.
const LARGE: u32 = 6000;

/// With [`LARGE`] entries, it makes a state be encoded in the background.
fn padding(len: u32) -> CowMap<u32, ()> {
    (0..len).map(|key| (key, ())).collect()
}

/// Freezes a state, changes it, and only then writes the snapshot.
fn snapshot_during<T: Data>(state: &T, change: impl Fn(&T)) -> std::io::Result<T> {
    let (late, frozen) = (state.freeze_fingerprint().unwrap(), state.freeze().unwrap());
    let expected = state.freeze_fingerprint().unwrap()();
    change(state);
    let (mut bytes, mut restored, late) = (Vec::new(), state.clone(), late());
    assert!(late.is_err() || late.as_ref().ok() == expected.as_ref().ok(), "the fingerprint has changed");
    frozen(&mut bytes)?;
    assert!(late.is_ok());
    restored.restore(&mut bytes.as_slice()).unwrap();
    Ok(restored)
}

/// `count` increments a counter, and returns its previous value.
#[track_caller]
fn counts_once<T: Data>(new: impl Fn() -> T, count: impl Fn(&T) -> u64) {
    for len in [0, LARGE] {
        let state = (padding(len), new());
        assert_eq!(count(&snapshot_during(&state, |state| _ = count(&state.1)).unwrap().1), 0);
    }
}

fn increment(counter: &mut u64) -> u64 {
    std::mem::replace(counter, *counter + 1)
}

#[synod_slow::slow]
#[test]
fn locks_and_atomics_are_frozen() {
    #[derive(Default, Serialize, Deserialize)]
    struct Inner {
        count: AtomicU64,
    }
    counts_once(Arc::<Mutex<u64>>::default, |it| increment(&mut it.lock().unwrap()));
    counts_once(Arc::<RwLock<u64>>::default, |it| increment(&mut it.write().unwrap()));
    counts_once(Arc::<Mutex<RefCell<u64>>>::default, |it| increment(it.lock().unwrap().get_mut()));
    counts_once(Arc::<AtomicU64>::default, |it| it.fetch_add(1, Ordering::Relaxed));
    counts_once(
        || BTreeMap::from([(1, Some(Arc::<Inner>::default()))]),
        |it| it[&1].as_ref().unwrap().count.fetch_add(1, Ordering::Relaxed),
    );
}

/// No name of a type shows the lock.
#[derive(Clone, Default)]
struct Hidden(Arc<Mutex<u64>>);

impl Serialize for Hidden {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(*self.0.lock().unwrap())
    }
}

impl<'de> Deserialize<'de> for Hidden {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Deserialize::deserialize(from).map(Self)
    }
}

#[synod_slow::slow]
#[test]
fn a_hidden_lock_next_to_a_large_cow_map_fails_one_snapshot() {
    let count = |state: &(CowMap<u32, ()>, Hidden)| increment(&mut state.1.0.lock().unwrap());
    let restored = snapshot_during(&(padding(0), Hidden::default()), |it| _ = count(it)).unwrap();
    assert_eq!(count(&restored), 0);
    let large = (padding(LARGE), Hidden::default());
    assert!(snapshot_during(&large, |_| ()).is_ok());
    assert_says(snapshot_during(&large, |it| _ = count(it)), "has changed after it was cloned");
    assert_eq!(count(&snapshot_during(&large, |it| _ = count(it)).unwrap()), 1);
}

#[synod_slow::slow]
#[test]
fn a_hidden_lock_is_frozen_anywhere_in_ordinary_collections() {
    let state = Vec::from_iter((0..LARGE).map(|_| Hidden::default()));
    let restored = snapshot_during(&state, |state| *state[5000].0.lock().unwrap() += 1).unwrap();
    assert_eq!(*restored[5000].0.lock().unwrap(), 0);
}

#[synod_slow::slow]
#[test]
fn a_lock_in_a_rare_variant_of_a_large_cow_map_fails_one_snapshot() {
    #[derive(Clone, Serialize, Deserialize)]
    enum Slot {
        Empty,
        Counter(Arc<Mutex<u64>>),
    }
    let counter = Arc::<Mutex<u64>>::default();
    let mut state = CowMap::from_iter((0..LARGE).map(|key| (key, Slot::Empty)));
    state.insert(LARGE, Slot::Counter(counter.clone()));
    let count = |_: &_| *counter.lock().unwrap() += 1;
    assert_says(snapshot_during(&state, count), "Mutex<u64>");
    let restored = snapshot_during(&state, count).unwrap();
    assert!(matches!(restored.get(&LARGE), Some(Slot::Counter(it)) if *it.lock().unwrap() == 1));
}

#[synod_slow::slow]
#[test]
fn an_atomic_that_a_clone_copies_fails_no_snapshot() {
    #[derive(Serialize, Deserialize)]
    struct Hits(AtomicU64);

    impl Clone for Hits {
        fn clone(&self) -> Self {
            Self(self.0.load(Ordering::Relaxed).into())
        }
    }
    let state = Vec::from_iter((0..LARGE).map(|at| (at == 5000).then(|| Hits(1.into()))));
    let count = |state: &Vec<Option<Hits>>| state[5000].as_ref().unwrap().0.fetch_add(1, Ordering::Relaxed);
    assert_eq!(count(&snapshot_during(&state, |state| _ = count(state)).unwrap()), 1);
}

#[synod_slow::slow]
#[test]
fn nor_does_a_type_that_is_written_differently_each_time() {
    #[derive(Clone, Deserialize)]
    struct Age(#[expect(dead_code, reason = "it is written anew")] u64);

    impl Serialize for Age {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            static CLOCK: AtomicU64 = AtomicU64::new(0);
            to.serialize_u64(CLOCK.fetch_add(1, Ordering::Relaxed))
        }
    }
    (Age(0), padding(LARGE)).freeze_as(Format::Cbor).unwrap()(&mut Vec::new()).unwrap();
}

#[test]
fn freezing_a_large_state_visits_only_a_part_of_it() {
    static VISITS: AtomicUsize = AtomicUsize::new(0);

    #[derive(Clone, Deserialize)]
    struct Counted;

    impl Serialize for Counted {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            VISITS.fetch_add(1, Ordering::Relaxed);
            to.serialize_unit()
        }
    }
    let state = CowMap::from_iter((0..20_000).map(|key| (key, Arc::new(Counted))));
    drop(state.freeze().unwrap());
    assert!(VISITS.load(Ordering::Relaxed) < 5000, "{VISITS:?}");
}
