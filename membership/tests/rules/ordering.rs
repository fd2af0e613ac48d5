//! Which of two writes wins.

use core::time::Duration;

use synod_membership::gossip::{Command, News};
use synod_transport::ids::NodeId;

use super::group::Group;
use super::restarts::{know, set};
use super::{Rule, require};

pub(super) const RULES: [Rule; 6] = [
    ("a write wins although its node has synced only with another newcomer", two_newcomers),
    ("after a partition, the later write wins", a_partition),
    ("a write beats one that it has seen, whatever the clocks say", a_suspended_writer),
    ("a newcomer's write loses against a later one", a_cut_off_newcomer),
    ("the later write wins although its writer has left", a_writer_that_has_left),
    ("of three concurrent writes, the last one wins", three_sides),
];

fn two_newcomers() -> Result<(), String> {
    for (old, stall_ms, writes) in [(1, 300, 2), (9, 300, 1), (1, 60_000, 5)] {
        let mut group = Group::new(0);
        group.start(old, 10, |options| options.seeds = vec![NodeId::new(8)]);
        group.start(8, 10, |options| options.seeds = vec![NodeId::new(old)]);
        group.run(1);
        (0..writes).try_for_each(|_| set(&mut group, old, "old"))?;
        group.run(5);
        group.crash(8);
        group.divide(&[old], &[2, 3]);
        for id in [2, 3] {
            group.start(id, 10, |options| options.seeds = [old, 2, 3].map(NodeId::new).into());
        }
        group.run_for(Duration::from_millis(10));
        set(&mut group, 2, "new")?;
        group.run_for(Duration::from_millis(stall_ms));
        group.heal();
        group.run(300);
        know(&group, &[old, 2, 3], "new")?;
    }
    Ok(())
}

/// The later write has the lower version or the higher one, and the writer of the earlier one still runs or doesn't.
fn a_partition() -> Result<(), String> {
    for (early_writes, late_writes, crashes) in [(3, 1, false), (3, 1, true), (1, 3, false)] {
        let mut group = Group::new(4);
        group.divide(&[1, 2], &[3, 4]);
        (0..early_writes).try_for_each(|_| set(&mut group, 4, "early"))?;
        group.run(1);
        (0..late_writes).try_for_each(|_| set(&mut group, 1, "late"))?;
        if crashes {
            group.crash(4);
        }
        group.run(30);
        group.heal();
        group.run(60);
        know(&group, &[1, 2, 3], "late")?;
        group.know_the_same()?;
    }
    Ok(())
}

/// With a lag, the clock of the second writer is behind the first write too.
fn a_suspended_writer() -> Result<(), String> {
    for (lag, deletes) in [(0, false), (0, true), (100, false), (100, true)] {
        let mut group = Group::new(3);
        group.behind.insert(2, Duration::from_secs(lag));
        set(&mut group, 1, "old")?;
        group.run(2);
        know(&group, &[2, 3], "old")?;
        group.suspend(1, |group| {
            group.run(30);
            set(group, 2, "new")?;
            if deletes {
                group.delete(2, "key");
            }
            group.run(90);
            Ok::<(), String>(())
        })?;
        group.run(30);
        group.know_the_same()?;
        let value = group.node(1).values().next().map(|it| it.value.clone());
        require(value == (!deletes).then(|| "new".into()), || format!("with a lag of {lag} s: {value:?}"))?;
    }
    Ok(())
}

fn a_cut_off_newcomer() -> Result<(), String> {
    for (deletes, pause_ms) in [(false, 60_000), (true, 60_000), (false, 300)] {
        let mut group = Group::new(2);
        group.divide(&[1, 2], &[3]);
        group.start(3, 10, |_| {});
        set(&mut group, 3, "early")?;
        if deletes {
            group.delete(3, "key");
        }
        group.run_for(Duration::from_millis(pause_ms));
        set(&mut group, 1, "late")?;
        group.heal();
        group.run(40);
        know(&group, &[1, 2, 3], "late")?;
        let told = group.news.iter().filter(|it| matches!(it.2, News::Value(_)));
        require(told.count() == 2, || format!("nodes 2 and 3 should report one value: {:?}", group.news))?;
    }
    Ok(())
}

/// Nodes 4 and 5 start, and meet only each other.
pub(super) fn start_two_newcomers(group: &mut Group) {
    group.divide(&[1, 2, 3], &[4, 5]);
    for id in [4, 5] {
        group.start(id, 10, |options| options.seeds = [1, 4, 5].map(NodeId::new).into());
    }
    group.run(1);
}

fn a_writer_that_has_left() -> Result<(), String> {
    for deletes in [false, true] {
        let mut group = Group::new(2);
        (0..3).try_for_each(|_| set(&mut group, 1, "old"))?;
        start_two_newcomers(&mut group);
        set(&mut group, 5, "new")?;
        if deletes {
            group.delete(5, "key");
        }
        group.command(5, Command::Leave);
        group.run(1);
        group.crash(5);
        group.heal();
        group.run(200);
        group.know_the_same()?;
        let value = group.node(1).values().next().map(|it| it.value.clone());
        require(value == (!deletes).then(|| "new".into()), || format!("the nodes have {value:?}"))?;
    }
    Ok(())
}

fn three_sides() -> Result<(), String> {
    let mut group = Group::new(30);
    let sides: Vec<Vec<u64>> = (0..3).map(|side| (1..=30).filter(|id| id % 3 == side).collect()).collect();
    group.divide(&sides[0], &sides[1]);
    group.divide(&sides[0], &sides[2]);
    set(&mut group, 1, "common")?;
    group.run(2);
    group.divide(&sides[1], &sides[2]);
    for (id, writes, value) in [(1, 5, "first"), (3, 1, "second"), (2, 1, "last")] {
        (0..writes).try_for_each(|_| set(&mut group, id, value))?;
        group.run(1);
    }
    group.heal();
    group.run(30);
    group.know_the_same()?;
    know(&group, &[1], "last")
}
