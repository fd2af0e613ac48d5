//! How long registers take, and how much they send, if nodes are down or slow.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use synod_paxos::registers::{Command, Kind, News};
use synod_transport::ids::Tag;

use super::timed::{Answer, Cluster, voters};

const MS: Duration = Duration::from_millis(1);
const GIGABIT: u64 = 1_000_000_000;
/// A write waits for the running transaction and then for its own. Each has two syncs of 1.2 s.
const SLOW_DISK: Duration = Duration::from_millis(4800);

fn fast() -> Cluster {
    Cluster::new(MS, GIGABIT, MS)
}

fn slow_links() -> Cluster {
    Cluster::new(200 * MS, 2_000_000, MS)
}

fn done(value: impl Into<Bytes>) -> Answer {
    News::Done { value: Some(value.into()), changed: true }
}

fn key(number: u32) -> String {
    format!("key {number:08}")
}

fn fill(cluster: &mut Cluster, keys: Range<u32>, value: &Bytes) {
    for first in keys.clone().step_by(500) {
        let batch = first..keys.end.min(first + 500);
        let tags: Vec<_> = batch.map(|number| cluster.begin_write(0, key(number), value.clone())).collect();
        tags.into_iter()
            .for_each(|tag| assert!(cluster.finish(tag) == done(value.clone()), "a write failed"));
    }
}

/// Node 2 has failed, and node 3 takes its place.
fn begin_replacement(cluster: &mut Cluster) -> Tag {
    cluster.down.insert(2);
    cluster.begin(0, Command::Reconfigure { based_on: 1, goal: voters(&[0, 1, 3]) })
}

/// Whether the new node has these registers in its own store.
fn has_copied(cluster: &Cluster, mut keys: Range<u32>) -> bool {
    use synod_transport::store::CellStore as _;
    let cell = |number| cluster.hosts[3].store().cell(&format!("\x02{}", key(number)).into()).unwrap().0;
    keys.all(|number| !cell(number).body.is_empty())
}

#[test]
fn rivals_do_not_wait_for_a_dead_node() {
    let mut cluster = fast();
    cluster.down.insert(2);
    let (mut longest, mut unknown) = (Duration::ZERO, 0);
    for offset in 0..100 {
        let (begun, first) = (cluster.time.now, cluster.begin_write(0, "key", "a"));
        cluster.run(offset * MS / 20).unwrap();
        let second = cluster.begin_write(1, "key", "b");
        let failed = [first, second].into_iter().filter(|tag| cluster.finish(*tag) == News::Unknown).count();
        assert!(failed < 2, "one of them succeeds");
        (longest, unknown) = (longest.max(cluster.time.now.since(begun)), unknown + failed);
    }
    assert!(unknown > 0, "some writes were overtaken after they had proposed their value");
    // The first conflict shows within 75 ms that the node is silent. A rival pauses for up to 150 ms.
    assert!(longest < 250 * MS, "{longest:?}");
}

#[test]
fn without_a_quorum_a_command_ends_after_two_seconds() {
    let mut cluster = fast();
    cluster.down.extend([1, 2]);
    let tag = cluster.begin_write(0, "key", "a");
    assert_eq!(cluster.finish(tag), News::Unknown);
    assert!((2000..2100).contains(&(cluster.time.now.as_nanos() / 1_000_000)), "{:?}", cluster.time.now);
}

#[test]
fn slow_disks_make_slow_progress() {
    for slow in [&[0, 1, 2, 3][..], &[0], &[1, 2, 3]] {
        let mut cluster = fast();
        slow.iter().for_each(|at| cluster.world.disks[*at] = SLOW_DISK);
        for value in ["a", "b"] {
            let tag = cluster.begin_write(0, key(0), value);
            assert_eq!(cluster.finish(tag), done(value), "{slow:?}");
        }
        assert_eq!(cluster.read(1, key(0)), done("b"));
        let tag = begin_replacement(&mut cluster);
        assert_eq!(cluster.finish(tag), News::Reconfigured, "{slow:?}");
        assert_eq!(cluster.read(3, key(0)), done("b"));
    }
}

#[test]
fn a_slow_link_carries_each_value_once() {
    for (count, len) in [(1, 1_000_000), (20, 100_000), (200, 10_000)] {
        let mut cluster = slow_links();
        fill(&mut cluster, 0..count, &vec![7; len].into());
        cluster.run(60_000 * MS).unwrap();
        let (sent, payload) = (cluster.world.sent_bytes, 2 * count as usize * len);
        assert!(sent < payload * 12 / 10, "{sent} bytes for {payload}");
        assert!(cluster.read(1, key(0)) == done(vec![7; len]), "the read failed");
    }
}

#[synod_slow::slow]
#[test]
fn a_replacement_copies_many_registers_in_each_round_trip() {
    let (mut cluster, keys) = (Cluster::new(200 * MS, GIGABIT, MS), 0..3000);
    fill(&mut cluster, keys.clone(), &"value".into());
    let (begun, tag) = (cluster.time.now, begin_replacement(&mut cluster));
    assert_eq!(cluster.finish(tag), News::Reconfigured);
    let round_trips = cluster.time.now.since(begun).as_millis() / 200;
    assert!(round_trips < 60, "{round_trips} round trips");
    assert!(has_copied(&cluster, keys));
}

#[synod_slow::slow]
#[test]
fn a_replacement_ends_while_keys_are_created_ahead_of_it() {
    let (mut cluster, mut next) = (Cluster::new(20 * MS, GIGABIT, MS), 500);
    fill(&mut cluster, 0..next, &"value".into());
    let tag = begin_replacement(&mut cluster);
    let answer = (0..25).find_map(|_| {
        // That is faster than they could be copied.
        for number in next..next + 600 {
            cluster.begin_write(1, key(number), "value");
        }
        next += 600;
        cluster.run(50 * MS).unwrap();
        cluster.answer(tag)
    });
    assert_eq!(answer, Some(News::Reconfigured));
    assert!(has_copied(&cluster, 0..500));
}

#[test]
fn a_replacement_leaves_room_on_a_slow_link() {
    let (mut cluster, keys) = (slow_links(), 0..60);
    fill(&mut cluster, keys.clone(), &vec![7; 50_000].into());
    let (tag, mut longest) = (begin_replacement(&mut cluster), Duration::ZERO);
    let answer = loop {
        let begun = cluster.time.now;
        assert_eq!(cluster.read(1, "other"), News::Done { value: None, changed: true });
        longest = longest.max(cluster.time.now.since(begun));
        if let Some(answer) = cluster.answer(tag) {
            break answer;
        }
    };
    assert_eq!(answer, News::Reconfigured);
    assert!(has_copied(&cluster, keys) && longest < 4000 * MS, "{longest:?}");
}

/// Release 9fda05c ignores the size of a page in a request, and asks for none.
#[test]
fn nodes_that_list_one_key_at_a_time_still_take_part() {
    let (mut cluster, keys) = (fast(), 0..100);
    fill(&mut cluster, keys.clone(), &"value".into());
    cluster.world.rewrite = Some(|message| {
        if message.kind == Kind::List {
            message.accepted_in = 0;
        }
    });
    let tag = begin_replacement(&mut cluster);
    assert_eq!(cluster.finish(tag), News::Reconfigured);
    assert!(has_copied(&cluster, keys));
}
