//! Real instances on this computer.
#![cfg(feature = "membership")]

use std::time::Duration;

use synod::membership::gossip::State;
use synod::{Event, JoinError, Keys, MemberOptions, Members, MembersError};
use tokio::time::timeout;

fn options(id: u64, seeds: &[&Members]) -> MemberOptions {
    let seeds = seeds.iter().map(|it| it.address().to_string());
    let mut options = MemberOptions::new("test", id, "127.0.0.1:0", seeds);
    options.period = Duration::from_millis(50);
    options.keys = Some(Keys::new([1; 32]).unwrap());
    options
}

fn states(members: &Members) -> Vec<(u64, State)> {
    members.list().iter().map(|it| (it.id.get(), it.state)).collect()
}

async fn until(members: &mut Members, wanted: &[(u64, State)]) {
    let change = async {
        while states(members) != wanted {
            members.next().await.expect("it runs");
        }
    };
    let outcome = timeout(Duration::from_secs(60), change).await;
    assert!(outcome.is_ok(), "{:?} instead of {wanted:?}", states(members));
}

/// Node 2 has other options than nodes 1 and 3, and looks for them all the time.
async fn stays_separate(change: impl FnOnce(&mut MemberOptions)) {
    let mut one = Members::start(options(1, &[])).await.unwrap();
    let mut other = options(2, &[&one]);
    change(&mut other);
    let two = Members::start(other).await.unwrap();
    // Node 3 looks for node 2, too. By the time it is dead, each has had many chances to find another one.
    let three = Members::start(options(3, &[&one, &two])).await.unwrap();
    until(&mut one, &[(1, State::Alive), (3, State::Alive)]).await;
    drop(three);
    until(&mut one, &[(1, State::Alive), (3, State::Dead)]).await;
    assert_eq!(states(&two), [(2, State::Alive)]);
}

#[tokio::test]
async fn f04_a_node_with_a_wrong_key_is_rejected() {
    stays_separate(|options| options.keys = Some(Keys::new([2; 32]).unwrap())).await;
}

#[tokio::test]
async fn f04_clusters_that_point_at_each_other_stay_separate() {
    stays_separate(|options| options.cluster = "other".into()).await;
}

#[tokio::test]
async fn options_that_can_never_work_are_rejected() {
    let mut long = options(1, &[]);
    long.metadata = vec![0; 513].into();
    assert!(matches!(Members::start(long).await, Err(JoinError::Option(_))));
    let mut restless = options(1, &[]);
    restless.period = Duration::ZERO;
    assert!(matches!(Members::start(restless).await, Err(JoinError::Option(_))));
    let mut vague = options(1, &[]);
    vague.seeds = vec!["localhost".into()];
    assert!(matches!(Members::start(vague).await, Err(JoinError::Address { .. })));
}

#[tokio::test]
async fn the_older_of_two_processes_with_the_same_id_stops() {
    let mut old = Members::start(options(1, &[])).await.unwrap();
    let mut two = Members::start(options(2, &[&old])).await.unwrap();
    until(&mut two, &[(1, State::Alive), (2, State::Alive)]).await;
    let mut new = Members::start(options(1, &[&two])).await.unwrap();
    let replaced = async { while old.next().await.expect("it runs") != Event::Replaced {} };
    timeout(Duration::from_secs(60), replaced).await.expect("the old process notices the new one");
    assert_eq!(old.set("key", "value").await, Err(MembersError::Stopped));
    until(&mut new, &[(1, State::Alive), (2, State::Alive)]).await;
}

#[synod_slow::slow]
#[tokio::test]
async fn others_know_the_last_of_many_values() {
    let one = Members::start(options(1, &[])).await.unwrap();
    let mut two = Members::start(options(2, &[&one])).await.unwrap();
    until(&mut two, &[(1, State::Alive), (2, State::Alive)]).await;
    for value in 0..1000 {
        one.set((value % 100).to_string(), value.to_string()).await.unwrap();
    }
    let change = async {
        while two.values() != one.values() {
            two.next().await.expect("it runs");
        }
    };
    timeout(Duration::from_secs(60), change).await.expect("all values arrive");
}

#[test]
fn a_member_without_its_runtime_has_stopped() {
    let runtime = || tokio::runtime::Runtime::new().unwrap();
    let first = runtime();
    let mut one = first.block_on(Members::start(options(1, &[]))).unwrap();
    drop(first);
    let second = runtime();
    assert_eq!(second.block_on(one.set("key", "value")), Err(MembersError::Stopped));
    second.block_on(async { while one.next().await.is_some() {} });
    second.block_on(one.leave());
}
