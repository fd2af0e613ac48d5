//! Blocks and buffers: which ids they contain, and how old these may be.

use std::cell::Cell;
use std::time::Duration;

use proptest::prelude::*;
use synod_idgen::generator::{Generator, GeneratorError};
use synod_idgen::layout::{
    Discord, Id, Instagram, JavaScript, Layout, Mastodon, Position, Sonyflake, Tsid, Twitter, end_of,
};
use synod_idgen::node::NodeId;
use synod_idgen::wall;

use crate::fakes::{Held, START, borrowing, frozen, node};

synod_idgen::layout! {
    /// No sequence, so each id has its own tick.
    struct Ticks { bits: 40, epoch_ms: 0, time: 36, node: 4, sequence: 0 }
}

/// Checks that a block contains consecutive positions, with `used` of its ids taken before looking at the rest.
fn check<L: Layout>(node: u64, from: u64, count: u32, used: usize) {
    let node = NodeId::<L>::new(node % (u64::from(NodeId::<L>::GREATEST) + 1)).unwrap();
    // Use any position within the layout's time.
    let from = Position::<L>::from_u64(from % (Position::<L>::END.as_u64() - 100_000)).unwrap();
    let now = Duration::from_millis(L::EPOCH_MS).max(from.time());
    let generator =
        Generator::builder(node).options(borrowing(3_600)).resume(from).build(wall::from_fn(|| now)).unwrap();
    let mut block = generator.reserve(count).unwrap();
    let start = block.start();
    assert_eq!((start, block.node(), block.left()), (from, node, u64::from(count)));
    let ids: Vec<Id<L>> = block.by_ref().take(used).collect();
    assert_eq!(block.start(), from.plus(ids.len() as u64));
    assert_eq!(block.left(), u64::from(count) - ids.len() as u64);
    assert_eq!(block.size_hint().1, usize::try_from(block.left()).ok());
    let ids: Vec<_> = ids.into_iter().chain(block.by_ref()).collect();
    let expected: Vec<_> = (0..u64::from(count)).map(|step| from.plus(step).id(node).unwrap()).collect();
    assert_eq!(ids, expected);
    assert_eq!((block.next(), block.start(), block.left()), (None, block.end(), 0));
    assert_eq!(block.end(), generator.high_water());
}

proptest! {
    #[synod_slow::slow]
    #[test]
    fn block_ids_have_consecutive_positions(node: u64, from: u64, count in 1u32..10_000, used in 0usize..10_000) {
        check::<Twitter>(node, from, count, used);
        check::<Discord>(node, from, count, used);
        check::<Instagram>(node, from, count, used);
        check::<Sonyflake>(node, from, count, used);
        check::<Tsid<0>>(node, from, count, used);
        check::<Mastodon>(node, from, count, used);
        check::<JavaScript>(node, from, count, used);
        check::<Ticks>(node, from, count, used);
    }
}

#[test]
fn blocks_at_the_end_of_a_64_bit_layout_do_not_overflow() {
    let node = NodeId::<Mastodon>::new(0).unwrap();
    let from = Position::<Mastodon>::from_u64(u64::MAX - 3).unwrap();
    let now = end_of::<Mastodon>() - Duration::from_millis(1);
    let generator =
        Generator::builder(node).options(borrowing(3_600)).resume(from).build(wall::from_fn(|| now)).unwrap();
    assert_eq!(generator.reserve(4).err(), Some(GeneratorError::EpochExhausted));
    let ids: Vec<u64> = generator.reserve(3).unwrap().map(Id::as_u64).collect();
    assert_eq!(ids, [u64::MAX - 3, u64::MAX - 2, u64::MAX - 1]);
    assert_eq!(generator.try_next(), Err(GeneratorError::EpochExhausted));
}

#[test]
fn impossible_block_lengths_are_errors() {
    let generator = Generator::with_clock(node(7), frozen()).unwrap();
    for count in [0, 4_097, u32::MAX] {
        let error = GeneratorError::Length { count: count.into(), most: 4_096 };
        assert_eq!(generator.reserve(count).err(), Some(error));
        assert_eq!(generator.reserve_at(count, START).err(), Some(error));
        assert_eq!(generator.buffered(count).try_next(), Err(error));
    }
    assert_eq!(generator.high_water(), Position::ZERO);
    // A block that does not fit into the rest of a tick waits for the next one.
    generator.try_next().unwrap();
    let wait = Duration::from_millis(1);
    assert_eq!(generator.reserve(4_096).err(), Some(GeneratorError::NotYet { wait }));
    assert_eq!(generator.reserve_at(4_096, START + wait).unwrap().count(), 4_096);
}

#[test]
fn buffer_ids_are_as_old_as_their_block_but_not_older_than_allowed() {
    let now = Cell::new(START);
    let generator = Generator::with_clock(node(7), wall::from_fn(|| now.get())).unwrap();
    let mut buffer = generator.buffered(100);
    assert_eq!(buffer.try_next().unwrap().time(), START);
    let second = Duration::from_secs(1);
    now.set(START + second);
    assert_eq!(buffer.try_next().unwrap().time(), START, "the block is a second old");
    assert_eq!(buffer.try_next_within(second).unwrap().time(), START);
    let a_tick_less = second - Duration::from_millis(1);
    assert_eq!(buffer.try_next_within(a_tick_less).unwrap().time(), START + second);
    assert_eq!((buffer.block().left(), buffer.block().start().sequence()), (99, 1));
    now.set(START + 2 * second);
    buffer.discard();
    assert_eq!(buffer.try_next().unwrap().time(), START + 2 * second);
    // The next 100 ids are the rest of this block and the start of the next.
    let ids: Vec<_> = (0..100).map(|_| buffer.try_next().unwrap()).collect();
    assert!(ids.is_sorted() && ids[99].as_u64() == ids[0].as_u64() + 99);
}

#[test]
fn idgen_p32_buffers_check_the_lease_before_each_id_and_respect_the_ceiling() {
    let lease = Held(Cell::new(true));
    let builder = Generator::builder(node(7)).ownership(&lease).ceiling(Position::at(START).plus(15));
    let generator = builder.build(frozen()).unwrap();
    let mut buffer = generator.buffered(10);
    buffer.try_next().unwrap();
    lease.0.set(false);
    assert_eq!(buffer.try_next(), Err(GeneratorError::NotHeld));
    lease.0.set(true);
    assert_eq!((1..10).filter(|_| buffer.try_next().is_ok()).count(), 9);
    assert_eq!(buffer.try_next(), Err(GeneratorError::Ceiling));
    generator.raise_ceiling(Position::at(START).plus(20));
    assert_eq!(buffer.try_next().unwrap().sequence(), 10);
}
