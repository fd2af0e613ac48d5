//! Deleted keys make room and stay deleted, and no other key is lost, although a node keeps only some tombstones.

use core::ops::Range;
use core::time::Duration;

use synod_membership::gossip::{Change, Command, MAX_KEYS, News, State};
use synod_transport::ids::NodeId;

use super::group::{Group, Said};
use super::ordering::start_two_newcomers;
use super::restarts::{know, set};
use super::{Rule, require};

pub(super) const RULES: [Rule; 3] = [
    ("a key stays although the value that replaces it is lost", a_lost_replacement),
    ("a deletion right after a start removes the old value", a_newcomer_deletes),
    ("owners that set their deleted key again have it after a partition", owners_set_again),
];

/// The rules that need hundreds or thousands of writes.
pub(crate) const SLOW_RULES: [Rule; 8] = [
    ("writers that come and go are never refused", writers_come_and_go),
    ("a deleted key doesn't come back after its tombstone is dropped", a_late_return),
    ("a key that is set during a partition survives the other side's deletions", a_key_of_the_cut_off),
    ("a write that a node has missed isn't taken for obsolete", a_missed_write),
    ("a newcomer's sync stays small after many deletions", a_burst),
    ("a newcomer's sync stays small after many writers", many_writers),
    ("keys that both sides add to a full group are kept", a_full_group),
    (
        "after random joins, stalls, partitions and leaves, each key has its last write",
        super::histories::check,
    ),
];

pub(super) fn add(group: &mut Group, id: u64, key: &str) -> Option<News> {
    group.command(id, Command::Set { key: key.to_owned().into(), value: "x".into() })
}

pub(super) fn done(answer: Option<News>) -> Result<(), String> {
    require(answer == Some(News::Done), move || format!("{answer:?}"))
}

fn have(group: &Group, ids: &[u64], keys: &[&str]) -> Result<(), String> {
    ids.iter().try_for_each(|id| {
        let known: Vec<_> = group.node(*id).values().map(|it| it.key.clone()).collect();
        require(known == keys, || format!("node {id} has {known:?}, not {keys:?}"))
    })
}

/// Node 1 sets and deletes these keys at once.
pub(super) fn churn(group: &mut Group, keys: Range<u32>) -> Result<(), String> {
    keys.map(|key| key.to_string()).try_for_each(|key| {
        done(add(group, 1, &key))?;
        done(group.delete(1, &key))
    })
}

/// Each writer deletes the key of the one before, which is gone.
fn writers_come_and_go() -> Result<(), String> {
    let mut group = Group::new(1);
    for writer in 0..270 {
        group.start(3, 10 + writer, |_| {});
        group.run_for(Duration::from_millis(2));
        done(add(&mut group, 3, &format!("writer {}", writer + 1)))?;
        done(group.delete(3, &format!("writer {writer}")))?;
        group.command(3, Command::Leave);
        group.run_for(Duration::from_millis(3));
    }
    have(&group, &[1], &["writer 270"])?;
    // A node that has never met another one.
    let mut group = Group::new(1);
    churn(&mut group, 0..300)?;
    have(&group, &[1], &[])
}

fn a_newcomer_deletes() -> Result<(), String> {
    let mut group = Group::new(3);
    ["older", "old"].into_iter().try_for_each(|old| set(&mut group, 3, old))?;
    group.run(5);
    group.start(3, 11, |_| {});
    group.news.clear();
    done(group.delete(3, "key"))?;
    group.run(5);
    have(&group, &[1, 2, 3], &[])?;
    let told = group.news.iter().filter(|it| matches!(&it.2, News::Value(entry) if entry.is_deleted()));
    require(told.count() == 2, || format!("nodes 1 and 2 should report the deletion: {:?}", group.news))?;
    set(&mut group, 2, "again")?;
    group.run(5);
    know(&group, &[1, 2, 3], "again")
}

/// Node 3 is cut off while its key is deleted, and then so many others that the tombstone is dropped.
fn after_a_purge() -> Result<Group, String> {
    let mut group = Group::new(3);
    group.datagram_bytes = Some(1350);
    done(group.command(2, Command::Set { key: "stays".into(), value: vec![0; 200].into() }))?;
    (0..2000).try_for_each(|_| set(&mut group, 3, "old"))?;
    group.run(5);
    group.divide(&[1, 2], &[3]);
    done(group.delete(1, "key"))?;
    churn(&mut group, 0..1100)?;
    group.run(90);
    Ok(group)
}

fn a_late_return() -> Result<(), String> {
    let mut group = after_a_purge()?;
    // The nodes that have seen the tombstone are replaced, one after the other.
    for id in [1, 2] {
        group.start(id, 11, |_| {});
        group.run(3);
    }
    group.news.clear();
    group.heal();
    group.start(4, 10, |options| options.seeds.push(NodeId::new(3)));
    group.run(40);
    have(&group, &[1, 2, 3, 4], &["stays"])?;
    let is_back = |news: &News| matches!(news, News::Value(it) if it.key == "key" && !it.is_deleted());
    let back = group.news.iter().find(|it| it.1 <= 2 && is_back(&it.2));
    require(back.is_none(), || format!("the key was back for a moment: {back:?}"))?;
    require(group.oversized == 0, || format!("{} messages were too long", group.oversized))
}

