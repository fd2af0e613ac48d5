//! Sessions that fork from one stamp and join another, and the repair for that.

use proptest::prelude::*;
use synod_clock::VectorClock;
use synod_clock::itc::{ItcError, Stamp};

/// Runs sessions until the gateway can't fork any more, and counts them.
fn exhaust(gateway: &mut Stamp, archive: &mut Stamp) -> usize {
    std::iter::from_fn(|| gateway.fork().ok().map(|session| archive.join(session).unwrap())).count()
}

#[test]
fn the_error_after_1023_sessions_names_the_repair() {
    let mut gateway = Stamp::seed();
    let mut archive = gateway.fork().unwrap();
    assert_eq!(exhaust(&mut gateway, &mut archive), 1023);
    assert_eq!(gateway.fork(), Err(ItcError::TooDeep));
    assert!(ItcError::TooDeep.to_string().contains("Stamp::rebalance"));
}

#[synod_slow::slow]
#[test]
fn the_repair_works_repeatedly_while_a_session_is_still_open() {
    let mut gateway = Stamp::seed();
    let mut archive = gateway.fork().unwrap();
    for _ in 0..1022 {
        archive.join(gateway.fork().unwrap()).unwrap();
    }
    let _open = gateway.fork().unwrap();
    for _ in 0..2 {
        assert_eq!(gateway.fork(), Err(ItcError::TooDeep));
        Stamp::rebalance([&mut gateway, &mut archive]).unwrap();
        assert_eq!(exhaust(&mut gateway, &mut archive), 1022);
    }
}

#[test]
fn a_failed_repair_changes_nothing() {
    let mut tiny = Stamp::seed();
    let mut forks: Vec<_> = std::iter::from_fn(|| tiny.fork().ok()).collect();
    let mut far = forks.swap_remove(1022).fork().unwrap();
    tiny.event().unwrap();
    for (other, error) in [(&mut far, ItcError::TooDeep), (&mut Stamp::seed(), ItcError::Overlap)] {
        let before = (tiny.encode(), other.encode());
        assert_eq!(Stamp::rebalance([&mut tiny, &mut *other]), Err(error));
        assert_eq!((tiny.encode(), other.encode()), before);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    /// The reference is the set of known events: a vector clock in which each event has its own id.
    #[synod_slow::slow]
    #[test]
    fn repairs_preserve_causality_and_ownership(steps in prop::collection::vec((0..8, 0..64usize, 0..64usize), 0..80)) {
        let mut live = vec![(Stamp::seed(), VectorClock::new())];
        let mut past = Vec::new();
        for (number, (action, first, other)) in steps.into_iter().enumerate() {
            let count = live.len();
            live.swap(0, first % count);
            match action {
                0 | 1 => {
                    let fork = (live[0].0.fork().unwrap(), live[0].1.clone());
                    live.push(fork);
                }
                2 if other % count != 0 => {
                    let (stamp, known) = live.remove(other % count);
                    live[0].0.join(stamp).unwrap();
                    live[0].1.merge(&known);
                }
                3 | 4 => {
                    let group = &mut live[..other % (count + 1)];
                    Stamp::rebalance(group.iter_mut().map(|it| &mut it.0)).unwrap();
                    let mut known = VectorClock::new();
                    group.iter().for_each(|it| known.merge(&it.1));
                    group.iter_mut().for_each(|it| it.1.merge(&known));
                }
                _ => {
                    live[0].0.event().unwrap();
                    live[0].1.tick(&number).unwrap();
                    past.push((live[0].0.peek().clone(), live[0].1.clone()));
                }
            }
            for (history, known) in &past {
                prop_assert_eq!(history.compare(live[0].0.peek()), known.compare(&live[0].1));
            }
        }
        let (mut whole, _) = live.remove(0);
        for (stamp, _) in live {
            whole.join(Stamp::decode(&stamp.encode()).unwrap()).unwrap();
        }
        prop_assert!(whole.to_string().starts_with("(1, "), "a part was lost: {}", whole);
    }
}
