//! Of two writes that haven't seen each other, the later one wins.

use core::time::Duration;

use synod_transport::ids::NodeId;

use super::Rule;
use super::group::Group;
use super::restarts::{know, set};

pub(super) const RULES: [Rule; 2] = [
    ("a write wins although its node has synced only with another newcomer", two_newcomers),
    ("after a partition, the later write wins", a_partition),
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