/// The key is set before the deletions or after them, and its writer stays or leaves it to another member.
fn a_key_of_the_cut_off() -> Result<(), String> {
    for (is_early, leaves) in [(true, false), (true, true), (false, true)] {
        let mut group = Group::new(4);
        group.divide(&[1, 2], &[3, 4]);
        if is_early {
            done(add(&mut group, 3, "cut off"))?;
        }
        group.run(1);
        churn(&mut group, 0..1500)?;
        group.run(90);
        if !is_early {
            done(add(&mut group, 3, "cut off"))?;
        }
        if leaves {
            group.command(3, Command::Leave);
            group.run(1);
            group.crash(3);
        }
        group.heal();
        group.run(60);
        have(&group, &[1, 2, 4], &["cut off"])?;
        group.know_the_same()?;
    }
    Ok(())
}

/// The last value is too long for the network, and ends with its writer. Node 2 has the one before, node 3 an older one, and node 4 none.
fn a_lost_replacement() -> Result<(), String> {
    let mut group = Group::new(3);
    set(&mut group, 1, "older")?;
    group.run(1);
    group.divide(&[1, 2], &[3]);
    set(&mut group, 1, "old")?;
    group.run_for(Duration::from_millis(100));
    group.datagram_bytes = Some(500);
    done(group.command(1, Command::Set { key: "key".into(), value: vec![0; 512].into() }))?;
    group.heal();
    group.divide(&[2], &[3, 4]);
    group.divide(&[3], &[4]);
    group.start(4, 10, |_| {});
    group.run(20);
    group.crash(1);
    group.heal();
    group.divide(&[3], &[4]);
    group.run(60);
    know(&group, &[2, 3, 4], "old")?;
    let deleted = group.news.iter().find(|it| matches!(&it.2, News::Value(entry) if entry.is_deleted()));
    require(deleted.is_none(), || format!("nobody has deleted the key: {deleted:?}"))
}

/// Node 2 has all writes of node 1 except that of "b", and node 3 has only that one. Then the writer is gone, and node 4 syncs with node 2.
/// It must adopt node 2's slices, because the first write of "a" is obsolete.
fn a_missed_write() -> Result<(), String> {
    let mut group = Group::new(3);
    for (key, misses) in [("a", 3), ("a", 3), ("b", 2), ("c", 3)] {
        group.heal();
        group.divide(&[2], &[3]);
        group.divide(&[1], &[misses]);
        // Nobody can ask for more.
        [2, 3].into_iter().for_each(|id| group.cut(id, 1));
        done(add(&mut group, 1, key))?;
        group.run_for(Duration::from_millis(60));
    }
    group.crash(1);
    group.heal();
    group.divide(&[3], &[2, 4]);
    group.start(4, 10, |_| {});
    group.run(2);
    group.heal();
    group.run(20);
    have(&group, &[2, 3, 4], &["a", "b", "c"])
}

/// Fails unless a newcomer gets the one value of node 1 with at most so many bytes.
fn joins_with(group: &mut Group, most_bytes: usize) -> Result<(), String> {
    (group.datagram_bytes, group.sent_bytes) = (Some(1350), 0);
    group.start(9, 10, |options| options.seeds = vec![NodeId::new(1)]);
    group.run_for(Duration::from_millis(10));
    have(group, &[9], &["stays"])?;
    require(group.sent_bytes <= most_bytes, || format!("{} bytes", group.sent_bytes))
}

fn a_burst() -> Result<(), String> {
    let mut group = Group::new(1);
    done(add(&mut group, 1, "stays"))?;
    churn(&mut group, 0..8000)?;
    joins_with(&mut group, 400_000)
}

fn many_writers() -> Result<(), String> {
    let mut group = Group::new(1);
    for writer in 0..4000 {
        // It hears nothing, so that it needn't sync.
        group.start(3, 10 + writer, |options| options.seeds.clear());
        group.tell(1, 3, &[Said { about: 1, incarnation: 10, change: 0, state: State::Alive }]);
        group.cut(1, 3);
        done(add(&mut group, 3, "stays"))?;
        group.run_for(Duration::from_millis(1));
    }
    group.crash(3);
    joins_with(&mut group, 250_000)
}

/// The recipe in the README of `synod-gossip`. Node 3 really crashes.
fn owners_set_again() -> Result<(), String> {
    let follow_recipe = |group: &mut Group, seconds: u64| {
        (0..seconds).try_for_each(|_| {
            group.run(1);
            core::mem::take(&mut group.news).into_iter().try_for_each(|(_, id, news)| match news {
                News::Member(Change::Failed | Change::Left, it) => {
                    done(group.delete(id, &it.id.get().to_string()))
                }
                News::Value(it) if it.is_deleted() && it.key == id.to_string() => {
                    done(add(group, id, &id.to_string()))
                }
                _ => Ok(()),
            })
        })
    };
    let mut group = Group::new(3);
    (1..=3).try_for_each(|id| done(add(&mut group, id, &id.to_string())))?;
    follow_recipe(&mut group, 5)?;
    group.crash(3);
    group.divide(&[1], &[2]);
    follow_recipe(&mut group, 90)?;
    have(&group, &[1], &["1"])?;
    group.heal();
    follow_recipe(&mut group, 90)?;
    have(&group, &[1, 2], &["1", "2"])
}

fn a_full_group() -> Result<(), String> {
    let mut group = Group::new(1);
    (0..MAX_KEYS).try_for_each(|key| done(add(&mut group, 1, &format!("a{key}"))))?;
    start_two_newcomers(&mut group);
    done(add(&mut group, 4, "x"))?;
    group.heal();
    group.run(90);
    group.know_the_same()?;
    let count = group.node(1).values().count();
    require(count == MAX_KEYS + 1, || format!("{count} keys"))
}
