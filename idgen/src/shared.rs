//! Ids without a generator of your own.
//!
//! To keep ids in order, all threads must share some state. A lock would not do: if the process forks while another thread
//! holds it, the child waits forever. So each kind of id has one static atomic position, which needs no initialisation.
//! A forked child continues with the same position, but has its own random bits.

use core::time::Duration;

use crate::ksuid::Ksuid;
use crate::monotonic::{Last, Limits, Refusal, Tick};
#[cfg(all(target_family = "wasm", target_os = "unknown"))]
use crate::platform::now;
use crate::random::{Random, RandomError, SystemRandom};
use crate::ulid::Ulid;
use crate::uuid::Uuid;

static UUIDS: Last = Last::for_static();
static ULIDS: Last = Last::for_static();
static KSUIDS: Last = Last::for_static();

impl Uuid {
    /// Makes an id of version 7: the time in milliseconds, a 16-bit counter, and 58 random bits.
    ///
    /// It is greater than all ids that this function has returned to any thread of this process. If the clock steps back, or
    /// shows a time that does not fit, ids keep the time of the last one.
    ///
    /// ```
    /// # use synod_idgen::Uuid;
    /// assert!(Uuid::now_v7() < Uuid::now_v7());
    /// ```
    ///
    /// A forked child inherits the counter. Until the next millisecond, two ids of parent and child therefore
    /// collide with odds of 1 in 2⁵⁸.
    ///
    /// # Panics
    /// If the system has no random bits, or on WebAssembly without the feature `js`.
    /// [`try_now_v7`](Self::try_now_v7) returns an error instead.
    #[inline]
    pub fn now_v7() -> Self {
        or_panic(Self::try_now_v7())
    }

    /// Like [`now_v7`](Self::now_v7), but never panics.
    ///
    /// # Errors
    /// [`RandomError::System`], [`RandomError::Unsupported`].
    #[inline]
    pub fn try_now_v7() -> Result<Self, RandomError> {
        let random = SystemRandom.next_u64()?;
        Ok(Self::v7_at_position(advance(&UUIDS, Tick::of_ms(now()?))?, random))
    }

    /// Makes an id of version 4, with 122 random bits.
    ///
    /// ```
    /// # use synod_idgen::Uuid;
    /// assert_ne!(Uuid::new_v4(), Uuid::new_v4());
    /// ```
    ///
    /// # Panics
    /// If the system has no random bits. [`try_new_v4`](Self::try_new_v4) returns an error instead.
    #[inline]
    pub fn new_v4() -> Self {
        or_panic(Self::try_new_v4())
    }

    /// Like [`new_v4`](Self::new_v4), but never panics.
    ///
    /// # Errors
    /// [`RandomError::System`].
    #[inline]
    pub fn try_new_v4() -> Result<Self, RandomError> {
        Self::v4(&SystemRandom)
    }
}

impl Ulid {
    /// Makes an id from the time in milliseconds, a 16-bit counter, and 64 random bits.
    ///
    /// It is greater than all ids that this function has returned to any thread of this process. If the clock steps back, or
    /// shows a time that does not fit, ids keep the time of the last one.
    ///
    /// ```
    /// # use synod_idgen::Ulid;
    /// assert!(Ulid::new() < Ulid::new());
    /// ```
    ///
    /// # Panics
    /// If the system has no random bits, or on WebAssembly without the feature `js`.
    /// [`try_new`](Self::try_new) returns an error instead.
    #[inline]
    pub fn new() -> Self {
        or_panic(Self::try_new())
    }

    /// Like [`new`](Self::new), but never panics.
    ///
    /// # Errors
    /// [`RandomError::System`], [`RandomError::Unsupported`].
    #[inline]
    pub fn try_new() -> Result<Self, RandomError> {
        let random = SystemRandom.next_u64()?;
        Ok(Self::at_position(advance(&ULIDS, Tick::of_ms(now()?))?, random))
    }
}

impl Ksuid {
    /// Makes an id from the time in seconds, a 32-bit counter, and 96 random bits.
    ///
    /// It is greater than all ids that this function has returned to any thread of this process. If the clock steps back, or
    /// shows a time that does not fit, ids keep the time of the last one.
    ///
    /// ```
    /// # use synod_idgen::Ksuid;
    /// assert!(Ksuid::new() < Ksuid::new());
    /// ```
    ///
    /// # Panics
    /// If the system has no random bits, or on WebAssembly without the feature `js`.
    /// [`try_new`](Self::try_new) returns an error instead.
    #[inline]
    pub fn new() -> Self {
        or_panic(Self::try_new())
    }

    /// Like [`new`](Self::new), but never panics.
    ///
    /// # Errors
    /// [`RandomError::System`], [`RandomError::Unsupported`].
    #[inline]
    pub fn try_new() -> Result<Self, RandomError> {
        let random = SystemRandom.next_u128()?;
        let position = advance(&KSUIDS, ksuid_tick(now()?))?;
        Ok(Self::from_parts((position >> 32) as u32, u128::from(position) << 96 | random >> 32))
    }
}

#[inline]
#[expect(clippy::expect_used, reason = "documented, and no input can cause it")]
fn or_panic<T>(id: Result<T, RandomError>) -> T {
    id.expect("the system has no random bits, or this is WebAssembly without the feature `js` of synod-idgen")
}

#[cfg(not(all(target_family = "wasm", target_os = "unknown")))]
#[inline]
fn now() -> Result<Duration, RandomError> {
    Ok(std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default())
}

#[inline]
fn ksuid_tick(time: Duration) -> Option<Tick> {
    let seconds = Ksuid::at(time, 0).ok()?.seconds();
    Some(Tick { position: u64::from(seconds) << 32, counter_bits: 32 })
}

/// Takes the next position, whatever the clock shows. A time that does not fit counts as a step back.
#[inline]
fn advance(last: &Last, tick: Option<Tick>) -> Result<u64, RandomError> {
    let tick = tick.unwrap_or(Tick { position: 0, counter_bits: 0 });
    match last.advance(tick, 1, Limits { lead: u64::MAX, carries: true }, || SystemRandom.next_u64()) {
        Ok(position) => Ok(position),
        Err(Refusal::Seed(error)) => Err(error),
        // The very last tick of the format is used up. Ids have no order any more, but still differ in their random bits.
        Err(_) => Ok(u64::MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_clock_neither_stops_ids_nor_breaks_their_order() {
        for tick in [Tick::of_ms, ksuid_tick] {
            let last = Last::for_static();
            let times =
                [0, 1_800_000_000, 1_700_000_000, 0, u64::MAX, 1_800_000_001].map(Duration::from_secs);
            let positions = times.map(|time| advance(&last, tick(time)).unwrap());
            assert!(positions.is_sorted_by(|a, b| a < b), "{positions:?}");
            let clock = tick(times[5]).unwrap();
            assert_eq!(positions[5] >> clock.counter_bits, clock.position >> clock.counter_bits);
            last.raise(u64::MAX);
            assert_eq!(advance(&last, Some(clock)), Ok(u64::MAX));
        }
    }
}
