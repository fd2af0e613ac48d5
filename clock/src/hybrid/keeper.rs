//! Safe restarts: a clock never repeats a stamp, even if the wall clock was set back while the process was down.
//!
//! A restarted process does not know its last stamp, and storing every stamp would be slow. So we store an upper bound
//! from time to time, before any stamp reaches it. After a restart, the clock continues from there.
//!
//! ```text
//!  start: last = the stored bound                 extend: 1. store.set(wall + window)
//!         (whatever the wall clock says)                  2. only then raise the clock's bound
//!
//!  ──stamps──▶ last ─────────────▶ bound          now() at the bound: Err(UpperBound), instead of waiting for a disk
//!                  └─ half left: extend is due
//! ```
//!
//! If the process crashes between the two steps, the next run starts further ahead than necessary, which is safe. A
//! restarted clock is ahead of its wall clock by at most a window, unless the wall clock was set back. Other nodes may
//! reject such stamps. [`HybridClock::remaining`] of [`Keeper::started_at`] tells how long to wait.
//!
//! A clock that is ahead of its wall clock after a restart needs a new bound before its first stamp. If each restart
//! added a whole window, a process that crashes in a loop would run away from the time. So the first bound adds only a
//! thousandth of a window (2 ms of 2 s). Later ones add as much as the stamps have advanced since the start, up to an
//! eighth. Frequent restarts then do not increase the lead, as long as they are a thousandth of a window apart.

use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;

use synod_transport::store::{StateStore, StoreError};

use super::clock::HybridClock;
use super::error::HybridError;
use super::layout::{Derived, Micros, Resolution};
use super::options::Options;
use super::timestamp::Timestamp;
use synod_transport::time::TimeSource;

const MAGIC: [u8; 4] = *b"HLC1";
/// The magic bytes, logical bits (4 bytes), ticks per second (8 bytes) and the bound (8 bytes), all big-endian.
const LENGTH: usize = 24;

/// If the clock is ahead of its wall clock, a bound reaches beyond the last stamp by at least this part of a window.
const LEAST_PART: u32 = 1024;
/// The largest such part.
const MOST_PART: u32 = 8;
/// How many times per window the keeper of such a clock checks whether a new bound is due.
const LOOKS: u32 = 64;

/// Where the bound is stored, and how far it reaches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeeperOptions {
    /// The name of the value in the store.
    pub name: String,
    /// How far the bound reaches beyond the wall clock. A longer window needs fewer writes, but the clock is further
    /// ahead after a restart. It must be at least a tick and at most [`Options::max_lead`]. It should be more than
    /// twice [`Options::max_offset`], so that remote stamps stay below the bound.
    pub window: Duration,
}

impl Default for KeeperOptions {
    /// `hybrid-clock`, 2 s.
    fn default() -> Self {
        Self { name: "hybrid-clock".into(), window: Duration::from_secs(2) }
    }
}

/// Why a bound could not be read or extended. The clock can still give stamps below the old bound.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeeperError {
    /// The store failed to read or write. The clock's bound did not change.
    #[error("cannot read or write the upper bound: {0}")]
    Store(#[from] StoreError),
    /// The wall clock cannot be trusted. Nothing was written.
    #[error(transparent)]
    Clock(#[from] HybridError),
    /// The stored value is not a bound. Nothing changed.
    #[error("the stored value is not an upper bound of a hybrid clock")]
    Damaged,
    /// The window is unusable. If it is shorter than a tick, no stamp fits below the bound. If it is longer than the
    /// maximum lead, the clock could give no stamps after a restart. This is an error of the caller. Nothing was read.
    #[error(
        "the window is {window:?}, but must be between {least:?} (a tick) and {most:?} (the maximum lead)"
    )]
    Window {
        /// [`KeeperOptions::window`].
        window: Duration,
        /// The length of a tick.
        least: Duration,
        /// [`Options::max_lead`].
        most: Duration,
    },
    /// The stored bound belongs to a different layout. Nothing changed.
    #[error("the stored upper bound belongs to a different layout")]
    Resolution,
    /// The stored bound is so far ahead of the wall clock that the clock could give no stamps. Nothing changed.
    ///
    /// Either the wall clock is wrong now, for example because it is not set yet, or it was wrong when the bound was
    /// stored, or the bound was stored with a larger lead or window. Set the wall clock and start again, or allow a
    /// larger lead. If no data with such stamps exists any more, you can also [`overrule`] the bound.
    #[error("the stored upper bound is {ahead:?} ahead of the wall clock; at most {max:?} is allowed")]
    Future {
        /// How far it is ahead.
        ahead: Duration,
        /// [`Options::max_lead`].
        max: Duration,
    },
}

