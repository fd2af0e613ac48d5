//! Random bits, UUIDs, ULIDs and KSUIDs after a fork.
//!
//! The clock stands still, as if everything happened within a millisecond. So ids can't differ by their time.

use std::time::Duration;

use synod_idgen::ksuid::Ksuid;
use synod_idgen::random::{Random as _, SeededRandom, SystemRandom};
use synod_idgen::ulid::{OverflowPolicy, UlidError, UlidGenerator, UlidOptions, UlidStepper};
use synod_idgen::uuid::{TimeGenerator, TimeOptions, Uuid, UuidError, V7Generator, V7Options, V7Random};
use synod_idgen::wall::{System, from_fn};
use synod_transport::time::FromFn;

use super::{in_child, make_ids, shared};

const COUNT: usize = 5_000;
const NOW: Duration = Duration::from_millis(1_700_000_000_000);

fn frozen() -> FromFn<fn() -> Duration> {
    from_fn(|| NOW)
}

/// Makes ids in a child and in this process. Returns how many are the same.
fn repeated(mut make: impl FnMut() -> u128) -> usize {
    let make = std::cell::RefCell::new(|| (0..COUNT).map(|_| make()).collect::<Vec<u128>>());
    let made = make_ids(|| make.borrow_mut()(), || make.borrow_mut()());
    assert_eq!((made.0.len(), made.1.len()), (COUNT, COUNT));
    assert_eq!(
        made.0.iter().collect::<std::collections::BTreeSet<_>>().len(),
        COUNT,
        "the child repeats ids"
    );
    shared(&made)
}

pub(super) fn a_child_shares_no_random_bits() {
    // Use everything before the fork, so that buffers and counters contain something.
    (0..10).for_each(|_| assert!(SystemRandom.next_u64().is_ok()));
    let check = |name: &str, repeated: usize| assert_eq!(repeated, 0, "{name}");
    check("random numbers", repeated(|| SystemRandom.next_u128().unwrap()));
    check("Uuid::now_v7", repeated(|| Uuid::now_v7().as_u128() << 70));
    check("Ulid::new", repeated(|| synod_idgen::Ulid::new().as_u128() << 64));
    check("Ksuid::new", repeated(|| Ksuid::new().payload() << 32));
    check("UUID v4", repeated(|| Uuid::v4(&SystemRandom).unwrap().as_u128()));

    let ids = V7Generator::with(frozen(), SystemRandom, V7Options::default());
    ids.try_next().unwrap();
    check("UUID v7", repeated(|| ids.try_next().unwrap().as_u128()));
    let mut block = ids.reserve(u16::MAX).unwrap();
    check("UUID v7 from a block", repeated(|| block.next().unwrap().unwrap().as_u128()));
    // Even with copied random bits, the child continues in another millisecond than its parent.
    let (mut steps, copied) = (V7Random::new(), SeededRandom::new(1));
    steps.try_next_at(NOW, &copied).unwrap();
    check("UUID v7 with random steps", repeated(|| steps.try_next_at(NOW, &copied).unwrap().as_u128()));

    let ids = UlidGenerator::with(frozen(), SystemRandom, UlidOptions::default());
    ids.try_next().unwrap();
    check("ULID", repeated(|| ids.try_next().unwrap().as_u128()));
    let mut steps = UlidStepper::new(OverflowPolicy::NextMs);
    steps.try_next_at(NOW, &SystemRandom).unwrap();
    check("ULID with steps", repeated(|| steps.try_next_at(NOW, &SystemRandom).unwrap().as_u128()));
    check("KSUID", repeated(|| Ksuid::generate(&frozen(), &SystemRandom).unwrap().payload()));
}

/// UUID versions 1 and 6 have no random bits. And the rest of a ULID stepper's millisecond belongs to the parent.
pub(super) fn ids_without_random_bits_are_errors_in_a_child() {
    let ids = TimeGenerator::new(System, &SystemRandom, TimeOptions::default()).unwrap();
    let mut steps = UlidStepper::new(OverflowPolicy::Error);
    steps.try_next_at(NOW, &SystemRandom).unwrap();
    in_child(|| {
        assert_eq!(ids.try_next_v1(), Err(UuidError::Forked));
        assert_eq!(ids.try_next_v6(), Err(UuidError::Forked));
        assert_eq!(steps.try_next_at(NOW, &SystemRandom), Err(UlidError::Overflow));
        assert_eq!(steps.try_next_at(NOW, &SystemRandom), Err(UlidError::Overflow));
        let later = NOW + Duration::from_millis(1);
        let next = steps.try_next_at(later, &SystemRandom).unwrap();
        assert_eq!(steps.try_next_at(later, &SystemRandom), next.increment());
    });
    assert!(ids.try_next_v1().is_ok() && steps.try_next_at(NOW, &SystemRandom).is_ok());
}

pub(super) fn a_grandchild_has_its_own_random_bits() {
    let before = SystemRandom.next_u64().unwrap();
    in_child(|| {
        assert_ne!(SystemRandom.next_u64().unwrap(), before);
        assert_eq!(repeated(|| SystemRandom.next_u128().unwrap()), 0);
    });
}

pub(super) fn the_check_notices_copied_random_bits() {
    let copied = SeededRandom::new(1);
    assert_eq!(repeated(|| copied.next_u128().unwrap()), COUNT);
    let ids = V7Generator::with(frozen(), &copied, V7Options::default());
    ids.try_next().unwrap();
    assert_eq!(repeated(|| ids.try_next().unwrap().as_u128()), COUNT);
}
