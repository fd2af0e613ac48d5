//! What a generator does while the clock is behind its ids.

use core::time::Duration;

/// The policies of a generator. With the defaults, ids continue through small problems, and their time stays close to
/// the clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Options {
    /// What to do when the clock steps back.
    pub backward: Backward,
    /// What to do when the ids of a tick are used up.
    pub exhausted: Exhausted,
    /// Where the sequence of a new tick starts.
    pub start: Start,
}

/// What to do while the clock is behind an earlier reading, or behind the position that the generator resumed from. A
/// clock that was briefly ahead and came back has also stepped back. Time spans are rounded down to whole ticks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Backward {
    /// Fail with [`GeneratorError::Backward`](super::GeneratorError::Backward).
    Error,
    /// Wait until the clock has caught up, if the step is at most this long. Otherwise fail.
    Wait(Duration),
    /// Continue ahead of the clock, by at most this much. When ids reach that limit, wait if the step itself is
    /// shorter. Otherwise fail.
    Borrow(Duration),
    /// Switch to the next spare node whose own ids are all older than the clock, and fail if there is none. Ids are
    /// only in order on each node.
    Spill,
}

impl Default for Backward {
    /// Continue for up to 10 s ahead of the clock. Ordinary corrections are smaller, and you should know about larger
    /// steps. With this policy, a `Durable` generator continues after a step of any size.
    fn default() -> Self {
        Self::Borrow(Duration::from_secs(10))
    }
}

/// What to do when all ids of a tick are used up, although the clock did not step back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Exhausted {
    /// Wait for the next tick, which is at most one tick away. This is the default, since ids are then ahead of the
    /// clock only after a step back that [`Backward::Borrow`] allows.
    #[default]
    Wait,
    /// Use ids of the next ticks, up to this far ahead of the clock. Then wait.
    Borrow(Duration),
    /// Fail with [`GeneratorError::Exhausted`](super::GeneratorError::Exhausted).
    Error,
}

/// Where the sequence starts in a new tick. If there are only a few ids per second, most of them are the first of
/// their tick. This matters if you distribute ids by their remainder: if they all start at zero, they all end up in
/// the same place.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Start {
    /// At zero. This is the default, since a tick then has room for the most ids.
    #[default]
    Zero,
    /// At a pseudorandom number in the lower half, so at least half of the tick's ids are left. The same seed gives
    /// the same numbers, so they are predictable.
    Random(u64),
    /// After the last sequence number, modulo the lower half.
    Continue,
}

impl Start {
    /// Where the sequence of a tick starts. `next` is what would have followed in the last tick.
    #[inline]
    pub(super) fn of(self, tick: u64, next: u64, sequence_mask: u64) -> u64 {
        let lower_half = sequence_mask >> 1;
        match self {
            Self::Zero => 0,
            Self::Random(seed) => mix(tick ^ seed) & lower_half,
            Self::Continue => next & lower_half,
        }
    }
}

/// The finalizer of SplitMix64 (Steele, Lea, Flood: Fast splittable pseudorandom number generators, 2014). Each bit of
/// the result depends on every bit of the input.
fn mix(seed: u64) -> u64 {
    let z = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let z = (z ^ z >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ z >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ z >> 31
}
