//! Interval tree clocks: two stamps, as a peer may send them.

use synod_clock::Causality;
use synod_clock::itc::{History, Overlap, Stamp};

/// Decodes two stamps; the first byte is the length of the first one. Each has exactly one encoding. An event makes a
/// stamp greater, a merge is the least upper bound, a join undoes a fork, and overlapping stamps can't be joined.
pub fn itc_stamp(data: &[u8]) {
    let Some((length, rest)) = data.split_first() else { return };
    let (left, right) = rest.split_at(rest.len().min(usize::from(*length)));
    check_history(left);
    let (Ok(left), Ok(right)) = (Stamp::decode(left), Stamp::decode(right)) else { return };
    let (one, two) = (left.encode(), right.encode());
    check_stamp(left, &one);
    check_stamp(right, &two);
    let [mut left, right] = [&one, &two].map(|bytes| Stamp::decode(bytes).expect("we encoded it"));
    let (before, other) = (left.peek().clone(), right.peek().clone());
    assert_eq!(before.compare(&other), other.compare(&before).reverse(), "not symmetric");
    let mut merged = before.clone();
    merged.merge(&other);
    assert!(before.is_within(&merged) && other.is_within(&merged), "the merge is no upper bound");
    if before.is_within(&other) {
        assert_eq!(merged, other, "the merge is not the least upper bound");
    }
    match left.join(right) {
        Ok(()) => assert_eq!(left.peek(), &merged, "join and merge differ"),
        Err(Overlap { other }) => {
            assert_eq!((left.encode(), other.encode()), (one, two), "a failed join changed a stamp");
        }
    }
}

fn check_history(bytes: &[u8]) {
    if let Ok(history) = History::decode(bytes) {
        assert_eq!(history.encode(), bytes, "a history has two encodings");
    }
}

fn check_stamp(mut stamp: Stamp, bytes: &[u8]) {
    let before = stamp.peek().clone();
    check_history(&before.encode());
    assert!(!stamp.to_string().is_empty());
    if let Ok(mut half) = stamp.fork() {
        assert_eq!(stamp.peek(), half.peek(), "a fork changed the history");
        if half.event().is_ok() {
            assert_eq!(before.compare(half.peek()), Causality::Before, "an event must make a stamp greater");
        }
        let half = Stamp::decode(&half.encode()).expect("we encoded it");
        let other = half.peek().clone();
        stamp.join(half).expect("two halves of a stamp don't overlap");
        assert!(other.is_within(stamp.peek()), "the join lost an event of the other half");
        if other == before {
            assert_eq!(stamp.encode(), bytes, "the join doesn't undo the fork");
        }
    } else {
        assert_eq!(stamp.encode(), bytes, "a failed fork changed the stamp");
    }
    let joined = stamp.peek().clone();
    match stamp.event() {
        Ok(()) => {
            assert_eq!(joined.compare(stamp.peek()), Causality::Before, "an event must make a stamp greater");
        }
        Err(_) => assert_eq!(stamp.peek(), &joined, "a failed event changed the stamp"),
    }
}

/// Pairs of stamps from a few peers that exchanged messages.
pub fn itc_stamp_seeds() -> Vec<Vec<u8>> {
    let mut peers = vec![Stamp::seed()];
    let mut seeds = Vec::new();
    for step in 0..24usize {
        let (from, to) = (step * 7 % peers.len(), step * 5 % peers.len());
        if step % 4 == 0 {
            let new = peers[from].fork().expect("the tree is not deep");
            peers.push(new);
        }
        let sent = peers[from].send().expect("the counters are small");
        peers[to].receive(&sent).expect("the counters are small");
        let (left, right) = (peers[from].encode(), peers[to].encode());
        seeds.push([&[u8::try_from(left.len()).expect("short")], &left[..], &right[..]].concat());
        seeds.push([&[255], &sent.encode()[..]].concat());
    }
    seeds
}
