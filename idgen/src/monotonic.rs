//! Keeps ids in order across threads, for UUID version 7 and ULID. KSUID does the same with seconds and a 32-bit counter.
//!
//! These ids have a time in milliseconds, followed by random bits. Ids of the same millisecond would be in random order,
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

use crate::sync::{AtomicU64, Ordering};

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
    #[cfg(feature = "generators")]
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
    pub(crate) fn lead_of(self, position: u64) -> u64 {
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

#[cfg(feature = "generators")]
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
    #[cfg(all(feature = "std", not(synod_loom)))]
    pub(crate) const fn for_static() -> Self {
        Self(AtomicU64::new(0))
    }

    #[cfg(feature = "generators")]
    pub(crate) fn new() -> Self {
        Self(AtomicU64::new(0))
    }

    pub(crate) fn position(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Later positions will be greater than this one.
    #[cfg(feature = "generators")]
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
pub(crate) fn duration(positions: u64) -> Duration {
    Duration::from_millis(positions.div_ceil(1 << COUNTER_BITS))
}

#[cfg(test)]
#[cfg(feature = "durable")]
mod threads;
