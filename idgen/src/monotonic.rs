//! Keeps ids in order across threads, for UUID version 7 and ULID.
//!
//! Both have a time in milliseconds, followed by random bits. Ids of the same millisecond would be in random order,
//! and ids would go back when the clock does. So part of the random bits becomes a counter. Time and counter together
//! form a *position*, which is one atomic number that only grows.
//!
//! ```text
//!  bit 63                                            15              0
//!   ┌───────────────────────────────────────────────┬────────────────┐
//!   │ milliseconds since 1970, 48 bits              │ counter        │
//!   └───────────────────────────────────────────────┴────────────────┘
//!
//!  the clock is in a later tick    position = its tick, with a random counter whose first bit is 0
//!  otherwise                       position + 1, which may carry into the next millisecond
//! ```
//!
//! The counter starts in its lower half, so a millisecond has room for at least 32 768 ids. Since the start is random,
//! a counter reveals little about how many ids there were. If the clock stops or steps back, ids continue ahead of it.
//! As soon as it reaches a later tick, ids have its time again.
//!
//! A compare-and-swap gives each position to one caller. It publishes nothing else, so `Relaxed` is enough.

use core::time::Duration;

use crate::random::{Random, RandomError};
use crate::sync::{AtomicU64, Ordering};
use crate::wall::TimeSource;

pub(crate) const COUNTER_BITS: u32 = 16;
pub(crate) const LAST_MS: u64 = u64::MAX >> COUNTER_BITS;

/// Why no position was taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal<E> {
    /// The time does not fit into 48 bits.
    End,
    /// The position would be this far ahead of the clock, which is not allowed.
    Ahead(Duration),
    /// The counter of this tick is used up, and may not carry.
    Full,
    /// There are no random bits for the start of the counter.
    Seed(E),
}

/// A reading of the clock, as a position with a counter of zero.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Tick {
    pub(crate) position: u64,
    /// How many bits of the position are the counter.
    pub(crate) counter_bits: u32,
}

impl Tick {
    /// Uses all 16 bits as the counter.
    #[inline]
    pub(crate) fn of_ms(time: Duration) -> Option<Self> {
        let position = unix_ms(time)? << COUNTER_BITS;
        Some(Self { position, counter_bits: COUNTER_BITS })
    }

    /// Uses 12 of the 16 bits for a more precise time, in units of 244 ns, and the other 4 as the counter.
    #[inline]
    pub(crate) fn of_fraction(time: Duration) -> Option<Self> {
        let below_ms = u64::from(time.subsec_nanos() % 1_000_000);
        let fraction = below_ms * 4096 / 1_000_000;
        Some(Self { position: unix_ms(time)? << COUNTER_BITS | fraction << 4, counter_bits: 4 })
    }

    /// The last position of this tick.
    #[inline]
    fn end(self) -> u64 {
        self.position | self.counter_mask()
    }

    /// How many positions a position is after this tick's last.
    #[inline]
    fn lead_of(self, position: u64) -> u64 {
        position.saturating_sub(self.end())
    }

    #[inline]
    fn counter_mask(self) -> u64 {
        (1 << self.counter_bits) - 1
    }
}

#[inline]
fn unix_ms(time: Duration) -> Option<u64> {
    let ms = time.as_secs().checked_mul(1000)?.checked_add(time.subsec_millis().into())?;
    (ms <= LAST_MS).then_some(ms)
}

/// Which positions are allowed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Limits {
    /// How many positions ahead of the clock's tick.
    pub(crate) lead: u64,
    /// Whether a counter that is used up continues in the next tick.
    pub(crate) carries: bool,
}

impl Limits {
    pub(crate) fn new(most: Duration, carries: bool) -> Self {
        let ms = u64::try_from(most.as_millis()).unwrap_or(u64::MAX);
        Self { lead: ms.saturating_mul(1 << COUNTER_BITS), carries }
    }
}

/// The last position that was taken.
#[derive(Debug)]
#[repr(align(64))]
pub(crate) struct Last(AtomicU64);

impl Last {
    pub(crate) fn new() -> Self {
        Self(AtomicU64::new(0))
    }

