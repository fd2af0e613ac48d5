//! Clients acquire and release locks while nodes crash and the network splits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use synod_lease::table::{Acquire, Operation, Refused};
use synod_sim::linear::{self, Answer, Kind};

use super::table::{LockCommand, LockReply, LockTable};
use crate::App as _;
use crate::api::sim::Simulation;

const FREE: &str = "free";

/// The history of a lock looks like that of a register that contains its holder.
fn step(client: usize, at: (u64, u64), from: &str, to: &str, swapped: bool) -> linear::Operation {
    let kind = Kind::CompareAndSet { expect: Some(from.to_owned()), new: to.to_owned() };
    let (invoke, complete) = (at.0, Some(at.1));
    let result = Answer::Swapped(swapped);
    linear::Operation { client: client as u64, key: "lock".to_owned(), kind, invoke, complete, result }
}

#[test]
fn a_late_request_does_not_bring_back_an_earlier_value() {
    let mut table = LockTable::default();
    let acquire = Operation::Acquire(Acquire::new("lock", "a", Duration::from_secs(10)));
    let LockReply::Done(Ok(claim)) = table.apply(LockCommand::Do(acquire), 1) else { panic!("refused") };
    for (index, number, value) in [(2, 1, "old"), (3, 3, ""), (4, 2, "late")] {
        table.apply(LockCommand::Save(claim.id, number, value.into()), index);
    }
    let saved = table.query(LockCommand::Saved("lock".to_owned()));
    assert!(matches!(saved, Some(LockReply::Saved(None))), "{saved:?}");
}

#[test]
fn histories_are_linearizable_and_tokens_grow() {
    let clock = Arc::new(AtomicU64::new(1));
    let (granted, refused) = (AtomicU64::new(0), AtomicU64::new(0));
    Simulation::of(LockTable::default).seeds(0..60).run(
        4,
        |client, me| {
            let clock = Arc::clone(&clock);
            async move {
                let now = || clock.fetch_add(1, Ordering::Relaxed);
                let (mut history, mut tokens) = (Vec::new(), Vec::new());
                for attempt in 0..8 {
                    let owner = format!("{me}/{attempt}");
                    let begun = now();
                    let wanted = Acquire::new("lock", owner.clone(), Duration::from_secs(10));
                    let reply = client.call(&LockCommand::Do(Operation::Acquire(wanted))).await.unwrap();
                    let LockReply::Done(answer) = reply else { panic!("{reply:?}") };
                    history.push(step(me, (begun, now()), FREE, &owner, answer.is_ok()));
                    let claim = match answer {
                        Ok(claim) => claim,
                        Err(Refused::Held { .. }) => continue,
                        Err(error) => panic!("{error}"),
                    };
                    tokens.push((begun, now(), claim.token.unwrap()));
                    client.sleep(Duration::from_millis(50)).await;
                    let begun = now();
                    let reply = client.call(&LockCommand::Do(Operation::Release(claim.id))).await.unwrap();
                    assert!(matches!(reply, LockReply::Done(Ok(_))), "{reply:?}");
                    history.push(step(me, (begun, now()), &owner, FREE, true));
                }
                (history, tokens)
            }
        },
        |results, _| {
            let (histories, tokens): (Vec<_>, Vec<_>) = results.into_iter().unzip();
            let mut history = histories.concat();
            let swapped = |swapped| history.iter().filter(|it| it.result == Answer::Swapped(swapped)).count();
            granted.fetch_add(swapped(true) as u64 / 2, Ordering::Relaxed);
            refused.fetch_add(swapped(false) as u64, Ordering::Relaxed);
            let kind = Kind::Put(FREE.to_owned());
            history.push(linear::Operation {
                kind,
                result: Answer::Done,
                ..step(0, (0, 0), FREE, FREE, true)
            });
            linear::check(&history).unwrap();
            let mut tokens = tokens.concat();
            tokens.sort_unstable_by_key(|(.., token)| *token);
            let in_order = tokens.windows(2).all(|pair| pair[0].2 < pair[1].2 && pair[0].0 < pair[1].1);
            assert!(in_order, "{tokens:?}");
        },
    );
    let (granted, refused) = (granted.into_inner(), refused.into_inner());
    assert!(granted > 200 && refused > 200, "{granted} granted, {refused} refused");
}
