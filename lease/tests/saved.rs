//! Tables and gates in snapshots.

use std::time::Duration;

use synod_lease::fence::Gate;
use synod_lease::table::{Acquire, Mode, Operation, Table};

#[test]
fn a_damaged_table_is_rejected() {
    // One element, which is empty but not free.
    assert!(postcard::from_bytes::<Table>(&[1, 0, 0, 0, 0]).is_err());
    assert!(postcard::from_bytes::<Table>(&[0, 1, 0, 0, 0]).is_err());
    assert!(postcard::from_bytes::<Table>(&[0, 0, 0, 0]).is_ok());
}

#[test]
fn a_restored_table_behaves_like_the_original() {
    let mut table = Table::default();
    let acquire = |n: u64| {
        let wanted = Acquire::new(format!("lock {}", n % 7), format!("owner {n}"), Duration::from_secs(5));
        Operation::Acquire(Acquire { wait: true, ..wanted })
    };
    for n in 1..=40 {
        let claim = table.apply(n, &acquire(n), &mut Vec::new()).unwrap();
        if n % 3 == 0 {
            table.apply(100 + n, &Operation::Release(claim.id), &mut Vec::new()).unwrap();
        }
    }
    let saved = postcard::to_stdvec(&table).unwrap();
    let mut restored: Table = postcard::from_bytes(&saved).unwrap();
    assert_eq!(restored, table);
    // The next claims get the same slots, so their ids mean the same everywhere.
    for n in 201..=220 {
        let (mut here, mut there) = (Vec::new(), Vec::new());
        assert_eq!(table.apply(n, &acquire(n), &mut here), restored.apply(n, &acquire(n), &mut there));
        assert_eq!(here, there);
    }
}

#[test]
fn a_clone_for_a_snapshot_shares_its_claims_and_misses_later_operations() {
    let mut table = Table::default();
    let acquire = |index: u64| {
        let wanted = Acquire::new(index.to_string(), "owner", Duration::from_secs(10));
        table.apply(index, &Operation::Acquire(wanted), &mut Vec::new()).unwrap().id
    };
    let ids: Vec<_> = (1..=1000).map(acquire).collect();
    let (frozen, before) = (table.clone(), postcard::to_stdvec(&table).unwrap());
    for (index, id) in (1001..).zip(&ids[..300]) {
        table.apply(index, &Operation::Release(*id), &mut Vec::new()).unwrap();
    }
    assert_eq!(postcard::to_stdvec(&frozen).unwrap(), before);
    assert!(std::ptr::eq(frozen.get(ids[999]).unwrap(), table.get(ids[999]).unwrap()), "it was copied");
    assert_eq!(postcard::from_bytes::<Table>(&postcard::to_stdvec(&table).unwrap()).unwrap(), table);
}

#[test]
fn a_restored_gate_rejects_earlier_holders_whatever_it_has_counted() {
    let mut gate: Gate = postcard::from_bytes(&postcard::to_stdvec(&(34_u64, u64::MAX)).unwrap()).unwrap();
    assert_eq!(gate.admit(33).unwrap_err().latest, 34);
    assert_eq!(gate.rejected(), u64::MAX);
}

/// A restored table has no index of owners, so it answers by scanning its queue.
#[test]
fn a_long_queue_answers_like_one_that_was_just_restored() {
    let (mut table, mut rng) = (Table::default(), synod_transport::rng::Rng::new(1));
    let mut longest = 0;
    for index in 1..1500 {
        let owner = format!("owner {}", rng.below(40));
        let claims = Vec::from_iter(table.claims("a").map(|(id, _)| id));
        let any = claims.get(usize::try_from(rng.below(30)).unwrap()).copied();
        let operation = match (rng.below(20), any) {
            (0, Some(id)) => Operation::Transfer { id, to: owner },
            (1..=4, Some(id)) => Operation::Release(id),
            (5..=8, Some(_)) => Operation::Release(claims[0]),
            (kind, _) => {
                let mode = if kind % 4 == 0 { Mode::Exclusive } else { Mode::Shared };
                Operation::Acquire(Acquire {
                    wait: true,
                    mode,
                    ..Acquire::new("a", owner, Duration::from_secs(5))
                })
            }
        };
        let mut restored: Table = postcard::from_bytes(&postcard::to_stdvec(&table).unwrap()).unwrap();
        let expected = restored.apply(index, &operation, &mut Vec::new());
        assert_eq!(table.apply(index, &operation, &mut Vec::new()), expected, "{operation:?}");
        let modes = Vec::from_iter(table.claims("a").map(|(_, it)| it.mode()));
        let granted = modes.iter().take_while(|it| **it == Mode::Shared).count().max(1).min(modes.len());
        assert_eq!(table.claims("a").filter(|(_, it)| it.token().is_some()).count(), granted, "{modes:?}");
        longest = longest.max(modes.len());
    }
    assert!(longest > 20, "{longest}");
}
