//! Restarts with a store that fails or crashes, while clocks are set back. No id or number may repeat.
//! The long simulations are in `../campaigns`, and share the clock and the disk.

mod clock_steps;
mod keeper_steps;
mod lease_steps;
mod sequences;