/// Stores a clock's upper bound and extends it. Keep it in one thread or task that calls [`extend`](Self::extend)
/// whenever [`due_in`](Self::due_in) has passed. The clock itself can be shared.
///
/// Extending the bound makes the time of the wall clock durable. With the default policy
/// [`JumpPolicy::Count`](super::JumpPolicy), a single wrong reading far in the future is enough to cause
/// [`KeeperError::Future`] at the next start. So use [`JumpPolicy::Refuse`](super::JumpPolicy) here, or
/// [`JumpPolicy::Report`](super::JumpPolicy) if somebody checks before the process continues. No policy detects a wall
/// clock that is wrong from the start.
///
/// Any [`StateStore`] will do, for example `synod_wal::FileStateStore::open(folder)`. The README shows how to write
/// your own in twenty lines. The example `restart` uses a file.
///
/// ```
/// use synod_clock::hybrid::{Keeper, KeeperOptions, Micros, Options};
/// use synod_transport::{store::MemStateStore, time::SystemTime};
///
/// let source = SystemTime::new();
/// let store = MemStateStore::new(); // in a real program: synod_wal::FileStateStore::open(folder)?
/// let mut keeper = Keeper::<_, _, Micros>::start(source, Options::default(), store, KeeperOptions::default())?;
/// let before = keeper.clock().now()?;
/// if keeper.due_in().is_zero() {
///     keeper.extend()?;
/// }
///
/// // After a restart with the same store, stamps continue above the old ones.
/// let keeper = Keeper::<_, _, Micros>::start(source, Options::default(), keeper.into_store(), KeeperOptions::default())?;
/// assert!(keeper.clock().now()? > before);
/// # Ok::<(), synod_clock::hybrid::KeeperError>(())
/// ```
#[derive(Debug)]
pub struct Keeper<P, S, L: Resolution = Micros> {
    clock: Arc<HybridClock<P, L>>,
    store: S,
    options: KeeperOptions,
    started: Timestamp<L>,
}

impl<P: TimeSource, S: StateStore, L: Resolution> Keeper<P, S, L> {
    /// Creates a clock whose stamps are greater than all stamps ever given with this store.
    ///
    /// # Errors
    /// Any [`KeeperError`]. After a failed write, start again.
    pub fn start(source: P, limits: Options, store: S, options: KeeperOptions) -> Result<Self, KeeperError> {
        let (window, least, most) = (options.window, L::span(1), limits.max_lead);
        if !(least..=most).contains(&window) {
            return Err(KeeperError::Window { window, least, most });
        }
        let stored = match store.get(&options.name)? {
            Some(value) => decode::<L>(&value)?,
            None => Timestamp::ZERO,
        };
        // All earlier stamps are below the stored bound.
        let last = Timestamp::from_u64(stored.as_u64().saturating_sub(1));
        let clock = HybridClock::resume(source, limits, last, stored);
        let lead = clock.lead();
        // The bound of a clock that was already at the maximum lead is a little beyond it.
        if lead > limits.max_lead.saturating_add(window / MOST_PART) {
            return Err(KeeperError::Future { ahead: lead, max: limits.max_lead });
        }
        let mut keeper = Self { clock: Arc::new(clock), store, options, started: stored };
        keeper.extend()?;
        Ok(keeper)
    }

    /// The clock. Clone the `Arc` to share it.
    pub fn clock(&self) -> &Arc<HybridClock<P, L>> {
        &self.clock
    }

    /// The bound from which the clock started. All stamps of earlier runs are smaller.
    pub fn started_at(&self) -> Timestamp<L> {
        self.started
    }

    /// How long to wait until the next call of [`extend`](Self::extend). This is the time until half a window is left,
    /// or less if stamps are ahead of the wall clock and close to the bound. It is not zero right after `extend`,
    /// unless the window is only a few ticks long. A remote stamp can reach the bound sooner.
    pub fn due_in(&self) -> Duration {
        let (last, bound) = (self.clock.last(), self.clock.bound());
        let room = bound.as_u64().saturating_sub(last.as_u64());
        if room <= self.reserve(last) / 2 {
            return Duration::ZERO;
        }
        let left = bound.wall().saturating_sub(self.clock.wall()).saturating_sub(self.options.window / 2);
        if room <= self.part(MOST_PART) { left.min(self.options.window / LOOKS) } else { left }
    }

