//! The generator of 64-bit ids.

mod blocks;
mod clock_steps;
mod extremes;
mod policies;
mod reference;
mod sequence_start;
mod stale_readings;
