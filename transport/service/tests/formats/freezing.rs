//! A snapshot has the state of one entry, even if clones of the state share a part that can change.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, RwLock};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use synod_service::{CowMap, State};

use super::support::{Data, assert_says};

/// More items than a state may have that is encoded at once.
const LARGE: u32 = 6000;

/// Freezes a state, changes it, and only then writes the snapshot.
fn snapshot_during<T: Data>(state: &T, change: impl Fn(&T)) -> std::io::Result<T> {
    let fingerprint = || state.freeze_fingerprint().unwrap();
    let (expected, late, frozen) = (fingerprint()(), fingerprint(), state.freeze().unwrap());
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
    for padding in [0, LARGE] {
        let state = (Vec::from_iter(0..padding), new());
        assert_eq!(count(&snapshot_during(&state, |state| _ = count(&state.1)).unwrap().1), 0);
    }
}

fn increment(counter: &mut u64) -> u64 {
    std::mem::replace(counter, *counter + 1)
}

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

#[test]
fn a_hidden_lock_is_frozen_in_a_small_state_and_refused_in_a_large_one() {
    let count = |state: &(Vec<u32>, Hidden)| *state.1.0.lock().unwrap() += 1;
    let restored = snapshot_during(&(Vec::new(), Hidden::default()), count).unwrap();
    assert_eq!(*restored.1.0.lock().unwrap(), 0);
    let large = (Vec::from_iter(0..LARGE), Hidden::default());
    assert_says(snapshot_during(&large, count), "has changed after it was cloned");
    assert!(snapshot_during(&large, |_| ()).is_ok());
}

#[test]
fn a_lock_in_a_rare_variant_of_a_large_collection_is_refused() {
    #[derive(Clone, Serialize, Deserialize)]
    enum Slot {
        Empty(u32),
        Counter(Arc<Mutex<u64>>),
    }
    let counter = Arc::<Mutex<u64>>::default();
    let state: Vec<_> = (0..LARGE).map(Slot::Empty).chain([Slot::Counter(counter.clone())]).collect();
    assert_says(snapshot_during(&state, |_| *counter.lock().unwrap() += 1), "Mutex<u64>");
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
