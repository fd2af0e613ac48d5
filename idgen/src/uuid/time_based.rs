//! UUID versions 1 and 6 (sections 5.1 and 5.6).
//!
//! These ids have no random bits. They repeat if two of them have the same tick, clock sequence and node. That could
//! happen when the clock is set back, or when ids are made faster than the clock ticks.
//!
//! ```text
//!  bit 63    59                                                      0
//!   ┌───────┬─────────────────────────────────────────────────────────┐
//!   │ which │ ticks of 100 ns since 1582                              │   the last id
//!   └───────┴─────────────────────────────────────────────────────────┘
//!
//!  if the clock is                the next id has
//!  later than the last id         the clock's tick
//!  at most max_lead behind it     the last tick + 1, which is ahead of the clock (section 6.1)
//!  further behind                 the clock's tick and the next clock sequence (section 5.1)
//! ```
//!
//! Tick and clock sequence must change together, so both are in one atomic number. That only leaves four bits for the
//! clock sequence. So each run of the process has 16 clock sequences, and these bits count within them. After a
//! restart with the same store, the generator uses the next 16.

use core::time::Duration;

#[cfg(feature = "durable")]
mod state;

#[cfg(feature = "durable")]
pub use state::StateError;

use super::Uuid;
use super::error::UuidError;
use super::fields::{LAST_TICK, Node, TIME_BITS, ticks_of};
use crate::process::Process;
use crate::random::{Random, RandomError};
use crate::registry::{self, Cursor};
use crate::sync::{AtomicU64, Ordering};
use crate::wall::TimeSource;

/// Clock sequences per run of the process.
const SEQUENCES: u16 = 16;
/// Runs until clock sequences repeat. There are 14 bits, in groups of 16.
const RUNS: u16 = 1 << 10;

/// Options of a [`TimeGenerator`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeOptions {
    /// How far ids may be ahead of the clock before the next clock sequence is used. They get ahead when the clock is
    /// set back, and when more than ten ids are made per microsecond. With the default of one second, small
    /// corrections of the clock use up no clock sequences.
    pub max_lead: Duration,
}

impl Default for TimeOptions {
    fn default() -> Self {
        Self { max_lead: Duration::from_secs(1) }
    }
}

/// Makes UUIDs of versions 1 and 6 for any number of threads. Uses one atomic number and no lock.
///
/// [`TimeGenerator::new`] uses a random node and a random clock sequence, as section 6.3 recommends if nothing is
/// stored. `TimeGenerator::restore` stores both, so that only the clock sequence changes after a restart.
///
/// A step back beyond [`TimeOptions::max_lead`] takes the next of the run's 16 clock sequences, and `restore` the next 16.
///
/// In a forked child, all calls fail with [`UuidError::Forked`], since node and clock sequences belong to the parent.
#[derive(Debug)]
pub struct TimeGenerator<W> {
    /// Invariant: it only grows.
    own: AtomicU64,
    /// Takes the place of `own` if other generators may have the same node, run and clock.
    registered: Option<&'static Cursor>,
    /// Which 16 clock sequences belong to this run, from 0 to 1023.
    run: u16,
    node: Node,
    max_lead: u64,
    process: Process,
    wall: W,
}

impl<W: TimeSource> TimeGenerator<W> {
    /// Uses a random node and a random clock sequence.
    ///
    /// # Errors
    /// [`RandomError`].
    pub fn new(wall: W, random: &impl Random, options: TimeOptions) -> Result<Self, RandomError> {
        Ok(Self::with_run(wall, Node::random(random)?, random_run(random)?, options))
    }

    /// Uses your node and a random clock sequence. On the system's clock, the generators of a node in one process never
    /// repeat each other's ids if they all come from this function, and a new one gets the group of clock sequences that is
    /// least used up. Other processes need other nodes, since there are only 1024 groups to choose from. For one process
    /// after another, `restore` guarantees different ones.
    ///
    /// Use either this function or `restore` for a node, because this one may draw the 16 clock sequences that the store names. Keep the
    /// default `max_lead`, or the generators can use up all 16 384 clock sequences of the node.
    ///
    /// # Errors
    /// [`RandomError`].
    pub fn with_node(
        wall: W,
        node: Node,
        random: &impl Random,
        options: TimeOptions,
    ) -> Result<Self, RandomError> {
        Ok(Self::with_run(wall, node, random_run(random)?, options).registered())
    }