    pub(crate) fn position(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Later positions will be greater than this one.
    pub(crate) fn raise(&self, position: u64) {
        self.0.fetch_max(position, Ordering::Relaxed);
    }

    /// Takes `count` positions, at least one, and returns the first.
    #[inline]
    pub(crate) fn advance<E>(
        &self,
        wall: Tick,
        count: u64,
        limits: Limits,
        mut seed: impl FnMut() -> Result<u64, E>,
    ) -> Result<u64, Refusal<E>> {
        let mut last = self.position();
        let mut fresh = None;
        loop {
            let first = if wall.position > last | wall.counter_mask() {
                // If this thread loses the race, it can use the same random start again.
                match fresh {
                    Some(first) => first,
                    None => *fresh.insert(first_of(wall, seed().map_err(Refusal::Seed)?)),
                }
            } else if last & wall.counter_mask() == wall.counter_mask() && !limits.carries {
                return Err(Refusal::Full);
            } else {
                last.checked_add(1).ok_or(Refusal::End)?
            };
            let end = first.checked_add(count - 1).ok_or(Refusal::End)?;
            let lead = wall.lead_of(end);
            if lead > limits.lead {
                return Err(Refusal::Ahead(duration(lead)));
            }
            match self.0.compare_exchange_weak(last, end, Ordering::Relaxed, Ordering::Relaxed) {
                Ok(_) => return Ok(first),
                Err(other) => last = other,
            }
        }
    }
}

/// The tick with a random counter in its lower half.
#[inline]
fn first_of(wall: Tick, random: u64) -> u64 {
    wall.position | random & wall.counter_mask() >> 1
}

/// The time between two positions, rounded up.
fn duration(positions: u64) -> Duration {
    Duration::from_millis(positions.div_ceil(1 << COUNTER_BITS))
}

/// What the generators of both kinds of id have in common.
#[derive(Debug)]
pub(crate) struct Counting<W, R> {
    last: Last,
    limits: Limits,
    wall: W,
    random: R,
}

impl<W: TimeSource, R: Random> Counting<W, R> {
    pub(crate) fn new(wall: W, random: R, limits: Limits) -> Self {
        Self { last: Last::new(), limits, wall, random }
    }

    /// How far positions are ahead of the clock.
    pub(crate) fn lead(&self, wall: Tick) -> Duration {
        duration(wall.lead_of(self.last.position()))
    }

    /// Makes later positions greater than this one. Returns false, and changes nothing, if it is further ahead of the
    /// clock than allowed.
    pub(crate) fn raise(&self, wall: Option<Tick>, position: u64) -> bool {
        let is_near = wall.is_some_and(|wall| wall.lead_of(position) <= self.limits.lead);
        if is_near {
            self.last.raise(position);
        }
        is_near
    }

    pub(crate) fn now(&self) -> Duration {
        self.wall.wall()
    }

    /// Takes a position, and 64 random bits to go with it.
    #[inline]
    pub(crate) fn draw(&self, tick: Option<Tick>) -> Result<(u64, u64), Refusal<RandomError>> {
        // Get the bits first. If that fails, no position is lost.
        let random = self.random.next_u64().map_err(Refusal::Seed)?;
        Ok((self.advance(tick, 1)?, random))
    }

    pub(crate) fn reserve(
        &self,
        tick: Option<Tick>,
        count: u16,
    ) -> Result<Drawn<'_, R>, Refusal<RandomError>> {
        let next = if count == 0 { 0 } else { self.advance(tick, count.into())? };
        Ok(Drawn { next, left: count, random: &self.random })
    }

    #[inline]
    fn advance(&self, tick: Option<Tick>, count: u64) -> Result<u64, Refusal<RandomError>> {
        let tick = tick.ok_or(Refusal::End)?;
        self.last.advance(tick, count, self.limits, || self.random.next_u64())
    }
}

/// Positions that were reserved together. Each gets its own random bits.
#[derive(Debug)]
pub(crate) struct Drawn<'a, R> {
    next: u64,
    left: u16,
    random: &'a R,
}

impl<R> Drawn<'_, R> {
    pub(crate) fn left(&self) -> usize {
        self.left.into()
    }
}

impl<R: Random> Iterator for Drawn<'_, R> {
    type Item = Result<(u64, u64), RandomError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let left = self.left.checked_sub(1)?;
        let position = self.next;
        // Count the position even if there are no random bits for it. Otherwise the iterator might never end.
        (self.left, self.next) = (left, position.wrapping_add(1));
        Some(self.random.next_u64().map(|random| (position, random)))
    }
}

/// Defines the iterator over a block, around a [`Drawn`].
macro_rules! block {
    ($block:ident, $id:ty, $id_of:path) => {
        /// Ids that were reserved together. Ids that you don't take, and ids whose random bits are not available,
        /// leave a gap in the counter. That is harmless.
        #[derive(Debug)]
        pub struct $block<'a, R>($crate::monotonic::Drawn<'a, R>);

        impl<R: Random> Iterator for $block<'_, R> {
            type Item = Result<$id, RandomError>;

            #[inline]
            fn next(&mut self) -> Option<Self::Item> {
                self.0.next().map(|drawn| drawn.map(|(position, random)| $id_of(position, random)))
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                (self.0.left(), Some(self.0.left()))
            }
        }

        impl<R: Random> ExactSizeIterator for $block<'_, R> {}
    };
}
pub(crate) use block;

#[cfg(test)]
#[cfg(feature = "std")]
mod threads;
