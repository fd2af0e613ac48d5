//! The hybrid logical clock: timestamps that follow causality and stay close to the wall clock.
//!
//! Wall clocks of different machines disagree, so a reply can have an earlier timestamp than its request. Logical
//! clocks solve this, but their numbers say nothing about the time of day. A hybrid clock does both. It normally gives
//! the time of the wall clock. If it has already given or received a larger stamp, it continues just above that one.
//!
//! ```text
//!   63                    12 11        0
//!  ┌────────────────────────┬───────────┐     next = max(wall, max(last, received) + 1)
//!  │ physical: µs since 1970│ logical   │
//!  └────────────────────────┴───────────┘     as a single number; a full logical part carries into the physical one
//! ```
//!
//! If event *e* happened before event *f*, the stamp of *e* is smaller. A stamp is never behind its node's wall clock,
//! and it is ahead of it by no more than the [`Options`] allow, except while `Durable` rides out a step of that clock. The rule is that of figure 5 in Kulkarni, Demirbas,
//! Madappa, Avva and Leone, *Logical Physical Clocks and Consistent Snapshots in Globally Distributed Databases*
//! (2014). The paper lists several cases, which become a single line on packed numbers.
//!
//! This module needs 64-bit atomics, but no operating system and no standard library. `HybridClock::system` needs the
//! feature `std`, and `Durable` the feature `durable`.
//!
//! In reading order: [`Resolution`] and [`Timestamp`] define a stamp; [`TimeSource`] is the source of readings; [`Options`]
//! and [`HybridClock`]; `Durable` makes restarts safe; [`NodeTimestamp`] gives a total order.
//!
//! `spec/Hybrid.tla` specifies the clock.
//!
//! # Restarts and steps of the wall clock
//!
//! `Durable` stores a ceiling on a thread. `Keeper` does the same without a thread or waiting. A store of
//! your own implements the two methods of `synod_transport::store::StateStore`, with an atomic and durable
//! `set`.
//!
//! After a crash, `Durable::start` waits up to about 2 s until the wall clock reaches the ceiling, because
//! peers would otherwise reject the first stamps.
//!
//! Unless you change `max_lead` or the [`JumpPolicy`], the stamps of a durable clock keep rising whatever the
//! wall clock does:
//!
//! - After the host was suspended, calls wait for one write of the ceiling. If the disk stalls for a second,
//!   they fail with `UpperBound`: retry, and check `last_error`.
//! - If the date jumps ahead by more than 10 s, stamps follow the monotonic clock until the new date has
//!   lasted for 10 s, or a peer's stamp confirms it. The first date that isn't behind the stored ceiling
//!   counts at once, because it may follow any downtime.
//! - While the date is behind the stamps, they count on from the last one, and `ahead` says by how much they
//!   lead. After a wrong date in the future, peers reject them until the date catches up, unless you reset
//!   the ceiling with `Keeper::overrule`.
//!
//! If you raise `max_offset` above 1 s, a remote stamp can raise the ceiling. After a crash, the clock is
//! then as far ahead as that peer was.

#[cfg(feature = "std")]
mod builder;
pub(crate) mod civil;
mod clock;
mod error;
mod node;
mod options;
mod resolution;
#[cfg(feature = "serde")]
mod serialize;
mod statistics;
pub(crate) mod text;
#[cfg(test)]
mod threads;
mod timestamp;

#[cfg(feature = "std")]
pub use builder::Builder;
pub use clock::{HybridClock, Observed};
pub use error::{Direction, HybridError};
pub use node::NodeTimestamp;
pub use options::{JumpPolicy, Jumps, OffsetPolicy, Options};
pub use resolution::{Micros, Millis42, Millis48, Ntp64, Resolution};
pub use statistics::Statistics;
#[cfg(feature = "durable")]
pub use synod_traits::ceiling::{Durable, Keeper, KeeperError, KeeperOptions};
pub use synod_traits::time::{TimeSource, from_fn};
pub use text::ParseError;
pub use timestamp::Timestamp;