    fn with_run(wall: W, node: Node, run: u16, options: TimeOptions) -> Self {
        let max_lead = u64::try_from(options.max_lead.as_nanos() / 100).unwrap_or(LAST_TICK);
        let (own, process) = (AtomicU64::new(0), Process::current());
        Self { own, registered: None, run, node, max_lead, process, wall }
    }

    /// Continues after the ids that other generators of this node and run have made from the system's clock. If they have used up a clock
    /// sequence, it moves on to a run that has all of them left, or else to the one that has the most.
    fn registered(self) -> Self {
        if !self.wall.is_system() {
            return self;
        }
        let [a, b, c, d, e, f] = self.node.to_bytes();
        // The odd factor keeps the cursors of similar nodes apart.
        let first = u16::from_be_bytes([a ^ c ^ e, b ^ d ^ f]).wrapping_mul(0x9e37);
        let runs = (0..RUNS).map(|step| (self.run + step) % RUNS);
        let cursors =
            runs.map_while(|run| Some((run, registry::cursor::<Node>(first.wrapping_add(run).into())?)));
        let last = |(_, cursor): &(u16, &Cursor)| cursor.next.load(Ordering::Relaxed);
        match cursors.clone().find(|run| last(run) <= LAST_TICK).or_else(|| cursors.min_by_key(last)) {
            Some((run, cursor)) => Self { run, registered: Some(cursor), ..self },
            None => self,
        }
    }

    /// The next id of version 1.
    ///
    /// # Errors
    /// Any [`UuidError`] except [`UuidError::Random`].
    pub fn try_next_v1(&self) -> Result<Uuid, UuidError> {
        let (ticks, clock_sequence) = self.advance()?;
        Uuid::v1_of(ticks, clock_sequence, self.node)
    }

    /// The next id of version 6.
    ///
    /// # Errors
    /// Like [`try_next_v1`](Self::try_next_v1).
    pub fn try_next_v6(&self) -> Result<Uuid, UuidError> {
        let (ticks, clock_sequence) = self.advance()?;
        Uuid::v6_of(ticks, clock_sequence, self.node)
    }

    /// The node of its ids.
    pub fn node(&self) -> Node {
        self.node
    }

    /// The clock sequence of the last id.
    pub fn clock_sequence(&self) -> u16 {
        self.sequence(self.last().load(Ordering::Relaxed))
    }

    fn advance(&self) -> Result<(u64, u16), UuidError> {
        if self.process.is_another() {
            return Err(UuidError::Forked);
        }
        let next = self.advance_at(ticks_of(self.wall.wall())?)?;
        Ok((next & LAST_TICK, self.sequence(next)))
    }

    fn advance_at(&self, wall: u64) -> Result<u64, UuidError> {
        let mut last = self.last().load(Ordering::Relaxed);
        loop {
            let next = self.after(last, wall)?;
            match self.last().compare_exchange_weak(last, next, Ordering::Relaxed, Ordering::Relaxed) {
                Ok(_) => return Ok(next),
                Err(other) => last = other,
            }
        }
    }

    fn last(&self) -> &AtomicU64 {
        self.registered.map_or(&self.own, |cursor| &cursor.next)
    }

    /// What follows after `last`, at the clock's tick.
    fn after(&self, last: u64, wall: u64) -> Result<u64, UuidError> {
        let (which, ticks) = (last >> TIME_BITS, last & LAST_TICK);
        let lead = ticks.saturating_sub(wall);
        let (which, ticks) = if wall > ticks {
            (which, wall)
        } else if lead < self.max_lead {
            (which, ticks + 1)
        } else if which + 1 < u64::from(SEQUENCES) {
            (which + 1, wall)
        } else {
            let lead = Duration::from_micros(lead / 10);
            return Err(UuidError::NoClockSequence { lead });
        };
        if ticks > LAST_TICK { Err(UuidError::TimeOverflow) } else { Ok(which << TIME_BITS | ticks) }
    }

    fn sequence(&self, last: u64) -> u16 {
        // These are four bits.
        let which = u16::try_from(last >> TIME_BITS).unwrap_or_default();
        self.run * SEQUENCES + which
    }
}

fn random_run(random: &impl Random) -> Result<u16, RandomError> {
    const { assert!(RUNS == 1024, "the mask below has ten bits") };
    Ok((random.next_u64()? & 1023) as u16)
}

#[cfg(test)]
#[cfg(feature = "durable")]
mod threads;