    /// Stores a new bound, and then allows the clock to use it. Does nothing while [`due_in`](Self::due_in) is not
    /// zero. This blocks until the store has written the bound. Meanwhile the clock gives stamps up to the old one.
    ///
    /// # Errors
    /// [`KeeperError::Store`] if the store failed, and [`KeeperError::Clock`] if the wall clock has jumped and the
    /// clock's [`JumpPolicy`](super::JumpPolicy) reports that. The bound did not change.
    pub fn extend(&mut self) -> Result<Timestamp<L>, KeeperError> {
        let wall = self.clock.read_settled()?;
        if !self.due_in().is_zero() {
            return Ok(self.clock.bound());
        }
        let last = self.clock.last();
        let ahead = last.as_u64().saturating_add(self.reserve(last));
        let bound = Timestamp::from_u64(wall.saturating_add(L::packed(self.options.window)).max(ahead));
        if bound > self.clock.bound() {
            self.store.set(&self.options.name, &encode(bound))?;
            self.clock.raise_bound(bound);
        }
        Ok(self.clock.bound())
    }

    /// Returns the store. The clock can give stamps up to its current bound.
    pub fn into_store(self) -> S {
        self.store
    }

    /// How far the bound reaches beyond the last stamp if the wall clock is behind: as far as stamps have advanced
    /// since the start. So a short run adds little to the lead, and a long one rarely writes.
    fn reserve(&self, last: Timestamp<L>) -> u64 {
        let advanced = last.as_u64().saturating_sub(self.started.as_u64());
        advanced.clamp(self.part(LEAST_PART), self.part(MOST_PART))
    }

    /// A part of a window as a difference of packed stamps.
    fn part(&self, part: u32) -> u64 {
        L::packed(self.options.window / part) | L::LOGICAL_MASK
    }
}

/// Replaces a stored bound by a smaller one. This resolves [`KeeperError::Future`] after the wall clock was wrong once.
///
/// Stamps between the two bounds may be given again. So use this only if you know that no data with such stamps exists
/// any more.
///
/// # Errors
/// [`KeeperError::Store`].
pub fn overrule<S: StateStore, L: Resolution>(
    store: &mut S,
    name: &str,
    bound: Timestamp<L>,
) -> Result<(), KeeperError> {
    Ok(store.set(name, &encode(bound))?)
}

fn encode<L: Resolution>(bound: Timestamp<L>) -> [u8; LENGTH] {
    let mut value = [0; LENGTH];
    let (magic, rest) = value.split_at_mut(4);
    let (bits, rest) = rest.split_at_mut(4);
    let (ticks, stamp) = rest.split_at_mut(8);
    magic.copy_from_slice(&MAGIC);
    bits.copy_from_slice(&L::LOGICAL_BITS.to_be_bytes());
    ticks.copy_from_slice(&L::TICKS_PER_SECOND.to_be_bytes());
    stamp.copy_from_slice(&bound.to_bytes());
    value
}

fn decode<L: Resolution>(value: &[u8]) -> Result<Timestamp<L>, KeeperError> {
    let (head, stamp) = value.split_last_chunk::<8>().ok_or(KeeperError::Damaged)?;
    if value.len() != LENGTH || !head.starts_with(&MAGIC) {
        return Err(KeeperError::Damaged);
    }
    let bound = Timestamp::from_bytes(*stamp);
    // A bound with this layout has exactly this header.
    if encode(bound).starts_with(head) { Ok(bound) } else { Err(KeeperError::Resolution) }
}

#[cfg(test)]
mod tests {
    use super::super::{Millis42, Millis48};
    use super::*;

    #[test]
    fn a_stored_bound_can_only_be_read_with_its_own_layout() {
        let bound = Timestamp::<Millis48>::from_u64(0x0102_0304_0506_0708);
        let value = encode(bound);
        assert_eq!(decode(&value), Ok(bound));
        assert_eq!(decode::<Millis42>(&value), Err(KeeperError::Resolution));
        assert_eq!(decode::<Millis48>(&value[1..]), Err(KeeperError::Damaged));
        assert_eq!(decode::<Millis48>(&[]), Err(KeeperError::Damaged));
        let mut other = value;
        other[0] ^= 1;
        assert_eq!(decode::<Millis48>(&other), Err(KeeperError::Damaged));
    }
}
